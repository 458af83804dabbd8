//! Passes the machine's hold on to the controller, and makes sure that no hold is taken for saved when it isn't.

use cluster_client::{NodeUpdate, UpdatedNode};
use libcluster::UpdateError;
use tracing::info;

use super::HostHandle;
use crate::state::HoldFile;

/// Applies the changes that the machine's other daemons make.
pub(crate) async fn follow_machine(host: HostHandle) {
    let Some(hold) = &host.machine_hold else { return };
    let mut logged = None;
    loop {
        let changed = hold.changed();
        apply(&host, hold).await;

        let reason = hold.reason();
        if reason != logged {
            match &reason {
                Some(reason) => info!(reason, "machine held"),
                None => info!("machine no longer held"),
            }
        }
        logged = reason;
        changed.await;
    }
}

/// Holds or releases the machine. If that has taken effect but isn't saved, returns why.
pub(super) async fn set_machine(
    host: &HostHandle,
    reason: Option<String>,
) -> Result<Option<String>, UpdateError> {
    let Some(hold) = &host.machine_hold else {
        let message =
            "this daemon belongs to an application, so it ignores the machine's hold; drain it instead";
        return if reason.is_some() { Err(UpdateError::Invalid(message.to_owned())) } else { Ok(None) };
    };

    hold.set(reason);
    apply(host, hold).await;
    Ok(hold.wait_saved().await.err())
}

async fn apply(host: &HostHandle, hold: &HoldFile) {
    // The reason is read during the turn, so the last one to reach the controller is the newest.
    let _turn = host.hold_turn.lock().await;
    host.engine.set_machine_hold(hold.reason()).await;
}

/// Updates the local node. Other changes can do without a state directory, but a hold is meant to outlast a reboot.
pub(super) async fn update_node(host: &HostHandle, update: NodeUpdate) -> Result<UpdatedNode, UpdateError> {
    let is_hold = matches!(update.hold, Some(Some(_)));
    let mut updated = host.update_node(update).await?;

    if is_hold && updated.save_error.is_none() {
        updated.save_error = match &host.state_directory {
            None => Some("the daemon has no state directory".to_owned()),
            Some(directory) if !directory.exists() => Some("the state directory was deleted".to_owned()),
            Some(_) => None,
        };
    }
    Ok(updated)
}
