//! Handshake of a plugin. The host reads it from the file before it loads the library.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::table::ExportCode;

/// Target triple that this crate was built for.
pub const TARGET: &str = env!("CLUSTER_SDK_TARGET");

/// First bytes of a handshake.
pub const MAGIC: [u8; 16] = *b"libcluster-rs\0\x01\n";
/// Major version of the ABI. Plugins with another major version are not loaded. [`SYMBOL_PREFIX`] contains it
/// too. Version 1 had several layouts, and was never released.
pub const ABI_MAJOR: u32 = 2;
/// Minor version of the ABI. Plugins with another minor version are loaded.
pub const ABI_MINOR: u32 = 0;
/// Start of the exported symbol. The name of the crate follows.
pub const SYMBOL_PREFIX: &str = "libcluster_plugin_v2__";
/// Start of the exported symbol for all major versions.
pub const SYMBOL_PREFIX_ANY_MAJOR: &str = "libcluster_plugin_v";

/// Interface: the tables are described by `abi_stable`.
pub const INTERFACE_ABI_STABLE: u32 = 1;
/// Interface: the tables are written with the C header.
pub const INTERFACE_C: u32 = 2;

/// Flag: panics unwind and can be caught. Without it, a panic ends the process.
pub const FLAG_PANIC_UNWIND: u32 = 1;

/// Flag: the plugin was built from the same repository as its SDK. Such plugins run inside the daemon by default.
/// Other plugins must not set it.
pub const FLAG_SHIPPED: u32 = 2;
/// Directories of these plugins, relative to the root of the repository.
const SHIPPED: [&str; 7] = [
    "plugins/strategy-basic",
    "plugins/strategy-dns",
    "plugins/strategy-ec2",
    "strategy-epmd",
    "strategy-gossip",
    "strategy-k8s",
    "plugins/strategy-postgres",
];
/// Size of a [`Handshake`] in bytes, in all versions.
pub const HANDSHAKE_BYTES: usize = 840;

/// Description of a plugin in its file.
///
/// The fields are little-endian, without pointers and padding. Strings are UTF-8, and NUL bytes follow them.
/// The format never changes, because hosts of all versions read it.
///
/// # Examples
///
/// ```
/// # use cluster_sdk::{Context, Discover, Node, Result, View, schemars, serde};
/// # #[derive(serde::Deserialize, schemars::JsonSchema)]
/// # #[serde(crate = "cluster_sdk::serde")]
/// # #[schemars(crate = "cluster_sdk::schemars")]
/// # struct Config {}
/// # struct Here;
/// # impl Discover for Here {
/// #     const NAME: &'static str = "here";
/// #     type Config = Config;
/// #     fn new(_: &Config) -> Result<Self> { Ok(Self) }
/// #     async fn discover(&mut self, _: &Config, _: &Context) -> Result<View> {
/// #         Ok(View::complete([Node::try_new("a@h")?]))
/// #     }
/// # }
/// # cluster_sdk::plugin!(discover: [Here]);
/// use cluster_sdk::abi::handshake::{Handshake, HandshakeError};
///
/// let handshake = plugin().handshake();
/// assert_eq!(handshake.version(), env!("CARGO_PKG_VERSION"), "version of the crate that calls the macro");
/// assert!(handshake.panics_unwind());
/// assert_eq!(handshake.exports().map(|(_, name)| name).collect::<Vec<_>>(), ["here"]);
/// // The bytes may come from any file.
/// assert!(matches!(Handshake::parse(b"nonsense"), Err(HandshakeError::Short(8))));
/// ```
#[derive(Debug, Clone, Copy)]
#[repr(C)]
pub struct Handshake {
    /// [`MAGIC`].
    pub magic: [u8; 16],
    /// [`HANDSHAKE_BYTES`] of the plugin.
    pub handshake_bytes: u32,
    /// [`ABI_MAJOR`] of the plugin.
    pub abi_major: u32,
    /// [`ABI_MINOR`] of the plugin.
    pub abi_minor: u32,
    /// [`INTERFACE_ABI_STABLE`] or [`INTERFACE_C`].
    pub interface: u32,
    /// Flags such as [`FLAG_PANIC_UNWIND`].
    pub flags: u32,
    /// Features that the host must have, one bit each. None are defined yet.
    pub features_needed: u32,
    /// CPU features that the plugin requires, one bit for each of [`CPU_FEATURES`].
    pub cpu_features: u64,
    /// Version of the SDK.
    pub sdk: [u8; 24],
    /// Version of the compiler.
    pub rustc: [u8; 48],
    /// Target triple.
    pub target: [u8; 64],
    /// Name of the plugin, which is the name of its crate.
    pub plugin: [u8; 64],
    /// Version of the plugin.
    pub version: [u8; 80],
    /// Strategies as `s:NAME` and connectors as `c:NAME`, separated by spaces.
    pub exports: [u8; 512],
}

/// Kind of an export.
///
/// # Examples
///
/// ```
/// use cluster_sdk::ExportKind;
///
/// assert_eq!(ExportKind::Strategy.as_str(), "strategy");
/// assert_eq!(ExportKind::Connector.to_string(), "connector");
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ExportKind {
    /// Strategy: a `Strategy`, a `Discover` or a `Registry`.
    Strategy,
    /// Connector.
    Connector,
}

impl ExportKind {
    /// Returns `strategy` or `connector`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Strategy => "strategy",
            Self::Connector => "connector",
        }
    }

    pub(crate) const fn code(self) -> ExportCode {
        match self {
            Self::Strategy => ExportCode::STRATEGY,
            Self::Connector => ExportCode::CONNECTOR,
        }
    }

    /// Returns the letter of the kind in [`Handshake::exports`].
    pub(crate) const fn letter(self) -> u8 {
        match self {
            Self::Strategy => b's',
            Self::Connector => b'c',
        }
    }
}

impl fmt::Display for ExportKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// Names of the bits of [`Handshake::cpu_features`], from the lowest.
pub const CPU_FEATURES: [&str; 8] = ["sse4.2", "popcnt", "avx", "avx2", "bmi2", "fma", "avx512f", "aes"];

const _: () = assert!(size_of::<Handshake>() == HANDSHAKE_BYTES);

/// Error: bytes are not a valid handshake.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HandshakeError {
    /// There are not enough bytes.
    #[error("handshake has {0} bytes instead of {HANDSHAKE_BYTES}")]
    Short(usize),
    /// The magic is different.
    #[error("not a handshake: it does not start with the magic bytes")]
    Magic,
    /// The plugin has another major version.
    #[error(
        "plugin needs ABI {major}.x, but this program has {ABI_MAJOR}.{ABI_MINOR}: \
         rebuild the plugin with a matching cluster-sdk"
    )]
    Major {
        /// Major version of the plugin.
        major: u32,
    },
    /// A string is not UTF-8.
    #[error("handshake is damaged: its {0} is not UTF-8")]
    Text(&'static str),
}

impl Handshake {
    /// Creates the handshake of a plugin that uses this crate. `directory` has its manifest.
    pub(super) const fn new(plugin: &str, version: &str, directory: &str, exports: [u8; 512]) -> Self {
        let unwinds = if cfg!(panic = "unwind") { FLAG_PANIC_UNWIND } else { 0 };
        Self {
            magic: MAGIC,
            handshake_bytes: HANDSHAKE_BYTES_U32,
            abi_major: ABI_MAJOR,
            abi_minor: ABI_MINOR,
            interface: INTERFACE_ABI_STABLE,
            flags: unwinds | if is_shipped(directory) { FLAG_SHIPPED } else { 0 },
            features_needed: 0,
            cpu_features: CPU_FEATURES_BUILT_FOR,
            sdk: padded(env!("CARGO_PKG_VERSION")),
            rustc: padded(env!("CLUSTER_SDK_RUSTC")),
            target: padded(TARGET),
            plugin: padded(plugin),
            version: padded(version),
            exports,
        }
    }

    /// Reads the handshake at the start of `bytes`.
    ///
    /// # Errors
    /// [`HandshakeError`] if the handshake is not valid, or has another major version.
    pub fn parse(bytes: &[u8]) -> Result<Self, HandshakeError> {
        let mut reader = Reader(bytes.get(..HANDSHAKE_BYTES).ok_or(HandshakeError::Short(bytes.len()))?);
        let read = Self {
            magic: reader.take(),
            handshake_bytes: u32::from_le_bytes(reader.take()),
            abi_major: u32::from_le_bytes(reader.take()),
            abi_minor: u32::from_le_bytes(reader.take()),
            interface: u32::from_le_bytes(reader.take()),
            flags: u32::from_le_bytes(reader.take()),
            features_needed: u32::from_le_bytes(reader.take()),
            cpu_features: u64::from_le_bytes(reader.take()),
            sdk: reader.take(),
            rustc: reader.take(),
            target: reader.take(),
            plugin: reader.take(),
            version: reader.take(),
            exports: reader.take(),
        };
        if read.magic != MAGIC {
            return Err(HandshakeError::Magic);
        }
        if read.abi_major != ABI_MAJOR {
            return Err(HandshakeError::Major { major: read.abi_major });
        }
        for (name, text) in [
            ("SDK version", &read.sdk[..]),
            ("compiler version", &read.rustc[..]),
            ("target", &read.target[..]),
            ("name", &read.plugin[..]),
            ("version", &read.version[..]),
            ("list of exports", &read.exports[..]),
        ] {
            str::from_utf8(text).map_err(|_not_text| HandshakeError::Text(name))?;
        }
        Ok(read)
    }

    /// Returns the version of the SDK.
    #[must_use]
    pub fn sdk(&self) -> &str {
        text(&self.sdk)
    }

    /// Returns the version of the compiler.
    #[must_use]
    pub fn rustc(&self) -> &str {
        text(&self.rustc)
    }

    /// Returns the target triple.
    #[must_use]
    pub fn target(&self) -> &str {
        text(&self.target)
    }

    /// Returns the name of the plugin.
    #[must_use]
    pub fn plugin(&self) -> &str {
        text(&self.plugin)
    }

    /// Returns the version of the plugin.
    #[must_use]
    pub fn version(&self) -> &str {
        text(&self.version)
    }

    /// Returns the strategies and connectors. Unknown kinds are left out.
    pub fn exports(&self) -> impl Iterator<Item = (ExportKind, &str)> {
        text(&self.exports).split_ascii_whitespace().filter_map(|export| match export.split_once(':')? {
            ("s", name) => Some((ExportKind::Strategy, name)),
            ("c", name) => Some((ExportKind::Connector, name)),
            _ => None,
        })
    }

    /// Whether panics unwind, so that they can be caught.
    #[must_use]
    pub const fn panics_unwind(&self) -> bool {
        self.flags & FLAG_PANIC_UNWIND != 0
    }
}

const HANDSHAKE_BYTES_U32: u32 = 840;
const _: () = assert!(HANDSHAKE_BYTES_U32 as usize == HANDSHAKE_BYTES);

/// CPU features of this build, in the order of [`CPU_FEATURES`].
const CPU_FEATURES_BUILT_FOR: u64 = (cfg!(target_feature = "sse4.2") as u64)
    | (cfg!(target_feature = "popcnt") as u64) << 1
    | (cfg!(target_feature = "avx") as u64) << 2
    | (cfg!(target_feature = "avx2") as u64) << 3
    | (cfg!(target_feature = "bmi2") as u64) << 4
    | (cfg!(target_feature = "fma") as u64) << 5
    | (cfg!(target_feature = "avx512f") as u64) << 6
    | (cfg!(target_feature = "aes") as u64) << 7;

/// Whether the directory of a crate is one of [`SHIPPED`]. Only the compiler runs this, so no file has the path.
const fn is_shipped(directory: &str) -> bool {
    let own = env!("CARGO_MANIFEST_DIR");
    let root_bytes = own.len().saturating_sub("crates/cluster-sdk".len());
    let (Some((own_root, _)), Some((root, name))) =
        (own.split_at_checked(root_bytes), directory.split_at_checked(root_bytes))
    else {
        return false;
    };

    let mut shipped = SHIPPED.as_slice();
    while let [first, rest @ ..] = shipped {
        if is_equal(name, first) {
            return is_equal(root, own_root);
        }
        shipped = rest;
    }
    false
}

pub(crate) const fn is_equal(a: &str, b: &str) -> bool {
    let (mut a, mut b) = (a.as_bytes(), b.as_bytes());
    while let ([first_a, rest_a @ ..], [first_b, rest_b @ ..]) = (a, b) {
        if *first_a != *first_b {
            return false;
        }
        (a, b) = (rest_a, rest_b);
    }
    a.is_empty() && b.is_empty()
}

struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    /// Returns the next `N` bytes. The length was checked before.
    fn take<const N: usize>(&mut self) -> [u8; N] {
        let Some((taken, rest)) = self.0.split_first_chunk::<N>() else {
            return [0; N];
        };
        self.0 = rest;
        *taken
    }
}

/// Returns the string before the first NUL.
fn text(bytes: &[u8]) -> &str {
    let end = bytes.iter().position(|byte| *byte == 0).unwrap_or(bytes.len());
    bytes.get(..end).and_then(|bytes| str::from_utf8(bytes).ok()).unwrap_or("")
}

/// Returns the string with NUL bytes after it. A string that is too long is a compiler error.
#[expect(clippy::indexing_slicing, reason = "evaluated by the compiler; const code has no get_mut")]
const fn padded<const N: usize>(text: &str) -> [u8; N] {
    let mut bytes = [0; N];
    let mut rest = text.as_bytes();
    let mut at = 0;
    while let [byte, after @ ..] = rest {
        assert!(at < N, "name or version of the crate does not fit in the handshake");
        bytes[at] = *byte;
        at += 1;
        rest = after;
    }
    bytes
}
