//! Registers `cluster-host` at epmd, and again after each restart of epmd.

use std::{rc::Rc, time::Duration};

use cluster_sdk::{Backoff, LocalIdentity, Reason};
use tokio::time::sleep;

use super::{NodeState, StandaloneState};
use crate::{
    dist::dial::alive,
    epmd::{EpmdClient, EpmdError, NodeKind, Registration},
};

/// Time limit of a registration.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(3);
/// Wait between two attempts.
const BACKOFF: Backoff = Backoff { first: Duration::from_millis(200), cap: Duration::from_secs(2) };

/// Keeps `cluster-host` registered indefinitely.
pub(super) async fn run(shared: Rc<StandaloneState>, port: u16) {
    if shared.config.port.is_some() {
        // Without epmd, this node chooses its creation. It must differ from the previous one.
        let creation = getrandom::u32().unwrap_or_else(|_error| port.into()).max(4);
        shared.handle_registration(creation);
        return;
    }
    let epmd = EpmdClient::local(shared.dialer.epmd_port);
    let mut failures: u32 = 0;
    loop {
        let registered =
            Registration::register(&epmd, alive(&shared.name), port, NodeKind::Hidden, REGISTRATION_TIMEOUT)
                .await;
        match registered {
            Ok(mut registration) => {
                failures = 0;
                // The creation stays the same if only epmd was restarted.
                shared.handle_registration(shared.creation().unwrap_or_else(|| registration.creation()));
                registration.ended().await;
                shared.ctx.degraded(format!(
                    "epmd on {} has ended; no node finds cluster-host until it is registered again",
                    epmd.at()
                ));
            }
            Err(error) => {
                failures = failures.saturating_add(1);
                shared.handle_failure(&error);
                sleep(BACKOFF.wait(failures, fastrand::f64())).await;
            }
        }
    }
}

impl StandaloneState {
    /// Reports that `cluster-host` is a node.
    fn handle_registration(&self, creation: u32) {
        self.node_state.send_replace(NodeState::Registered { creation });
        self.ctx.available();
        self.ctx.healthy();
        self.ctx.local_up(&LocalIdentity::new(self.name.clone(), creation.into()));
    }

    /// Handles a failed registration. Existing connections are not affected, and a node that was registered
    /// before keeps its state.
    fn handle_failure(&self, error: &EpmdError) {
        let reason = Reason::from(format!("cannot register {} at epmd: {error}", self.name));
        let reason = match error {
            EpmdError::Unreachable { .. } => reason.with_help("run 'epmd -daemon', or start a BEAM node"),
            EpmdError::NameTaken { .. } => reason.with_help("set another [node].name, or mode = \"sidecar\""),
            _ => reason,
        };
        if self.creation().is_some() {
            self.ctx.degraded(reason);
            return;
        }
        let state = NodeState::Failed(reason.clone());
        if *self.node_state.borrow() != state {
            self.node_state.send_replace(state);
            self.ctx.unavailable(reason.clone());
            self.ctx.local_down(reason);
        }
    }
}
