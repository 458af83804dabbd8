//! Translates TLS failures into errors that say how to fix them. No code tells them apart, so they are plain
//! messages, with the library's error as their source where it adds something.

use std::path::Path;

use cluster_sdk::{Error, anyhow::anyhow};
use rustls::{AlertDescription, CertificateError};

/// Explains why rustls has ended a connection.
pub(super) fn explain(error: &rustls::Error, cacertfile: Option<&Path>, certfile: Option<&Path>) -> Error {
    match error {
        rustls::Error::InvalidCertificate(problem) => invalid_certificate(problem, cacertfile),
        rustls::Error::PeerIncompatible(_)
        | rustls::Error::AlertReceived(AlertDescription::ProtocolVersion | AlertDescription::InsufficientSecurity) => {
            Error::new(error.clone()).context(
                "the nodes have no TLS version or cipher in common; allow TLS 1.2 or 1.3 in the node's ssl_dist_optfile",
            )
        }
        rustls::Error::AlertReceived(alert) => refusal(*alert, certfile),
        rustls::Error::InvalidMessage(_) => {
            anyhow!("the node does not use TLS; start it with -proto_dist inet_tls, or remove the tls options")
        }
        _ => Error::new(error.clone()).context("the TLS connection failed"),
    }
}

/// Explains why we don't accept the other node's certificate.
fn invalid_certificate(problem: &CertificateError, cacertfile: Option<&Path>) -> Error {
    // A new CA that reuses an old one's name shows up as a bad signature.
    if let CertificateError::UnknownIssuer | CertificateError::BadSignature = problem
        && let Some(path) = cacertfile
    {
        return anyhow!("the certificate of the node is not signed by a CA in cacertfile {path:?}");
    }

    let text = problem.to_string();
    let reason = match problem {
        CertificateError::Expired => return anyhow!("the certificate of the node expired"),
        CertificateError::ExpiredContext { time, not_after } => {
            let age = rough_duration(time.as_secs().saturating_sub(not_after.as_secs()));
            return anyhow!("the certificate of the node expired {age} ago");
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            return anyhow!("the certificate of the node is not valid yet; compare the clocks");
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            let expected = expected.to_str();
            let presented = if presented.is_empty() { "no name".to_owned() } else { presented.join(", ") };
            return anyhow!(
                "the certificate of the node is for {presented}, not for {expected}; add {expected} as a subject \
                 alternative name (an IP address as IP:, not DNS:), or set server_name_indication"
            );
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "its extended key usage lacks serverAuth or clientAuth"
        }
        // rustls has no variant for these two errors.
        CertificateError::Other(other) if other.to_string().contains("CaUsedAsEndEntity") => {
            "it is a CA certificate (CA:TRUE); issue one with CA:FALSE for the node"
        }
        CertificateError::Other(other) if other.to_string().contains("UnsupportedCertVersion") => {
            "it does not have version 3; issue it with extensions, such as subject alternative names"
        }
        _ => text.as_str(),
    };
    anyhow!("the certificate of the node is not accepted: {reason}")
}

/// Explains an alert with which the other node has refused us.
fn refusal(alert: AlertDescription, certfile: Option<&Path>) -> Error {
    let reason = match alert {
        AlertDescription::CertificateRequired => {
            return anyhow!(
                "the node requires a certificate (fail_if_no_peer_cert), but certfile is not set"
            );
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
    match certfile {
        Some(_) => anyhow!("the node refuses the certificate in certfile: {reason}"),
        None => anyhow!("the node refuses the connection: {reason}"),
    }
}

/// Formats a time in the largest unit that suits it, such as `3 h`.
fn rough_duration(seconds: u64) -> String {
    let hours = seconds / 3600;
    match hours {
        0 => format!("{seconds} s"),
        1..48 => format!("{hours} h"),
        _ => format!("{} days", hours / 24),
    }
}
