//! Differences between Linux and other systems.

use notify::EventKindMask;

const IS_LINUX: bool = cfg!(target_os = "linux");

/// The events that count as a file change. On Linux, a write only counts once the file is closed, which
/// macOS doesn't report.
pub(crate) const FILE_CHANGES: EventKindMask = if IS_LINUX {
    EventKindMask::CORE.difference(EventKindMask::MODIFY_DATA).union(EventKindMask::ACCESS_CLOSE)
} else {
    EventKindMask::CORE
};

/// Whether to watch a file's ancestor directories too. On macOS, watching `/` would deliver every change on the disk.
pub(crate) const WATCHES_ANCESTORS: bool = IS_LINUX;
