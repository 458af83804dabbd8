//! Decides how many events the log keeps.

use std::collections::{BTreeSet, VecDeque};

use cluster_core::{Event, EventKind, Member, Origins, Reason, Snapshot, TopologyStatus};
use serde::{Deserialize, Serialize};

/// How many events the log has room for in a small cluster. A large one gets four for each member.
pub const RETENTION_EVENTS_MIN: usize = 1_024;
/// A member's life takes four events: discovered, up, down and left.
const EVENTS_PER_MEMBER: usize = 4;
/// How many bytes of events any cluster may keep. That's enough for several thousand members to leave at once.
const RETENTION_BYTES_MIN: usize = 8 << 20;
/// Roughly what an event or a member takes besides its text, in memory and in the journal.
const OVERHEAD_BYTES: usize = 512;
/// The same for each of a member's topologies, and for each node in a topology's status.
const ENTRY_OVERHEAD_BYTES: usize = 128;

/// Sizes the log for the cluster's recent peak.
///
/// Time is measured in *turns*, in each of which the log replaces all its events. A peak counts for its own turn and the
/// next, so the log doesn't shrink under a client that is still reading about the members that have left.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Retention {
    /// The most room that was needed in this turn and in the previous one, in events.
    peak: usize,
    previous_peak: usize,
    /// The number of events in this turn so far.
    events: usize,
}

impl Retention {
    /// Makes room for events that are about to be published.
    pub fn record(&mut self, events: &[Event], after: &Snapshot) {
        if self.events >= self.events_max() {
            *self = Self { peak: 0, previous_peak: self.peak, events: 0 };
        }
        self.events = self.events.saturating_add(events.len());

        let left = events.iter().filter(|event| event.kind == EventKind::NodeLeft).count();
        let for_members = EVENTS_PER_MEMBER * (after.members.len() + left);
        // No client can read in the middle of a batch, so it has to fit however many events each member has in it.
        self.peak = self.peak.max(for_members).max(2 * events.len());
    }

    /// Forgets any peak above a number of events.
    pub(super) fn limit(&mut self, events: usize) {
        self.peak = self.peak.min(events);
        self.previous_peak = self.previous_peak.min(events);
    }

    /// Returns how many events the log should keep.
    pub fn events_max(&self) -> usize {
        RETENTION_EVENTS_MIN.max(self.peak).max(self.previous_peak)
    }
}

/// Bounds the retained events in bytes, by the size of the current members.
///
/// A count alone would let one large member, or a cluster that was briefly huge, hold on to any amount of memory.
#[derive(Debug, Default)]
pub(super) struct ByteBudget {
    /// The size of each retained event, oldest first.
    events: VecDeque<usize>,
    events_bytes: usize,
    members_bytes: usize,
}

impl ByteBudget {
    /// Begins with a log's members and events.
    pub(super) fn new<'a>(snapshot: &Snapshot, events: impl Iterator<Item = &'a Event>) -> Self {
        let events = VecDeque::from_iter(events.map(event_bytes));
        let members_bytes = snapshot.members.values().map(|member| member_bytes(member)).sum();
        Self { events_bytes: events.iter().sum(), events, members_bytes }
    }

    /// Adds the events that lead from one snapshot to the next. Returns how many fit, if that's fewer than `events_max`.
    pub(super) fn record(
        &mut self,
        before: &Snapshot,
        events: &[Event],
        after: &Snapshot,
        events_max: usize,
    ) -> Option<usize> {
        for name in BTreeSet::from_iter(events.iter().filter_map(|event| event.node.as_ref())) {
            let [old, new] = [before, after].map(|it| it.members.get(name).map_or(0, |it| member_bytes(it)));
            self.members_bytes = (self.members_bytes + new).saturating_sub(old);
        }
        for bytes in events.iter().map(event_bytes) {
            self.events.push_back(bytes);
            self.events_bytes += bytes;
        }

        self.drop_oldest_while(|this| this.events.len() > events_max);
        let counted = self.events.len();
        // An event is a little larger than its member, and one batch can have several for each of them.
        let bytes_max = RETENTION_BYTES_MIN + 2 * EVENTS_PER_MEMBER * self.members_bytes;
        self.drop_oldest_while(|this| this.events_bytes > bytes_max);
        if self.events.len() < counted {
            self.events.shrink_to(2 * self.events.len());
        }
        (self.events.len() < counted).then_some(self.events.len())
    }

    fn drop_oldest_while(&mut self, is_over: impl Fn(&Self) -> bool) {
        while is_over(self)
            && let Some(bytes) = self.events.pop_front()
        {
            self.events_bytes -= bytes;
        }
    }
}

fn event_bytes(event: &Event) -> usize {
    reason_bytes(event.reason.as_ref())
        + event.member.as_deref().map_or(OVERHEAD_BYTES, member_bytes)
        + event.status.as_deref().map_or(0, status_bytes)
}

fn member_bytes(member: &Member) -> usize {
    let attributes = member.attributes.iter().map(|(key, value)| key.len() + value.len());
    let addresses = member.addresses.iter().map(String::len);
    let topologies = member.topologies.iter().map(|it| entry_bytes(it.name.as_str(), it.reason.as_ref()));
    let origins = member.evidence.origins.as_deref().map_or(0, origins_bytes);
    let lists: usize = attributes.chain(addresses).chain(topologies).sum();
    OVERHEAD_BYTES + member.name.as_str().len() + reason_bytes(member.reason.as_ref()) + lists + origins
}

fn origins_bytes(origins: &Origins) -> usize {
    let by_topology = origins.listed_addresses.iter().chain(&origins.heartbeat_addresses);
    let addresses = by_topology.flat_map(|(name, all)| all.iter().map(String::as_str).chain([name.as_str()]));
    let failures = origins.listed_failures.iter().flat_map(|(name, it)| [name.as_str(), it.as_str()]);
    let own = origins.own_addresses.iter().chain(&origins.own_attributes).map(String::as_str);
    addresses.chain(failures).chain(own).map(str::len).sum()
}

fn status_bytes(status: &TopologyStatus) -> usize {
    let missing = status.missing.iter().map(|node| entry_bytes(node.name.as_str(), Some(&node.reason)));
    missing.chain(status.unmanaged.iter().map(|name| name.as_str().len())).sum()
}

fn entry_bytes(name: &str, reason: Option<&Reason>) -> usize {
    ENTRY_OVERHEAD_BYTES + name.len() + reason_bytes(reason)
}

fn reason_bytes(reason: Option<&Reason>) -> usize {
    reason.map_or(0, |reason| reason.message().len() + reason.help().map_or(0, str::len))
}

#[cfg(test)]
mod tests {
    use cluster_core::{
        Membership, Node, Report, TopologyName, View,
        membership::{MembershipOptions, TopologySpec},
    };

    use super::*;

    /// The limit in the manual is about real bytes, so the estimate must not fall behind them as a member grows.
    #[test]
    fn the_estimate_covers_the_json_of_members_in_many_topologies() {
        let now = crate::clock::now();
        let mut membership = Membership::new(MembershipOptions::default(), now);
        for number in 0..40 {
            let name = TopologyName::try_new(&format!("team-{number}")).unwrap();
            membership.add_topology(TopologySpec::new(name.clone()), now);
            membership.strategy_started(&name, now);
            let nodes = (0..5).map(|host| Node::try_new(&format!("app@10.0.0.{host}")).unwrap());
            for view in [View::complete(nodes), View::complete([])] {
                membership.handle_report(&name, Report::Reset(view), now).unwrap();
            }
        }

        for event in membership.take_events() {
            let json = serde_json::to_string(&event).unwrap();
            assert!(json.len() <= event_bytes(&event) * 5 / 4, "{} for {json}", event_bytes(&event));
        }
    }
}
