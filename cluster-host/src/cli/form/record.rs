//! The program's data directory, and the file that `form` keeps in it.

use std::{
    fs, io,
    net::IpAddr,
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use cluster_core::{formation::Ballot, host_and_port};
use serde::{Deserialize, Serialize};

use crate::io::atomic_file::atomic_write;

/// The name has no leading dot, so that `rm DIR/*` removes the file together with the data.
const FILE: &str = "cluster-host-form.json";
/// RFC 1035.
const LABEL_BYTES_MAX: usize = 63;

/// What an instance has to remember across a power cut.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) ballot: Ballot,
    /// The node's own address. It's empty if the daemon has never answered.
    pub(super) address: String,
    /// The peers' addresses, sorted, including the node's own. Until the disk is established, these are the ones that it
    /// votes for or starts with.
    pub(super) peers: Vec<String>,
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
            read => read.and_then(|bytes| Ok(serde_json::from_slice::<Self>(&bytes)?)),
        };
        let mut record = record.with_context(|| {
            format!("cannot read {} (without that file, this is a new disk)", path.display())
        })?;
        record.peers.retain(|address| is_valid(address));
        if !is_valid(&record.address) {
            record.address.clear();
        }
        Ok(record)
    }

    pub(super) fn write(&self, directory: &Path) -> anyhow::Result<()> {
        let path = directory.join(FILE);
        atomic_write(&serde_json::to_vec(self)?, &path, 0o644)
            .with_context(|| format!("cannot write {}", path.display()))
    }

    /// Records that the program has data or has passed its check, so the instance belongs to a cluster.
    pub(super) fn establish(&mut self) {
        // The data got here some other way, such as from a backup, so it doesn't prove that our vote won.
        if self.ballot.is_bound() {
            self.ballot.founders.clear();
        }
        self.ballot.started = true;
        self.ballot.established = true;
    }

    /// Replaces the peers with the current ones, and fills the list up to `length` with the old ones.
    ///
    /// After a power cut, the others may not be back yet. So a silent peer only loses its place to a new one, and those
    /// that are known to be `dead` lose it first.
    pub(super) fn follow(&mut self, own: String, current: Vec<String>, dead: &[String], length: usize) {
        let old_address = std::mem::replace(&mut self.address, own);
        let mut silent = std::mem::replace(&mut self.peers, current);
        let room = length.saturating_sub(self.peers.len());

        silent.retain(|address| *address != old_address && !self.peers.contains(address));
        silent.sort_by_key(|address| dead.contains(address));
        self.peers.extend(silent.into_iter().take(room));
        self.peers.sort();
    }
}

/// Whether an address is an IP address or a host name, with an optional port. Any member can claim any text as its
/// address, and scripts put ours into commands and config files.
pub(super) fn is_valid(address: &str) -> bool {
    let (host, _port) = host_and_port(address);
    let is_label = |label: &str| {
        label.len() <= LABEL_BYTES_MAX
            && label.starts_with(|it: char| it.is_ascii_alphanumeric())
            && label.chars().all(|it| it.is_ascii_alphanumeric() || "-_".contains(it))
    };
    match host.parse::<IpAddr>() {
        Ok(ip) => !ip.is_unspecified(),
        Err(_) => host.trim_end_matches('.').split('.').all(is_label) && host.contains(char::is_alphabetic),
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
        let mut follow = |own: &str, answering: &str, dead: &str| {
            let list = |text: &str| Vec::from_iter(text.split_whitespace().map(str::to_owned));
            record.follow(own.to_owned(), list(answering), &list(dead), 3);
            record.peers.join(" ")
        };

        assert_eq!(follow("b", "a b c", ""), "a b c");
        assert_eq!(follow("b", "b", ""), "a b c");
        assert_eq!(follow("b", "b d", "a"), "b c d");
        assert_eq!(follow("e", "e", ""), "c d e", "the node has moved");
        assert_eq!(follow("e", "a c d e", ""), "a c d e");
        assert_eq!(follow("e", "a d e", ""), "a d e", "a machine was added before the old one was removed");
    }

    #[test]
    fn only_host_names_and_ip_addresses_are_valid() {
        for address in ["10.0.0.1", "10.0.0.1:80", "[fd00::1]:80", "fd00::1", "db_0.shop.example:80"] {
            assert!(is_valid(address), "{address}");
        }
        for address in [
            "",
            "a b",
            "a,b",
            "a'b",
            "a;b",
            "-a",
            "a\0b",
            "a:b",
            "a..b",
            "0.0.0.0",
            "999.1.1.1",
            "a/b:80",
            "fe80::1%eth0",
        ] {
            assert!(!is_valid(address), "{address}");
        }
    }
}
