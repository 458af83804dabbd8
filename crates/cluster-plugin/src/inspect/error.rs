//! Reasons why a plugin file is not loaded, each with its fix.

use std::{
    fmt,
    path::{Path, PathBuf},
};

use cluster_sdk::abi::handshake::{ABI_MAJOR, ABI_MINOR, TARGET};

use super::{ExportId, GlibcVersion};
use crate::platform::{SEALED_COPY_HELP, SEALED_COPY_PLACE};

/// The largest plugin file that is accepted.
pub const PLUGIN_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// The fix for [`RejectReason::StaticProgram`].
pub(crate) const STATIC_PROGRAM_HELP: &str =
    "use a cluster-host that is linked dynamically (in an Elixir release: CLUSTER_HOST_LINKING=dynamic)";

/// A plugin file that won't be loaded. None of its code has run, and other plugins are unaffected.
///
/// # Examples
///
/// ```
/// use cluster_plugin::{RejectReason, RejectedPlugin};
///
/// let rejected = RejectedPlugin { path: "plugins/libnotes.so".into(), reason: RejectReason::Writable { mode: 0o666 } };
/// assert_eq!(rejected.help().as_deref(), Some("run chmod go-w plugins/libnotes.so"));
/// ```
#[derive(Debug)]
pub struct RejectedPlugin {
    /// Path of the file.
    pub path: PathBuf,
    /// Why the file is not loaded.
    pub reason: RejectReason,
}

/// Why a plugin file is not loaded. [`RejectReason::help`] returns the fix.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RejectReason {
    /// The file cannot be opened or read.
    #[error("cannot be read: {0}")]
    Unreadable(#[source] std::io::Error),
    /// The file is a FIFO, a device, a socket or a directory.
    #[error("{0}, not a regular file")]
    NotRegular(&'static str),
    /// The file's owner is neither root nor the daemon's user, and could change the code.
    #[error("belongs to uid {uid}, but cluster-host runs as uid {euid}")]
    OtherOwner {
        /// The owner's user ID.
        uid: u32,
        /// The daemon's user ID.
        euid: u32,
    },
    /// Other users can change the code.
    #[error("{}-writable (mode {mode:04o})", writers(*mode))]
    Writable {
        /// Permission bits of the file.
        mode: u32,
    },
    /// The owner of a parent directory could replace the file.
    #[error("the directory {} belongs to uid {uid}, but cluster-host runs as uid {euid}", directory.display())]
    DirectoryOfOtherOwner {
        /// The directory.
        directory: PathBuf,
        /// The owner's user ID.
        uid: u32,
        /// The daemon's user ID.
        euid: u32,
    },
    /// Other users can replace the file.
    #[error("the directory {} is {}-writable (mode {mode:04o})", directory.display(), writers(*mode))]
    WritableDirectory {
        /// The directory.
        directory: PathBuf,
        /// Permission bits of the directory.
        mode: u32,
    },
    /// The file has no content.
    #[error("empty")]
    Empty,
    /// The file has more than [`PLUGIN_BYTES_MAX`] bytes.
    #[error("too large: {bytes} bytes, the limit is {PLUGIN_BYTES_MAX}")]
    TooLarge {
        /// Size of the file.
        bytes: u64,
    },
    /// The file is neither an ELF file nor a Mach-O file.
    #[error("not a shared library: it starts with {0:?}")]
    NotElf(String),
    /// Part of the file is missing. Loading it would kill the process with SIGBUS.
    #[error("cut off: {part} ends at byte {end}, the file at {bytes}")]
    CutOff {
        /// Name of the part.
        part: &'static str,
        /// End of the part.
        end: u64,
        /// End of the file.
        bytes: u64,
    },
    /// The file's structures contradict each other.
    #[error("damaged library: {0}")]
    Damaged(String),
    /// The file was built for another word size.
    #[error("a {theirs}-bit library, but cluster-host has {} bits", u64::BITS)]
    OtherClass {
        /// Word size of the file.
        theirs: u32,
    },
    /// The file was built for the other byte order.
    #[error("built for the other byte order")]
    OtherByteOrder,
    /// The file was built for another processor.
    #[error("built for {theirs}, but this machine is {}", std::env::consts::ARCH)]
    OtherArchitecture {
        /// Processor of the file.
        theirs: String,
    },
    /// The file is an executable, an object file or a core dump.
    #[error("{0}, not a shared library")]
    NotSharedLibrary(&'static str),
    /// The file is a library, but doesn't export a plugin symbol.
    #[error("a valid shared library, but not a cluster-host plugin")]
    NotPlugin,
    /// The file exports more than one plugin symbol.
    #[error("exports several plugins: {}", .0.join(", "))]
    SeveralPlugins(Vec<String>),
    /// The plugin was built for another major version of the ABI.
    #[error("{plugin} needs ABI {major}.x, but cluster-host has {ABI_MAJOR}.{ABI_MINOR}")]
    OtherAbi {
        /// Name of the plugin.
        plugin: String,
        /// Major version of the ABI.
        major: String,
    },
    /// The plugin could load libraries from directories that are not checked.
    #[error("has its own library search path ({0:?})")]
    SearchPath(String),
    /// The same for a macOS plugin, which needs a different fix.
    #[error("has its own library search path ({0:?})")]
    MachOSearchPath(String),
    /// The file is a macOS universal binary, so it has no single handshake.
    #[error("a universal file, with code for several processors")]
    Universal,
    /// The dynamic loader would have to make the code writable.
    #[error("has relocations in its code (TEXTREL)")]
    TextRelocations,
    /// The plugin was built on a newer system.
    #[error("needs glibc {needed}, but this machine has {have}")]
    GlibcTooOld {
        /// Version that the plugin needs.
        needed: GlibcVersion,
        /// Version of this machine.
        have: GlibcVersion,
    },
    /// The [handshake](crate#terms) is not one that the SDK writes.
    #[error("has no valid handshake: {0}")]
    InvalidHandshake(String),
    /// The target triple differs, for example musl instead of glibc.
    #[error("built for {theirs}, but cluster-host for {TARGET}")]
    OtherTarget {
        /// Target triple of the plugin.
        theirs: String,
    },
    /// The function tables have an unknown format.
    #[error("has interface {0}, which this version of cluster-host does not know")]
    OtherInterface(u32),
    /// A panic in the plugin would abort this process.
    #[error("built with panic=abort: a panic of the plugin would end cluster-host")]
    PanicAborts,
    /// The plugin needs features from a later version of `cluster-host`.
    #[error("needs features that this version of cluster-host does not have (bits {0:#x})")]
    FeaturesMissing(u32),
    /// No private copy can be made, so the file could change between checking and loading it.
    #[error("cannot be copied to {SEALED_COPY_PLACE}: {0}")]
    NoSealedCopy(#[source] std::io::Error),
    /// The configuration pins plugins, but not this one. The list has its strategies and connectors.
    #[error("not pinned: the config file pins plugins, but not this file")]
    NotPinned(Vec<ExportId>),
    /// The plugin uses instructions that this processor lacks.
    #[error("needs a processor with {}, which this machine does not have", .0.join(", "))]
    CpuFeaturesMissing(Vec<&'static str>),
    /// This program has no dynamic loader.
    #[error("this program is linked statically, and cannot load plugin files")]
    StaticProgram,
}

impl RejectedPlugin {
    /// Returns the fix, if there is a known one.
    #[must_use]
    pub fn help(&self) -> Option<String> {
        self.reason.help(&self.path)
    }
}

impl fmt::Display for RejectedPlugin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path.display(), self.reason)?;
        self.help().map_or(Ok(()), |help| write!(f, "; {help}"))
    }
}

impl std::error::Error for RejectedPlugin {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        std::error::Error::source(&self.reason)
    }
}

impl RejectReason {
    /// Attaches the path of the file that this is about.
    pub(crate) fn at(self, path: &Path) -> RejectedPlugin {
        RejectedPlugin { path: path.to_owned(), reason: self }
    }

    /// Returns the fix for a file with this path, if there is a known one.
    #[must_use]
    pub fn help(&self, file: &Path) -> Option<String> {
        let path = file.display();
        Some(match self {
            Self::Unreadable(_) => return None,
            Self::NotRegular(_) | Self::NotElf(_) | Self::NotSharedLibrary(_) | Self::NotPlugin => {
                "remove it from the plugin directory".to_owned()
            }
            Self::OtherOwner { euid, .. } => format!("if you trust it, run chown {euid} {path}"),
            Self::Writable { mode } => format!("run chmod {} {path}", chmod(*mode)),
            Self::DirectoryOfOtherOwner { .. } => {
                "keep plugins in a directory that belongs to root or to the user of cluster-host".to_owned()
            }
            Self::WritableDirectory { directory, mode } => {
                format!("run chmod {} {}", chmod(*mode), directory.display())
            }
            Self::Empty | Self::CutOff { .. } | Self::Damaged(_) => "copy or build it again".to_owned(),
            Self::TooLarge { .. } => "build it in release mode and strip it".to_owned(),
            Self::OtherClass { .. }
            | Self::OtherByteOrder
            | Self::OtherArchitecture { .. }
            | Self::OtherTarget { .. } => "build it for this machine".to_owned(),
            Self::SeveralPlugins(_) => "call export_plugin! once".to_owned(),
            Self::OtherAbi { .. } => "install the version of the plugin for this cluster-host".to_owned(),
            Self::SearchPath(_) => format!("run patchelf --remove-rpath {path}"),
            Self::MachOSearchPath(_) => {
                "link it without -rpath, and only to libraries with absolute paths".to_owned()
            }
            Self::Universal => "extract the code for this machine with lipo -thin".to_owned(),
            Self::TextRelocations => "build it as position-independent code".to_owned(),
            Self::GlibcTooOld { have, .. } => format!("build it on a system with glibc {have} or older"),
            Self::InvalidHandshake(_) => "build it with cluster-sdk's export_plugin!".to_owned(),
            Self::OtherInterface(_) | Self::FeaturesMissing(_) => "install a newer cluster-host".to_owned(),
            Self::PanicAborts => {
                "build it with panic=unwind, or run it with isolation = \"process\"".to_owned()
            }
            Self::CpuFeaturesMissing(_) => "build it without target-cpu=native".to_owned(),
            Self::StaticProgram => STATIC_PROGRAM_HELP.to_owned(),
            Self::NoSealedCopy(_) => SEALED_COPY_HELP.to_owned(),
            Self::NotPinned(_) => {
                format!(
                    "if you trust it, pin it with the table that 'cluster-host plugins inspect {path}' prints"
                )
            }
        })
    }

    /// Returns the reason's label in metrics.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::Unreadable(_) => "unreadable",
            Self::NotRegular(_) => "not_regular",
            Self::OtherOwner { .. } | Self::DirectoryOfOtherOwner { .. } => "other_owner",
            Self::Writable { .. } | Self::WritableDirectory { .. } => "writable",
            Self::Empty => "empty",
            Self::TooLarge { .. } => "too_large",
            Self::NotElf(_) | Self::NotSharedLibrary(_) | Self::NotPlugin => "not_plugin",
            Self::CutOff { .. } | Self::Damaged(_) => "damaged",
            Self::OtherClass { .. }
            | Self::OtherByteOrder
            | Self::OtherArchitecture { .. }
            | Self::OtherTarget { .. }
            | Self::Universal => "other_target",
            Self::SeveralPlugins(_) => "several_plugins",
            Self::OtherAbi { .. } | Self::OtherInterface(_) => "other_abi",
            Self::SearchPath(_) | Self::MachOSearchPath(_) => "search_path",
            Self::TextRelocations => "text_relocations",
            Self::GlibcTooOld { .. } => "glibc_too_old",
            Self::InvalidHandshake(_) => "invalid_handshake",
            Self::PanicAborts => "panic_aborts",
            Self::FeaturesMissing(_) => "features_missing",
            Self::NoSealedCopy(_) => "no_sealed_copy",
            Self::NotPinned(_) => "not_pinned",
            Self::CpuFeaturesMissing(_) => "cpu_features_missing",
            Self::StaticProgram => "static_program",
        }
    }
}

/// Returns who else can write: `group` or `world`.
fn writers(mode: u32) -> &'static str {
    if mode & 0o002 == 0 { "group" } else { "world" }
}

fn chmod(mode: u32) -> &'static str {
    if mode & 0o002 == 0 { "g-w" } else { "go-w" }
}
