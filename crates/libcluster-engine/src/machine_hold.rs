//! Lets a node that is part of its application follow the machine's hold. It only reads the file that a sidecar daemon writes.

use std::{
    env,
    path::{Path, PathBuf},
    time::Duration,
};

use cluster_core::HoldName;
use tokio::{task::spawn_blocking, time::sleep};
use tracing::{info, warn};

use crate::{
    handle::EngineHandle,
    hold_file::{self, Entry, MACHINE_DIRECTORY, user_directory},
    holds::Holds,
};

/// Names the one file to read instead of the usual ones. If it's empty, none is read.
const FILE_VARIABLE: &str = "CLUSTER_HOST_HOLD_FILE";
/// Where systemd creates a service's state directories.
const SYSTEM_STATE: &str = "/var/lib";
/// How often the files are read. Unlike inotify, polling works on every system, and before the directory exists.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The machine's hold, as an application sees it. Pass it to [`EngineBuilder`](crate::EngineBuilder::with_machine_hold).
#[derive(Debug)]
pub struct MachineHold {
    /// Each file that can have the hold, with what it had when we last read it.
    files: Vec<(PathBuf, Option<Entry>)>,
}

impl MachineHold {
    /// Reads the hold of the systemd service, and that of this user's daemons. Returns `None` if there is nowhere to look.
    pub fn read() -> Option<Self> {
        let files = usual_files(&|name| env::var(name).ok());
        (!files.is_empty()).then(|| Self::read_from(files))
    }

    fn read_from(files: Vec<PathBuf>) -> Self {
        Self { files: files.into_iter().map(|file| (file, None)).collect() }.read_again()
    }

    /// Returns the hold as the controller takes it.
    pub(crate) fn holds(&self) -> Holds {
        self.reason().map(|reason| (HoldName::Machine, reason.clone())).into_iter().collect()
    }

    /// Passes each change on to an engine that has started with this hold. It ends with the engine's runtime.
    pub(crate) async fn follow(mut self, engine: EngineHandle) {
        loop {
            sleep(POLL_INTERVAL).await;
            let earlier = self.holds();
            // A failing disk is a common reason for a hold, and mustn't stall the failure detector.
            let Ok(current) = spawn_blocking(move || self.read_again()).await else { return };
            self = current;

            if self.holds() != earlier {
                engine.set_holds(self.holds()).await;
            }
        }
    }

    fn reason(&self) -> Option<&String> {
        self.files.iter().find_map(|(_, entry)| reason_in(entry.as_ref()))
    }

    /// Reads the files, and logs what has changed. This blocks.
    fn read_again(mut self) -> Self {
        let earlier = self.reason().cloned();
        for (file, entry) in &mut self.files {
            let found = hold_file::read(file, reason_in(entry.as_ref()));
            if found == Some(Entry::Foreign) && found != *entry {
                let help =
                    "remove it, and use 'cluster-host hold'; don't let other users write to its directory";
                warn!(file = %file.display(), help, "ignoring a hold that isn't a regular file of a trusted user");
            }
            *entry = found;
        }

        match self.reason() {
            current if current == earlier.as_ref() => {}
            Some(reason) => info!(reason, "machine held"),
            None => info!("machine no longer held"),
        }
        self
    }
}

fn reason_in(entry: Option<&Entry>) -> Option<&String> {
    match entry? {
        Entry::Hold(reason) => Some(reason),
        Entry::Foreign => None,
    }
}

/// Returns the files that can have the machine's hold. `$STATE_DIRECTORY` doesn't count, since it's the application's own.
fn usual_files(env: &dyn Fn(&str) -> Option<String>) -> Vec<PathBuf> {
    match env(FILE_VARIABLE) {
        Some(file) if file.is_empty() => Vec::new(),
        Some(file) => vec![file.into()],
        // The daemon doesn't run there.
        None if cfg!(windows) => Vec::new(),
        None => {
            let directories = [Some(Path::new(SYSTEM_STATE).join(MACHINE_DIRECTORY)), user_directory(env)];
            directories.into_iter().flatten().map(|it| it.join(HoldName::Machine.to_string())).collect()
        }
    }
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;

    #[test]
    fn an_application_looks_where_the_service_and_its_own_users_daemons_write() {
        let service = "/var/lib/cluster-host-machine/hold";
        let home = ("HOME", "/home/a");
        for (variables, expected) in [
            (vec![], vec![service]),
            (
                vec![home, ("STATE_DIRECTORY", "/var/lib/shop")],
                vec![service, "/home/a/.local/state/cluster-host/hold"],
            ),
            (vec![home, ("XDG_STATE_HOME", "/state")], vec![service, "/state/cluster-host/hold"]),
            (vec![home, ("CLUSTER_HOST_HOLD_FILE", "/host/hold")], vec!["/host/hold"]),
            (vec![home, ("CLUSTER_HOST_HOLD_FILE", "")], vec![]),
        ] {
            let env =
                |name: &str| variables.iter().find(|(known, _)| *known == name).map(|it| it.1.to_owned());
            assert_eq!(
                usual_files(&env),
                Vec::from_iter(expected.iter().map(PathBuf::from)),
                "{variables:?}"
            );
        }
    }
}
