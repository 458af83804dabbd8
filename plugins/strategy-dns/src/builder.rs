//! Typed options for programs that link this crate.

use std::time::Duration;

use cluster_sdk::typed_options;

use crate::{IpFamily, ResourceType};

/// Defines a builder with its own options, followed by the common ones.
macro_rules! dns_builder {
    ($(#[$meta:meta])* pub struct $builder:ident for $config:ident => $name:literal { $($own:tt)* }) => {
        typed_options! {
            $(#[$meta])*
            pub struct $builder for $config => Strategy($name) in crate::plugin {
                $($own)*
                polling_interval: Duration,
                max_ttl: Duration,
                nameservers: [String],
                resolv_conf: PathBuf,
                timeout: Duration,
                attempts: u32,
            }
        }
    };
}

dns_builder! {
    /// The `dns` strategy with its options, for `libcluster`. See [`DnsConfig`](crate::DnsConfig).
    ///
    /// ```
    /// use strategy_dns::{DnsOptions, IpFamily};
    ///
    /// let strategy = DnsOptions::new("cache.internal").family(IpFamily::Ipv4);
    /// ```
    pub struct DnsOptions for DnsConfig => "dns" {
        query: [String],
        node_basename: String,
        resource_types: [ResourceType],
        family: IpFamily,
        prune: bool,
    }
}

impl DnsOptions {
    /// Finds a node at each address of this DNS name.
    pub fn new(query: impl Into<String>) -> Self {
        Self::empty().query([query])
    }
}

dns_builder! {
    /// The `kubernetes_dns` strategy with its options, for `libcluster`. See
    /// [`KubernetesDnsConfig`](crate::KubernetesDnsConfig).
    pub struct KubernetesDnsOptions for KubernetesDnsConfig => "kubernetes_dns" {
        service: String,
        application_name: String,
        family: IpFamily,
    }
}

impl KubernetesDnsOptions {
    /// Finds a headless Service's pods, and names them `application_name@ADDRESS`.
    pub fn new(service: impl Into<String>, application_name: impl Into<String>) -> Self {
        Self::empty().service(service).application_name(application_name)
    }
}

dns_builder! {
    /// The `kubernetes_dns_srv` strategy with its options, for `libcluster`. See
    /// [`KubernetesDnsSrvConfig`](crate::KubernetesDnsSrvConfig).
    pub struct KubernetesDnsSrvOptions for KubernetesDnsSrvConfig => "kubernetes_dns_srv" {
        service: String,
        namespace: String,
        application_name: String,
        cluster_domain: String,
    }
}

impl KubernetesDnsSrvOptions {
    /// Finds a headless Service's pods, and names them `application_name@HOSTNAME`.
    pub fn new(
        service: impl Into<String>,
        namespace: impl Into<String>,
        application_name: impl Into<String>,
    ) -> Self {
        Self::empty().service(service).namespace(namespace).application_name(application_name)
    }
}
