//! TLS options.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::Deserialize;

/// `[api.tls]`: TLS for the API's port. The files are PEM, and changes apply to new connections.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct TlsConfig {
    /// Certificate file, including any intermediates.
    pub certificate: PathBuf,
    /// Unencrypted private key file. Only its owner and group may read it (mode 0440).
    pub key: PathBuf,
    /// CA file that client certificates must chain to (mTLS). Without it, clients need a token.
    #[serde(default)]
    pub client_ca: Option<PathBuf>,
}

impl TlsConfig {
    /// Serves TLS with this certificate and its key, and asks clients for no certificate.
    #[must_use]
    pub fn new(certificate: PathBuf, key: PathBuf) -> Self {
        Self { certificate, key, client_ca: None }
    }
}
