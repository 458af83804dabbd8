//! What a daemon knows about the members that it can't reach, and about its own network.
//!
//! A member that is down may be dead, or the daemon may be the one that's cut off. [`endpoints`](crate::endpoints)
//! needs to tell the two apart, so we record each *outage*: a member that would serve if we had contact with it. The
//! daemon itself has *contact* while it reaches other members. See *Isolation* in `docs/reference/membership.md`.

use std::time::{Duration, Instant};

use cluster_types::{NodeName, TopologyName};
use imbl::OrdMap;

use crate::{
    endpoints::never_answered::NeverAnswered, endpoints::outage::Outage, members::member::Member,
    members::name_set::NameSet,
};

/// How long the other members get to follow the first one that answers, after a start or an isolation. It covers the
/// failure detector's first probes, and its witnesses' verdicts.
pub(crate) const SETTLE_TIME: Duration = Duration::from_secs(3);
/// How long a single fault may take to bring down every member it affects. Without the failure detector, that is up to
/// two gossip intervals.
pub(crate) const LOSS_SPREAD_MAX: Duration = Duration::from_secs(10);

/// What a [`Snapshot`](crate::Snapshot) needs besides its members in order to select endpoints.
///
/// All of its times are monotonic, so setting the clock changes no endpoint. Events don't contain it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub struct Reachability {
    /// Members that would serve if the daemon had contact with them. A member that drains, has left, or fails its check
    /// is not among them.
    pub(crate) outages: OrdMap<NodeName, Outage>,
    /// Those of them that have never answered, and so haven't told us their attributes.
    pub(crate) never_answered: NeverAnswered,
    /// Members whose roles don't count until they answer, because another member has claimed one of them, or because
    /// their daemon is gone.
    pub(crate) contested: NameSet,
    /// The nodes of the daemons that are [doubted](crate::Membership::set_doubted).
    pub(crate) doubted: NameSet,
    /// Members that their source reports as terminating, but that still serve.
    pub(crate) last_resort: NameSet,
    /// Members that lack only an Erlang connection to be up, or that did until their outage. See
    /// [`serves`](Self::serves).
    pub(crate) unconnected: NameSet,
    /// Members that no source lists as serving.
    pub(crate) idle: NameSet,
    /// See [`Snapshot::is_local_serving`](crate::Snapshot::is_local_serving).
    pub(crate) is_local_serving: bool,
    /// Topologies whose seeds haven't led the daemon to its cluster.
    pub(crate) unjoined: Vec<TopologyName>,
    /// Topologies that have only just answered, and whose daemons haven't all delivered their services. Each has the time
    /// at which we stop waiting.
    pub(crate) awaited_services: Vec<(TopologyName, Instant)>,
    /// See [`Snapshot::awaits_seeds`](crate::Snapshot::awaits_seeds).
    pub(crate) awaits_seeds: bool,
    /// Whether a member on another machine is reached.
    pub(crate) reaches_remote: bool,
    /// Whether a member on this machine is reached.
    pub(crate) reaches_nearby: bool,
    /// When the daemon last lost all contact, if it ever has.
    pub(crate) cut_off_at: Option<Instant>,
    /// When it last gained contact.
    pub(crate) connected_at: Option<Instant>,
}

impl Reachability {
    pub(crate) fn outage(&self, member: &Member) -> Option<Outage> {
        self.outages.get(&member.name).copied()
    }

    /// Whether a member is fit for requests. Calling a service takes no Erlang connection, and a node with another cookie
    /// or runtime never gets one, so such a member serves without being up.
    pub(crate) fn serves(&self, member: &Member) -> bool {
        (member.is_up() || self.unconnected.contains(&member.name)) && self.outage(member).is_none()
    }

    /// Whether a member is a service of a doubted daemon, so that what we know of it may be out of date.
    pub(crate) fn doubts(&self, member: &Member) -> bool {
        !self.doubted.is_empty() && member.daemon_node().is_some_and(|daemon| self.doubted.contains(&daemon))
    }

    /// Whether a member [serves](Self::serves), or is known to have done so.
    pub(crate) fn has_served(&self, member: &Member) -> bool {
        member.has_been_up() || self.unconnected.contains(&member.name)
    }

    /// Whether contact is so new that more members may be about to answer.
    pub(crate) fn is_settling(&self, now: Instant) -> bool {
        self.connected_at.is_some_and(|at| now < at + SETTLE_TIME)
    }

    /// Whether a fault on the daemon's side could explain an outage. A neighbor on the same machine says nothing about
    /// the network.
    pub(crate) fn is_cut_off_from(&self, outage: Outage) -> bool {
        !(self.reaches_remote || (outage.is_nearby && self.reaches_nearby))
    }

    /// Whether an outage began around the time when the daemon last lost all contact, or later. If so, the same fault
    /// may have caused it.
    pub(crate) fn began_with_cut(&self, outage: Outage) -> bool {
        !outage.predates_restart && self.cut_off_at <= Some(outage.since + LOSS_SPREAD_MAX)
    }

    /// Whether a member is missing only because it hasn't had its turn to answer since contact was gained.
    pub(crate) fn is_returning(&self, outage: Outage, now: Instant) -> bool {
        self.is_settling(now) && self.began_with_cut(outage) && Some(outage.since) <= self.connected_at
    }
}
