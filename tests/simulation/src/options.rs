//! Options of the simulated daemons.

use strategy_gossip::{Config, protocol::Protection};

use crate::script::Scripted;

/// Options of all daemons.
#[derive(Debug, Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "tests use all combinations")]
pub struct Options {
    /// Options of the strategy.
    pub config: Config,
    /// IP addresses of the seeds. With seeds, there are no heartbeats.
    pub seeds: Vec<String>,
    /// If the seeds come from a source, those that it lists as not ready.
    pub unready_seeds: Option<Vec<String>>,
    /// Networks to which the members are limited.
    pub allow: Option<Vec<String>>,
    /// Secrets. `gossip` can do without.
    pub secrets: Vec<String>,
    /// Whether the strategy is `authenticated_gossip`.
    pub is_authenticated: bool,
    /// Whether a connector connects the nodes, as `tcp` does.
    pub connects: bool,
    /// Which connector that is.
    pub connector: ConnectorKind,
    /// Whether the topology with gossip is left out.
    pub omits_gossip: bool,
    /// Whether a topology polls a [`Source`](crate::Source).
    pub polls: bool,
    /// Whether that topology has `prune.leaving`.
    pub missing_is_leaving: bool,
    /// The topology whose lists come from [`Cluster::answer`](crate::Cluster::answer), if there is one.
    pub scripted: Option<Scripted>,
    /// Whether a topology uses a registry.
    pub registers: bool,
    /// Whether the check of each application passes only while the node has a connection.
    pub needs_peers: bool,
    /// Whether the daemons have a failure detector.
    pub detects: bool,
    /// Whether the topologies have `failure_detector = false`. Then the failure detector only answers probes.
    pub only_answers: bool,
}

/// The real connector whose properties the simulated one declares.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ConnectorKind {
    /// Its connections close when a machine becomes unreachable.
    #[default]
    Tcp,
    /// Its connections belong to the nodes, and only close when a member is removed or a dropped one is dead.
    Erlang,
    /// A Rust program's own, whose connections end with the node at the other end.
    Library,
}

impl Options {
    /// Returns the protection of the datagrams.
    pub(crate) fn protection(&self) -> Protection {
        if self.is_authenticated {
            Protection::authenticated_gossip(&self.secrets)
        } else {
            Protection::gossip(&self.secrets)
        }
    }
}
