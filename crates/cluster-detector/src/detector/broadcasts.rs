//! Broadcasts that still have copies to send.
//!
//! Alerts and changes to the local description go out by UDP and aren't acknowledged, so each is repeated over several
//! rounds in case it gets lost.

use crate::message::Alert;

/// How many times a broadcast is sent. If all copies get lost, the digest reveals it.
const BROADCAST_COPIES: u8 = 3;

#[derive(Debug, Default)]
pub(super) struct Broadcasts {
    description_copies: u8,
    /// Each alert with its remaining copies, of which there is at least one.
    alerts: Vec<(Alert, u8)>,
}

impl Broadcasts {
    pub(super) fn is_empty(&self) -> bool {
        self.description_copies == 0 && self.alerts.is_empty()
    }

    pub(super) fn add_description(&mut self) {
        self.description_copies = BROADCAST_COPIES;
    }

    /// Takes one copy of the local description. Returns whether one was left.
    pub(super) fn take_description(&mut self) -> bool {
        let is_left = self.description_copies > 0;
        self.description_copies = self.description_copies.saturating_sub(1);
        is_left
    }

    pub(super) fn add_alert(&mut self, alert: Alert) {
        self.alerts.push((alert, BROADCAST_COPIES));
    }

    /// Takes one copy of each alert.
    pub(super) fn take_alerts(&mut self) -> Vec<Alert> {
        let alerts = self.alerts.iter().map(|(alert, _)| *alert).collect();
        self.alerts.retain_mut(|(_, copies)| {
            *copies -= 1;
            *copies > 0
        });
        alerts
    }
}
