//! Options of TLS.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::Deserialize;

/// `[api.tls]`: TLS on a port. The files are in PEM format. Changes take effect for new connections.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct TlsConfig {
    /// File with the certificate, followed by those of the intermediate CAs.
    pub certificate: PathBuf,
    /// File with the private key, without a password. Only its owner and its group may read it, as with mode 0440.
    pub key: PathBuf,
    /// File with CA certificates. If it is set, clients need a certificate of one of these CAs (mTLS).
    /// Otherwise they need a token.
    #[serde(default)]
    pub client_ca: Option<PathBuf>,
}
