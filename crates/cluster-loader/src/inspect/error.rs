//! Reasons why a plugin file is not loaded, each with its fix.

use std::{
    error::Error,
    fmt, io,
    path::{Path, PathBuf},
};

use cluster_sdk::abi::handshake::{ABI_MAJOR, ABI_MINOR, TARGET};

use super::GlibcVersion;
use crate::platform::{SEALED_COPY_HELP, SEALED_COPY_PLACE};

/// The largest plugin file that is accepted.
pub const PLUGIN_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// Why a program without a dynamic loader rejects every file, and the fix.
pub(crate) const STATIC_PROGRAM: &str = "this program is linked statically, and cannot load plugin files";
pub(crate) const STATIC_PROGRAM_HELP: &str = "use a cluster-host that is linked dynamically (the Hex package does so when its plugin_directory option leads to a plugin file)";

/// A plugin file that won't be loaded. None of its code has run, and other plugins are unaffected.
#[derive(Debug)]
#[non_exhaustive]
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
    Unreadable(#[from] io::Error),
    /// The path leads to something else, such as "a directory" or "a FIFO".
    #[error("{0}, not a regular file")]
    NotRegular(&'static str),
    /// The file has this many bytes, which is more than [`PLUGIN_BYTES_MAX`].
    #[error("too large: {0} bytes, the limit is {PLUGIN_BYTES_MAX}")]
    TooLarge(u64),

    /// The file has no content.
    #[error("empty")]
    Empty,
    /// The file is in neither ELF nor Mach-O format. These are its first bytes.
    #[error("not a shared library: it starts with {0:?}")]
    UnknownFormat(String),
    /// The file is another kind of binary, such as "an executable".
    #[error("{0}, not a shared library")]
    NotLibrary(&'static str),
    /// The library exports no plugin.
    #[error("a valid shared library, but not a cluster-host plugin")]
    NotPlugin,
    /// The library exports all of these plugin symbols.
    #[error("exports several plugins: {}", .0.join(", "))]
    SeveralPlugins(Vec<String>),
    /// The file ends too early, as after an interrupted copy.
    #[error("cut off: {part} ends at byte {end}, the file at {bytes}")]
    Truncated {
        /// What is incomplete, such as "a segment".
        part: &'static str,
        /// The offset at which that part should end.
        end: u64,
        /// The file's size.
        bytes: u64,
    },
    /// The file's structures contradict each other.
    #[error("damaged library: {0}")]
    Damaged(#[source] Cause),
    /// The [handshake](crate#terms) is not one that the SDK writes.
    #[error("has no valid handshake: {0}")]
    InvalidHandshake(#[source] Cause),

    /// The dynamic loader would have to make the library's code writable.
    #[error("has relocations in its code (TEXTREL)")]
    TextRelocations,
    /// The plugin aborts on a panic, so it can't run inside the daemon.
    #[error("built with panic=abort: a panic of the plugin would end cluster-host")]
    PanicAborts,

    /// The file was built for this other target, processor, word size or byte order.
    #[error("built for {0}, but cluster-host for {TARGET}")]
    OtherTarget(String),
    /// The file is a universal binary for macOS, which has no single handshake.
    #[error("a universal file, with code for several processors")]
    Universal,
    /// The plugin was linked against a newer C library.
    #[error("needs glibc {needed}, but this machine has {installed}")]
    GlibcTooOld {
        /// The version that the plugin needs.
        needed: GlibcVersion,
        /// This machine's version.
        installed: GlibcVersion,
    },
    /// The plugin needs these processor features.
    #[error("needs a processor with {}, which this machine does not have", .0.join(", "))]
    CpuFeaturesMissing(Vec<&'static str>),
    /// The plugin was built for another major version of the ABI.
    #[error("{plugin} needs ABI {major}.x, but cluster-host has {ABI_MAJOR}.{ABI_MINOR}")]
    OtherAbi {
        /// The plugin's name, as its symbol has it.
        plugin: String,
        /// The major version, as the file has it.
        major: String,
    },
    /// The handshake names this kind of function table, which a later version has added.
    #[error("has interface {0}, which this version of cluster-host does not know")]
    UnknownInterface(u32),
    /// The handshake requires these daemon features, one bit each.
    #[error("needs features that this version of cluster-host does not have (bits {0:#x})")]
    FeaturesMissing(u32),

    /// No private copy can be made, so the file could change between checking and loading it.
    #[error("cannot be copied to {SEALED_COPY_PLACE}: {0}")]
    NoSealedCopy(#[source] io::Error),
    /// This program has no dynamic loader.
    #[error("{STATIC_PROGRAM}")]
    StaticProgram,
}

/// What a parser has found wrong with a file.
type Cause = Box<dyn Error + Send + Sync>;

impl RejectedPlugin {
    /// Returns the fix, if there is a known one.
    #[must_use]
    pub fn help(&self) -> Option<String> {
        self.reason.help()
    }
}

impl fmt::Display for RejectedPlugin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path.display(), self.reason)?;
        self.help().map_or(Ok(()), |help| write!(f, "; {help}"))
    }
}

impl Error for RejectedPlugin {
    /// Skips the reason, which is already part of this error's message.
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.reason.source()
    }
}

impl RejectReason {
    /// Attaches the path of the file that this is about.
    pub(crate) fn at(self, path: &Path) -> RejectedPlugin {
        RejectedPlugin { path: path.to_owned(), reason: self }
    }

    /// Returns the fix, if there is a known one.
    #[must_use]
    pub fn help(&self) -> Option<String> {
        let help = match self {
            Self::Unreadable(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                "let the daemon's user read it, as 'install -m 644' does"
            }
            Self::Unreadable(_) => return None,
            Self::NotRegular(_) | Self::UnknownFormat(_) | Self::NotLibrary(_) | Self::NotPlugin => {
                "remove it from the plugin directory"
            }
            Self::TooLarge(_) => "build it in release mode and strip it",
            Self::Empty | Self::Truncated { .. } | Self::Damaged(_) => "copy or build it again",
            Self::SeveralPlugins(_) => "call export_plugin! once",
            Self::InvalidHandshake(_) => "build it with cluster-sdk's export_plugin!",
            Self::TextRelocations => "build it as position-independent code",
            Self::PanicAborts => "build it with panic=unwind, or run it with isolation = \"process\"",
            Self::OtherTarget(_) => "build it for this machine",
            Self::Universal => "extract the code for this machine with lipo -thin",
            Self::GlibcTooOld { installed, .. } => {
                &format!("build it on a system with glibc {installed} or older")
            }
            Self::CpuFeaturesMissing(_) => "build it without target-cpu=native",
            Self::OtherAbi { .. } => "install the version of the plugin for this cluster-host",
            Self::UnknownInterface(_) | Self::FeaturesMissing(_) => "install a newer cluster-host",
            Self::NoSealedCopy(_) => SEALED_COPY_HELP,
            Self::StaticProgram => STATIC_PROGRAM_HELP,
        };
        Some(help.to_owned())
    }

    /// Returns the reason's label in metrics, such as `damaged` or `other_target`.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::Unreadable(_) => "unreadable",
            Self::NotRegular(_) => "not_regular",
            Self::TooLarge(_) => "too_large",
            Self::Empty => "empty",
            Self::UnknownFormat(_) | Self::NotLibrary(_) | Self::NotPlugin => "not_plugin",
            Self::SeveralPlugins(_) => "several_plugins",
            Self::Truncated { .. } | Self::Damaged(_) => "damaged",
            Self::InvalidHandshake(_) => "invalid_handshake",
            Self::TextRelocations => "text_relocations",
            Self::PanicAborts => "panic_aborts",
            Self::OtherTarget(_) | Self::Universal => "other_target",
            Self::GlibcTooOld { .. } => "glibc_too_old",
            Self::CpuFeaturesMissing(_) => "cpu_features_missing",
            Self::OtherAbi { .. } | Self::UnknownInterface(_) => "other_abi",
            Self::FeaturesMissing(_) => "features_missing",
            Self::NoSealedCopy(_) => "no_sealed_copy",
            Self::StaticProgram => "static_program",
        }
    }
}

/// Creates a [`RejectReason::Damaged`] from a parser's error or a description.
pub(super) fn damaged(cause: impl Into<Cause>) -> RejectReason {
    RejectReason::Damaged(cause.into())
}

/// Creates a [`RejectReason::InvalidHandshake`] from a parser's error or a description.
pub(super) fn invalid_handshake(cause: impl Into<Cause>) -> RejectReason {
    RejectReason::InvalidHandshake(cause.into())
}
