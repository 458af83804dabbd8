//! Stops the node: a last check, the goodbye, the strategies, and then the connectors.

use cluster_core::Now;
use cluster_types::{ExportKind, StopReason};
use tracing::warn;

use super::{
    Controller, Input, Output, Stop,
    instance::{STOP_MAX, SupervisedInstance},
    stage::Stage,
};

impl Controller {
    pub(super) fn on_stop(&mut self, how: Stop, now: Now) {
        if !matches!(self.stage, Stage::Running) {
            return;
        }

        match how {
            Stop::Restart => self.begin_stop(StopReason::Restart, now),
            Stop::Leave => self.begin_stop(StopReason::Leave, now),
            Stop::Automatic => self.stop_automatically(now),
        }
    }

    /// Decides whether the node leaves with the daemon. If nothing else settles that, a last check does.
    fn stop_automatically(&mut self, now: Now) {
        if self.is_node_leaving() {
            return self.begin_stop(StopReason::Leave, now);
        }
        let Some(check) = self.check.take() else { return self.begin_stop(StopReason::Restart, now) };

        self.outputs.extend([Output::StopCheck, Output::RunLastCheck(check)]);
        self.stage = Stage::LastCheck;
    }

    pub(super) fn on_last_check(&mut self, has_passed: bool, now: Now) {
        // The node may also have started to leave in the meantime.
        let stays = has_passed && !self.is_node_leaving();
        self.begin_stop(if stays { StopReason::Restart } else { StopReason::Leave }, now);
    }

    fn is_node_leaving(&self) -> bool {
        self.membership.is_terminating() || self.ctx.local_node.stop_reason() == StopReason::Leave
    }

    fn begin_stop(&mut self, reason: StopReason, now: Now) {
        let Some(mut detector) = self.detector.take() else { return self.stop_strategies(reason, now) };
        self.outputs.extend(detector.peers_to_save(now.instant).map(Output::SaveLastPeers));

        if reason == StopReason::Leave {
            // Strategies that only list nodes have no leave message, so the detector sends one.
            let open_until = detector.leave(now.instant);
            self.stage = Stage::Goodbye { detector: Box::new(detector), open_until };
        } else {
            self.outputs.push_back(Output::ClosePort);
            self.stop_strategies(reason, now);
        }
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
            Stage::Running | Stage::LastCheck | Stage::Stopped => return false,
            Stage::Goodbye { ref detector, open_until } => {
                if detector.protocol.is_saying_goodbye() || now.instant < open_until {
                    return false;
                }
                self.outputs.push_back(Output::ClosePort);
                self.stop_strategies(StopReason::Leave, now);
            }
            Stage::Exits { kind, deadline } => {
                if self.instances.values().any(|it| is_awaited(it, kind)) && now.instant < deadline {
                    return false;
                }
                self.end_exits(kind, now);
            }
        }
        true
    }

    fn stop_strategies(&mut self, reason: StopReason, now: Now) {
        if reason == StopReason::Leave {
            self.ctx.local_node.leave();
            self.publish_local_node(now);
            self.publish(now);
        }
        self.stop_instances(ExportKind::Strategy, reason, now);
    }

    /// Gives the strategies or the connectors [`STOP_MAX`] to exit.
    fn stop_instances(&mut self, kind: ExportKind, reason: StopReason, now: Now) {
        for instance in self.instances.values_mut().filter(|it| it.spec.plugin.kind == kind) {
            instance.stop(reason);
        }
        self.stage = Stage::Exits { kind, deadline: now.instant + STOP_MAX };
    }

    fn end_exits(&mut self, kind: ExportKind, now: Now) {
        for instance in self.instances.values_mut().filter(|it| is_awaited(it, kind)) {
            warn!(instance = instance.spec.label(), "instance did not stop in time; exiting without it");
            instance.detach();
        }

        match kind {
            // Connectors are always told `Leave`, because `Restart` would promise them a successor in this daemon.
            ExportKind::Strategy => self.stop_instances(ExportKind::Connector, StopReason::Leave, now),
            ExportKind::Connector => {
                self.stage = Stage::Stopped;
                self.outputs.push_back(Output::Stopped);
            }
        }
    }
}

fn is_awaited(instance: &SupervisedInstance, kind: ExportKind) -> bool {
    instance.spec.plugin.kind == kind && instance.is_running()
}
