//! Versions that two daemons exchange in their handshake, as the nodes of memberlist do.

use std::fmt;

use minicbor::{Decode, Encode};

/// Version of a daemon. New fields and messages need no new protocol version, because a receiver skips them.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Version {
    /// Oldest protocol version that the daemon supports.
    #[n(0)]
    pub protocol_min: u32,
    /// Newest protocol version that the daemon supports. A session has the newest one of both daemons.
    #[n(1)]
    pub protocol_max: u32,
    /// Version of the program, such as `0.1.0`. It is `None` if the handshake has another format.
    #[n(2)]
    pub program: Option<String>,
}

impl Version {
    /// Returns the version of this program. The protocols 1 and 2 were never released.
    #[must_use]
    pub fn current() -> Self {
        Self { protocol_min: 3, protocol_max: 3, program: Some(env!("CARGO_PKG_VERSION").to_owned()) }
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
