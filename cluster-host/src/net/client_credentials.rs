//! The credentials that CLI commands use for a daemon that listens on a port.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use cluster_client::{Address, Client, Instance};
use rustls::ClientConfig;
use rustls_platform_verifier::BuilderVerifierExt as _;

use super::{
    CredentialFileError,
    bearer_token::read_tokens,
    credential_file::CredentialFile,
    host_and_port, is_loopback_host,
    tls::{certificates, private_key, roots},
};

/// The files given by `--token-file`, `--ca`, `--cert` and `--key`.
#[derive(Debug, Clone, Default)]
pub(crate) struct CredentialFiles {
    pub(crate) token: Option<PathBuf>,
    /// CA certificates to verify the daemon with, instead of the system's.
    pub(crate) ca: Option<PathBuf>,
    /// The client certificate and its key.
    pub(crate) certificate: Option<(PathBuf, PathBuf)>,
}

impl CredentialFiles {
    /// Creates a client for an address, or for the default socket. A Unix socket needs no credentials.
    pub(crate) fn client(
        &self,
        address: Option<Address>,
        instance: Option<&Instance>,
    ) -> Result<Client, CredentialFileError> {
        let Some(address) = address else { return Ok(Client::local(instance)) };
        let (is_unix, is_tls) = (matches!(address, Address::Unix(_)), matches!(address, Address::Https(_)));
        let is_private = is_tls || is_loopback(&address);
        let mut client = Client::new(address);
        if is_unix {
            return Ok(client);
        }
        if let Some(path) = &self.token {
            let file = CredentialFile::new("--token-file", path);
            if !is_private {
                let why = format!(
                    "the token is not sent to {}, because other machines could read it; use https://, or run the command \
                     on the machine of the daemon",
                    client.address()
                );
                return Err(file.error(why));
            }
            let token = read_tokens(file)?.into_iter().next().unwrap_or_default();
            client = client.with_token(&token).map_err(|error| file.error(error.message))?;
        }
        Ok(if is_tls { client.with_tls(Arc::new(self.tls()?)) } else { client })
    }

    fn tls(&self) -> Result<ClientConfig, CredentialFileError> {
        let ca = CredentialFile::new("--ca", self.ca.as_deref().unwrap_or_else(|| Path::new("")));
        let provider = cluster_sdk::tls::provider().map_err(|error| ca.error(error))?;
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| ca.error(error))?;
        let builder = if self.ca.is_some() {
            builder.with_root_certificates(roots(ca)?)
        } else {
            let why = "this system has no CA certificates, so name those of the daemon";
            builder.with_platform_verifier().map_err(|_none_found| ca.error(why))?
        };
        let Some((certificate, key)) = &self.certificate else { return Ok(builder.with_no_client_auth()) };

        let certificate = CredentialFile::new("--cert", certificate);
        let key = CredentialFile::new("--key", key);
        builder
            .with_client_auth_cert(certificates(certificate)?, private_key(key)?)
            .map_err(|error| certificate.error(error))
    }
}

/// Whether requests to this address stay on this machine.
fn is_loopback(address: &Address) -> bool {
    matches!(address, Address::Http(authority) if is_loopback_host(host_and_port(authority).0))
}
