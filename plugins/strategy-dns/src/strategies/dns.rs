//! The `dns` strategy, in which each of a DNS name's addresses is a node.

use std::time::Duration;

use cluster_sdk::{
    ConfigError, Context, Discover, LocalNode, Result, StrategyProperties, View,
    config::{OneOrMany, one_or_many},
};

use crate::{
    basename::Basename,
    naming::{IpFamily, Naming, ResourceType},
    options::dns_options,
    poll::{Coverage, Poller},
    query::{self, Query},
};

/// The `dns` strategy.
#[derive(Debug)]
pub struct Dns(Poller);

dns_options! {
    /// Each address behind a DNS name becomes the node `node_basename@ADDRESS`.
    #[non_exhaustive]
    pub struct DnsConfig {
        /// DNS names, whose nodes are combined. "worker@jobs.example.com" gives one its own basename.
        #[serde(deserialize_with = "one_or_many")]
        #[schemars(with = "OneOrMany<Query>")]
        pub query: Vec<Query>,
        /// Node names' part before the `@`. Default: the local node's.
        pub node_basename: Option<Basename>,
        /// Record types. With "srv", each target's addresses are nodes, and ports are ignored.
        #[serde(default = "default_resource_types")]
        pub resource_types: Vec<ResourceType>,
        /// IP family, also for SRV targets. Choose one for dual-stack names, or each node is found twice.
        #[serde(default = "default_family")]
        pub family: IpFamily,
        /// Remove nodes whose address disappears. Set `false` if responses are partial; a node is then removed after
        /// being down for an hour.
        #[serde(default = "default_prune")]
        pub prune: bool,
    }
}

fn default_resource_types() -> Vec<ResourceType> {
    vec![ResourceType::A, ResourceType::Aaaa]
}

fn default_family() -> IpFamily {
    IpFamily::Both
}

fn default_prune() -> bool {
    true
}

impl Discover for Dns {
    const NAME: &'static str = "dns";
    type Config = DnsConfig;
    // Each query has its own timeout, and a lookup can need many of them in a row.
    const TIMEOUT: Duration = Duration::MAX;

    fn properties(_: &DnsConfig, _: &LocalNode) -> StrategyProperties {
        super::lists_only_ready(
            "the name may be a headless Service, which has addresses only for ready pods",
            "if it is one, set `publishNotReadyAddresses: true` in it",
        )
    }

    fn validate(config: &DnsConfig, _: &LocalNode) -> Vec<ConfigError> {
        let mut errors = config.common().errors();
        errors.extend(query::count_error(&config.query).map(|message| ConfigError::new("query", message)));
        if Naming::addresses(&config.resource_types, config.family).types().is_empty() {
            let message = "has no type that can be looked up; write \"a\" for IPv4, \"aaaa\" for IPv6, or \"srv\", and check family";
            errors.push(ConfigError::new("resource_types", message));
        }
        errors
    }

    fn interval(config: &DnsConfig) -> Duration {
        config.polling_interval.get()
    }

    fn new(config: &DnsConfig) -> Result<Self> {
        let queries = query::with_basename(&config.query, config.node_basename.as_ref());
        let naming = Naming::addresses(&config.resource_types, config.family);
        let coverage = if config.prune { Coverage::AllOrSelection } else { Coverage::Unknown };
        Ok(Self(Poller::new(queries, naming, coverage, config.common())))
    }

    async fn discover(&mut self, config: &DnsConfig, ctx: &Context) -> Result<View> {
        self.0.discover(config.common(), ctx).await
    }

    fn next_delay(&self, failures: u32, default: Duration) -> Duration {
        self.0.next_delay(failures, default)
    }
}
