//! File operations that survive daemon crashes and restarts.

pub(crate) mod atomic_file;
pub(crate) mod retry;
