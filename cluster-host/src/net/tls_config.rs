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
    #[schemars(extend("format" = "path"))]
    pub certificate: PathBuf,
    /// Unencrypted private key file, with mode 0440 or stricter.
    #[schemars(extend("format" = "path"))]
    pub key: PathBuf,
    /// CA file for client certificates (mTLS).
    #[serde(default)]
    #[schemars(extend("format" = "path"))]
    pub client_ca: Option<PathBuf>,
}

impl TlsConfig {
    /// Serves TLS with this certificate and its key, and asks clients for no certificate.
    #[must_use]
    pub fn new(certificate: PathBuf, key: PathBuf) -> Self {
        Self { certificate, key, client_ca: None }
    }
}
