//! The API's access rules: which clients may read and write, by token, certificate and address.
//!
//! | listens on | may read | may write |
//! |---|---|---|
//! | a Unix socket | the owner of the socket, and the group of `--socket-group` | the same |
//! | loopback | every user of the machine; with a token or `client_ca` only clients that have one | clients with a token or certificate, if `allow_writes` is set |
//! | another address | clients with a token or certificate, over TLS; a token alone only with `allow_plaintext` | the same clients, if `allow_writes` is set |

use std::{path::PathBuf, sync::Arc};

use super::{bearer_token::TokenFile, credential_file::CredentialFileError, tls::Tls, tls_config::TlsConfig};

/// The `[api]` settings that control access to a port.
///
/// # Examples
///
/// ```
/// use cluster_host::AccessConfig;
///
/// let mut access = AccessConfig::default();
/// assert!(!access.needs_credentials() && access.open_port_error().is_some());
/// // A token that is sent without encryption can be read by others.
/// access.token_file = Some("token".into());
/// assert!(access.needs_credentials() && access.open_port_error().is_some());
/// // A proxy can encrypt the connections.
/// access.allow_plaintext = true;
/// assert_eq!(access.open_port_error(), None);
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AccessConfig {
    /// A file of tokens, one per line.
    pub token_file: Option<PathBuf>,
    /// Certificates for TLS.
    pub tls: Option<TlsConfig>,
    /// Whether clients with a token or a certificate may also write.
    pub allow_writes: bool,
    /// Whether clients may send the token without TLS.
    pub allow_plaintext: bool,
}

/// Loaded access rules.
#[derive(Debug, Clone, Default)]
pub(crate) struct Access {
    pub(crate) token: Option<Arc<TokenFile>>,
    pub(crate) tls: Option<Arc<Tls>>,
    pub(crate) allow_writes: bool,
}

impl AccessConfig {
    /// Whether clients need a token or a certificate.
    #[must_use]
    pub fn needs_credentials(&self) -> bool {
        self.token_file.is_some() || self.has_client_ca()
    }

    fn has_client_ca(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.client_ca.is_some())
    }

    /// Returns why it would be unsafe to expose a port to other machines, and how to fix that.
    #[must_use]
    pub fn open_port_error(&self) -> Option<&'static str> {
        if !self.needs_credentials() {
            Some(
                "other machines can reach it, but clients need no token and no certificate; set token_file and tls in [api], \
                 set client_ca in [api.tls], or use a loopback address or a Unix socket",
            )
        } else if self.tls.is_none() && !self.allow_plaintext {
            Some(
                "tokens would be sent without encryption; set certificate and key in [api.tls], or set allow_plaintext in \
                 [api] if a proxy encrypts the connections",
            )
        } else {
            None
        }
    }

    /// Loads the token file and the certificates.
    pub(crate) fn load(&self) -> Result<Access, CredentialFileError> {
        Ok(Access {
            token: self.token_file.as_deref().map(TokenFile::load).transpose()?.map(Arc::new),
            tls: self.tls.clone().map(Tls::load).transpose()?.map(Arc::new),
            allow_writes: self.allow_writes && self.needs_credentials(),
        })
    }
}

impl Access {
    /// Whether clients need a token or a certificate.
    pub(crate) fn needs_credentials(&self) -> bool {
        self.token.is_some() || self.tls.as_ref().is_some_and(|tls| tls.requires_client_certificates())
    }
}
