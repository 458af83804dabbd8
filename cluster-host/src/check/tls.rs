//! TLS for the HTTP check.

use std::{io, path::PathBuf, sync::Arc};

use cluster_sdk::tls::{LenientVerifier, TlsError, TlsOptions};
use rustls::{CertificateError, ClientConfig, client::Resumption, pki_types::ServerName};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::{
    blocking::{BlockingCall, BlockingCalls},
    failure::AttemptFailure,
};
use crate::{config::CheckConfig, net::BoxedStream};

const KEY_HELP: &str = "give the server an RSA key of at least 2048 bits, or an ECDSA key of P-256 or P-384";
/// In TLS 1.3, a server that misses a client certificate only hangs up after the handshake, and not always with an alert.
pub(super) const HANG_UP_HELP: &str =
    "check the application's log; if it requires a client certificate, run curl in an `exec` check";

/// One client configuration for all the checks that trust the same certificates.
pub(super) type TlsConfigs = BlockingCalls<Trust, Arc<ClientConfig>>;

/// Which certificates a check accepts.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Trust {
    System,
    File(PathBuf),
    Any,
}

#[derive(Debug)]
pub(super) struct TlsClient {
    trust: Trust,
    config: BlockingCall<Arc<ClientConfig>>,
    has_host_header: bool,
}

impl TlsClient {
    pub(super) fn new(check: &CheckConfig, configs: &TlsConfigs) -> Self {
        let trust = match &check.ca_file {
            Some(file) => Trust::File(file.clone()),
            None if check.tls_skip_verify => Trust::Any,
            None => Trust::System,
        };
        let has_host_header = check.headers.keys().any(|name| name.eq_ignore_ascii_case("host"));
        Self { config: configs.join(trust.clone()), trust, has_host_header }
    }

    /// Performs the handshake with a server that must present a certificate for `host`.
    pub(super) async fn connect(
        &mut self,
        host: &str,
        stream: TcpStream,
    ) -> Result<BoxedStream, AttemptFailure> {
        let trust = self.trust.clone();
        let config =
            self.config.cached(move || Ok(Arc::new(trust.read().map_err(anyhow::Error::from)?))).await;
        let config = config.inspect_err(|_| self.config.expire())?;
        let name =
            ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(anyhow::Error::from)?;

        match TlsConnector::from(config).connect(name, stream).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) => Err(self.handle_failure(error)),
        }
    }

    fn handle_failure(&mut self, error: io::Error) -> AttemptFailure {
        let help = match error.get_ref().and_then(|cause| cause.downcast_ref()) {
            Some(cause @ rustls::Error::InvalidCertificate(problem)) => {
                // The server may have a new CA, whose certificate has been installed since.
                self.config.expire();
                self.certificate_help(problem).or_else(|| cluster_sdk::tls::help(cause))
            }
            Some(rustls::Error::InvalidMessage(_)) => {
                Some("if the port doesn't speak TLS, write http:// in the URL")
            }
            _ => None,
        };
        AttemptFailure::from(anyhow::Error::from(error).context("TLS"))
            .with_help(help.unwrap_or(HANG_UP_HELP))
    }

    /// Returns the fix for a certificate's problem, if that depends on the check's options.
    fn certificate_help(&self, problem: &CertificateError) -> Option<&'static str> {
        use CertificateError::{
            BadEncoding, BadSignature, NotValidForName, NotValidForNameContext, Other, UnknownIssuer,
        };

        Some(match (problem, &self.trust) {
            // A key that's too short is reported as a bad signature.
            (BadSignature, _) | (UnknownIssuer | BadEncoding | Other(_), Trust::Any) => KEY_HELP,
            (UnknownIssuer | BadEncoding | Other(_), Trust::System) => {
                "set `check.ca_file` to the certificate of the server's CA, or to the server's own if it's self-signed"
            }
            (UnknownIssuer | BadEncoding | Other(_), Trust::File(_)) => {
                "add the certificate of the server's CA to the check's CA file, or the server's own if it's self-signed"
            }
            (NotValidForName | NotValidForNameContext { .. }, _) if self.has_host_header => {
                "change the check's host header to a name that is in the server's certificate"
            }
            (NotValidForName | NotValidForNameContext { .. }, _) => {
                "set `check.headers.host` to a name that is in the server's certificate"
            }
            _ => return None,
        })
    }
}

impl Trust {
    fn read(&self) -> Result<ClientConfig, TlsError> {
        let mut config = match self {
            Self::System => TlsOptions::default().client_config()?,
            Self::Any => {
                TlsOptions::default().client_config_with(Arc::new(LenientVerifier::any_certificate()))?
            }
            Self::File(file) => {
                let options = TlsOptions { ca_file: Some(file.clone()), ..TlsOptions::default() };
                // `openssl req` makes its self-signed certificate a CA certificate, which rustls won't accept from a server.
                let verifier = LenientVerifier::new(options.ca_certificates()?.unwrap_or_default());
                options.client_config_with(Arc::new(verifier))?
            }
        };
        // A resumed session would hide that the certificate has expired.
        config.resumption = Resumption::disabled();
        Ok(config)
    }
}
