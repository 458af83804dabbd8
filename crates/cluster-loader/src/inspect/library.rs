//! What ELF and Mach-O libraries have in common.

use std::io;

use cluster_sdk::abi::handshake::{HANDSHAKE_BYTES, SYMBOL_PREFIX, SYMBOL_PREFIX_ANY_MAJOR};

use super::{GlibcVersion, RejectReason};

/// How many of a plugin's library dependencies are listed.
pub(super) const LIBRARIES_MAX: usize = 64;

/// What a shared library says about the plugin in it.
#[derive(Debug)]
pub(super) struct PluginLibrary {
    /// The exported symbol that makes the file a plugin.
    pub(super) symbol: String,
    /// Bytes at the symbol.
    pub(super) handshake: [u8; HANDSHAKE_BYTES],
    /// Newest version of glibc that the plugin needs.
    pub(super) glibc_needed: Option<GlibcVersion>,
    /// Names of the libraries that it needs.
    pub(super) libraries: Vec<String>,
}

/// Collects a library's exported plugin symbols.
#[derive(Debug, Default)]
pub(super) struct PluginSymbols<'d> {
    /// Names and addresses for this major version of the ABI.
    plugins: Vec<(&'d str, u64)>,
    /// The major version and name of the first plugin for a different ABI.
    other_abi: Option<(&'d str, &'d str)>,
}

impl<'d> PluginSymbols<'d> {
    /// Adds an exported symbol if it belongs to a plugin.
    pub(super) fn add(&mut self, name: &'d [u8], address: u64) {
        let Ok(name) = str::from_utf8(name) else { return };
        if name.starts_with(SYMBOL_PREFIX) {
            self.plugins.push((name, address));
        } else if let Some(rest) = name.strip_prefix(SYMBOL_PREFIX_ANY_MAJOR) {
            self.other_abi = self.other_abi.or_else(|| rest.split_once("__"));
        }
    }

    /// Returns the library's one plugin symbol and its address, or why there isn't exactly one.
    pub(super) fn into_only(self) -> Result<(String, u64), RejectReason> {
        match (self.plugins.as_slice(), self.other_abi) {
            ([(name, address)], _) => Ok(((*name).to_owned(), *address)),
            ([], Some((major, plugin))) => {
                Err(RejectReason::OtherAbi { plugin: plugin.to_owned(), major: major.to_owned() })
            }
            ([], None) => Err(RejectReason::NotPlugin),
            (several, _) => {
                let names = several.iter().map(|(name, _)| (*name).to_owned());
                Err(RejectReason::SeveralPlugins(names.collect()))
            }
        }
    }
}

/// Checks that a part of a file doesn't extend past its end. Loading such a file would kill the process with SIGBUS.
pub(super) fn check_inside(
    part: &'static str,
    start: u64,
    size: u64,
    bytes: u64,
) -> Result<(), RejectReason> {
    let end = start.saturating_add(size);
    if end > bytes {
        return Err(RejectReason::Truncated { part, end, bytes });
    }
    Ok(())
}

/// Replaces the error of a failed read, for which `object` gives no cause.
pub(super) fn read_failed((): ()) -> RejectReason {
    RejectReason::Unreadable(io::Error::other("reading the file failed"))
}
