//! Finds out whether a server uses an algorithm that OpenSSL supports but this strategy doesn't.
//!
//! The connection error doesn't name the algorithm, and if the server's key is unsupported, the server doesn't even
//! send its certificate. So we do a second handshake that offers more algorithms, and abort it once the certificate
//! arrives.

use std::sync::{Arc, OnceLock};

use cluster_sdk::{
    Reason,
    tls::{
        self, TlsOptions,
        rustls::{
            self, DigitallySignedStruct, SignatureScheme,
            client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
            pki_types::{CertificateDer, ServerName, UnixTime},
        },
    },
};
use tokio_postgres::config::{ChannelBinding, SslMode};
use tokio_postgres_rustls::MakeRustlsConnect;
use x509_cert::{
    Certificate,
    der::{
        Decode as _, Encode as _,
        oid::{ObjectIdentifier, db::rfc5912},
    },
    spki::AlgorithmIdentifierOwned,
};

use crate::{
    error,
    settings::{Server, Settings},
};

/// The schemes from [RFC 8446](https://www.rfc-editor.org/rfc/rfc8446#section-4.2.3) that ring lacks. The last ones are
/// `rsa_pss_pss_*`.
const FURTHER_SCHEMES: [SignatureScheme; 5] = [
    SignatureScheme::ECDSA_NISTP521_SHA512,
    SignatureScheme::ED448,
    SignatureScheme::Unknown(0x0809),
    SignatureScheme::Unknown(0x080a),
    SignatureScheme::Unknown(0x080b),
];
/// The signatures for which tokio-postgres-rustls 0.14 can compute the channel binding.
const BINDING_SIGNATURES: [ObjectIdentifier; 6] = [
    rfc5912::SHA_1_WITH_RSA_ENCRYPTION,
    rfc5912::SHA_256_WITH_RSA_ENCRYPTION,
    rfc5912::SHA_384_WITH_RSA_ENCRYPTION,
    rfc5912::SHA_512_WITH_RSA_ENCRYPTION,
    rfc5912::ECDSA_WITH_SHA_256,
    rfc5912::ECDSA_WITH_SHA_384,
];
/// The encoded length of a 2048-bit RSA key, the smallest that ring accepts.
const RSA_KEY_BYTES_MIN: usize = 268;
const HELP: &str = "use certificates with keys of RSA (2048 bits or more), ECDSA P-256 or P-384, and sign them with \
                    SHA-256 or SHA-384, without PSS";

/// A verifier that records the server's certificates, and then rejects them.
#[derive(Debug, Default)]
struct Recorder(OnceLock<Vec<Certificate>>);

/// Returns the unsupported algorithm that explains a TLS connection error, if there is one.
pub(crate) async fn find_unsupported(
    server: &Server,
    settings: &Settings,
    err: &tokio_postgres::Error,
) -> Option<Reason> {
    if err.as_db_error().is_some() {
        return None;
    }
    let chain = read_chain(server, settings).await?;
    let own = chain.first()?;
    let usage = match (unsupported_key(own), error::tls_error(err)) {
        (Some(key), _) => format!("the server has a key of {key}"),
        (None, Some(rustls::Error::InvalidCertificate(_))) => unsupported_in_chain(&chain, settings)?,
        (None, None)
            if server.config.get_channel_binding() == ChannelBinding::Require
                && !BINDING_SIGNATURES.contains(&own.signature_algorithm.oid) =>
        {
            format!(
                "channel_binding=require needs a binding to a signature of {}",
                name(&own.signature_algorithm)
            )
        }
        (None, _) => return None,
    };
    Some(Reason::new(format!("{usage}, which is not supported")).with_help(HELP))
}

/// Fetches a server's certificates without verifying them. No user name or password is sent.
async fn read_chain(server: &Server, settings: &Settings) -> Option<Vec<Certificate>> {
    let recorder = Arc::new(Recorder::default());
    let mut tls = TlsOptions::default().client_config_with(Arc::<Recorder>::clone(&recorder)).ok()?;
    tls.enable_sni = settings.has_sni;
    server.config.clone().ssl_mode(SslMode::Require).connect(MakeRustlsConnect::new(tls)).await.err()?;
    recorder.0.get().cloned()
}

/// Describes the first signature in a chain that can't be verified.
fn unsupported_in_chain(chain: &[Certificate], settings: &Settings) -> Option<String> {
    let trusted = settings.tls.ca_certificates().ok()?.unwrap_or_default();
    let trusted: Vec<_> = trusted.iter().filter_map(|der| Certificate::from_der(der).ok()).collect();
    let mut signed = chain.iter().filter(|it| it.tbs_certificate.issuer != it.tbs_certificate.subject);
    signed.find_map(|Certificate { tbs_certificate: content, signature_algorithm, .. }| {
        let issuer = trusted.iter().chain(chain).find(|it| it.tbs_certificate.subject == content.issuer);
        if let Some(key) = issuer.and_then(unsupported_key) {
            return Some(format!("the CA {} has a key of {key}", content.issuer));
        }
        let identifier = encode(signature_algorithm);
        let is_supported =
            tls::signature_algorithms().all.iter().any(|it| *it.signature_alg_id() == *identifier);
        (!is_supported).then(|| {
            format!("the certificate {} is signed with {}", content.subject, name(signature_algorithm))
        })
    })
}

/// Names a certificate's key type if it's unsupported.
fn unsupported_key(certificate: &Certificate) -> Option<String> {
    let key = &certificate.tbs_certificate.subject_public_key_info;
    if key.algorithm.oid == rfc5912::RSA_ENCRYPTION
        && key.subject_public_key.raw_bytes().len() < RSA_KEY_BYTES_MIN
    {
        return Some("RSA with less than 2048 bits".to_owned());
    }
    let identifier = encode(&key.algorithm);
    let is_supported =
        tls::signature_algorithms().all.iter().any(|it| *it.public_key_alg_id() == *identifier);
    (!is_supported).then(|| name(&key.algorithm))
}

fn name(algorithm: &AlgorithmIdentifierOwned) -> String {
    // An ECDSA key's parameter is its curve.
    let curve = algorithm.parameters.as_ref().and_then(|it| it.decode_as::<ObjectIdentifier>().ok());
    let known = tls::algorithm_name(&encode(algorithm));
    known.map_or_else(|| format!("the algorithm {}", curve.unwrap_or(algorithm.oid)), str::to_owned)
}

/// Encodes an identifier the way rustls does: DER without the outer sequence.
fn encode(algorithm: &AlgorithmIdentifierOwned) -> Vec<u8> {
    let parameters = algorithm.parameters.as_ref().and_then(|it| it.to_der().ok());
    [algorithm.oid.to_der().ok(), parameters].into_iter().flatten().flatten().collect()
}

fn refusal() -> rustls::Error {
    rustls::CertificateError::ApplicationVerificationFailure.into()
}

impl ServerCertVerifier for Recorder {
    fn verify_server_cert(
        &self,
        server: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let chain = [server].into_iter().chain(intermediates);
        self.0.get_or_init(|| chain.map_while(|der| Certificate::from_der(der).ok()).collect());
        Err(refusal())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(refusal())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(refusal())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        tls::signature_algorithms().supported_schemes().into_iter().chain(FURTHER_SCHEMES).collect()
    }
}
