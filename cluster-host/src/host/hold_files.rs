//! The files of the two holds that apply to a daemon's node: the machine's and the service's.

use std::{io, path::PathBuf};

use cluster_core::{MAINTENANCE_ATTRIBUTE, Member};
use tracing::info;

use crate::state::HoldFile;

/// Where a daemon's holds are stored. Without a path, a hold can't be saved.
#[derive(Debug, Clone)]
pub(crate) struct HoldPaths {
    pub(crate) machine: Option<PathBuf>,
    pub(crate) service: Option<PathBuf>,
    /// Where the service's hold would be without `[state] directory`, if that is elsewhere.
    pub(crate) service_by_default: Option<PathBuf>,
}

/// The two holds that apply to a daemon's node.
#[derive(Debug, Clone)]
pub(super) struct HoldFiles {
    pub(super) machine: HoldFile,
    pub(super) service: HoldFile,
}

impl HoldFiles {
    /// Reads the holds. `saved` is the local node in the journal, which is where release 0.1 stores a service's hold.
    pub(super) fn open(paths: HoldPaths, saved: Option<&Member>) -> io::Result<Self> {
        let held = saved.filter(|member| member.evidence.held && !member.evidence.hold_is_stored);
        let reason = held.and_then(|member| member.attributes.get(MAINTENANCE_ATTRIBUTE));

        // The hold moves along into a state directory that has just been configured.
        let former = HoldFile::of_service(paths.service_by_default.filter(|_| saved.is_none()), None)?;
        let service =
            HoldFile::of_service(paths.service, reason.map(str::to_owned).or_else(|| former.reason()))?;
        if service.save_error().is_none() {
            former.set(None);
        }
        if let Some(reason) = service.reason() {
            info!(reason, "service held");
        }
        Ok(Self { machine: HoldFile::of_machine(paths.machine)?, service })
    }
}
