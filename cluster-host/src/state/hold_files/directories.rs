//! Decides where each hold is stored.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use libcluster_engine::{HoldName, Holds};

use super::file::{self, Entry};

/// What the directories have under each hold's name, with the file.
pub(super) type Entries = BTreeMap<HoldName, (PathBuf, Entry)>;

/// Where a daemon looks for holds. Without any directory, none can be saved.
#[derive(Debug, Default)]
pub(crate) struct HoldDirectories {
    /// The one that all of the machine's daemons share.
    pub(crate) machine: Option<PathBuf>,
    /// `[state] directory`. It may be the only one that is writable, or that outlasts a container, so it gets the instances'
    /// holds.
    pub(crate) configured: Option<PathBuf>,
}

impl HoldDirectories {
    pub(super) fn all(&self) -> impl Iterator<Item = &Path> {
        self.machine.iter().chain(&self.configured).map(PathBuf::as_path)
    }

    /// Returns where a hold is written.
    pub(super) fn path(&self, name: &HoldName) -> Option<PathBuf> {
        let configured = self.configured.as_ref().filter(|_| *name != HoldName::Machine);
        Some(configured.or(self.machine.as_ref())?.join(name.to_string()))
    }

    /// Writes a hold, or removes it wherever it is.
    pub(super) fn save(&self, name: &HoldName, reason: Option<&str>) -> Result<(), String> {
        if reason.is_some() {
            return file::save(self.path(name).as_deref(), reason);
        }
        let paths = self.all().map(|directory| directory.join(name.to_string()));
        paths
            .filter(|path| path.symlink_metadata().is_ok())
            .try_for_each(|path| file::save(Some(&path), None))
    }

    /// Returns the holds in all directories.
    pub(super) fn read(&self, known: &Holds) -> Entries {
        let mut entries = Entries::new();
        for directory in self.all() {
            // A fault must not put anything back into service.
            let unchanged = || {
                let entry = |name: &HoldName, reason: &String| {
                    (directory.join(name.to_string()), Entry::Hold(reason.clone()))
                };
                known.iter().map(|(name, reason)| (name.clone(), entry(name, reason))).collect()
            };
            entries.extend(read_directory(directory, known).unwrap_or_else(|_| unchanged()));
        }
        entries
    }
}

fn read_directory(directory: &Path, known: &Holds) -> io::Result<Entries> {
    let files = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Entries::new()),
        files => files?,
    };

    let mut entries = Entries::new();
    for file in files {
        let file = file?;
        if let Some(name) = file.file_name().to_str().and_then(HoldName::parse)
            && let Some(entry) = file::read(&file.path(), known.get(&name))
        {
            if name == HoldName::Machine && entry != Entry::Foreign {
                file::share_machine_hold(&file.path());
            }
            entries.insert(name, (file.path(), entry));
        }
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn mode(path: &Path) -> u32 {
        path.metadata().unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn other_users_can_read_the_machines_hold_and_nothing_else() {
        let home = tempfile::tempdir().unwrap();
        let machine = home.path().join("cluster-host-machine");
        let directories = HoldDirectories { machine: Some(machine.clone()), configured: None };
        for name in ["hold", "hold.web.8080"] {
            directories.save(&HoldName::parse(name).unwrap(), Some("disk")).unwrap();
        }
        let modes = || ["", "hold", "hold.web.8080"].map(|name| mode(&machine.join(name)));
        assert_eq!(modes(), [0o711, 0o644, 0o600]);

        // That's how version 0.3 wrote it.
        fs::set_permissions(machine.join("hold"), fs::Permissions::from_mode(0o600)).unwrap();
        directories.read(&Holds::new());
        assert_eq!(modes(), [0o711, 0o644, 0o600]);
    }
}
