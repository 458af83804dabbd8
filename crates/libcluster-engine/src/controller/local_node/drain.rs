//! A node's *drain*: a request to show it as leaving, so that traffic moves away. It ends when the application restarts.

use std::{collections::BTreeSet, sync::Arc};

use cluster_core::{Member, MemberState, SavedDrain};
use tracing::info;

use crate::check::Draining;

/// The current drain, and what it takes to notice the restart that ends it.
#[derive(Debug, Clone, Default)]
pub(super) struct DrainTracker {
    drain: Option<Drain>,
    /// How many drains have been requested so far.
    requests: u64,
    run: Run,
}

#[derive(Debug, Clone, Default)]
struct Drain {
    /// The sockets that the application listens on. If they're all replaced, it has restarted.
    sockets: BTreeSet<u64>,
}

/// Whether the application is running, as far as we have seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Run {
    /// Neither the current check nor a connector has seen the application running, so a failure doesn't prove
    /// that it exited. Seeing it leads to `Running`, and leaves a drain in place.
    #[default]
    Unseen,
    /// The application has been seen running, and hasn't exited since. It may still be failing its check.
    Running,
    /// The application was running, and has exited. Its next start is a restart, which ends the drain.
    Ended,
}

impl DrainTracker {
    /// Continues from a saved member.
    pub(super) fn restore(saved: &Member) -> Self {
        let drain = saved.evidence.drain.as_deref();
        let run = if drain.is_some_and(|drain| drain.has_ended) {
            Run::Ended
        } else if saved.state == MemberState::Discovered {
            Run::Unseen
        } else {
            Run::Running
        };
        Self { drain: drain.map(|drain| Drain { sockets: drain.sockets.clone() }), requests: 0, run }
    }

    /// Returns what [`DrainTracker::restore`] needs.
    pub(super) fn saved(&self) -> Option<Arc<SavedDrain>> {
        let sockets = self.drain.as_ref()?.sockets.clone();
        Some(Arc::new(SavedDrain { sockets, has_ended: self.run == Run::Ended }))
    }

    pub(super) fn request(&mut self) {
        self.drain.get_or_insert_default();
        self.requests += 1;
    }

    pub(super) fn cancel(&mut self) {
        self.drain = None;
    }

    pub(super) fn draining(&self) -> Draining {
        self.drain.is_some().then_some(self.requests)
    }

    pub(super) fn sockets(&self) -> BTreeSet<u64> {
        self.drain.as_ref().map(|drain| drain.sockets.clone()).unwrap_or_default()
    }

    pub(super) fn set_sockets(&mut self, sockets: BTreeSet<u64>) {
        if let Some(drain) = &mut self.drain {
            drain.sockets = sockets;
        }
    }

    /// Handles the application's exit.
    pub(super) fn handle_end(&mut self) {
        if self.run == Run::Running {
            self.run = Run::Ended;
        }
    }

    /// Handles its start. That only `ends` the drain that was requested before it. A newer one is meant for the new run.
    pub(super) fn handle_start(&mut self, ends: Draining) {
        if self.run == Run::Ended && ends.is_some() && ends == self.draining() {
            info!("the application has started again, which ends its drain");
            self.cancel();
        }
        self.run = Run::Running;
    }

    /// Handles a changed check. Until the new one has passed, a failure may just be a wrong option.
    pub(super) fn handle_new_check(&mut self) {
        if self.run == Run::Running {
            self.run = Run::Unseen;
        }
    }
}
