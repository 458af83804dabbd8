//! Drops a plugin process's privileges before the plugin is loaded.

use std::{fs::File, io};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::{hidden_paths::subtract, message::Init};
use crate::platform;

/// The limit on open file descriptors.
const FILES_MAX: u64 = 1024;
const CORE_BYTES_MAX: u64 = 4 << 30;

/// Restricts this process, which must still be single-threaded.
pub(super) fn enter(init: &Init, plugin: Option<&File>) -> io::Result<()> {
    limit(Resource::Core, if init.core_dumps { CORE_BYTES_MAX } else { 0 })?;
    limit(Resource::Nofile, FILES_MAX)?;
    if platform::HAS_SANDBOX {
        // Limit the data rather than the address space, because glibc reserves 64 MiB per thread and uses
        // little of it.
        limit(Resource::Data, init.memory_bytes_max)?;
    }

    let read = subtract([platform::system_paths(), init.read.clone()].concat(), &init.hidden);
    platform::confine(&read, &subtract(init.write.clone(), &init.hidden), plugin)
}

/// Lowers both the soft and the hard limit, so that the plugin can't raise it again.
fn limit(resource: Resource, max: u64) -> io::Result<()> {
    let max = Some(getrlimit(resource).maximum.map_or(max, |hard| hard.min(max)));
    Ok(setrlimit(resource, Rlimit { current: max, maximum: max })?)
}
