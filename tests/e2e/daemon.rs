//! The life of a daemon: reloads, saved state, hooks and its end.

mod full_disk;
mod hooks;
mod reload;
mod restarts;
mod saved_state;
mod sd_notify;
#[cfg(target_os = "linux")]
mod shortage;
mod shutdown;
#[cfg(target_os = "linux")]
mod surroundings;
