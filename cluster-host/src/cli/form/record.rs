//! The program's data directory, and the file that `form` keeps in it.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use cluster_core::formation::Ballot;
use serde::{Deserialize, Serialize};

use crate::io::atomic_file::atomic_write;

/// The name has no leading dot, so that `rm DIR/*` removes the file together with the data.
const FILE: &str = "cluster-host-form.json";

/// What an instance has to remember across a power cut.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) ballot: Ballot,
    /// The node's own address. It's empty if the daemon has never answered.
    pub(super) address: String,
    /// The peers' addresses, including the node's own. During a vote, these are the founders.
    pub(super) peers: Vec<String>,
    /// Whether the program has ever had data in this directory.
    pub(super) has_had_data: bool,
}

impl Record {
    /// Creates the record for a new disk.
    pub(super) fn new() -> Self {
        Self { ballot: Ballot { disk: fastrand::u32(..), ..Ballot::default() }, ..Self::default() }
    }

    /// Reads a directory's record. If there is none, the disk is new.
    pub(super) fn read(directory: &Path) -> anyhow::Result<Self> {
        let path = directory.join(FILE);
        let record = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::new()),
            read => read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
        };
        record.with_context(|| {
            format!("cannot read {} (without that file, this is a new disk)", path.display())
        })
    }

    pub(super) fn write(&self, directory: &Path) -> anyhow::Result<()> {
        let path = directory.join(FILE);
        atomic_write(&serde_json::to_vec(self)?, &path, 0o644)
            .with_context(|| format!("cannot write {}", path.display()))
    }

    /// Records that the program has data, so the instance belongs to a cluster.
    pub(super) fn note_data(&mut self) {
        // The data got here some other way, such as from a backup, so it doesn't prove that our vote won.
        if self.ballot.is_bound() {
            self.ballot.founders.clear();
        }
        self.ballot.started = true;
        self.has_had_data = true;
    }

    /// Updates the addresses on a restart. Known ones keep their order, so the first founder stays first.
    pub(super) fn note_peers(&mut self, own: String, answering: &[String]) {
        self.address = own;

        // After a power cut, the others may not be back yet. So a silent peer is only dropped to make room for a new one,
        // which also keeps the list from growing with each replaced machine.
        for address in answering {
            if !self.peers.contains(address) {
                if let Some(silent) = self.peers.iter().position(|peer| !answering.contains(peer)) {
                    self.peers.remove(silent);
                }
                self.peers.push(address.clone());
            }
        }
    }
}

/// Returns a file that belongs to the program, if a directory has one at any depth.
pub(super) fn find_data(directory: &Path) -> io::Result<Option<PathBuf>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        entries => entries?,
    };

    for entry in entries {
        let entry = entry?;
        // The prefix also covers the temporary file of an interrupted write.
        if entry.file_name() == "lost+found" || entry.file_name().to_string_lossy().starts_with(FILE) {
            continue;
        }

        // Anything we can't look into counts as data, because the opposite mistake could found a second cluster.
        let path = entry.path();
        let found = if path.is_dir() { find_data(&path).unwrap_or(Some(path)) } else { Some(path) };
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_programs_files_are_data() {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path();
        assert_eq!(find_data(&data.join("missing")).unwrap(), None);

        fs::create_dir_all(data.join("member/wal")).unwrap();
        fs::create_dir(data.join("lost+found")).unwrap();
        fs::write(data.join("lost+found/#12"), "recovered").unwrap();
        Record::new().write(data).unwrap();
        std::os::unix::fs::symlink("member/wal", data.join("wal")).unwrap();
        fs::write(data.join("cluster-host-form.json.new"), "{").unwrap();
        assert_eq!(find_data(data).unwrap(), None);

        fs::remove_file(data.join("wal")).unwrap();
        fs::write(data.join("member/wal/0.wal"), "").unwrap();
        assert_eq!(find_data(data).unwrap(), Some(data.join("member/wal/0.wal")));
    }

    #[test]
    fn a_silent_peer_stays_until_another_one_takes_its_place() {
        let mut record = Record::new();
        let mut restart = |answering: &[&str]| {
            record.note_peers("b".to_owned(), &Vec::from_iter(answering.iter().map(ToString::to_string)));
            record.peers.join(" ")
        };

        assert_eq!(restart(&["a", "b", "c"]), "a b c");
        assert_eq!(restart(&["b"]), "a b c");
        assert_eq!(restart(&["a", "b", "d"]), "a b d");
        assert_eq!(restart(&["0", "a", "b", "d"]), "a b d 0");
    }
}
