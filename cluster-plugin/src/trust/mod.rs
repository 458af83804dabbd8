//! Decides which plugin files may be loaded, by `[plugins]`.
//!
//! | `[plugins]` | a file is loaded if |
//! |---|---|
//! | empty | only root and the daemon's user can write to it |
//! | `lock`, `sha256` | one of them has its hash, or it was installed with the program |
//! | `trusted_keys` | the same; or one of the keys signed it, no other user can write to it, and the lock file does not list its plugin |

mod lock_file;
mod shipped;

use std::{
    fs::{self, File},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

use rustix::fs::OFlags;

pub use self::lock_file::{LOCKED_VERSIONS_MAX, LockFile, LockFileError, LockedPlugin};
pub(crate) use self::shipped::ShippedList;
use crate::{
    config::PluginsConfig,
    inspect::{
        InspectedPlugin, ProtectedDirectory, RejectReason, RejectedPlugin, TrustLevel, in_directory_of,
        inspect, open_sealed_copy, read_chunks,
    },
    signature::{self, SignatureError, TrustedKey, sign_command},
};

/// Why the lock file cannot be used. No plugin file is loaded then.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TrustError {
    /// The lock file cannot be read.
    #[error(transparent)]
    LockFile(#[from] LockFileError),
    /// Other users can write to the lock file.
    #[error("the lock file {0}")]
    Unprotected(#[from] RejectedPlugin),
    /// The lock file has no valid signature of a trusted key.
    #[error("the lock file {}: {error}; run {}", path.display(), sign_command(path))]
    Unsigned {
        /// The lock file.
        path: PathBuf,
        /// Why no signature is valid.
        #[source]
        error: SignatureError,
    },
}

/// The `[plugins]` in effect, with the content of its lock file.
#[derive(Debug, Clone, Default)]
pub(crate) struct TrustPolicy {
    config: PluginsConfig,
    lock: LockFile,
    lock_signed_by: Option<String>,
}

impl TrustPolicy {
    /// Reads the lock file. If there are trusted keys, this also checks its signature.
    pub(crate) fn load(config: &PluginsConfig) -> Result<Self, TrustError> {
        let mut policy = Self { config: config.clone(), ..Self::default() };
        if let Some(path) = &config.lock {
            (policy.lock, policy.lock_signed_by) = match config.trusted_keys.as_slice() {
                [] => (protected_lock_file(path)?, None),
                keys => signed_lock_file(path, keys)?,
            };
        }
        Ok(policy)
    }

    pub(crate) fn config(&self) -> &PluginsConfig {
        &self.config
    }

    /// Checks a plugin file. If files must be approved, this checks a copy that no process can change.
    pub(crate) fn verify(
        &self,
        path: &Path,
        shipped: &ShippedList,
    ) -> Result<InspectedPlugin, RejectedPlugin> {
        if !self.config.requires_approval() {
            return inspect(path);
        }
        let (copy, mut plugin) = open_sealed_copy(path)?;
        plugin.trust = match (self.trust_level(&copy, &plugin), plugin.content) {
            (_, Some(hash)) if self.config.sha256.contains(&hash) => TrustLevel::Pinned,
            (Ok(trust), _) => trust,
            (Err(_), Some(hash)) if shipped.contains(hash)? => TrustLevel::Shipped,
            (Err(reason), _) => return Err(RejectedPlugin { path: path.to_owned(), reason }),
        };
        if let TrustLevel::Signed { .. } = plugin.trust {
            // Otherwise, another user could put back an old version with its signature.
            in_directory_of(path, |directory| directory.open_file(path))?;
        }
        Ok(plugin)
    }

    fn trust_level(&self, copy: &File, plugin: &InspectedPlugin) -> Result<TrustLevel, RejectReason> {
        let entries = || self.lock.plugins.iter().filter(|entry| entry.name == plugin.manifest.name);
        if entries().any(|entry| Some(entry.sha256) == plugin.content) {
            return Ok(TrustLevel::Locked { signed_by: self.lock_signed_by.clone() });
        }
        let keys = &self.config.trusted_keys;
        if let (Some(hash), None, []) = (plugin.content, &self.config.lock, keys.as_slice()) {
            return Err(RejectReason::NotPinned(hash));
        }
        // Signatures never expire. Therefore a signature does not allow an old version of a plugin that the
        // lock file lists.
        if keys.is_empty() || entries().next().is_some() {
            return Err(RejectReason::NotApproved { command: self.lock_command(&plugin.path) });
        }
        let read = |on_chunk: &mut dyn FnMut(&[u8])| read_chunks(copy, on_chunk);
        // An installation can be interrupted after it has replaced the plugin, and before it replaces the signature.
        let pending = |error| signature::signer(keys, &pending_path(&plugin.path), read).or(Err(error));
        let signer =
            signature::signer(keys, &plugin.path, read).or_else(pending).map_err(RejectReason::Unsigned)?;
        Ok(TrustLevel::Signed { by: signer.to_string() })
    }

    /// Returns the command that adds a plugin file to the lock file.
    fn lock_command(&self, file: &Path) -> String {
        let directory = file.parent().unwrap_or_else(|| Path::new(".")).display();
        let lock = self.config.lock.as_deref().unwrap_or_else(|| Path::new("plugins.lock"));
        let command =
            format!("cluster-host plugins lock --add --plugins {directory} --output {}", lock.display());
        if self.config.trusted_keys.is_empty() {
            command
        } else {
            format!("{command} && {}", sign_command(lock))
        }
    }
}

/// Returns the path whose signature file counts for a plugin too. `plugins install` uses it between two renames.
#[must_use]
pub fn pending_path(plugin: &Path) -> PathBuf {
    let mut path = plugin.as_os_str().to_owned();
    path.push(".pending");
    path.into()
}

/// Reads a lock file without a signature. Like a plugin file, it must be protected from other users. A
/// symbolic link is followed first, because Kubernetes mounts files as links.
fn protected_lock_file(path: &Path) -> Result<LockFile, TrustError> {
    let rejected = |reason| RejectedPlugin { path: path.to_owned(), reason };
    let resolved = path.canonicalize().map_err(|error| unreadable(path, error))?;
    let directory = resolved.parent().unwrap_or_else(|| Path::new("/"));
    let file = ProtectedDirectory::open(directory).and_then(|directory| directory.open_file(&resolved));
    let text = LockFile::read(&file.map_err(rejected)?, path)?;
    Ok(LockFile::parse(&text, path)?)
}

/// Reads a signed lock file, and returns the key that signed it. Other users may be able to write to this
/// file.
fn signed_lock_file(path: &Path, keys: &[TrustedKey]) -> Result<(LockFile, Option<String>), TrustError> {
    // With this flag, opening a FIFO does not wait for a writer.
    let nonblocking = i32::try_from(OFlags::NONBLOCK.bits()).unwrap_or_default();
    let file = fs::OpenOptions::new().read(true).custom_flags(nonblocking).open(path);
    let text = LockFile::read(&file.map_err(|error| unreadable(path, error))?, path)?;
    let read = |on_chunk: &mut dyn FnMut(&[u8])| {
        on_chunk(text.as_bytes());
        Ok(())
    };
    let signer = signature::signer(keys, path, read)
        .map_err(|error| TrustError::Unsigned { path: path.to_owned(), error })?;
    Ok((LockFile::parse(&text, path)?, Some(signer.to_string())))
}

fn unreadable(path: &Path, error: std::io::Error) -> LockFileError {
    LockFileError::Unreadable { path: path.to_owned(), error }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;
