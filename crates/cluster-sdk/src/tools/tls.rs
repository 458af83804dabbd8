//! Builds a rustls client configuration for any protocol from the usual TLS options (feature `tls`).
//!
//! All cryptography comes from the [`provider`].
//!
//! ```
//! use cluster_sdk::tls::TlsOptions;
//!
//! let options = TlsOptions { ca_file: Some("/does/not/exist".into()), ..TlsOptions::default() };
//! let error = options.client_config().unwrap_err();
//! assert!(error.to_string().starts_with("the CA file cannot be read: No such file or directory"));
//! ```

#[cfg(feature = "tls-lenient-no-provider")]
mod lenient;

use std::{
    fmt,
    fs::File,
    io::{self, Read as _},
    path::{Path, PathBuf},
    sync::Arc,
};

pub use rustls;
use rustls::{
    AlertDescription as Alert, CertificateError as Certificate, ClientConfig, ConfigBuilder, RootCertStore,
    WantsVerifier,
    client::{WantsClientCert, danger::ServerCertVerifier},
    crypto::{CryptoProvider, WebPkiSupportedAlgorithms},
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    sign::{CertifiedKey, SingleCertAndKey},
};
use rustls_platform_verifier::Verifier;

#[cfg(feature = "tls-lenient-no-provider")]
pub use self::lenient::LenientVerifier;

/// The maximum size of a certificate or key file.
const FILE_BYTES_MAX: u64 = 4 << 20;
const CA_FILE: &str = "the CA file";

/// Algorithms that OpenSSL supports but ring supports only partly or not at all, keyed by the start of their DER
/// identifiers. These are defined in RFC 4055, RFC 5480, RFC 5758 and RFC 8410.
const ALGORITHMS: [(&[u8], &str); 7] = [
    (b"\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x05\x2b\x81\x04\x00\x23", "ECDSA P-521"),
    (b"\x06\x07\x2a\x86\x48\xce\x3d\x04\x01", "ECDSA with SHA-1"),
    (b"\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x04", "ECDSA with SHA-512"),
    (b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x05", "RSA with SHA-1"),
    (b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0a", "RSA-PSS"),
    (b"\x06\x03\x2b\x65\x70", "Ed25519"),
    (b"\x06\x03\x2b\x65\x71", "Ed448"),
];

/// TLS client options.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TlsOptions {
    /// A PEM file with the CA certificates to verify the server against, or `None` to use the system's.
    pub ca_file: Option<PathBuf>,
    /// A PEM file with the client certificate and its intermediates.
    pub client_cert: Option<PathBuf>,
    /// A PEM file with the private key for `client_cert`.
    pub client_key: Option<PathBuf>,
}

/// The error returned when a TLS configuration can't be built.
///
/// Neither `Display` nor `Debug` shows a file's path, in case a private key was written in its place.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A file can't be read, or doesn't contain what its option requires.
    #[error("{1}")]
    File(PathBuf, String),
    /// The system has no CA certificates. Install `ca-certificates`, or set `ca_file`.
    #[error("no CA certificates: {0}")]
    NoAuthorities(rustls::Error),
    /// An error from rustls.
    #[error("TLS: {0}")]
    Rustls(#[from] rustls::Error),
}

/// Why a file has no certificates. The message is meant to follow the file's name, and never quotes its content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PemError {
    /// A section can't be parsed.
    #[error("is not valid PEM")]
    Malformed,
    /// None of its sections is a certificate.
    #[error("contains no PEM certificate")]
    NoCertificate,
}

/// The contents of the TLS files. They are reread for each connection, so a renewed certificate is picked
/// up without a restart.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct TlsFiles {
    ca: Option<PemFile>,
    /// The client certificate and its key.
    client: Option<(PemFile, PemFile)>,
}

#[derive(Clone, PartialEq, Eq)]
struct PemFile {
    /// What messages call the file.
    name: &'static str,
    path: PathBuf,
    content: Vec<u8>,
}

impl TlsOptions {
    /// Reads the files and builds a configuration for one connection.
    ///
    /// # Errors
    /// Returns a [`TlsError`] if a file is unreadable or invalid.
    pub fn client_config(&self) -> Result<ClientConfig, TlsError> {
        self.read()?.config()
    }

    /// Like [`TlsOptions::client_config`], but for protocols with their own rules for verifying the server certificate.
    ///
    /// # Errors
    /// Returns a [`TlsError`] if a file is unreadable or invalid.
    pub fn client_config_with(
        &self,
        verifier: Arc<dyn ServerCertVerifier>,
    ) -> Result<ClientConfig, TlsError> {
        let builder = builder()?.dangerous().with_custom_certificate_verifier(verifier);
        self.read()?.with_client(builder)
    }

    /// Returns the certificates in `ca_file`, or `None` if it isn't set.
    ///
    /// # Errors
    /// Returns a [`TlsError`] if the file is invalid or contains no certificate.
    pub fn ca_certificates(&self) -> Result<Option<Vec<CertificateDer<'static>>>, TlsError> {
        self.ca_file.as_deref().map(|path| PemFile::read(CA_FILE, path)?.certificates()).transpose()
    }

    pub(crate) fn read(&self) -> Result<TlsFiles, TlsError> {
        let ca = self.ca_file.as_deref().map(|path| PemFile::read(CA_FILE, path)).transpose()?;
        let client = match (&self.client_cert, &self.client_key) {
            (Some(cert), Some(key)) => Some((
                PemFile::read("the client certificate's file", cert)?,
                PemFile::read("the client key's file", key)?,
            )),
            _ => None,
        };
        Ok(TlsFiles { ca, client })
    }
}

impl TlsFiles {
    pub(crate) fn config(&self) -> Result<ClientConfig, TlsError> {
        let builder = builder()?;
        self.with_client(match &self.ca {
            Some(ca) => builder.with_root_certificates(ca.root_certificates()?),
            None => {
                let provider = Arc::clone(builder.crypto_provider());
                let verifier = Verifier::new(provider).map_err(TlsError::NoAuthorities)?;
                builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier))
            }
        })
    }

    fn with_client(
        &self,
        builder: ConfigBuilder<ClientConfig, WantsClientCert>,
    ) -> Result<ClientConfig, TlsError> {
        let Some((cert, key)) = &self.client else { return Ok(builder.with_no_client_auth()) };
        let secret = PrivateKeyDer::from_pem_slice(&key.content)
            .map_err(|_quotes_the_file| key.invalid(&"it contains no private key without a password"))?;
        let secret = builder
            .crypto_provider()
            .key_provider
            .load_private_key(secret)
            .map_err(|err| key.invalid(&err))?;
        let client = CertifiedKey::new(cert.certificates()?, secret);
        // Only reject a key mismatch, and leave the rest to the server: rustls can't parse X.509 version 1
        // certificates, which many servers accept.
        if let Err(err @ rustls::Error::InconsistentKeys(_)) = client.keys_match() {
            return Err(cert.error(format_args!("and {} cannot be used together: {err}", key.name)));
        }
        Ok(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(client))))
    }
}

/// Returns the certificates in a PEM file's content, however an editor has saved it.
///
/// # Errors
/// Fails unless there is at least one.
pub fn parse_certificates(content: &[u8]) -> Result<Vec<CertificateDer<'static>>, PemError> {
    let text = crate::decode_lines(content);
    match CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(certificates) if certificates.is_empty() => Err(PemError::NoCertificate),
        Ok(certificates) => Ok(certificates),
        // The parser's errors quote a malformed line, which is a whole key if the file has lost its line breaks.
        Err(_quotes_the_file) => Err(PemError::Malformed),
    }
}

/// Returns the rustls provider that the program has installed, or else ring. This never installs one.
///
/// # Errors
/// Fails if none is installed, and ring was left out by using only the `…-no-provider` features.
pub fn provider() -> Result<Arc<CryptoProvider>, rustls::Error> {
    match CryptoProvider::get_default() {
        Some(installed) => Ok(Arc::clone(installed)),
        #[cfg(feature = "tls")]
        #[allow(
            deprecated,
            reason = "since 0.23.48, rustls discourages ring as a whole, for its lack of post-quantum key exchange; \
                      a program that needs that installs another provider"
        )]
        None => Ok(Arc::new(rustls::crypto::ring::default_provider())),
        #[cfg(not(feature = "tls"))]
        None => Err(rustls::Error::General(
            "no rustls provider is installed; call CryptoProvider::install_default first".to_owned(),
        )),
    }
}

/// Returns the signature algorithms that the [`provider`] can verify. Without a provider, there are none.
#[must_use]
pub fn signature_algorithms() -> WebPkiSupportedAlgorithms {
    match provider() {
        Ok(provider) => provider.signature_verification_algorithms,
        Err(_reported_by_the_client_config) => WebPkiSupportedAlgorithms { all: &[], mapping: &[] },
    }
}

/// Returns a suggested fix for a handshake error.
#[must_use]
pub fn help(err: &rustls::Error) -> Option<&'static str> {
    use rustls::Error::{AlertReceived, InvalidCertificate};

    let help = match err {
        InvalidCertificate(Certificate::UnknownIssuer | Certificate::BadSignature) => {
            "set ca_file to the CA certificate of the server"
        }
        InvalidCertificate(Certificate::Expired | Certificate::ExpiredContext { .. }) => {
            "renew the certificate of the server, or correct the clock of this machine"
        }
        InvalidCertificate(Certificate::NotValidForName | Certificate::NotValidForNameContext { .. }) => {
            "use a host name that is in the certificate of the server"
        }
        InvalidCertificate(
            Certificate::UnsupportedSignatureAlgorithmContext { .. }
            | Certificate::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        ) => "use certificates with keys of RSA, ECDSA P-256 or P-384, and sign them with SHA-256 or SHA-384",
        AlertReceived(Alert::HandshakeFailure) => {
            "the server may require client_cert, or an algorithm that is not supported: ECDSA P-521, RSA-PSS, Ed448, or \
             a cipher without ECDHE and AEAD; read its log"
        }
        AlertReceived(Alert::CertificateRequired) => "set client_cert and client_key",
        AlertReceived(_) => "check client_cert: the server may require another CA",
        _ => return None,
    };
    Some(help)
}

/// Returns the name of an unsupported or partly supported algorithm, such as `ECDSA P-521`.
///
/// `identifier` is the DER content of an `AlgorithmIdentifier`, as found in rustls errors.
#[must_use]
pub fn algorithm_name(identifier: &[u8]) -> Option<&'static str> {
    ALGORITHMS.iter().find(|(start, _)| identifier.starts_with(start)).map(|(_, name)| *name)
}

/// Returns a readable message for an error. rustls describes an unsupported algorithm as a list of numbers.
#[cfg(feature = "http-no-provider")]
pub(crate) fn message(err: &rustls::Error) -> String {
    let rustls::Error::InvalidCertificate(
        Certificate::UnsupportedSignatureAlgorithmContext { signature_algorithm_id: identifier, .. }
        | Certificate::UnsupportedSignatureAlgorithmForPublicKeyContext {
            public_key_algorithm_id: identifier,
            ..
        },
    ) = err
    else {
        return err.to_string();
    };
    let name = algorithm_name(identifier).unwrap_or("a rare algorithm");
    format!("a certificate of the server is signed with {name}, which is not supported")
}

/// Returns a configuration for plain HTTP URLs, which needs no CA certificates.
#[cfg(feature = "http-no-provider")]
pub(crate) fn without_certificates() -> Result<ClientConfig, TlsError> {
    Ok(builder()?.with_root_certificates(RootCertStore::empty()).with_no_client_auth())
}

fn builder() -> Result<ConfigBuilder<ClientConfig, WantsVerifier>, TlsError> {
    let builder = ClientConfig::builder_with_provider(provider()?);
    Ok(builder.with_safe_default_protocol_versions()?)
}

impl PemFile {
    fn read(name: &'static str, path: &Path) -> Result<Self, TlsError> {
        let mut file = Self { name, path: path.to_owned(), content: Vec::new() };
        let failed = |err: io::Error| file.error(format_args!("cannot be read: {err}"));
        // Check before opening, because opening a pipe blocks until it has a writer.
        if !std::fs::metadata(path).map_err(failed)?.is_file() {
            return Err(file.error("is not a regular file"));
        }
        let mut content = Vec::new();
        File::open(path)
            .and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut content))
            .map_err(failed)?;
        file.content = crate::decode_lines(&content).into_bytes();
        Ok(file)
    }

    fn root_certificates(&self) -> Result<RootCertStore, TlsError> {
        let mut roots = RootCertStore::empty();
        for certificate in self.certificates()? {
            roots.add(certificate).map_err(|err| self.invalid(&err))?;
        }
        Ok(roots)
    }

    fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        parse_certificates(&self.content).map_err(|error| self.error(error))
    }

    fn invalid(&self, reason: &dyn fmt::Display) -> TlsError {
        self.error(format_args!("is not a valid PEM file for this option: {reason}"))
    }

    fn error(&self, problem: impl fmt::Display) -> TlsError {
        TlsError::File(self.path.clone(), format!("{} {problem}", self.name))
    }
}

impl fmt::Debug for TlsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TlsError").field(&self.to_string()).finish()
    }
}
