//! Checks a plugin file without running any of its code.
//!
//! Loading a plugin runs its code as the daemon's user, so we first have to know that no other user can have
//! changed it. There are two ways to do that. [`inspect`] relies on permissions: only the [`Writers`] may be able to
//! change the file, or any directory above it. [`inspect_content`] ignores permissions and hashes a
//! [sealed copy](crate#terms) instead, so that the caller can compare it with a [pin](crate#terms).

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
mod permissions;
mod writers;

use std::{
    fs::{File, Metadata},
    io,
    os::unix::fs::{FileTypeExt as _, MetadataExt as _},
    path::{Path, PathBuf},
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
    writers::Writers,
};
use crate::platform;

/// With these flags, opening a FIFO doesn't wait for a writer.
pub(crate) const READ_FLAGS: OFlags =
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
    /// The content's hash, if it vouches for the file in place of its permissions. No other content will be loaded.
    pub content: Option<ContentHash>,
    /// The exported symbol that makes the file a plugin.
    pub(crate) symbol: String,
    /// Bytes that must be at the symbol once the file is loaded.
    pub(crate) handshake: [u8; HANDSHAKE_BYTES],
    pub(crate) file_id: FileId,
}

/// Identifies a plugin's code, so that a replaced file can be told from the original.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum CodeId {
    /// The code is linked into this program.
    BuiltIn,
    /// A file with this content.
    Content(ContentHash),
    /// A file whose content was not hashed.
    File(FileId),
    /// The pinned version is not installed.
    Missing,
}

/// Identifies a file and its last modification. In practice, it changes whenever the content does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct FileId {
    device: u64,
    inode: u64,
    bytes: u64,
    modified_s: i64,
    modified_ns: i64,
}

/// Checks a file's permissions and content.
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
    inspect_protected(path, &Writers::default())
}

/// Like [`inspect`], for these `writers`.
pub(crate) fn inspect_protected(path: &Path, writers: &Writers) -> Result<InspectedPlugin, RejectedPlugin> {
    let inspected = open_protected(path, writers).and_then(|file| inspect_open_file(&file, path));
    inspected.map_err(|reason| reason.at(path))
}

/// Returns what a file says about itself, if it's a plugin for this machine. That doesn't mean that it may be loaded.
#[must_use]
pub fn read_manifest(path: &Path) -> Option<PluginManifest> {
    let file = open_regular(path, READ_FLAGS).ok()?;
    Some(inspect_open_file(&file, path).ok()?.manifest)
}

/// Checks and hashes a file's content, regardless of its owner and mode. Follows symbolic links.
///
/// # Errors
/// As [`inspect`].
pub fn inspect_content(path: &Path) -> Result<InspectedPlugin, RejectedPlugin> {
    open_sealed_copy(path).map(|(_, plugin)| plugin).map_err(|reason| reason.at(path))
}

/// Makes a copy that no process can change, and checks that. Another user may have written the file, so the
/// caller must compare the hash.
pub(crate) fn open_sealed_copy(path: &Path) -> Result<(File, InspectedPlugin), RejectReason> {
    let (copy, mut plugin) = inspect_copy(&open_regular(path, READ_FLAGS)?, path)?;
    plugin.content = Some(ContentHash::of(&copy)?);
    Ok((copy, plugin))
}

/// Checks that only root and this process's user can change a file or a directory, or redirect its path. If it doesn't
/// exist, that must hold for the place where it would be created.
///
/// # Errors
/// [`RejectReason`] with the first owner or mode that lets another user in.
pub fn check_protected(path: &Path) -> Result<(), RejectReason> {
    let existing = path.ancestors().find(|it| it.symlink_metadata().is_ok()).unwrap_or_else(|| ".".as_ref());
    permissions::resolve(existing, &Writers::this_user()).map(drop)
}

/// Opens a file, provided that only `writers` can change it, or any link or directory on its way.
pub(crate) fn open_protected(path: &Path, writers: &Writers) -> Result<File, RejectReason> {
    if path.is_symlink() && matches!(path.try_exists(), Ok(false)) {
        return Err(RejectReason::NotRegular("a symbolic link to a missing file"));
    }
    // Advice on permissions would be misleading for something that can't be a plugin anyway.
    check_regular(&path.metadata()?)?;

    let resolved = permissions::resolve(path, writers)?;
    let file = open_regular(&resolved, READ_FLAGS | OFlags::NOFOLLOW)?;
    permissions::check_entry(&resolved, &file.metadata()?, writers)?;
    Ok(file)
}

/// Opens a regular file that isn't too large for a plugin.
fn open_regular(path: &Path, flags: OFlags) -> Result<File, RejectReason> {
    // Check before opening, because opening a device or a FIFO can have side effects.
    check_regular(&path.metadata()?)?;

    // The file may have been swapped since, so check what was actually opened too.
    let file = File::from(open(path, flags, Mode::empty()).map_err(io::Error::from)?);
    check_regular(&file.metadata()?)?;
    Ok(file)
}

/// Checks a file's type and size.
fn check_regular(metadata: &Metadata) -> Result<(), RejectReason> {
    match metadata.file_type() {
        kind if kind.is_dir() => Err(RejectReason::NotRegular("a directory")),
        kind if kind.is_fifo() => Err(RejectReason::NotRegular("a FIFO")),
        kind if kind.is_socket() => Err(RejectReason::NotRegular("a socket")),
        kind if !kind.is_file() => Err(RejectReason::NotRegular("a device")),
        _ if metadata.len() > PLUGIN_BYTES_MAX => Err(RejectReason::TooLarge(metadata.len())),
        _ => Ok(()),
    }
}

/// Copies an open file so that no process can change it, and checks the copy.
pub(crate) fn inspect_copy(file: &File, path: &Path) -> Result<(File, InspectedPlugin), RejectReason> {
    let copy = platform::sealed_copy(file, PLUGIN_BYTES_MAX + 1).map_err(RejectReason::NoSealedCopy)?;

    // The file may have grown since it was opened.
    check_regular(&copy.metadata()?)?;

    let mut plugin = inspect_open_file(&copy, path)?;

    // Take the identity after copying, so that a write during the copy shows up as a change.
    plugin.file_id = FileId::of(file)?;
    Ok((copy, plugin))
}

/// Checks an open file, or an open copy of a file. `path` is only used for the result.
pub(crate) fn inspect_open_file(file: &File, path: &Path) -> Result<InspectedPlugin, RejectReason> {
    let (library, manifest) = parse_library(&ReadCache::new(file))?;
    Ok(InspectedPlugin {
        path: path.to_owned(),
        manifest,
        glibc_needed: library.glibc_needed,
        libraries: library.libraries,
        content: None,
        symbol: library.symbol,
        handshake: library.handshake,
        file_id: FileId::of(file)?,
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
    /// Whether a pin has selected this file. A registry hashes no others.
    #[must_use]
    pub fn is_pinned(&self) -> bool {
        self.content.is_some()
    }

    /// Returns the identity of the code.
    #[must_use]
    pub fn code_id(&self) -> CodeId {
        self.content.map_or(CodeId::File(self.file_id), CodeId::Content)
    }
}

impl FileId {
    fn of(file: &File) -> Result<Self, RejectReason> {
        let metadata = file.metadata()?;
        Ok(Self {
            device: metadata.dev(),
            inode: metadata.ino(),
            bytes: metadata.len(),
            modified_s: metadata.mtime(),
            modified_ns: metadata.mtime_nsec(),
        })
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;
