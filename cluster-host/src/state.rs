//! The state directory, which preserves the members and the latest events across restarts.
//!
//! ```text
//! events ──► EventWriter ──► event log ──► subscribers
//!                                └───────► Saver, on its own thread ──► journal
//! ```
//!
//! **Changes are published at once, and saved in the background.** The saver reads the log like any other subscriber, so
//! a disk that is slow, full or hung delays nobody.
//!
//! **Only a clean stop lets the epoch continue.** After any other stop, subscribers may have seen events that were never
//! saved, and whose revisions will be used again. So the log starts a new epoch, and they get a resync.
//!
//! `record` describes the journal's format.

mod crashes;
mod directory;
mod error;
#[cfg(fuzzing)]
pub(crate) mod fuzz;
mod health;
mod history;
mod hold_files;
mod journal;
mod lineage;
mod load;
mod migration;
mod peers;
mod record;
mod restore;
mod saver;
mod services;
mod services_file;

#[cfg(test)]
mod tests;

pub(crate) use libcluster_engine::Sources;

pub(crate) use self::{
    crashes::{Crashes, is_resync_due, wait_resync_due},
    directory::{default_directory, default_directory_of, watcher_name},
    history::History,
    hold_files::{HoldDirectories, HoldFiles, NO_REASON, REASON_BYTES_MAX},
    lineage::Lineage,
    load::{JournalContent, RestoredState},
    migration::LegacyHolds,
    peers::PeersFile,
    record::StoreKey,
    saver::SaveStatus,
    services::SavedServices,
};
pub(crate) use self::{error::StateError, health::StateHealth};
