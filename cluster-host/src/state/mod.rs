//! The state directory: it keeps the members and the last events through restarts.
//!
//! ```text
//! events ──► EventWriter ──► WriteQueue ──► thread: append, fdatasync ──► event log ──► subscribers
//!
//! 0000000007.snapshot   members at revision 20480, written completely and then renamed
//! 0000000007.journal    events after that revision, appended
//! 0000000006.*  …       earlier generations, as far back as the log retains events
//! peers.json            recent peers of the topologies with seeds
//! lock                  locked by the one host that writes here
//! ```
//!
//! **Write before publish:** with a state directory, an event is written to disk before any subscriber sees
//! it. So each subscriber can resume after a restart, and no revision is used for two events.
//!
//! **A failing disk removes no member:** if a write fails or takes too long, the log continues without the
//! disk in a new epoch, and each subscriber receives a resync. When the disk works again, a new snapshot is
//! written. A restart before that continues from the last event of the previous epoch.
//!
//! Files are text. Each line has the CRC-32 of its rest, a space, and JSON in the shapes of the API: see
//! `record`.

mod directory;
mod error;
#[cfg(fuzzing)]
pub mod fuzz;
mod health;
mod limits;
mod load;
mod peers;
mod queue;
mod record;
mod restore;
mod store;
mod writer;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use cluster_core::TopologyName;

pub use self::{error::StateError, health::StateHealth};
pub(crate) use self::{
    limits::StateLimits,
    peers::PeersFile,
    record::StoreKey,
    store::RestoredState,
    writer::{EventWriter, StateHealthHandle},
};

/// Fingerprint of each topology's source: its strategy and the config of the strategy.
pub(crate) type Sources = BTreeMap<TopologyName, String>;
