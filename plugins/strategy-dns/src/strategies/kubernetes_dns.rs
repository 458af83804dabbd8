//! The `kubernetes_dns` strategy, in which each pod of a headless Service is a node named after its address.

use std::time::Duration;

use cluster_sdk::{ConfigError, Context, Discover, LocalNode, Result, StrategyProperties, View};

use crate::{
    basename::Basename,
    domain::Domain,
    naming::{IpFamily, Naming},
    options::dns_options,
    poll::{Coverage, Poller},
    query::Query,
};

/// The `kubernetes_dns` strategy.
#[derive(Debug)]
pub struct KubernetesDns(Poller);

dns_options! {
    /// Each pod of a headless Service becomes the node `application_name@ADDRESS`.
    #[non_exhaustive]
    pub struct KubernetesDnsConfig {
        /// The headless Service, as "NAME", "NAME.NAMESPACE" or a full name with a final dot.
        pub service: Domain,
        /// Node names' part before the `@`.
        pub application_name: Basename,
        /// IP family. With "both", dual-stack pods are found twice.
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
    // Each query has its own timeout, and a lookup can need many of them in a row.
    const TIMEOUT: Duration = Duration::MAX;

    fn properties(_: &KubernetesDnsConfig, _: &LocalNode) -> StrategyProperties {
        super::headless_service()
    }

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

    async fn discover(&mut self, config: &KubernetesDnsConfig, ctx: &Context) -> Result<View> {
        self.0.discover(config.common(), ctx).await
    }

    fn next_delay(&self, failures: u32, default: Duration) -> Duration {
        self.0.next_delay(failures, default)
    }
}
