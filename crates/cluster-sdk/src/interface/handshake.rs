//! A plugin's handshake, which the host reads from the file before loading the library.

pub use cluster_types::ExportKind;

/// The target triple that this crate was built for.
pub const TARGET: &str = env!("CLUSTER_SDK_TARGET");

/// The bytes that every handshake starts with.
pub const MAGIC: [u8; 16] = *b"libcluster-rs\0\x01\n";
/// The ABI's major version. The host refuses plugins with a different one.
///
/// It also appears in [`SYMBOL_PREFIX`].
pub const ABI_MAJOR: u32 = 2;
/// The ABI's minor version. Plugins with a different one still load.
pub const ABI_MINOR: u32 = 1;
/// The prefix of the exported symbol, which is followed by the crate name.
pub const SYMBOL_PREFIX: &str = "libcluster_plugin_v2__";
/// The part of the symbol prefix that all major versions share.
pub const SYMBOL_PREFIX_ANY_MAJOR: &str = "libcluster_plugin_v";

/// Interface: the tables are described by `abi_stable`.
pub const INTERFACE_ABI_STABLE: u32 = 1;
/// Interface: the tables are written with the C header.
pub const INTERFACE_C: u32 = 2;

/// Flag: panics unwind and can be caught. Without it, a panic aborts the process.
pub const FLAG_PANIC_UNWIND: u32 = 1;

/// Flag: the plugin comes from the same repository as its SDK. Such plugins run inside the daemon by default. Other
/// plugins must not set it.
pub const FLAG_SHIPPED: u32 = 2;
/// The crate names of the shipped plugins.
const SHIPPED: [&str; 8] = [
    "strategy-basic",
    "strategy-dns",
    "strategy-docker",
    "strategy-ec2",
    "strategy-epmd",
    "strategy-gossip",
    "strategy-k8s",
    "strategy-postgres",
];
/// The size of a [`Handshake`] in bytes. It is the same in every version.
pub const HANDSHAKE_BYTES: usize = 840;

/// The description that a plugin embeds in its file.
///
/// The fields are little-endian, with no pointers and no padding between them. Strings are UTF-8, filled up with NUL
/// bytes. The format never changes, because every version of the host has to read it.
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
    /// The plugin's [`HANDSHAKE_BYTES`].
    pub handshake_bytes: u32,
    /// The plugin's [`ABI_MAJOR`].
    pub abi_major: u32,
    /// The plugin's [`ABI_MINOR`].
    pub abi_minor: u32,
    /// [`INTERFACE_ABI_STABLE`] or [`INTERFACE_C`].
    pub interface: u32,
    /// Flags such as [`FLAG_PANIC_UNWIND`].
    pub flags: u32,
    /// Features that the host must have, one bit each. None are defined yet.
    pub features_needed: u32,
    /// CPU features that the plugin requires, one bit for each of [`CPU_FEATURES`].
    pub cpu_features: u64,
    /// The SDK version.
    pub sdk: [u8; 24],
    /// The compiler version.
    pub rustc: [u8; 48],
    /// The target triple.
    pub target: [u8; 64],
    /// The plugin's name, which is its crate name.
    pub plugin: [u8; 64],
    /// The plugin's version.
    pub version: [u8; 80],
    /// Strategies as `s:NAME` and connectors as `c:NAME`, separated by spaces.
    pub exports: [u8; 512],
}

/// Returns the letter that stands for a kind in [`Handshake::exports`].
pub(crate) const fn export_letter(kind: ExportKind) -> u8 {
    match kind {
        ExportKind::Strategy => b's',
        ExportKind::Connector => b'c',
    }
}

/// The names of the bits in [`Handshake::cpu_features`], least significant first.
pub const CPU_FEATURES: [&str; 8] = ["sse4.2", "popcnt", "avx", "avx2", "bmi2", "fma", "avx512f", "aes"];

const _: () = assert!(size_of::<Handshake>() == HANDSHAKE_BYTES);

/// The error returned when bytes aren't a valid handshake.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HandshakeError {
    /// There are not enough bytes.
    #[error("handshake has {0} bytes instead of {HANDSHAKE_BYTES}")]
    Short(usize),
    /// The magic bytes don't match.
    #[error("not a handshake: it does not start with the magic bytes")]
    Magic,
    /// The plugin needs a different major version.
    #[error(
        "plugin needs ABI {major}.x, but this program has {ABI_MAJOR}.{ABI_MINOR}: \
         rebuild the plugin with a matching cluster-sdk"
    )]
    Major {
        /// The plugin's major version.
        major: u32,
    },
    /// A string is not UTF-8.
    #[error("handshake is damaged: its {0} is not UTF-8")]
    Text(&'static str),
}

impl Handshake {
    /// Creates the handshake for a plugin built with this crate. The strings come from the plugin's manifest.
    pub(crate) const fn new(plugin: &str, version: &str, repository: &str, exports: [u8; 512]) -> Self {
        let unwinds = if cfg!(panic = "unwind") { FLAG_PANIC_UNWIND } else { 0 };
        Self {
            magic: MAGIC,
            handshake_bytes: HANDSHAKE_BYTES_U32,
            abi_major: ABI_MAJOR,
            abi_minor: ABI_MINOR,
            interface: INTERFACE_ABI_STABLE,
            flags: unwinds | if is_shipped(plugin, repository) { FLAG_SHIPPED } else { 0 },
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
    /// Returns a [`HandshakeError`] if the handshake is invalid or has a different major version.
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

    /// Returns the SDK version.
    #[must_use]
    pub fn sdk(&self) -> &str {
        text(&self.sdk)
    }

    /// Returns the compiler version.
    #[must_use]
    pub fn rustc(&self) -> &str {
        text(&self.rustc)
    }

    /// Returns the target triple.
    #[must_use]
    pub fn target(&self) -> &str {
        text(&self.target)
    }

    /// Returns the plugin's name.
    #[must_use]
    pub fn plugin(&self) -> &str {
        text(&self.plugin)
    }

    /// Returns the plugin's version.
    #[must_use]
    pub fn version(&self) -> &str {
        text(&self.version)
    }

    /// Returns the plugin's strategies and connectors, skipping exports of unknown kinds.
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

/// The CPU features that this build requires, in the order of [`CPU_FEATURES`].
const CPU_FEATURES_BUILT_FOR: u64 = (cfg!(target_feature = "sse4.2") as u64)
    | (cfg!(target_feature = "popcnt") as u64) << 1
    | (cfg!(target_feature = "avx") as u64) << 2
    | (cfg!(target_feature = "avx2") as u64) << 3
    | (cfg!(target_feature = "bmi2") as u64) << 4
    | (cfg!(target_feature = "fma") as u64) << 5
    | (cfg!(target_feature = "avx512f") as u64) << 6
    | (cfg!(target_feature = "aes") as u64) << 7;

/// Whether a crate is one of ours. A copy that has got another name is not, and neither is a stranger's crate that
/// happens to have one of our names.
const fn is_shipped(name: &str, repository: &str) -> bool {
    let mut shipped = SHIPPED.as_slice();
    while let [first, rest @ ..] = shipped {
        if is_equal(name, first) {
            return is_equal(repository, env!("CARGO_PKG_REPOSITORY"));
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
    /// Returns the next `N` bytes. The caller has already checked the length.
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
    let before_padding = bytes.split(|byte| *byte == 0).next().unwrap_or_default();
    str::from_utf8(before_padding).unwrap_or_default()
}

/// Pads a string with NUL bytes. Fails to compile if the string is too long.
const fn padded<const N: usize>(text: &str) -> [u8; N] {
    assert!(text.len() <= N, "name or version of the crate does not fit in the handshake");
    let mut bytes = [0; N];
    let (used, _padding) = bytes.split_at_mut(text.len());
    used.copy_from_slice(text.as_bytes());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plugin_is_ours_only_with_one_of_our_names_and_our_repository() {
        let ours = env!("CARGO_PKG_REPOSITORY");
        assert!(is_shipped("strategy-dns", ours));
        assert!(!is_shipped("strategy-dns-copy", ours));
        assert!(!is_shipped("strategy-dns", "https://example.com/someone/strategy-dns"));
        assert!(!is_shipped("strategy-dns", ""));
    }
}
