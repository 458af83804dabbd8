//! Typed options for programs that link this crate.

use std::{net::IpAddr, time::Duration};

use cluster_sdk::typed_options;

use crate::{Include, IpFamily, LookupMode, Mode};

typed_options! {
    /// The `kubernetes` strategy with its options, for `libcluster`. See
    /// [`KubernetesConfig`](crate::KubernetesConfig).
    ///
    /// ```
    /// use strategy_k8s::{Include, KubernetesOptions};
    ///
    /// let strategy = KubernetesOptions::for_service("cache").include(Include::All);
    /// ```
    pub struct KubernetesOptions for KubernetesConfig => Strategy("kubernetes") in crate::plugin {
        kubernetes_node_basename: String,
        kubernetes_selector: String,
        kubernetes_namespace: [String],
        kubernetes_service_name: String,
        kubernetes_service_account_path: PathBuf,
        kubernetes_master: String,
        kubernetes_cluster_name: String,
        kubernetes_ip_lookup_mode: LookupMode,
        kubernetes_use_cached_resources: bool,
        mode: Mode,
        polling_interval: Duration,
        poll: bool,
        include: Include,
        prefer: IpFamily,
        field_selector: String,
        cluster_domain: String,
        kubeconfig: PathBuf,
        context: String,
        ca_file: PathBuf,
        kubernetes_trusted_peer_cert_file: PathBuf,
        proxy_url: String,
        insecure_skip_tls_verify: bool,
        pod_name: String,
        pod_ip: IpAddr,
    }
}

impl KubernetesOptions {
    /// Finds a Service's pods.
    ///
    /// By default, they're named after this node's own service. If they belong to another one, as a load balancer's
    /// backends do, set [`kubernetes_node_basename`](Self::kubernetes_node_basename) to its name.
    pub fn for_service(name: impl Into<String>) -> Self {
        Self::empty().kubernetes_service_name(name)
    }

    /// Finds pods by a label selector, such as `app=cache`.
    pub fn for_selector(selector: impl Into<String>) -> Self {
        Self::empty().kubernetes_selector(selector)
    }
}
