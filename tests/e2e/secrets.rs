//! What holds for the secrets of the daemon and of all its plugins.

mod changes;
mod leaks;
mod options;
