//! Strategy `dns`: each address of a DNS name is a node.

use std::time::Duration;

use cluster_sdk::{
    ConfigError, Context, Discover, LocalNode, Result, View,
    config::{OneOrMany, one_or_many},
};

use crate::{
    basename::Basename,
    naming::{IpFamily, Naming, ResourceType},
    options::dns_options,
    poll::{Coverage, Poller},
    query::{self, Query},
};

/// Strategy `dns`.
#[derive(Debug)]
pub struct Dns(Poller);

dns_options! {
    /// Options of the `dns` strategy, the `DNSPoll` of libcluster. Each address of a DNS name is a node with
    /// the name `node_basename@ADDRESS`. If a name cannot be looked up, the known nodes stay and the topology
    /// is degraded. Only a response without an error and without addresses means that there are no nodes.
    pub struct DnsConfig {
        /// DNS name to look up, for example "app.example.com", or a list of names whose nodes are combined. A
        /// name with a trailing dot is absolute. Otherwise the search list of `resolv_conf` applies. If the
        /// nodes of a name have another basename, write it before the name: "worker@jobs.example.com".
        /// libcluster supports only one plain name. Required.
        #[serde(deserialize_with = "one_or_many")]
        #[schemars(with = "OneOrMany<Query>")]
        pub query: Vec<Query>,
        /// Part of the node names before the `@`. For example, "app" finds nodes that were started as
        /// `app@10.0.0.7`. Default: the basename of the local node, as in `dns_cluster`.
        pub node_basename: Option<Basename>,
        /// Types of records to look up: "a", "aaaa" and "srv". With "srv", each address of each target is a
        /// node, and the ports are not used. Default `["a", "aaaa"]`, as in `dns_cluster`. Not in libcluster.
        #[serde(default = "default_resource_types")]
        pub resource_types: Vec<ResourceType>,
        /// IP family to look up: "both", "ipv4" (A records) or "ipv6" (AAAA records). Default "both" as in
        /// libcluster. It also applies to the targets of SRV records. If the names have addresses of both
        /// families, choose one: otherwise each node is found under two names, but has only one of them.
        #[serde(default = "default_family")]
        pub family: IpFamily,
        /// Whether a node is removed when its address is missing from the responses. Set false if each
        /// response has only some of the addresses. A node is then removed only after it was down for an
        /// hour. Default true.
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

    async fn discover(&mut self, _: &DnsConfig, ctx: &Context) -> Result<View> {
        self.0.discover(ctx).await
    }

    fn next_delay(&self, failures: u32, default: Duration) -> Duration {
        self.0.next_delay(failures, default)
    }
}
