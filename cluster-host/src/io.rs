//! File operations that survive daemon crashes and restarts, and a log that never blocks.

pub(crate) mod atomic_file;
pub(crate) mod file_mode;
pub(crate) mod log_queue;
pub(crate) mod pace;
pub(crate) mod permissions;
pub(crate) mod retry;
