//! Stops the daemon: the last checks, the goodbye, the strategies, and then the connectors.
//!
//! A goodbye ends all of the daemon's nodes, so it's only said if they all leave. Otherwise, the services that leave are
//! dropped from the daemon's list, and the rest wait for it to restart.

use std::{collections::BTreeSet, time::Duration};

use cluster_core::{LocalKey, Now};
use cluster_types::{ExportKind, StopReason};
use tracing::warn;

use super::{
    Controller, Input, Output, Stop,
    local_node::{Fate, LocalNodeTracker},
    stage::Stage,
    supervised_plugin::{STOP_MAX, SupervisedPlugin},
};

/// How long the detector stays open after dropping some services, for the daemons that missed that and ask for the list.
const LAST_NEWS_TIME: Duration = Duration::from_millis(150);

impl Controller {
    pub(super) fn on_stop(&mut self, how: Stop, now: Now) {
        if !matches!(self.stage, Stage::Running) {
            return;
        }

        match how {
            Stop::Restart => self.begin_stop(&[], now),
            Stop::Leave => {
                let all = Vec::from_iter(self.ctx.locals.iter().map(|(key, _)| key.clone()));
                self.begin_stop(&all, now);
            }
            Stop::Automatic => self.run_last_checks(now),
        }
    }

    /// Checks each node one last time, unless its fate doesn't depend on that.
    fn run_last_checks(&mut self, now: Now) {
        let mut awaited = BTreeSet::new();
        let is_terminating = self.membership.is_terminating();
        for (key, tracker) in self.ctx.locals.iter_mut() {
            if tracker.fate() == Fate::Stays
                && !is_terminating
                && let Some(check) = tracker.running_check.take()
            {
                self.outputs
                    .extend([Output::StopCheck(key.clone()), Output::RunLastCheck(key.clone(), check)]);
                awaited.insert(key.clone());
            }
        }
        self.stage = Stage::LastChecks { awaited, failed: BTreeSet::new() };
        self.end_last_checks(now);
    }

    pub(super) fn on_last_check(&mut self, key: LocalKey, has_passed: bool, now: Now) {
        if let Stage::LastChecks { awaited, failed } = &mut self.stage {
            awaited.remove(&key);
            failed.extend((!has_passed).then_some(key));
            self.end_last_checks(now);
        }
    }

    /// Goes on with the stop, if all the last checks have a result.
    fn end_last_checks(&mut self, now: Now) {
        let Stage::LastChecks { awaited, failed } = &self.stage else { return };
        if !awaited.is_empty() {
            return;
        }

        // A node may also have started to leave in the meantime.
        let is_terminating = self.membership.is_terminating();
        let fate = |key, tracker: &LocalNodeTracker| {
            if is_terminating || failed.contains(key) { Fate::Leaves } else { tracker.fate() }
        };
        let nodes = self.ctx.locals.iter();
        let is_restart = nodes.clone().any(|(key, it)| fate(key, it) == Fate::Stays && it.outlives_daemon());
        let leaving = nodes.filter(|(key, tracker)| match fate(key, tracker) {
            Fate::Leaves => true,
            Fate::Stays => false,
            Fate::FollowsOthers => !is_restart,
        });
        let leaving = Vec::from_iter(leaving.map(|(key, _)| key.clone()));

        // The daemon's own node can't leave without the services, but it mustn't get requests for which nobody listens.
        if failed.contains(&LocalKey::ANCHOR) && leaving.len() <= self.ctx.locals.services().count() {
            self.ctx.locals.anchor_mut().set_ready(false);
        }
        self.begin_stop(&leaving, now);
    }

    fn begin_stop(&mut self, leaving: &[LocalKey], now: Now) {
        let all_leave = leaving.len() > self.ctx.locals.services().count();
        let reason = if all_leave { StopReason::Leave } else { StopReason::Restart };

        let announced = self.announced_version();
        for key in leaving.iter().filter(|key| **key != LocalKey::ANCHOR) {
            if let Some(service) = self.ctx.locals.get_mut(key) {
                service.leave();
            }
        }
        self.publish_locals(now);
        if !all_leave {
            self.announce(now);
        }
        let has_news = self.announced_version() != announced;

        let Some(mut detector) = self.detector.take() else { return self.stop_strategies(reason, now) };
        self.outputs.extend(detector.peers_to_save(now.instant).map(Output::SaveLastPeers));
        if !all_leave && !has_news {
            self.outputs.push_back(Output::ClosePort);
            return self.stop_strategies(reason, now);
        }

        // Strategies that only list nodes have no leave message, so the detector sends one.
        let open_until = if all_leave { detector.leave(now.instant) } else { now.instant + LAST_NEWS_TIME };
        self.stage = Stage::Goodbye { detector: Box::new(detector), open_until, reason };
    }

    /// Returns a number that changes with what the failure detector announces.
    fn announced_version(&self) -> Option<u64> {
        Some(self.protocol()?.detector()?.description_version())
    }

    /// Handles the few inputs that still matter.
    pub(super) fn handle_while_stopping(&mut self, input: Input<'_>, now: Now) {
        match (input, self.stage.detector_mut()) {
            (Input::Plugins, _) => {
                self.drain_mailbox(now);
                self.has_changed = true;
            }
            (Input::Detector(input), Some(detector)) => drop(detector.handle(input, now.instant)),
            (Input::Timeout, Some(detector)) => detector.protocol.handle_timeout(now.instant),
            _ => {}
        }
    }

    /// Moves on to the next stage if this one is over, and returns whether it was.
    pub(super) fn continue_stopping(&mut self, now: Now) -> bool {
        match self.stage {
            Stage::Running | Stage::LastChecks { .. } | Stage::Stopped => return false,
            Stage::Goodbye { ref detector, open_until, reason } => {
                if detector.protocol.is_saying_goodbye() || now.instant < open_until {
                    return false;
                }
                self.outputs.push_back(Output::ClosePort);
                self.stop_strategies(reason, now);
            }
            Stage::Exits { kind, deadline } => {
                if self.plugins.values().any(|it| is_awaited(it, kind)) && now.instant < deadline {
                    return false;
                }
                self.end_exits(kind, now);
            }
        }
        true
    }

    fn stop_strategies(&mut self, reason: StopReason, now: Now) {
        if reason == StopReason::Leave {
            // Marking the node as having left only matters if the next daemon could resume its incarnation.
            if self.ctx.locals.anchor().outlives_daemon() || self.active.desired.has_services() {
                self.ctx.locals.anchor_mut().leave();
            }
            self.publish(now);
        }
        self.stop_plugins(ExportKind::Strategy, reason, now);
    }

    /// Gives the strategies or the connectors [`STOP_MAX`] to exit.
    fn stop_plugins(&mut self, kind: ExportKind, reason: StopReason, now: Now) {
        for instance in self.plugins.values_mut().filter(|it| it.spec.plugin.kind == kind) {
            instance.stop(reason);
        }
        self.stage = Stage::Exits { kind, deadline: now.instant + STOP_MAX };
    }

    fn end_exits(&mut self, kind: ExportKind, now: Now) {
        for instance in self.plugins.values_mut().filter(|it| is_awaited(it, kind)) {
            warn!(instance = instance.spec.label(), "instance did not stop in time; exiting without it");
            instance.detach();
        }

        match kind {
            // Connectors are always told `Leave`, because `Restart` would promise them a successor in this daemon.
            ExportKind::Strategy => self.stop_plugins(ExportKind::Connector, StopReason::Leave, now),
            ExportKind::Connector => {
                self.stage = Stage::Stopped;
                self.outputs.push_back(Output::Stopped);
            }
        }
    }
}

fn is_awaited(instance: &SupervisedPlugin, kind: ExportKind) -> bool {
    instance.spec.plugin.kind == kind && instance.is_running()
}
