//! Checks a plugin file without running any of its code.
//!
//! The checks find files that are damaged, or that can't run on this machine. A file's owner and mode don't matter.

mod content_hash;
mod elf;
pub(crate) mod error;
mod export_id;
#[cfg(fuzzing)]
pub(crate) mod fuzz;
mod glibc_version;
mod library;
mod machine;
mod macho;
mod manifest;

use std::{
    fs::{File, Metadata},
    io,
    os::unix::fs::FileTypeExt as _,
    path::{Path, PathBuf},
    sync::OnceLock,
};

use cluster_sdk::abi::handshake::{HANDSHAKE_BYTES, TARGET};
use object::{ReadCache, ReadRef};
use rustix::fs::{Mode, OFlags, open};

use self::library::PluginLibrary;
pub use self::{
    content_hash::{ContentHash, NotAHash},
    error::{PLUGIN_BYTES_MAX, RejectReason, RejectedPlugin},
    export_id::ExportId,
    glibc_version::GlibcVersion,
    manifest::PluginManifest,
};
use crate::{comparison::has_same_content, platform};

/// With these flags, opening a FIFO doesn't wait for a writer.
const READ_FLAGS: OFlags =
    OFlags::RDONLY.union(OFlags::NONBLOCK).union(OFlags::CLOEXEC).union(OFlags::NOCTTY);

/// A plugin file that may be loaded.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct InspectedPlugin {
    /// Path of the file.
    pub path: PathBuf,
    /// The plugin's name, version and exports.
    pub manifest: PluginManifest,
    /// Newest version of glibc that the plugin needs.
    pub glibc_needed: Option<GlibcVersion>,
    /// Shared libraries that the plugin needs, such as `libc.so.6`.
    pub libraries: Vec<String>,
    /// Whether a [pin](crate#terms) has selected this file.
    pub is_pinned: bool,
    /// The exported symbol that makes the file a plugin.
    pub(crate) symbol: String,
    /// Bytes that must be at the symbol once the file is loaded.
    pub(crate) handshake: [u8; HANDSHAKE_BYTES],
    /// The content's hash, once somebody has asked for it. Most files in a directory are never used.
    hash: OnceLock<ContentHash>,
}

/// Identifies a plugin's code, so that a replaced file can be told from the original.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum CodeId {
    /// The code is linked into this program.
    BuiltIn,
    /// A file with this content.
    Content(ContentHash),
}

/// Checks a file's content. Follows symbolic links.
///
/// # Examples
///
/// ```
/// use cluster_loader::{RejectReason, inspect};
///
/// let directory = tempfile::tempdir()?;
/// let file = directory.path().join("libnotes.so");
/// std::fs::write(&file, "not a library")?;
/// let rejected = inspect(&file).unwrap_err();
/// assert!(matches!(rejected.reason, RejectReason::UnknownFormat(_)));
/// assert_eq!(rejected.help().as_deref(), Some("remove it from the plugin directory"));
/// # Ok::<(), std::io::Error>(())
/// ```
///
/// # Errors
/// [`RejectedPlugin`] with the first reason that was found.
pub fn inspect(path: &Path) -> Result<InspectedPlugin, RejectedPlugin> {
    let inspected = open_regular(path).and_then(|file| inspect_open_file(&file, path));
    inspected.map_err(|reason| reason.at(path))
}

/// Makes a copy that no process can change, and checks and hashes that.
pub(crate) fn open_sealed_copy(path: &Path) -> Result<(File, InspectedPlugin), RejectReason> {
    let file = open_regular(path)?;
    let copy = platform::sealed_copy(&file, PLUGIN_BYTES_MAX + 1).map_err(RejectReason::NoSealedCopy)?;

    // The file may have grown since it was opened.
    check_regular(&copy.metadata()?)?;

    let mut plugin = inspect_open_file(&copy, path)?;
    plugin.hash = ContentHash::of(&copy)?.into();
    Ok((copy, plugin))
}

/// Hashes a file, which doesn't have to be a plugin for this machine.
pub(crate) fn hash_file(path: &Path) -> Result<ContentHash, RejectReason> {
    Ok(ContentHash::of(&open_regular(path)?)?)
}

/// Opens a regular file that isn't too large for a plugin.
fn open_regular(path: &Path) -> Result<File, RejectReason> {
    if path.is_symlink() && matches!(path.try_exists(), Ok(false)) {
        return Err(RejectReason::NotRegular("a symbolic link to a missing file"));
    }

    // Check before opening, because opening a device or a FIFO can have side effects.
    check_regular(&path.metadata()?)?;

    // The file may have been swapped since, so check what was actually opened too.
    let file = File::from(open(path, READ_FLAGS, Mode::empty()).map_err(io::Error::from)?);
    check_regular(&file.metadata()?)?;
    Ok(file)
}

/// Checks a file's type and size.
fn check_regular(metadata: &Metadata) -> Result<(), RejectReason> {
    let kind = metadata.file_type();
    if kind.is_dir() {
        Err(RejectReason::NotRegular("a directory"))
    } else if kind.is_fifo() {
        Err(RejectReason::NotRegular("a FIFO"))
    } else if kind.is_socket() {
        Err(RejectReason::NotRegular("a socket"))
    } else if !kind.is_file() {
        Err(RejectReason::NotRegular("a device"))
    } else if metadata.len() > PLUGIN_BYTES_MAX {
        Err(RejectReason::TooLarge(metadata.len()))
    } else {
        Ok(())
    }
}

/// Checks an open file, or an open copy of a file. `path` is only used for the result.
pub(crate) fn inspect_open_file(file: &File, path: &Path) -> Result<InspectedPlugin, RejectReason> {
    let (library, manifest) = parse_library(&ReadCache::new(file))?;
    Ok(InspectedPlugin {
        path: path.to_owned(),
        manifest,
        glibc_needed: library.glibc_needed,
        libraries: library.libraries,
        is_pinned: false,
        symbol: library.symbol,
        handshake: library.handshake,
        hash: OnceLock::new(),
    })
}

/// Reads both formats on every system, so that the error for another system's plugin can name its target.
fn parse_library<'d, R: ReadRef<'d>>(data: R) -> Result<(PluginLibrary, PluginManifest), RejectReason> {
    let library = if macho::is_macho(data) { macho::read(data) } else { elf::read(data) }?;
    let manifest = PluginManifest::parse(&library.symbol, &library.handshake)?;
    check_platform(&manifest, library.glibc_needed)?;
    Ok((library, manifest))
}

/// Checks that the plugin can run on this machine and in this program.
fn check_platform(manifest: &PluginManifest, glibc_needed: Option<GlibcVersion>) -> Result<(), RejectReason> {
    if manifest.target != TARGET {
        return Err(RejectReason::OtherTarget(manifest.target.clone()));
    }
    if let (Some(needed), Some(installed)) = (glibc_needed, machine::glibc())
        && needed > installed
    {
        return Err(RejectReason::GlibcTooOld { needed, installed });
    }
    if manifest.features_needed != 0 {
        return Err(RejectReason::FeaturesMissing(manifest.features_needed));
    }
    let missing = machine::missing_cpu_features(manifest.cpu_features);
    if !missing.is_empty() {
        return Err(RejectReason::CpuFeaturesMissing(missing));
    }
    Ok(())
}

impl InspectedPlugin {
    /// Returns the hash of the file's content. The first call reads the file, and from then on, no other content will
    /// be loaded as this plugin.
    ///
    /// # Errors
    /// [`RejectedPlugin`] if the file can no longer be read.
    pub fn content_hash(&self) -> Result<ContentHash, RejectedPlugin> {
        if let Some(hash) = self.hash.get() {
            return Ok(*hash);
        }
        let hash = hash_file(&self.path).map_err(|reason| reason.at(&self.path))?;
        Ok(*self.hash.get_or_init(|| hash))
    }

    /// Returns the hash if it has been computed.
    pub(crate) fn known_hash(&self) -> Option<ContentHash> {
        self.hash.get().copied()
    }

    /// Returns whether a result of [`open_sealed_copy`] is this plugin. If so, its hash is recorded, and a copy with
    /// other content is refused from then on.
    pub(crate) fn accept_copy(&self, file: &File, copy: &Self) -> bool {
        let Some(hash) = copy.known_hash() else { return false };
        if copy.handshake != self.handshake {
            return false;
        }

        // Reading the file twice catches one that was written to while it was being copied.
        let is_intact = self.known_hash().is_some()
            || open_regular(&self.path).is_ok_and(|again| has_same_content(&again, file).unwrap_or(false));
        is_intact && *self.hash.get_or_init(|| hash) == hash
    }

    /// Whether this is other code than an earlier scan found. If the earlier file was never used, it has no hash, so
    /// only the handshakes are compared.
    #[must_use]
    pub fn differs_from(&self, earlier: &Self) -> bool {
        self.handshake != earlier.handshake
            || earlier.hash.get().is_some_and(|hash| self.content_hash().ok() != Some(*hash))
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;
