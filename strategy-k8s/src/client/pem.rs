//! Reads trusted certificates. kube's own reader would miss those behind a byte order mark.

use std::{io, path::Path};

use cluster_sdk::tls::parse_certificates;
use rustls::pki_types::CertificateDer;

/// Reads the certificates in a PEM file, of which there must be one.
pub(super) fn read_certificates(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    parse_certificates(&std::fs::read(path)?).map_err(|error| io::Error::other(format!("it {error}")))
}
