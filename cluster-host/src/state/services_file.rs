//! The file `services.json`: each service's last good options, so that it outlasts a restart even if its file is bad.
//!
//! ```json
//! {"cluster": "shop", "config_file": "/etc/cluster-host/cluster.toml",
//!  "services": {"web": {"is_file": true, "options": "port = \"${PORT}\"\n"}}}
//! ```
//!
//! The options can have commands, so the file only counts if it belongs to the daemon's user, and nobody else can change it.

use std::{
    fs::File,
    io::{self, Read as _},
    os::unix::fs::MetadataExt as _,
    path::Path,
};

use rustix::{
    fs::{Mode, OFlags},
    process::geteuid,
};
use tracing::warn;

use super::directory::{FILE_MODE, OTHERS_WRITE, SERVICES};
use crate::{config::ServiceSources, io::atomic_file::atomic_write};

/// How much of the file is read: the options of 256 services, at the size limit of a config file each.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// Why the file is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// This process is the daemon, and will run the options.
    Run,
    /// It only parses them. So the daemon's user may be another, which is then the one that owns the directory.
    Check,
}

/// Returns the options in a state directory, unless there are none that can be trusted.
pub(super) fn read(directory: &Path, purpose: Purpose) -> Option<ServiceSources> {
    match read_trusted(directory, purpose).and_then(|text| Ok(serde_json::from_slice(&text)?)) {
        Ok(sources) => Some(sources),
        // Any user may run `check`.
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied) => {
            None
        }
        Err(error) => {
            warn!(file = %directory.join(SERVICES).display(), err = %error, "ignoring the services' saved options");
            None
        }
    }
}

/// Writes the file, unless it's up to date. A daemon that has never run a service doesn't get one. This blocks.
pub(super) fn write(directory: &Path, sources: &ServiceSources) -> io::Result<()> {
    let text = serde_json::to_vec(sources)?;
    match read_trusted(directory, Purpose::Run) {
        Ok(saved) if saved == text => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound && sources.services.is_empty() => Ok(()),
        _ => atomic_write(&text, &directory.join(SERVICES), FILE_MODE),
    }
}

fn read_trusted(directory: &Path, purpose: Purpose) -> io::Result<Vec<u8>> {
    // Opening a named pipe would hang.
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::open(directory.join(SERVICES), flags, Mode::empty())?);
    let user = match purpose {
        Purpose::Run => geteuid().as_raw(),
        Purpose::Check => directory.metadata()?.uid(),
    };
    let metadata = file.metadata()?;
    if !metadata.is_file() || metadata.uid() != user || metadata.mode() & OTHERS_WRITE != 0 {
        return Err(io::Error::other("it isn't a regular file that only the daemon's user can change"));
    }

    let mut text = Vec::new();
    file.take(FILE_BYTES_MAX).read_to_end(&mut text)?;
    Ok(text)
}
