//! The resource limits of a plugin process, which contain a plugin that leaks memory or files.

use std::io;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde::{Deserialize, Serialize};

use crate::{isolation::ProcessConfig, platform};

/// The limit on open file descriptors.
const FILES_MAX: u64 = 1024;
const CORE_BYTES_MAX: u64 = 4 << 30;
const MIB: u64 = 1024 * 1024;

/// The limits that depend on the config.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Limits {
    memory_bytes_max: u64,
    core_bytes_max: u64,
}

impl Limits {
    pub(crate) fn of(process: &ProcessConfig) -> Self {
        Self {
            memory_bytes_max: u64::from(process.memory_mib_max.get()).saturating_mul(MIB),
            core_bytes_max: if process.core_dumps { CORE_BYTES_MAX } else { 0 },
        }
    }

    /// Applies the limits to this process.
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
}

/// Lowers both the soft and the hard limit, so that the plugin can't raise it again.
fn limit(resource: Resource, max: u64) -> io::Result<()> {
    let max = Some(getrlimit(resource).maximum.map_or(max, |hard| hard.min(max)));
    Ok(setrlimit(resource, Rlimit { current: max, maximum: max })?)
}
