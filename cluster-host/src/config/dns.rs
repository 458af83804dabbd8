//! `[dns]`: the DNS interface.

use std::net::SocketAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, de::Error as _};

use super::problems::Problems;

/// RFC 1035, section 2.3.4, allows 253 characters. The rest is left for the names within the domain.
const DOMAIN_CHARS_MAX: usize = 128;
const LABEL_CHARS_MAX: usize = 63;

/// `[dns]`: a DNS server that returns the endpoints of services, for proxies and other clients.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct DnsConfig {
    /// UDP and TCP address, such as "127.0.0.1:8600".
    #[serde(deserialize_with = "listen")]
    #[schemars(with = "String")]
    pub(crate) listen: SocketAddr,
    /// Domain for all names. "consul" keeps your proxies' Consul names.
    #[serde(default = "domain_default")]
    pub(crate) domain: String,
    /// Largest UDP answer to another machine, 512 to 16384 bytes. Larger values amplify forged queries more.
    #[serde(default = "udp_bytes_default")]
    pub(crate) udp_bytes_max: u16,
}

impl DnsConfig {
    /// The largest UDP response that any client gets.
    pub(crate) const UDP_BYTES_MAX: u16 = 16_384;

    pub(super) fn validate(&self, errors: &mut Problems) {
        let is_label = |label: &str| {
            (1..=LABEL_CHARS_MAX).contains(&label.len())
                && !label.starts_with('-')
                && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        };
        let domain = self.domain.strip_suffix('.').unwrap_or(&self.domain);
        if !cfg!(feature = "dns") {
            errors.add("dns", "this program has no DNS interface; build it with the feature `dns`");
        }
        if self.listen.port() == 0 {
            errors.add("dns.listen", "uses port 0; write an address such as 127.0.0.1:8600");
        }
        if !(512..=Self::UDP_BYTES_MAX).contains(&self.udp_bytes_max) {
            errors.add("dns.udp_bytes_max", "is out of range; write a number from 512 to 16384");
        }
        if domain.len() > DOMAIN_CHARS_MAX || !domain.split('.').all(is_label) {
            let message = format!(
                "is not a valid domain; write at most {DOMAIN_CHARS_MAX} letters, digits, hyphens and dots, such as \
                 cluster.internal"
            );
            errors.add("dns.domain", message);
        }
    }
}

fn listen<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SocketAddr, D::Error> {
    let text = String::deserialize(deserializer)?;
    let invalid = |_| {
        D::Error::custom(format_args!(
            "{text:?} is not a valid address; write IP:PORT, such as 127.0.0.1:8600"
        ))
    };
    text.parse().map_err(invalid)
}

/// ICANN reserves `internal` for private use.
fn domain_default() -> String {
    "cluster.internal".to_owned()
}

/// The size recommended by DNS Flag Day 2020, which avoids fragmentation.
const fn udp_bytes_default() -> u16 {
    1_232
}
