//! Checks a plugin file without running any of its code.
//!
//! Loading a plugin runs its code as the daemon's user, so we first have to know that no other user can have
//! changed it. There are two ways to do that. [`inspect`] relies on permissions: only root and the daemon's
//! user may be able to change the file, or any directory above it. [`inspect_content`] ignores permissions
//! and hashes a [sealed copy](crate#terms) instead, so that the caller can compare it with a
//! [pin](crate#terms).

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
mod shared_copy;

use std::{
    fmt,
    fs::File,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use cluster_sdk::abi::handshake::{HANDSHAKE_BYTES, TARGET};
use object::{ReadCache, ReadRef};
use rustix::fs::{Mode, OFlags, Stat, fstat, open, stat};

pub(crate) use self::shared_copy::shared_copy;
pub use self::{
    content_hash::{ContentHash, NotAHash},
    error::{PLUGIN_BYTES_MAX, RejectReason, RejectedPlugin},
    export_id::ExportId,
    glibc_version::GlibcVersion,
    manifest::PluginManifest,
};
use self::{
    error::{no_sealed_copy, not_regular, other_target, unreadable},
    library::PluginLibrary,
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
    /// The content's hash, if it was computed. In that case, no other content will be loaded.
    pub content: Option<ContentHash>,
    /// Why the file may be loaded.
    pub trust: TrustLevel,
    /// The exported symbol that makes the file a plugin.
    pub(crate) symbol: String,
    /// Bytes that must be at the symbol once the file is loaded.
    pub(crate) handshake: [u8; HANDSHAKE_BYTES],
    pub(crate) file_id: FileId,
    /// Keeps the copy that was hashed open, so that the loader finds it with [`shared_copy()`].
    pub(crate) copy: Option<Arc<File>>,
}

/// Why a plugin file may be loaded.
///
/// # Examples
///
/// ```
/// use cluster_plugin::TrustLevel;
///
/// assert_eq!(TrustLevel::default().to_string(), "unpinned");
/// assert_eq!(TrustLevel::Pinned.to_string(), "pinned");
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TrustLevel {
    /// Nothing is pinned, and only root and the daemon's user can write to the file.
    #[default]
    Unpinned,
    /// The file was installed with this program.
    Shipped,
    /// The configuration pins the file's hash.
    Pinned,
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
/// use cluster_plugin::inspect;
///
/// let directory = tempfile::tempdir()?;
/// let file = directory.path().join("libnotes.so");
/// std::fs::write(&file, "not a library")?;
/// let rejected = inspect(&file).unwrap_err();
/// assert_eq!(rejected.reason.label(), "not_plugin");
/// assert_eq!(rejected.help().as_deref(), Some("remove it from the plugin directory"));
/// # Ok::<(), std::io::Error>(())
/// ```
///
/// # Errors
/// [`RejectedPlugin`] with the first reason that was found.
pub fn inspect(path: &Path) -> Result<InspectedPlugin, RejectedPlugin> {
    let inspected = open_protected(path).and_then(|file| inspect_open_file(&file, path));
    inspected.map_err(|reason| reason.at(path))
}

/// Checks a file like [`inspect`], and also hashes its content.
///
/// The result holds on to the sealed copy that was hashed. Loading the plugin uses that copy, not the file.
pub(crate) fn inspect_and_hash(path: &Path) -> Result<InspectedPlugin, RejectReason> {
    let (copy, mut plugin) = inspect_hashed_copy(&open_protected(path)?, path)?;
    plugin.copy = Some(shared_copy(plugin.code_id(), || Ok::<_, RejectReason>(copy))?);
    Ok(plugin)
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
    inspect_hashed_copy(&open_checked(path, READ_FLAGS, permissions::check_type)?, path)
}

/// Like [`inspect_copy`], but adds the hash. The returned copy is rewound.
fn inspect_hashed_copy(file: &File, path: &Path) -> Result<(File, InspectedPlugin), RejectReason> {
    let (copy, mut plugin) = inspect_copy(file, path)?;
    plugin.content = Some(ContentHash::of(&copy).map_err(unreadable)?);
    Ok((copy, plugin))
}

/// Checks that only root and this process's user can change a file or a directory, or redirect its path. If it doesn't
/// exist, that must hold for the place where it would be created.
///
/// # Errors
/// [`RejectReason`] with the first owner or mode that lets another user in.
pub fn check_protected(path: &Path) -> Result<(), RejectReason> {
    let existing = path.ancestors().find(|it| it.symlink_metadata().is_ok()).unwrap_or_else(|| ".".as_ref());
    let resolved = permissions::resolve(existing)?;
    if resolved.is_dir() { Ok(()) } else { open_protected(&resolved).map(drop) }
}

/// Opens a file, provided that only root and the daemon's user can change it, or any link or directory on its way.
pub(crate) fn open_protected(path: &Path) -> Result<File, RejectReason> {
    if path.is_symlink() && matches!(path.try_exists(), Ok(false)) {
        return Err(not_regular("a symbolic link to a missing file"));
    }
    open_checked(&permissions::resolve(path)?, READ_FLAGS | OFlags::NOFOLLOW, permissions::check_file)
}

/// Opens a file that passes a check.
fn open_checked(
    path: &Path,
    flags: OFlags,
    check: fn(&Stat) -> Result<(), RejectReason>,
) -> Result<File, RejectReason> {
    // Check before opening, because opening a device or a FIFO can have side effects.
    check(&stat(path).map_err(unreadable)?)?;

    // The file may have been swapped since, so check what was actually opened too.
    let file = open(path, flags, Mode::empty()).map_err(unreadable)?;
    check(&fstat(&file).map_err(unreadable)?)?;
    Ok(file.into())
}

/// Copies an open file so that no process can change it, and checks the copy.
pub(crate) fn inspect_copy(file: &File, path: &Path) -> Result<(File, InspectedPlugin), RejectReason> {
    let copy = platform::sealed_copy(file, PLUGIN_BYTES_MAX + 1).map_err(no_sealed_copy)?;

    // The file may have grown since it was opened.
    permissions::check_size(copy.metadata().map_err(unreadable)?.len())?;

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
        trust: TrustLevel::default(),
        symbol: library.symbol,
        handshake: library.handshake,
        file_id: FileId::of(file)?,
        copy: None,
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
        return Err(other_target(format!("built for {}, but cluster-host for {TARGET}", manifest.target)));
    }
    if let (Some(needed), Some(have)) = (glibc_needed, machine::glibc())
        && needed > have
    {
        let message = format!("needs glibc {needed}, but this machine has {have}");
        let advice = format!("build it on a system with glibc {have} or older");
        return Err(RejectReason::new("glibc_too_old", message, advice));
    }
    if manifest.features_needed != 0 {
        let bits = manifest.features_needed;
        let message =
            format!("needs features that this version of cluster-host does not have (bits {bits:#x})");
        return Err(RejectReason::new("features_missing", message, "install a newer cluster-host"));
    }
    let missing = machine::missing_cpu_features(manifest.cpu_features);
    if !missing.is_empty() {
        let message =
            format!("needs a processor with {}, which this machine does not have", missing.join(", "));
        return Err(RejectReason::new("cpu_features_missing", message, "build it without target-cpu=native"));
    }
    Ok(())
}

impl InspectedPlugin {
    /// Returns the identity of the code.
    #[must_use]
    pub fn code_id(&self) -> CodeId {
        self.content.map_or(CodeId::File(self.file_id), CodeId::Content)
    }
}

impl FileId {
    fn of(file: &File) -> Result<Self, RejectReason> {
        let metadata = file.metadata().map_err(unreadable)?;
        Ok(Self {
            device: metadata.dev(),
            inode: metadata.ino(),
            bytes: metadata.len(),
            modified_s: metadata.mtime(),
            modified_ns: metadata.mtime_nsec(),
        })
    }
}

impl fmt::Display for TrustLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unpinned => "unpinned",
            Self::Shipped => "shipped",
            Self::Pinned => "pinned",
        })
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;
