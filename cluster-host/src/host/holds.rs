//! Keeps the holds' files and the controller in step, and makes sure that no hold is taken for saved when it isn't.

use cluster_client::{NodeUpdate, UpdatedNode};
use libcluster_engine::UpdateError;
use tracing::info;

use super::{HostHandle, hold_files::HoldFiles};
use crate::state::HoldFile;

/// Applies the changes that the machine's other daemons make.
pub(crate) async fn follow_machine(host: HostHandle) {
    let Some(HoldFiles { machine: hold, .. }) = &host.holds else { return };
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
    let Some(HoldFiles { machine: hold, .. }) = &host.holds else {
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

/// Updates the local node, and saves a change of its hold.
pub(super) async fn update_node(host: &HostHandle, update: NodeUpdate) -> Result<UpdatedNode, UpdateError> {
    let (Some(reason), Some(HoldFiles { service: hold, .. })) = (update.hold.clone(), host.holds.clone())
    else {
        return host.update_node(update).await;
    };
    // The journal has no say in the hold, but the other changes depend on it.
    let needs_journal = update.draining.is_some() || !update.attributes.is_empty();

    // A client that hangs up must not leave a hold in effect that is never saved.
    let host = host.clone();
    let change = async move {
        let turn = host.hold_turn.lock().await;
        let mut updated = host.engine.update_node(update).await?;
        hold.set(reason);
        drop(turn);

        updated.save_error = hold.wait_saved().await.err();
        if needs_journal && updated.save_error.is_none() {
            updated.save_error = host.wait_saved().await.err();
        }
        Ok(updated)
    };
    tokio::spawn(change).await.unwrap_or(Err(UpdateError::Stopping))
}
