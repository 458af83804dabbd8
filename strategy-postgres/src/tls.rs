//! TLS settings by the rules of libpq: <https://www.postgresql.org/docs/17/libpq-ssl.html>.

use std::sync::Arc;

use cluster_sdk::tls::{LenientVerifier, TlsError, TlsOptions, rustls::ClientConfig};

use crate::{options::SslMode, settings::Settings};

/// Reads the files, and returns the TLS configuration for one connection.
pub(crate) fn client_config(settings: &Settings) -> Result<ClientConfig, TlsError> {
    let unused = TlsOptions::default();
    let tls = if settings.mode == SslMode::Disable { &unused } else { &settings.tls };
    let lenient = |verifier: LenientVerifier| tls.client_config_with(Arc::new(verifier));
    let mut config = match tls.ca_certificates()? {
        Some(ca) if settings.mode == SslMode::VerifyFull => lenient(LenientVerifier::new(ca)),
        // If there is a CA file, libpq also verifies the chain in the weaker modes.
        Some(ca) => lenient(LenientVerifier::any_name(ca)),
        None if settings.mode >= SslMode::VerifyCa => tls.client_config(),
        None => lenient(LenientVerifier::any_certificate()),
    }?;
    config.enable_sni = settings.has_sni;
    Ok(config)
}
