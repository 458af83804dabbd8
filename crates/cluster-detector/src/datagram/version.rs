//! The versions that two daemons exchange in their handshake, as memberlist's nodes do.

use std::fmt;

use minicbor::{Decode, Encode};

/// The only protocol version that this program supports.
const PROTOCOL: u32 = 4;

/// A daemon's version. Receivers skip unknown fields and messages, so these only need a new protocol version if the
/// sender has to know who reads them.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Version {
    /// Oldest protocol version that the daemon supports.
    #[n(0)]
    pub protocol_min: u32,
    /// Newest protocol version that the daemon supports. A session uses the newest that both sides have.
    #[n(1)]
    pub protocol_max: u32,
    /// The program's version, such as `0.1.0`, or `None` if we couldn't read the handshake.
    #[n(2)]
    pub program: Option<String>,
}

impl Version {
    /// Returns the version of this program.
    #[must_use]
    pub fn current() -> Self {
        Self {
            protocol_min: PROTOCOL,
            protocol_max: PROTOCOL,
            program: Some(env!("CARGO_PKG_VERSION").to_owned()),
        }
    }

    /// Whether two daemons have a protocol version in common.
    #[must_use]
    pub fn supports(&self, other: &Self) -> bool {
        self.protocol_min.max(other.protocol_min) <= self.protocol_max.min(other.protocol_max)
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(program) = &self.program {
            write!(f, "{} with ", program.escape_debug())?;
        }
        write!(f, "protocol {}", self.protocol_min)?;
        if self.protocol_max != self.protocol_min {
            write!(f, " to {}", self.protocol_max)?;
        }
        Ok(())
    }
}
