//! Process group of a plugin process.

use rustix::process::{Pid, Signal, kill_process_group};

/// Kills a plugin process, and all processes that it started, when dropped.
///
/// Drop this before the plugin process is reaped. Afterwards its ID can belong to another process.
#[derive(Debug)]
pub(super) struct ProcessGroup(Option<Pid>);

impl ProcessGroup {
    /// Takes the ID of the process that leads the group.
    pub(super) fn new(leader: u32) -> Self {
        Self(i32::try_from(leader).ok().and_then(Pid::from_raw))
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(leader) = self.0 {
            // The only possible error is that all processes of the group have ended.
            kill_process_group(leader, Signal::KILL).unwrap_or_default();
        }
    }
}
