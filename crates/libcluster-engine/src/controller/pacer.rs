//! Limits how often an instance's status, availability and view of the local node can change.
//!
//! Each change is an event, a log line and a write to the journal. Only the newest value of each matters, so when they
//! come too fast, that one waits for its turn and replaces those before it.

use std::{
    mem,
    time::{Duration, Instant},
};

use cluster_core::{Health, membership::ConnectorInput};

use super::mailbox::PluginEvent;

/// The time between two changes, in the long run.
const INTERVAL: Duration = Duration::from_millis(250);
/// How many can pass at once, so that a plugin that behaves never has to wait.
const BURST_MAX: u32 = 50;

/// Paces one start of an instance.
#[derive(Debug)]
pub(super) struct Pacer {
    /// How many changes can pass right now.
    allowance: u32,
    /// When the allowance last grew.
    refilled_at: Instant,
    /// The newest value of each kind, and the newest denial, in the order in which they came.
    waiting: Vec<PluginEvent>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Status,
    /// A new node's readiness depends on whether there has ever been one, so no other status replaces it.
    Denial,
    Availability,
    Local,
}

impl Pacer {
    pub(super) fn new(now: Instant) -> Self {
        Self { allowance: BURST_MAX, refilled_at: now, waiting: Vec::new() }
    }

    /// Takes an event, and returns those that are to be handled now.
    pub(super) fn handle(&mut self, event: PluginEvent, now: Instant) -> Vec<PluginEvent> {
        if let PluginEvent::Exited(_) = event {
            self.waiting.push(event);
            return mem::take(&mut self.waiting);
        }
        let Some(kind) = Kind::of(&event) else { return vec![event] };

        self.waiting.retain(|earlier| !Kind::of(earlier).is_some_and(|earlier| kind.replaces(earlier)));
        self.waiting.push(event);
        self.take_due(now)
    }

    /// Returns the waiting events if their time has come.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<PluginEvent> {
        let intervals = now.saturating_duration_since(self.refilled_at).as_millis() / INTERVAL.as_millis();
        if intervals > 0 {
            self.allowance =
                self.allowance.saturating_add(intervals.try_into().unwrap_or(u32::MAX)).min(BURST_MAX);
            self.refilled_at = now;
        }

        if self.allowance == 0 || self.waiting.is_empty() {
            return Vec::new();
        }
        self.allowance -= 1;
        mem::take(&mut self.waiting)
    }

    pub(super) fn due(&self) -> Option<Instant> {
        (!self.waiting.is_empty()).then(|| self.refilled_at + INTERVAL)
    }
}

impl Kind {
    /// Returns `None` for an event that matters even after a later one.
    fn of(event: &PluginEvent) -> Option<Self> {
        match event {
            PluginEvent::Status(status) if status.health == Health::Denied => Some(Self::Denial),
            PluginEvent::Status(_) => Some(Self::Status),
            PluginEvent::Connector(ConnectorInput::Availability(_)) => Some(Self::Availability),
            PluginEvent::Local(_) => Some(Self::Local),
            PluginEvent::Connector(_) | PluginEvent::Exited(_) => None,
        }
    }

    fn replaces(self, earlier: Self) -> bool {
        self == earlier || (self, earlier) == (Self::Denial, Self::Status)
    }
}

#[cfg(test)]
mod tests {
    use cluster_types::plugin::InstanceStatus;

    use super::*;
    use crate::{clock, restart::ExitReason};

    fn status(health: Health, number: u32) -> PluginEvent {
        PluginEvent::Status(InstanceStatus::new(health, Some(number.to_string().into())))
    }

    fn shown(events: Vec<PluginEvent>) -> Vec<String> {
        let show = |event| match event {
            PluginEvent::Status(status) => format!("{} {}", status.health, status.reason.unwrap()),
            PluginEvent::Exited(_) => "exit".to_owned(),
            _ => "other".to_owned(),
        };
        events.into_iter().map(show).collect()
    }

    /// Returns a pacer that has just passed a whole burst.
    fn exhausted(now: Instant) -> Pacer {
        let mut pacer = Pacer::new(now);
        for number in 0..50 {
            assert_eq!(pacer.handle(status(Health::Running, number), now).len(), 1);
        }
        pacer
    }

    #[test]
    fn in_a_flood_only_the_newest_status_waits_and_a_denial_is_kept() {
        let now = clock::now().instant;
        let mut pacer = exhausted(now);
        for number in 0..1_000 {
            let health = if number == 7 { Health::Denied } else { Health::Degraded };
            assert!(pacer.handle(status(health, number), now).is_empty());
        }

        let due = pacer.due().unwrap();
        assert_eq!(due, now + Duration::from_millis(250));
        assert_eq!(shown(pacer.take_due(due)), ["denied 7", "degraded 999"]);
        assert_eq!(pacer.due(), None);
    }

    #[test]
    fn an_exit_comes_after_what_was_waiting() {
        let now = clock::now().instant;
        let mut pacer = exhausted(now);
        pacer.handle(status(Health::Denied, 1), now);
        let exit = PluginEvent::Exited(ExitReason::Finished);
        assert_eq!(shown(pacer.handle(exit, now)), ["denied 1", "exit"]);
    }
}
