//! Replaces TLS if the feature `tls` is disabled. A configuration with `[api.tls]` is an error.

use std::io;

use tokio::net::TcpStream;

use super::{CredentialFileError, Socket, TlsConfig};

/// Has no values.
#[derive(Debug)]
pub(crate) enum Tls {}

impl Tls {
    pub(crate) fn load(config: TlsConfig) -> Result<Self, CredentialFileError> {
        let why =
            "cannot be used: this program was built without the feature `tls` of cluster-host".to_owned();
        Err(CredentialFileError { path: config.certificate, why })
    }

    pub(crate) fn requires_client_certificates(&self) -> bool {
        match *self {}
    }

    #[expect(clippy::unused_async, reason = "the other `Tls` needs it")]
    pub(crate) async fn accept(&self, _socket: TcpStream) -> io::Result<Socket> {
        match *self {}
    }
}

/// Client that cannot connect. The configuration refuses a check with `https`.
#[derive(Debug)]
pub(crate) struct TlsClient;

impl TlsClient {
    pub(crate) fn new(_ca_file: Option<std::path::PathBuf>, _skips_verification: bool) -> Self {
        Self
    }

    #[expect(
        clippy::unused_async,
        clippy::needless_pass_by_ref_mut,
        reason = "the signature is that with the feature `tls`"
    )]
    pub(crate) async fn connect(&mut self, _host: &str, _stream: TcpStream) -> anyhow::Result<Socket> {
        anyhow::bail!("this program has no TLS")
    }
}
