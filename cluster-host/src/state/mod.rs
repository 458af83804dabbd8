//! The state directory, which preserves the members and the latest events across restarts.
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
//! **Write before publish:** with a state directory, an event is written to disk before any subscriber sees it. Every
//! subscriber can therefore resume after a restart, and no revision is ever reused.
//!
//! **A failing disk removes no member:** if a write fails or takes too long, the log continues without the
//! disk in a new epoch, and each subscriber receives a resync. When the disk works again, a new snapshot is
//! written. A restart before that continues from the last event of the previous epoch.
//!
//! The files are text. Each line consists of a CRC-32, a space, and the checksummed JSON, which has the same shapes as
//! in the API. See `record`.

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
mod retention;
mod store;
mod writer;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use cluster_core::TopologyName;

pub use self::{error::StateError, health::StateHealth, retention::RETENTION_EVENTS_MIN};
pub(crate) use self::{
    limits::StateLimits,
    peers::PeersFile,
    record::StoreKey,
    store::RestoredState,
    writer::{EventWriter, StateHealthHandle},
};

/// A fingerprint of each topology's source: its strategy and that strategy's config.
pub(crate) type Sources = BTreeMap<TopologyName, String>;
