//! Reads a topology's secrets, and notices when they have been rotated.

use std::hash::{BuildHasher as _, RandomState};

use cluster_sdk::{Reason, Secret};

use crate::{
    config::{Config, StrategyKind},
    protection::Protection,
};

/// Secrets of a topology.
#[derive(Debug)]
pub(super) struct Secrets {
    kind: StrategyKind,
    sources: Vec<Secret>,
    /// Whether the secrets are hexadecimal.
    is_hex: bool,
    /// Hash of the current secrets, to detect a change.
    hash: Option<u64>,
    hasher: RandomState,
}

impl Secrets {
    pub(super) fn new(config: &Config, kind: StrategyKind) -> Self {
        Self {
            kind,
            sources: config.secrets(kind),
            is_hex: config.secret_is_hex,
            hash: None,
            hasher: RandomState::new(),
        }
    }

    /// Reads the secrets. Returns the protection if it has changed.
    ///
    /// # Errors
    /// Returns the reason if a secret cannot be read.
    pub(super) fn read(&mut self) -> Result<Option<Protection>, Reason> {
        let secrets: Result<Vec<_>, _> = self.sources.iter().map(Secret::reveal_shared).collect();
        let secrets = secrets.map_err(|err| {
            let help = match self.kind {
                StrategyKind::Authenticated => {
                    "set secret, or the cookie of the cluster with cookie_file or cookie_env"
                }
                StrategyKind::Gossip => "write the file or set the variable of the option secret",
            };
            Reason::from_error(&err).with_help(help)
        })?;

        let bytes = |secret: String| if self.is_hex { from_hex(&secret) } else { Some(secret.into_bytes()) };
        let secrets: Vec<_> = secrets.into_iter().map(bytes).collect::<Option<_>>().ok_or_else(|| {
            Reason::from("the secret is not hexadecimal")
                .with_help("write 0x and two digits for each byte, or remove secret_is_hex")
        })?;

        let hash = Some(self.hasher.hash_one(&secrets));
        if hash == self.hash {
            return Ok(None);
        }
        if self.hash.is_some() {
            tracing::info!("gossip's secret changed");
        }
        self.hash = hash;

        Ok(Some(match self.kind {
            StrategyKind::Gossip => Protection::gossip(&secrets),
            StrategyKind::Authenticated => Protection::authenticated_gossip(&secrets),
        }))
    }
}

/// Returns the bytes of a text such as `0x00ff`.
fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digit = |digit: u8| char::from(digit).to_digit(16);
    let byte = |pair: &[u8]| match *pair {
        [high, low] => u8::try_from(digit(high)? << 4 | digit(low)?).ok(),
        _ => None,
    };
    text.strip_prefix("0x")?.as_bytes().chunks(2).map(byte).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_hexadecimal_secrets() {
        assert_eq!(from_hex("0x00fF2d"), Some(vec![0, 255, 45]));
        assert_eq!(from_hex("0x"), Some(Vec::new()));
        for bad in ["00ff", "0x0", "0x+1", "0xgg"] {
            assert_eq!(from_hex(bad), None, "{bad}");
        }
    }
}
