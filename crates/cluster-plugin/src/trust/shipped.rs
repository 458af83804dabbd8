//! Recognizes the plugin files that were installed with the program. A name or a flag proves nothing, so a
//! list of hashes decides.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use parking_lot::Mutex;

use crate::inspect::{ContentHash, InspectedPlugin, RejectedPlugin, inspect_and_hash, open_protected};

const LIST_BYTES_MAX: u64 = 64 * 1024;

#[derive(Debug, Default)]
pub(crate) struct ShippedList {
    /// The list, in `sha256sum` format.
    path: Option<PathBuf>,
    /// Cached results. Only the files that are actually used get hashed.
    verified: Mutex<BTreeMap<PathBuf, Option<InspectedPlugin>>>,
}

impl ShippedList {
    pub(crate) fn new(path: Option<&Path>) -> Self {
        Self { path: path.map(Path::to_owned), verified: Mutex::default() }
    }

    pub(crate) fn path(&self) -> Option<&Path> {
        self.path.as_deref()
    }

    /// Whether the list contains a hash. It's an error if it does, but another user could have written the
    /// list.
    pub(crate) fn contains(&self, hash: ContentHash) -> Result<bool, RejectedPlugin> {
        let Some(path) = self.path().and_then(|path| path.canonicalize().ok()).filter(|it| it.is_file())
        else {
            return Ok(false);
        };
        let has_hash = |file: File| {
            let list = io::read_to_string(file.take(LIST_BYTES_MAX)).unwrap_or_default();
            list.lines().any(|line| line.split(' ').next().and_then(|it| it.parse().ok()) == Some(hash))
        };

        // A list that others could have written allows nothing. Only report that for a file that's on it,
        // because fixing the list's permissions wouldn't help any other.
        match open_protected(&path) {
            Err(unprotected) if File::open(&path).is_ok_and(has_hash) => Err(unprotected.at(&path)),
            opened => Ok(opened.is_ok_and(has_hash)),
        }
    }

    /// Returns the plugin if it's on the list, with its hash filled in so that nothing else can be loaded in
    /// its place.
    pub(crate) fn verify(&self, plugin: &InspectedPlugin) -> Option<InspectedPlugin> {
        let verify = || {
            let hashed = match plugin.content {
                Some(_) => plugin.clone(),
                // The file may have been replaced since the scan.
                None => inspect_and_hash(&plugin.path).ok().filter(|it| it.handshake == plugin.handshake)?,
            };
            self.contains(hashed.content?).ok()?.then_some(hashed)
        };

        let mut verified = self.verified.lock();
        verified.entry(plugin.path.clone()).or_insert_with(verify).clone()
    }
}
