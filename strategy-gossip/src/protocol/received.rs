//! Results of received datagrams. Each result has a counter. An invalid datagram has no other effect.

/// Result of one datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Received {
    /// The datagram is a heartbeat or a member list of a node in this cluster.
    Accepted,
    /// The datagram is a leave message of a node in this cluster.
    Leave,
    /// The datagram is a message of this node that returned.
    Own,
    /// The datagram is a message of another node with the same name, or of an earlier incarnation of this node.
    Namesake,
    /// The datagram belongs to another cluster.
    OtherCluster,
    /// The datagram is the copy of a daemon's heartbeat for libcluster.
    ForLibcluster,
    /// The datagram is not exactly one complete message, or cannot be read with the secret of this topology.
    /// These cases must not be distinguished: see [`Protection`](super::Protection).
    Unreadable,
    /// The datagram is a heartbeat of an Erlang node without distribution, `nonode@nohost`.
    Nameless,
    /// The option `allow` excludes the host of the node, or `multicast_if` excludes other machines.
    NotAllowed,
    /// The datagram is a late message of an earlier incarnation of a node.
    Late,
    /// The datagram has already arrived, or is older than another one that has arrived. With two multicast
    /// groups, each datagram arrives twice.
    Duplicate,
    /// The sender has not answered a challenge yet, or it only receives.
    Unproven,
    /// The timestamp of a node with libcluster differs too much from the clock of this machine.
    ClockSkew,
    /// The name is new, and too many names are known from its machine.
    OverHostMax,
    /// The name is new, and too many names are known in total.
    OverNamesMax,
    /// The datagram is a probe of `cluster-host doctor`.
    Probe,
    /// The datagram is a message that only a later version has.
    Unknown,
}

/// All results, in the order of their numbers.
pub(crate) const ALL: [Received; 17] = [
    Received::Accepted,
    Received::Leave,
    Received::Own,
    Received::Namesake,
    Received::OtherCluster,
    Received::ForLibcluster,
    Received::Unreadable,
    Received::Nameless,
    Received::NotAllowed,
    Received::Late,
    Received::Duplicate,
    Received::Unproven,
    Received::ClockSkew,
    Received::OverHostMax,
    Received::OverNamesMax,
    Received::Probe,
    Received::Unknown,
];

impl Received {
    /// Returns the name of the counter.
    #[must_use]
    pub fn counter(self) -> &'static str {
        match self {
            Self::Accepted => "datagrams_accepted",
            Self::Leave => "datagrams_leave",
            Self::Own => "datagrams_own",
            Self::Namesake => "datagrams_namesake",
            Self::OtherCluster => "datagrams_other_cluster",
            Self::ForLibcluster => "datagrams_for_libcluster",
            Self::Unreadable => "datagrams_unreadable",
            Self::Nameless => "datagrams_nameless",
            Self::NotAllowed => "datagrams_not_allowed",
            Self::Late => "datagrams_late",
            Self::Duplicate => "datagrams_duplicate",
            Self::Unproven => "datagrams_unproven",
            Self::ClockSkew => "datagrams_clock_skew",
            Self::OverHostMax => "datagrams_over_host_max",
            Self::OverNamesMax => "datagrams_over_names_max",
            Self::Probe => "datagrams_probe",
            Self::Unknown => "datagrams_unknown",
        }
    }

    /// Whether the datagram was a message of any node, so that the network carries heartbeats.
    pub(crate) fn is_message(self) -> bool {
        !matches!(self, Self::Unreadable | Self::Probe)
    }
}

/// Number of datagrams with each result.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Tally([u64; ALL.len()]);

impl Tally {
    /// Counts one datagram.
    pub(crate) fn add(&mut self, received: Received) {
        if let Some(count) = self.0.get_mut(received as usize) {
            *count += 1;
        }
    }

    /// Returns the counters that are not 0.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Received, u64)> {
        ALL.into_iter().zip(self.0).filter(|(_, count)| *count > 0)
    }
}
