//! The resource limits of a plugin process, which contain a plugin that leaks memory or files.

use std::{io, num::NonZeroU32};

use cluster_sdk::Reason;
use nix::unistd::{SysconfVar, sysconf};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde::{Deserialize, Serialize};

use crate::{isolation::ProcessConfig, platform};

/// The limit on open file descriptors.
const FILES_MAX: u64 = 1024;
const CORE_BYTES_MAX: u64 = 4 << 30;
const MIB: u64 = 1024 * 1024;
/// The default memory limit, before the room for threads.
const MEMORY_MIB_DEFAULT: u64 = 512;
/// The usual size of a thread's stack. The kernel counts all of it, and many libraries start a thread for each core.
const STACK_MIB: u64 = 8;
/// With less room than this, starting a thread or two fails, and so may an allocation.
const ROOM_BYTES_MIN: u64 = 20 * MIB;
/// What Rust, C++ and the C library say when they get no memory. For a thread's stack, the error is `EAGAIN`.
const SHORTAGE_WORDS: [&str; 4] = ["alloc", "memory", "os error 11", "temporarily unavailable"];

/// The limits that depend on the config.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Limits {
    memory_bytes_max: u64,
    core_bytes_max: u64,
}

impl Limits {
    pub(crate) fn of(process: &ProcessConfig) -> Self {
        Self {
            memory_bytes_max: memory_mib_max(process.memory_mib_max, cores()).saturating_mul(MIB),
            core_bytes_max: if process.core_dumps { CORE_BYTES_MAX } else { 0 },
        }
    }

    /// Applies the limits to this process. There's none on child processes, because `RLIMIT_NPROC` counts all of the user's.
    pub(crate) fn apply(self) -> io::Result<()> {
        limit(Resource::Core, self.core_bytes_max)?;
        limit(Resource::Nofile, FILES_MAX)?;
        if platform::CAN_LIMIT_MEMORY {
            // Limit the data rather than the address space, because glibc reserves 64 MiB per thread and uses
            // little of it.
            limit(Resource::Data, self.memory_bytes_max)?;
        }
        Ok(())
    }

    /// Whether a running process has almost reached its memory limit.
    pub(super) fn is_near(self, pid: Option<u32>) -> bool {
        let used = pid.and_then(platform::data_bytes);
        used.is_some_and(|used| used.saturating_add(ROOM_BYTES_MIN) > self.memory_bytes_max)
    }

    /// Adds to the reason for a process's failure that it [was near](Self::is_near) its memory limit.
    pub(super) fn add_limit_reached(self, reason: Reason) -> Reason {
        let mib = self.memory_bytes_max / MIB;
        reason.map_message(|it| format!("{it}; its process has reached memory_mib_max, which is {mib}"))
    }

    /// Mentions the memory limit if a reason's words suggest that an allocation has failed.
    ///
    /// The kernel only makes an allocation fail, and keeps no record of that. By the time we hear of it, the memory may
    /// be free again, or the process gone.
    pub(super) fn add_limit_hint(self, reason: Reason) -> Reason {
        let message = reason.message().to_lowercase();
        match self.advice() {
            Some(advice) if SHORTAGE_WORDS.iter().any(|word| message.contains(word)) => {
                reason.map_message(|message| format!("{message}; {advice}"))
            }
            _ => reason,
        }
    }

    /// Returns a hint about the memory limit, for a process that has died. One that ignores a failed allocation just
    /// crashes, without saying why.
    pub(super) fn advice(self) -> Option<String> {
        let mib = self.memory_bytes_max / MIB;
        platform::CAN_LIMIT_MEMORY
            .then(|| format!("if it has run out of memory, raise memory_mib_max, which is {mib}"))
    }
}

fn memory_mib_max(configured: Option<NonZeroU32>, cores: u64) -> u64 {
    configured.map_or(MEMORY_MIB_DEFAULT + STACK_MIB * cores, |mib| mib.get().into())
}

/// Returns the number of the machine's cores. Many libraries go by that, even if a container may only use a few.
fn cores() -> u64 {
    let online = sysconf(SysconfVar::_NPROCESSORS_ONLN).ok().flatten();
    online.and_then(|cores| cores.try_into().ok()).unwrap_or(1)
}

/// Lowers both the soft and the hard limit, so that the plugin can't raise it again.
fn limit(resource: Resource, max: u64) -> io::Result<()> {
    let max = Some(getrlimit(resource).maximum.map_or(max, |hard| hard.min(max)));
    Ok(setrlimit(resource, Rlimit { current: max, maximum: max })?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_default_memory_limit_grows_with_the_cores() {
        assert_eq!([2, 64].map(|cores| memory_mib_max(None, cores)), [528, 1_024]);
        assert_eq!(memory_mib_max(NonZeroU32::new(64), 64), 64);
    }
}
