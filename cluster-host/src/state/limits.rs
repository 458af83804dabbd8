//! The state directory's limits.

use std::time::Duration;

/// The largest file that is read.
pub(super) const FILE_BYTES_MAX: u64 = 1 << 30;
/// How many damaged files are kept for inspection.
pub(super) const DAMAGED_FILES_MAX: usize = 8;

/// Limits that depend on the host, or that tests change.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StateLimits {
    /// How many events the log retains for subscribers.
    pub(crate) retention_events_max: usize,
    /// How long [`close`](super::EventWriter::close) waits for the disk.
    pub(crate) close_max: Duration,
    /// How long events may wait for the disk.
    pub(crate) write_max: Duration,
    /// How many events may wait for the disk.
    pub(crate) waiting_events_max: usize,
    /// How long to wait after a failure before writing again.
    pub(crate) retry_interval: Duration,
    /// How many events a journal takes before a new snapshot is written.
    pub(crate) journal_events_max: u64,
    /// How large a journal grows before a new snapshot is written.
    pub(crate) journal_bytes_max: u64,
    /// How many snapshots are kept, with their journals. Six of them cover the events that the log retains.
    pub(crate) generations_max: usize,
}

impl StateLimits {
    pub(crate) const fn new(retention_events_max: usize, close_max: Duration) -> Self {
        Self {
            retention_events_max,
            close_max,
            write_max: Duration::from_secs(5),
            waiting_events_max: 16_384,
            retry_interval: Duration::from_secs(5),
            journal_events_max: 4_096,
            journal_bytes_max: 16 << 20,
            generations_max: 12,
        }
    }
}
