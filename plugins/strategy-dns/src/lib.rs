//! Strategies that find nodes through DNS: libcluster's `DNSPoll`, `Kubernetes.DNS` and `Kubernetes.DNSSRV`.
//!
//! This is a plugin for [`cluster-host`](https://docs.rs/cluster-host). Put its shared library in the daemon's plugin
//! directory. To use it in a Rust program instead, give [`libcluster`](https://docs.rs/libcluster)'s builder
//! [`DnsOptions`], [`KubernetesDnsOptions`] or [`KubernetesDnsSrvOptions`].
//!
//! # How it works
//!
//! ```text
//!  resolv.conf ─► resolver_config ─┐                         schedule: time of the next lookup
//!                                  ▼                                     ▲
//!  names ─► resolver: search list, servers, aliases ─► discovery: names of nodes ─► daemon
//!             │    ▲
//!             ▼    │ response: content of a DNS message
//!           client: one query over UDP, and over TCP if the response was truncated
//! ```
//!
//! **Invariant:** an error never removes a node. Only a successful response with no records means that there are no
//! nodes. If a lookup fails for any other reason, the discovery result is partial, or there is none. The modules that
//! interpret responses (`response`, `discovery`, `naming`, `search_list`, `selection`, `schedule`) use neither clocks
//! nor sockets.

mod basename;
mod builder;
mod client;
mod discovery;
mod domain;
mod error;
#[cfg(test)]
mod knot_tests;
mod nameserver;
mod naming;
mod options;
mod platform;
mod poll;
mod query;
mod resolv_conf;
mod resolver;
mod resolver_config;
mod response;
mod schedule;
mod search_list;
mod selection;
mod strategies;
mod wildcard;

pub use basename::Basename;
pub use builder::{DnsOptions, KubernetesDnsOptions, KubernetesDnsSrvOptions};
pub use domain::Domain;
pub use nameserver::Nameserver;
pub use naming::{IpFamily, ResourceType};
pub use query::Query;
pub use strategies::{
    Dns, DnsConfig, KubernetesDns, KubernetesDnsConfig, KubernetesDnsSrv, KubernetesDnsSrvConfig,
};

cluster_sdk::export_plugin!(discover: [Dns, KubernetesDns, KubernetesDnsSrv]);
