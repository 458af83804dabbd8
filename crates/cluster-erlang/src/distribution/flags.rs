//! The capability flags that nodes exchange in the handshake. The bits come from `dist.hrl`, and were checked
//! against OTP 25 and 28.

use std::fmt;

const EXTENDED_REFERENCES: u64 = 1 << 2;
const DIST_MONITOR: u64 = 1 << 3;
const FUN_TAGS: u64 = 1 << 4;
const DIST_MONITOR_NAME: u64 = 1 << 5;
const NEW_FUN_TAGS: u64 = 1 << 7;
const EXTENDED_PIDS_PORTS: u64 = 1 << 8;
const EXPORT_PTR_TAG: u64 = 1 << 9;
const BIT_BINARIES: u64 = 1 << 10;
const NEW_FLOATS: u64 = 1 << 11;
const SMALL_ATOM_TAGS: u64 = 1 << 14;
const UTF8_ATOMS: u64 = 1 << 16;
const MAP_TAG: u64 = 1 << 17;
const BIG_CREATION: u64 = 1 << 18;
const UNLINK_ID: u64 = 1 << 25;
/// All capabilities that are mandatory in OTP 25.
const MANDATORY_25_DIGEST: u64 = 1 << 26;
const V4_NC: u64 = 1 << 34;

/// Set of capabilities.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Flags(pub(crate) u64);

impl Flags {
    /// The node is visible. We never set this, or `global` would make us part of the full mesh.
    pub(crate) const PUBLISHED: Self = Self(1);
    /// Handshake version 6, the only supported one.
    pub(crate) const HANDSHAKE_23: Self = Self(1 << 24);

    /// Our capabilities: everything that OTP 25 to 28 require, plus monitors. We don't implement fragments,
    /// the atom cache, spawn requests or aliases.
    pub(crate) const OURS: Self = Self(
        EXTENDED_REFERENCES
            | DIST_MONITOR
            | FUN_TAGS
            | DIST_MONITOR_NAME
            | NEW_FUN_TAGS
            | EXTENDED_PIDS_PORTS
            | EXPORT_PTR_TAG
            | BIT_BINARIES
            | NEW_FLOATS
            | SMALL_ATOM_TAGS
            | UTF8_ATOMS
            | MAP_TAG
            | BIG_CREATION
            | Self::HANDSHAKE_23.0
            | UNLINK_ID
            | MANDATORY_25_DIGEST
            | V4_NC,
    );

    pub(crate) const fn has(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }
}

impl fmt::Debug for Flags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}
