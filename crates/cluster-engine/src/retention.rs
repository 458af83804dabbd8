//! Decides how many events the log keeps.

use std::collections::{BTreeSet, VecDeque};

use cluster_core::{Event, EventKind, Member, Snapshot};
use serde::{Deserialize, Serialize};

/// How many events the log has room for in a small cluster. A large one gets four for each member.
pub const RETENTION_EVENTS_MIN: usize = 1_024;
/// A member's life takes four events: discovered, up, down and left.
const EVENTS_PER_MEMBER: usize = 4;
/// How many bytes of events any cluster may keep. That's enough for several thousand members to leave at once.
const RETENTION_BYTES_MIN: usize = 8 << 20;
/// Roughly what an event or a member takes besides its text, in memory and in the journal.
const OVERHEAD_BYTES: usize = 512;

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
    let reason = event.reason.as_ref().map_or(0, |reason| reason.message().len());
    reason + event.member.as_deref().map_or(OVERHEAD_BYTES, member_bytes)
}

fn member_bytes(member: &Member) -> usize {
    let attributes = member.attributes.iter().map(|(key, value)| key.len() + value.len());
    let addresses = member.addresses.iter().map(String::len);
    OVERHEAD_BYTES + member.name.as_str().len() + attributes.chain(addresses).sum::<usize>()
}
