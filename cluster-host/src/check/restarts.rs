//! Tells from a check's results and the application's sockets when the application exits and starts.
//!
//! Restarts matter because of *draining*: an operator or a stop hook marks the node as leaving, and the node should get
//! traffic again once the application has restarted. See "How a restart is detected" in `docs/reference/node.md`.

use std::collections::{BTreeSet, VecDeque};

use libcluster_engine::{Application, CheckEvent, Draining};

#[derive(Debug)]
pub(super) struct RestartWatch {
    draining: Draining,
    /// The drain that was requested before the last attempt. A start only ends that one, because the application may have
    /// restarted before a newer request.
    earlier: Draining,
    /// The sockets that the application has listened on during the drain.
    sockets: BTreeSet<u64>,
    /// Whether this attempt's scan has found a socket of the run that we know.
    is_listening: bool,
    run: Run,
}

/// What we have last reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Run {
    Unknown,
    Started,
    Ended,
}

impl RestartWatch {
    pub(super) fn new(Application { draining, sockets, .. }: Application) -> Self {
        Self { draining, earlier: draining, sockets, is_listening: false, run: Run::Unknown }
    }

    /// Begins an attempt. Returns whether there has been a new request to drain, or to cancel that.
    pub(super) fn handle_application(&mut self, application: &Application) -> bool {
        self.is_listening = false;
        self.earlier = std::mem::replace(&mut self.draining, application.draining);
        let is_new = self.draining != self.earlier;
        if is_new {
            self.sockets.clone_from(&application.sockets);
        }
        is_new
    }

    pub(super) fn is_draining(&self) -> bool {
        self.draining.is_some()
    }

    pub(super) fn handle_sockets(&mut self, found: BTreeSet<u64>, events: &mut VecDeque<CheckEvent>) {
        if found.is_empty() {
            return;
        }
        if !self.is_draining() {
            self.is_listening = true;
            return;
        }

        // A draining application often restarts between two checks, and only its new sockets give that away.
        self.is_listening = !found.is_disjoint(&self.sockets);
        if !self.is_listening && !self.sockets.is_empty() {
            events.push_back(CheckEvent::Ended);
            self.run = Run::Ended;
            // These sockets are newer than the latest request.
            self.earlier = self.draining;
        }
        if found != self.sockets {
            self.sockets.clone_from(&found);
            events.push_back(CheckEvent::Sockets(found));
        }
    }

    pub(super) fn handle_pass(&mut self, events: &mut VecDeque<CheckEvent>) {
        if self.run != Run::Started {
            self.run = Run::Started;
            events.push_back(CheckEvent::Started { ends: self.earlier });
        }
    }

    pub(super) fn handle_refusal(&mut self, events: &mut VecDeque<CheckEvent>) {
        if self.run != Run::Ended {
            self.run = Run::Ended;
            events.push_back(CheckEvent::Ended);
        }
    }

    /// Handles a command that fails often enough to take the node down.
    pub(super) fn handle_failing_command(&mut self, events: &mut VecDeque<CheckEvent>) {
        // A socket that still listens is a better sign. That also holds before a drain, which would otherwise end as soon
        // as the command recovers.
        if !self.is_listening {
            self.handle_refusal(events);
        }
    }
}
