//! Kills a plugin process together with its children.

use rustix::process::{Pid, Signal, kill_process_group};

/// Kills a plugin process, and every process that it started, when dropped.
///
/// Drop this before the plugin process is reaped, because its ID can be reused after that.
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
            // This can only fail if every process in the group has already exited.
            kill_process_group(leader, Signal::KILL).unwrap_or_default();
        }
    }
}
