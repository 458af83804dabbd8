//! TLS for the application's health check.

use std::{path::PathBuf, sync::Arc};

use anyhow::anyhow;
use cluster_sdk::tls::{LenientVerifier, TlsError, TlsOptions};
use rustls::{ClientConfig, client::Resumption, pki_types::ServerName};
use tokio::{net::TcpStream, task::spawn_blocking};
use tokio_rustls::TlsConnector;

use super::stream::BoxedStream;

#[derive(Debug)]
pub(crate) struct TlsClient {
    options: TlsOptions,
    skips_verification: bool,
    /// The configuration used for the last successful handshake. After a failure, the certificates are reread.
    config: Option<Arc<ClientConfig>>,
}

impl TlsClient {
    pub(crate) fn new(ca_file: Option<PathBuf>, skips_verification: bool) -> Self {
        Self { options: TlsOptions { ca_file, ..TlsOptions::default() }, skips_verification, config: None }
    }

    /// Performs the handshake with a server that must present a certificate for `host`.
    pub(crate) async fn connect(&mut self, host: &str, stream: TcpStream) -> anyhow::Result<BoxedStream> {
        let config = if let Some(config) = self.config.take() {
            config
        } else {
            let (options, skips_verification) = (self.options.clone(), self.skips_verification);
            Arc::new(spawn_blocking(move || read_config(&options, skips_verification)).await??)
        };
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())?;
        let stream = TlsConnector::from(Arc::clone(&config)).connect(name, stream).await.map_err(
            |error| match error.get_ref().and_then(|cause| cause.downcast_ref()) {
                Some(rustls::Error::InvalidCertificate(_)) => {
                    anyhow!("set `ca_file` and the header `host`, or `tls_skip_verify`: {error}")
                }
                _ => anyhow!("TLS: {error}"),
            },
        )?;
        self.config = Some(config);
        Ok(Box::new(stream))
    }
}

fn read_config(options: &TlsOptions, skips_verification: bool) -> Result<ClientConfig, TlsError> {
    let authorities = options.ca_certificates()?;
    let mut config = if skips_verification {
        options.client_config_with(Arc::new(LenientVerifier::any_certificate()))?
    } else if let Some(authorities) = authorities {
        // `openssl req` makes its self-signed certificate a CA certificate, which rustls won't accept from a server.
        options.client_config_with(Arc::new(LenientVerifier::new(authorities)))?
    } else {
        options.client_config()?
    };
    // A resumed session would hide that the certificate has expired.
    config.resumption = Resumption::disabled();
    Ok(config)
}
