//! Differences between Linux and macOS.

use notify::EventKindMask;

const IS_LINUX: bool = cfg!(target_os = "linux");

/// Events that mean a change of a file. On Linux, a write counts when the file is closed. macOS does not
/// report that.
pub(crate) const FILE_CHANGES: EventKindMask = if IS_LINUX {
    EventKindMask::CORE.difference(EventKindMask::MODIFY_DATA).union(EventKindMask::ACCESS_CLOSE)
} else {
    EventKindMask::CORE
};

/// Whether the directories above a file are watched too. On macOS, a watch of `/` receives each change of the
/// disk.
pub(crate) const WATCHES_ANCESTORS: bool = IS_LINUX;
