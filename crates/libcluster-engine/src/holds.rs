//! The machine's holds, and the interface to wherever they are stored.

use std::{collections::BTreeMap, fmt};

use cluster_core::HoldName;
use tokio::sync::watch;

/// The reason for each of a machine's holds.
pub type Holds = BTreeMap<HoldName, String>;

/// Keeps the holds across restarts and reboots, and shares them with the machine's other daemons.
///
/// It's called on the failure detector's thread, so it must not block. A change has to show in the subscription by the time
/// that the call returns, or the engine would take the earlier holds for news.
pub trait HoldStore: fmt::Debug + Send {
    /// Returns the holds, as they are now and after each change.
    fn subscribe(&self) -> watch::Receiver<Holds>;

    /// Sets a hold, or cancels it if there is no reason.
    fn save(&self, name: HoldName, reason: Option<String>);

    /// Ends a hold that has got another name. It must stay on disk until the holds that were set before are there too.
    fn retire(&self, name: HoldName);
}
