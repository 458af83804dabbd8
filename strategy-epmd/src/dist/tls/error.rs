//! Translates TLS failures into errors that say how to fix them.

use std::{
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use rustls::{
    AlertDescription, CertificateError, Error,
    pki_types::{InvalidDnsNameError, UnixTime, pem},
};

/// Why a TLS connection failed. The next attempt rereads the files, so a fix needs no restart.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TlsError {
    /// A file cannot be read.
    #[error("cannot read {option} {path:?}")]
    File {
        /// Option with the path.
        option: &'static str,
        /// Path of the file.
        path: PathBuf,
        /// Error of the system.
        #[source]
        source: io::Error,
    },
    /// A file is not valid PEM.
    #[error("{option} {path:?} is not valid PEM")]
    Pem {
        /// Option with the path.
        option: &'static str,
        /// Path of the file.
        path: PathBuf,
        /// Error of the parser.
        #[source]
        source: pem::Error,
    },
    /// A file contains no certificate.
    #[error("{option} {path:?} contains no PEM certificate")]
    NoCertificate {
        /// Option with the path.
        option: &'static str,
        /// Path of the file.
        path: PathBuf,
    },
    /// A file contains no private key.
    #[error("{option} {path:?} contains no private key; set keyfile")]
    NoKey {
        /// Option with the path.
        option: &'static str,
        /// Path of the file.
        path: PathBuf,
    },
    /// The private key is encrypted.
    #[error(
        "the private key in {option} {path:?} is encrypted; decrypt it with 'openssl pkey -in KEYFILE -out PLAIN'"
    )]
    EncryptedKey {
        /// Option with the path.
        option: &'static str,
        /// Path of the file.
        path: PathBuf,
    },
    /// The private key does not belong to the certificate.
    #[error("the private key in {keyfile:?} does not belong to the first certificate in {certfile:?}")]
    KeyMismatch {
        /// File with the certificate.
        certfile: PathBuf,
        /// File with the private key.
        keyfile: PathBuf,
    },
    /// The certificate or the private key is not usable.
    #[error("the certificate in {certfile:?} or the private key in {keyfile:?} is not usable")]
    Identity {
        /// File with the certificate.
        certfile: PathBuf,
        /// File with the private key.
        keyfile: PathBuf,
        /// Error of rustls.
        #[source]
        source: Error,
    },
    /// A CA certificate is not usable.
    #[error("certificate number {number} in cacertfile {path:?} is not usable as a CA certificate")]
    Ca {
        /// Path of the file.
        path: PathBuf,
        /// Number of the certificate in the file, starting at 1.
        number: usize,
        /// Error of rustls.
        #[source]
        source: Error,
    },
    /// There are no trusted CA certificates.
    #[error("cacertfile is not set, but required with verify_peer")]
    NoCacertfile,
    /// No certificate can contain the host part of the node name.
    #[error(
        "{name:?} is neither a DNS name nor an IP address; set server_name_indication to the name in the certificate"
    )]
    Name {
        /// Host part of the node name.
        name: String,
        /// Error of rustls.
        #[source]
        source: InvalidDnsNameError,
    },
    /// Bug: rustls refuses the settings of this module.
    #[error("cannot set up TLS (this is a bug)")]
    Setup(#[source] Error),
    /// The certificate of the other node is not signed by a trusted CA.
    #[error("the certificate of the node is not signed by a CA in cacertfile {cacertfile:?}")]
    UnknownCa {
        /// File with the trusted CA certificates.
        cacertfile: PathBuf,
    },
    /// The certificate of the other node has expired.
    #[error("the certificate of the node expired{}", how_long_ago(*.ago))]
    Expired {
        /// Time since the certificate expired.
        ago: Option<Duration>,
    },
    /// The certificate of the other node is not valid yet.
    #[error("the certificate of the node is not valid yet; compare the clocks")]
    NotYetValid,
    /// The certificate of the other node has another name.
    #[error(
        "the certificate of the node is for {presented}, not for {expected}; add {expected} as a subject alternative \
         name (an IP address as IP:, not DNS:), or set server_name_indication"
    )]
    WrongName {
        /// Required name.
        expected: String,
        /// Names in the certificate.
        presented: String,
    },
    /// The certificate of the other node is invalid for another reason.
    #[error("the certificate of the node is not accepted: {reason}")]
    PeerCertificate {
        /// Reason.
        reason: String,
    },
    /// The other node requires a certificate.
    #[error("the node requires a certificate (fail_if_no_peer_cert), but certfile is not set")]
    CertificateRequired,
    /// The other node refuses the connection.
    #[error("the node refuses {}: {reason}", refused_part(.certfile.as_deref()))]
    Refused {
        /// Certificate that the other node may have refused.
        certfile: Option<PathBuf>,
        /// Reason from the other node.
        reason: String,
    },
    /// The nodes have no TLS version or cipher in common.
    #[error(
        "the nodes have no TLS version or cipher in common; allow TLS 1.2 or 1.3 in the node's ssl_dist_optfile"
    )]
    Incompatible(#[source] Error),
    /// The response is not TLS.
    #[error("the node does not use TLS; start it with -proto_dist inet_tls, or remove the tls options")]
    NotTls,
    /// The other node closed the connection.
    #[error(
        "the node closed the connection during the TLS handshake; check that it runs with -proto_dist inet_tls, and \
         read its log"
    )]
    Closed,
    /// Any other TLS error. The log of the other node may contain details.
    #[error("the TLS connection failed")]
    Protocol(#[source] Error),
    /// The connection failed below TLS.
    #[error("the connection failed during the TLS handshake")]
    Io(#[source] io::Error),
}

impl TlsError {
    /// Converts an I/O error that rustls caused. Returns `None` for any other error.
    pub(super) fn of_tls(
        error: &io::Error,
        cacertfile: Option<&Path>,
        certfile: Option<&Path>,
    ) -> Option<Self> {
        let error = error.get_ref()?.downcast_ref::<Error>()?;
        Some(match error {
            Error::InvalidCertificate(reason) => Self::of_certificate(reason, cacertfile),
            Error::AlertReceived(alert) => Self::of_alert(*alert, error, certfile),
            Error::PeerIncompatible(_) => Self::Incompatible(error.clone()),
            Error::InvalidMessage(_) => Self::NotTls,
            _ => Self::Protocol(error.clone()),
        })
    }

    /// Converts any other I/O error.
    pub(super) fn of_tcp(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe => {
                Self::Closed
            }
            _ => Self::Io(error),
        }
    }

    /// Explains why rustls refuses our own certificate or key.
    pub(super) fn of_identity(error: Error, certfile: &Path, keyfile: &Path) -> Self {
        let (certfile, keyfile) = (certfile.to_owned(), keyfile.to_owned());
        match error {
            Error::InconsistentKeys(_) => Self::KeyMismatch { certfile, keyfile },
            source => Self::Identity { certfile, keyfile, source },
        }
    }

    fn of_certificate(error: &CertificateError, cacertfile: Option<&Path>) -> Self {
        let other = |reason: &str| Self::PeerCertificate { reason: reason.to_owned() };
        match error {
            // A new CA that reuses an old one's name shows up as a bad signature.
            CertificateError::UnknownIssuer | CertificateError::BadSignature => match cacertfile {
                Some(path) => Self::UnknownCa { cacertfile: path.to_owned() },
                None => Self::PeerCertificate { reason: error.to_string() },
            },
            CertificateError::Expired => Self::Expired { ago: None },
            CertificateError::ExpiredContext { time, not_after } => {
                Self::Expired { ago: between(*not_after, *time) }
            }
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => Self::NotYetValid,
            CertificateError::NotValidForNameContext { expected, presented } => Self::WrongName {
                expected: expected.to_str().into_owned(),
                presented: if presented.is_empty() { "no name".to_owned() } else { presented.join(", ") },
            },
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
                other("its extended key usage lacks serverAuth or clientAuth")
            }
            // rustls has no variant for these two errors.
            CertificateError::Other(reason) if reason.to_string().contains("CaUsedAsEndEntity") => {
                other("it is a CA certificate (CA:TRUE); issue one with CA:FALSE for the node")
            }
            CertificateError::Other(reason) if reason.to_string().contains("UnsupportedCertVersion") => {
                other(
                    "it does not have version 3; issue it with extensions, such as subject alternative names",
                )
            }
            _ => Self::PeerCertificate { reason: error.to_string() },
        }
    }

    fn of_alert(alert: AlertDescription, error: &Error, certfile: Option<&Path>) -> Self {
        let reason = match alert {
            AlertDescription::CertificateRequired => return Self::CertificateRequired,
            AlertDescription::ProtocolVersion | AlertDescription::InsufficientSecurity => {
                return Self::Incompatible(error.clone());
            }
            AlertDescription::UnknownCA => "its cacertfile does not contain the CA",
            AlertDescription::CertificateExpired => "it expired",
            // With TLS 1.2, the BEAM sends this generic alert for a missing certificate.
            AlertDescription::HandshakeFailure if certfile.is_none() => {
                "certfile is not set, and the node may require a certificate (fail_if_no_peer_cert); read its log"
            }
            AlertDescription::HandshakeFailure => {
                "handshake failure, possibly because of the names in the certificate; read its log"
            }
            _ => &format!("{alert:?}"),
        };
        Self::Refused { certfile: certfile.map(Path::to_owned), reason: reason.to_owned() }
    }
}

fn between(earlier: UnixTime, later: UnixTime) -> Option<Duration> {
    later.as_secs().checked_sub(earlier.as_secs()).map(Duration::from_secs)
}

/// Formats the end of a sentence, such as ` 3 h ago`. It is empty if the time is unknown.
fn how_long_ago(ago: Option<Duration>) -> String {
    let Some(ago) = ago else { return String::new() };
    let hours = ago.as_secs() / 3600;
    match hours {
        0 => format!(" {} s ago", ago.as_secs()),
        1..48 => format!(" {hours} h ago"),
        _ => format!(" {} days ago", hours / 24),
    }
}

/// Names what the node refuses: our certificate if we have one, or else the connection.
fn refused_part(certfile: Option<&Path>) -> String {
    match certfile {
        Some(certfile) => format!("the certificate in {certfile:?}"),
        None => "the connection".to_owned(),
    }
}
