//! A plugin's name, version and exports, as read from its [handshake](crate#terms).

use cluster_sdk::{
    ExportKind,
    abi::handshake::{
        ABI_MAJOR, FLAG_SHIPPED, HANDSHAKE_BYTES, Handshake, HandshakeError, INTERFACE_ABI_STABLE,
        INTERFACE_C,
    },
};

use super::{ExportId, RejectReason, error::invalid_handshake};

/// A plugin's name, version and exports.
///
/// # Examples
///
/// ```
/// use cluster_loader::{PluginRegistry, connectors};
/// use cluster_sdk::ExportKind;
///
/// let registry = PluginRegistry::new().with_builtin(connectors::plugin())?;
/// let manifest = &registry.builtins().first().ok_or("no plugin")?.manifest;
/// assert_eq!(manifest.names(ExportKind::Connector), ["tcp", "exec", "stdio"]);
/// assert!(!manifest.exports(ExportKind::Strategy, "tcp"));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PluginManifest {
    /// The plugin's name, which is the name of its crate.
    pub name: String,
    /// Version of the plugin.
    pub version: String,
    /// Version of the SDK.
    pub sdk: String,
    /// Version of the Rust compiler.
    pub rustc: String,
    /// Target triple.
    pub target: String,
    /// The ABI's minor version. The major version always matches this program's.
    pub abi_minor: u32,
    /// Whether panics unwind, so that `cluster-host` can catch them.
    pub unwinds: bool,
    /// Whether the plugin claims to have been built from the `cluster-host` repository.
    pub is_shipped: bool,
    /// The `cluster-host` features that it requires, one bit each.
    pub features_needed: u32,
    /// The processor features that it requires, one bit each.
    pub cpu_features: u64,
    /// Strategies and connectors of the plugin.
    pub exports: Vec<ExportId>,
}

impl PluginManifest {
    /// Parses and checks the handshake found at a file's plugin symbol.
    pub(super) fn parse(symbol: &str, bytes: &[u8; HANDSHAKE_BYTES]) -> Result<Self, RejectReason> {
        let handshake = Handshake::parse(bytes).map_err(|error| match error {
            HandshakeError::Major { major } => {
                let plugin = symbol.rsplit("__").next().unwrap_or_default().to_owned();
                RejectReason::OtherAbi { plugin, major: major.to_string() }
            }
            HandshakeError::Magic => invalid_handshake("the magic number is wrong"),
            error => invalid_handshake(error),
        })?;
        Self::new(&handshake)
    }

    /// Checks a handshake's strings, interface and exports.
    pub(crate) fn new(handshake: &Handshake) -> Result<Self, RejectReason> {
        if usize::try_from(handshake.handshake_bytes) != Ok(HANDSHAKE_BYTES) {
            let bytes = handshake.handshake_bytes;
            return Err(invalid_handshake(format!("its size is {bytes} bytes, not {HANDSHAKE_BYTES}")));
        }
        if !matches!(handshake.interface, INTERFACE_ABI_STABLE | INTERFACE_C) {
            return Err(RejectReason::UnknownInterface(handshake.interface));
        }
        Ok(Self {
            name: string("plugin name", &handshake.plugin)?,
            version: string("plugin version", &handshake.version)?,
            sdk: string("SDK version", &handshake.sdk)?,
            rustc: string("compiler version", &handshake.rustc)?,
            target: string("target", &handshake.target)?,
            abi_minor: handshake.abi_minor,
            unwinds: handshake.panics_unwind(),
            is_shipped: handshake.flags & FLAG_SHIPPED != 0,
            features_needed: handshake.features_needed,
            cpu_features: handshake.cpu_features,
            exports: exports(&string("list of exports", &handshake.exports)?)?,
        })
    }

    /// Returns the version of the ABI that the plugin was built for.
    #[must_use]
    pub fn abi(&self) -> String {
        format!("{ABI_MAJOR}.{}", self.abi_minor)
    }

    /// Returns the names of all strategies or of all connectors.
    #[must_use]
    pub fn names(&self, kind: ExportKind) -> Vec<&str> {
        let exports = self.exports.iter().filter(|export| export.kind == kind);
        exports.map(|export| export.name.as_str()).collect()
    }

    /// Whether a pin or a command can mean this plugin by `name`: that of a strategy, a connector or the plugin itself.
    #[must_use]
    pub fn has_name(&self, name: &str) -> bool {
        self.name == name || self.exports.iter().any(|export| export.name == name)
    }

    /// Whether the plugin has a strategy or connector with this name.
    #[must_use]
    pub fn exports(&self, kind: ExportKind, name: &str) -> bool {
        self.exports.iter().any(|export| export.kind == kind && export.name == name)
    }
}

/// Reads a NUL-padded string. Control characters aren't allowed, because the string ends up on terminals.
fn string(what: &str, padded: &[u8]) -> Result<String, RejectReason> {
    // A NUL byte before the padding is a control character too.
    let text = str::from_utf8(padded).unwrap_or_default().trim_end_matches('\0');
    if text.is_empty() || text.contains(char::is_control) {
        return Err(invalid_handshake(format!("the {what} is not a valid string")));
    }
    Ok(text.to_owned())
}

/// Parses a list such as `s:epmd c:erlang`.
fn exports(list: &str) -> Result<Vec<ExportId>, RejectReason> {
    let mut exports = Vec::new();
    for item in list.split(' ').filter(|item| !item.is_empty()) {
        let (kind, name) = match item.split_once(':') {
            Some(("s", name)) => (ExportKind::Strategy, name),
            Some(("c", name)) => (ExportKind::Connector, name),
            // A kind of export from a later minor version of the ABI.
            Some((kind, _)) if kind.len() == 1 => continue,
            _ => return Err(invalid_handshake(format!("the export {item:?} is not s:NAME or c:NAME"))),
        };
        if !is_export_name(name) {
            return Err(invalid_handshake(format!("the export {item:?} has no valid name")));
        }
        let export = ExportId { kind, name: name.to_owned() };
        if exports.contains(&export) {
            return Err(invalid_handshake(format!("the export {item:?} is listed twice")));
        }
        exports.push(export);
    }
    if exports.is_empty() {
        return Err(invalid_handshake("it lists no strategy and no connector"));
    }
    Ok(exports)
}

/// Whether the name matches `[a-z0-9][a-z0-9_-]*`, so that it can't be mistaken for a path or a command-line
/// option.
fn is_export_name(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_lowercase() || c.is_ascii_digit())
        && name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || matches!(b, b'_' | b'-'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_lists_of_exports() {
        let names = |list| exports(list).unwrap().into_iter().map(|export| export.name).collect::<Vec<_>>();
        assert_eq!(names("s:epmd s:local_epmd  c:erlang x:new"), ["epmd", "local_epmd", "erlang"]);
        assert_eq!(names("s:a c:a"), ["a", "a"]);
    }

    #[test]
    fn rejects_invalid_exports() {
        for list in ["", "x:new", "gossip", "s:", "s:../x", "s:-x", "s:Gossip", "s:a s:a"] {
            assert!(matches!(exports(list), Err(RejectReason::InvalidHandshake(_))), "{list:?}");
        }
    }

    #[test]
    fn strings_end_at_the_first_nul_and_have_no_control_characters() {
        assert_eq!(string("name", b"abc\0\0").unwrap(), "abc");
        assert_eq!(string("name", b"abcde").unwrap(), "abcde");
        for invalid in [b"\0\0\0\0\0", b"a\0b\0\0", b"\x1b[2J\0", b"ab\xff\0\0"] {
            assert!(string("name", invalid).is_err());
        }
    }
}
