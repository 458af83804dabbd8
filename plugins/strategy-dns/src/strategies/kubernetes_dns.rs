//! Strategy `kubernetes_dns`: each pod of a headless Service is a node, named after its address.

use std::time::Duration;

use cluster_sdk::{ConfigError, Context, Discover, LocalNode, Result, View};

use crate::{
    basename::Basename,
    domain::Domain,
    naming::{IpFamily, Naming},
    options::dns_options,
    poll::{Coverage, Poller},
    query::Query,
};

/// Strategy `kubernetes_dns`.
#[derive(Debug)]
pub struct KubernetesDns(Poller);

dns_options! {
    /// Options of the `kubernetes_dns` strategy, the `Kubernetes.DNS` of libcluster. Each pod of a headless
    /// Service (`clusterIP: None`) is a node with the name `application_name@ADDRESS`. No permissions in
    /// Kubernetes are necessary. If the name cannot be looked up, the known nodes stay and the topology is
    /// degraded.
    pub struct KubernetesDnsConfig {
        /// Name of the headless Service: "app-headless" in the namespace of the pod, "app-headless.other" in
        /// another namespace, or the complete DNS name with a trailing dot. Required.
        pub service: Domain,
        /// Part of the node names before the `@`. For example, "app" finds nodes that were started as `app@`
        /// followed by the address of their pod. Required.
        pub application_name: Basename,
        /// IP family to look up: "ipv4" (A records), "ipv6" (AAAA records) or "both". Default "ipv4", the
        /// only family in libcluster. With "both", each pod of a dual-stack Service is found under two names,
        /// but its node has only one of them.
        #[serde(default = "default_family")]
        pub family: IpFamily,
    }
}

fn default_family() -> IpFamily {
    IpFamily::Ipv4
}

impl Discover for KubernetesDns {
    const NAME: &'static str = "kubernetes_dns";
    type Config = KubernetesDnsConfig;

    fn validate(config: &KubernetesDnsConfig, _: &LocalNode) -> Vec<ConfigError> {
        config.common().errors()
    }

    fn interval(config: &KubernetesDnsConfig) -> Duration {
        config.polling_interval.get()
    }

    fn new(config: &KubernetesDnsConfig) -> Result<Self> {
        let query = Query { basename: Some(config.application_name.clone()), domain: config.service.clone() };
        let naming = Naming::Addresses { types: config.family.types().to_vec(), family: config.family };
        Ok(Self(Poller::new(vec![query], naming, Coverage::Service, config.common())))
    }

    async fn discover(&mut self, _: &KubernetesDnsConfig, ctx: &Context) -> Result<View> {
        self.0.discover(ctx).await
    }

    fn next_delay(&self, failures: u32, default: Duration) -> Duration {
        self.0.next_delay(failures, default)
    }
}
