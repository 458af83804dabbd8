//! TLS for clients of any protocol: a configuration of rustls from the usual options (feature `tls`).
//!
//! The only cryptography is ring.
//!
//! ```
//! use cluster_sdk::tls::TlsOptions;
//!
//! let options = TlsOptions { ca_file: Some("/does/not/exist".into()), ..TlsOptions::default() };
//! let error = options.client_config().unwrap_err();
//! assert!(error.to_string().starts_with("\"/does/not/exist\" cannot be read: No such file or directory"));
//! ```

#[cfg(feature = "tls-lenient")]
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
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    sign::{CertifiedKey, SingleCertAndKey},
};
use rustls_platform_verifier::Verifier;

#[cfg(feature = "tls-lenient")]
pub use self::lenient::LenientVerifier;

/// Maximum size of a file for TLS.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// Algorithms that OpenSSL supports, and ring not or only in part, by the beginning of their identifiers in DER.
/// RFC 4055, RFC 5480, RFC 5758 and RFC 8410 define the identifiers.
const ALGORITHMS: [(&[u8], &str); 7] = [
    (b"\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x05\x2b\x81\x04\x00\x23", "ECDSA P-521"),
    (b"\x06\x07\x2a\x86\x48\xce\x3d\x04\x01", "ECDSA with SHA-1"),
    (b"\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x04", "ECDSA with SHA-512"),
    (b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x05", "RSA with SHA-1"),
    (b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0a", "RSA-PSS"),
    (b"\x06\x03\x2b\x65\x70", "Ed25519"),
    (b"\x06\x03\x2b\x65\x71", "Ed448"),
];

/// Options of a TLS client.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TlsOptions {
    /// PEM file with the CA certificates for the server. `None` means those of the system.
    pub ca_file: Option<PathBuf>,
    /// PEM file with the client certificate and its intermediate certificates.
    pub client_cert: Option<PathBuf>,
    /// PEM file with the private key of `client_cert`.
    pub client_key: Option<PathBuf>,
}

/// Error: a TLS configuration cannot be created.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A file cannot be read, or is not what its option requires.
    #[error("{0:?} {1}")]
    File(PathBuf, String),
    /// The system has no CA certificates. Install `ca-certificates`, or set `ca_file`.
    #[error("no CA certificates: {0}")]
    NoAuthorities(rustls::Error),
    /// Error of rustls.
    #[error("TLS: {0}")]
    Rustls(#[from] rustls::Error),
}

/// Contents of the files for TLS. They are read for each connection, so that a renewed certificate needs no
/// restart.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct TlsFiles {
    ca: Option<PemFile>,
    /// Client certificate and its key.
    client: Option<(PemFile, PemFile)>,
}

#[derive(Clone, PartialEq, Eq)]
struct PemFile {
    path: PathBuf,
    content: Vec<u8>,
}

impl TlsOptions {
    /// Reads the files, and creates a configuration for one connection.
    ///
    /// # Errors
    /// [`TlsError`] if a file or its content is not valid.
    pub fn client_config(&self) -> Result<ClientConfig, TlsError> {
        self.read()?.config()
    }

    /// Like [`TlsOptions::client_config`], for protocols with their own rules for the certificate of the
    /// server.
    ///
    /// # Errors
    /// [`TlsError`] if a file or its content is not valid.
    pub fn client_config_with(
        &self,
        verifier: Arc<dyn ServerCertVerifier>,
    ) -> Result<ClientConfig, TlsError> {
        let builder = builder(&Arc::new(ring::default_provider()))?;
        self.read()?.with_client(builder.dangerous().with_custom_certificate_verifier(verifier))
    }

    /// Returns the certificates in `ca_file`, or `None` without that option.
    ///
    /// # Errors
    /// [`TlsError`] if the file is not valid, or has no certificate.
    pub fn ca_certificates(&self) -> Result<Option<Vec<CertificateDer<'static>>>, TlsError> {
        self.ca_file.as_deref().map(|path| PemFile::read(path)?.certificates()).transpose()
    }

    pub(crate) fn read(&self) -> Result<TlsFiles, TlsError> {
        let ca = self.ca_file.as_deref().map(PemFile::read).transpose()?;
        let client = match (&self.client_cert, &self.client_key) {
            (Some(cert), Some(key)) => Some((PemFile::read(cert)?, PemFile::read(key)?)),
            _ => None,
        };
        Ok(TlsFiles { ca, client })
    }
}

impl TlsFiles {
    pub(crate) fn config(&self) -> Result<ClientConfig, TlsError> {
        let provider = Arc::new(ring::default_provider());
        let builder = builder(&provider)?;
        self.with_client(match &self.ca {
            Some(ca) => builder.with_root_certificates(ca.root_certificates()?),
            None => {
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
        let secret = PrivateKeyDer::from_pem_slice(&key.content).map_err(|err| key.invalid(&err))?;
        let secret = ring::sign::any_supported_type(&secret).map_err(|err| key.invalid(&err))?;
        let client = CertifiedKey::new(cert.certificates()?, secret);
        // Only the server judges the certificate: rustls cannot parse X.509 version 1, which many servers
        // accept.
        if let Err(err @ rustls::Error::InconsistentKeys(_)) = client.keys_match() {
            return Err(cert.error(format_args!("and {:?} cannot be used together: {err}", key.path)));
        }
        Ok(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(client))))
    }
}

/// Returns how to fix an error of a handshake.
#[must_use]
pub fn help(err: &rustls::Error) -> Option<&'static str> {
    let help = match err {
        rustls::Error::InvalidCertificate(Certificate::UnknownIssuer | Certificate::BadSignature) => {
            "set ca_file to the CA certificate of the server"
        }
        rustls::Error::InvalidCertificate(Certificate::Expired | Certificate::ExpiredContext { .. }) => {
            "renew the certificate of the server, or correct the clock of this machine"
        }
        rustls::Error::InvalidCertificate(
            Certificate::NotValidForName | Certificate::NotValidForNameContext { .. },
        ) => "use a host name that is in the certificate of the server",
        rustls::Error::InvalidCertificate(
            Certificate::UnsupportedSignatureAlgorithmContext { .. }
            | Certificate::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        ) => "use certificates with keys of RSA, ECDSA P-256 or P-384, and sign them with SHA-256 or SHA-384",
        rustls::Error::AlertReceived(Alert::HandshakeFailure) => {
            "the server may require client_cert, or an algorithm that is not supported: ECDSA P-521, RSA-PSS, Ed448, or \
             a cipher without ECDHE and AEAD; read its log"
        }
        rustls::Error::AlertReceived(Alert::CertificateRequired) => "set client_cert and client_key",
        rustls::Error::AlertReceived(_) => "check client_cert: the server may require another CA",
        _ => return None,
    };
    Some(help)
}

/// Returns the name of an algorithm that is not or only partly supported, such as `ECDSA P-521`. `identifier`
/// is the content of an `AlgorithmIdentifier` in DER, as in the errors of rustls.
#[must_use]
pub fn algorithm_name(identifier: &[u8]) -> Option<&'static str> {
    ALGORITHMS.iter().find(|(start, _)| identifier.starts_with(start)).map(|(_, name)| *name)
}

/// Returns the message of an error. For an unsupported algorithm, that of rustls is a list of numbers.
#[cfg(feature = "http")]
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

/// A configuration for URLs without TLS. It needs no CA certificates.
#[cfg(feature = "http")]
pub(crate) fn without_certificates() -> Result<ClientConfig, TlsError> {
    let builder = builder(&Arc::new(ring::default_provider()))?;
    Ok(builder.with_root_certificates(RootCertStore::empty()).with_no_client_auth())
}

fn builder(provider: &Arc<CryptoProvider>) -> Result<ConfigBuilder<ClientConfig, WantsVerifier>, TlsError> {
    let builder = ClientConfig::builder_with_provider(Arc::clone(provider));
    Ok(builder.with_safe_default_protocol_versions()?)
}

impl PemFile {
    fn read(path: &Path) -> Result<Self, TlsError> {
        let mut file = Self { path: path.to_owned(), content: Vec::new() };
        let failed = |err: io::Error| file.error(format_args!("cannot be read: {err}"));
        // Checked before opening: opening a pipe would wait for its writer.
        if !std::fs::metadata(path).map_err(failed)?.is_file() {
            return Err(file.error("is not a regular file"));
        }
        let mut content = Vec::new();
        File::open(path)
            .and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut content))
            .map_err(failed)?;
        file.content = content;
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
        let certificates = CertificateDer::pem_slice_iter(&self.content).collect::<Result<Vec<_>, _>>();
        let certificates = certificates.map_err(|err| self.invalid(&err))?;
        if certificates.is_empty() {
            Err(self.invalid(&"it contains no certificate"))
        } else {
            Ok(certificates)
        }
    }

    /// The errors of the PEM parser do not contain the content.
    fn invalid(&self, reason: &dyn fmt::Display) -> TlsError {
        self.error(format_args!("is not a valid PEM file for this option: {reason}"))
    }

    fn error(&self, problem: impl fmt::Display) -> TlsError {
        TlsError::File(self.path.clone(), problem.to_string())
    }
}
