//! Entries of the option `unicast`.

use std::{fmt, net::IpAddr, num::NonZeroU16, str::FromStr};

/// Entry of `unicast`: a host, and its port if it differs from that of the topology.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// IPv4 address or DNS name.
    pub host: String,
    /// Port, if the entry has one.
    pub port: Option<NonZeroU16>,
}

/// Error: the string is not a valid entry of `unicast`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} {reason}; write 10.0.0.5, 10.0.0.5:45892, seed.example or seed.example:45892")]
pub struct TargetError {
    text: String,
    reason: &'static str,
}

impl FromStr for Target {
    type Err = TargetError;

    fn from_str(text: &str) -> Result<Self, TargetError> {
        let wrong = |reason| TargetError { text: text.to_owned(), reason };
        if matches!(text.parse(), Ok(IpAddr::V6(_))) || text.starts_with('[') {
            return Err(wrong("is an IPv6 address, but heartbeats use IPv4"));
        }
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) => (host, Some(port.parse().map_err(|_error| wrong("has no valid port"))?)),
            None => (text, None),
        };
        let allowed = |c: char| c.is_alphanumeric() || matches!(c, '-' | '.' | '_');
        if host.is_empty() || host.len() > 253 || !host.chars().all(allowed) {
            return Err(wrong("is not an address or a DNS name"));
        }
        Ok(Self { host: host.to_owned(), port })
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port {
            Some(port) => write!(f, "{}:{port}", self.host),
            None => f.write_str(&self.host),
        }
    }
}

cluster_sdk::string_option!(Target, "description": "an IPv4 address or a DNS name, with or without a port");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_have_a_host_and_maybe_a_port() {
        let target =
            |text: &str| text.parse::<Target>().map(|target| (target.host, target.port.map(NonZeroU16::get)));
        assert_eq!(target("10.0.0.5"), Ok(("10.0.0.5".to_owned(), None)));
        assert_eq!(target("seed.example:4711"), Ok(("seed.example".to_owned(), Some(4_711))));
        for bad in ["", ":1", "a:0", "a:65536", "a:b:1", "fd00::1", "[fd00::1]:1", "a/b", "http://a"] {
            assert!(target(bad).is_err(), "{bad}");
        }
    }
}
