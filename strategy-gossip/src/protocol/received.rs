//! What became of a received datagram. Each outcome has a counter, which is all that an invalid datagram
//! affects.

/// The outcome of one datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Received {
    /// A heartbeat from a node in this cluster.
    Accepted,
    /// A leave message from a node in this cluster.
    Leave,
    /// Our own message, looped back.
    Own,
    /// A message from another node with our name, or from an earlier incarnation of ours.
    Namesake,
    /// The datagram belongs to another cluster.
    OtherCluster,
    /// The copy of a daemon's heartbeat that is meant for libcluster.
    ForLibcluster,
    /// The datagram is not exactly one complete message, or cannot be read with the secret of this topology.
    /// These cases must not be distinguished: see [`Protection`](super::Protection).
    Unreadable,
    /// A heartbeat from `nonode@nohost`, an Erlang node without distribution.
    Nameless,
    /// The datagram comes from another machine, which `multicast_if` excludes.
    NotAllowed,
    /// The datagram is from an earlier incarnation, or is older than another one that has arrived.
    Late,
    /// The datagram has already arrived. With two multicast groups, each datagram arrives twice.
    Duplicate,
    /// The heartbeat may be a recording, so the failure detector checks whether its sender lives.
    Unproven,
    /// The timestamp of the datagram differs too much from the clock of this machine.
    ClockSkew,
    /// The name is new, and too many names are known from its machine.
    OverHostMax,
    /// The name is new, and too many names are known in total.
    OverNamesMax,
    /// The datagram comes from a daemon that only listens, such as a watcher or `cluster-host doctor`.
    Probe,
    /// A message that only a later version understands.
    Unknown,
}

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
}
