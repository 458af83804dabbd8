//! Reads trusted certificates. kube's own reader would miss those behind a byte order mark.

use std::{io, path::Path};

use cluster_sdk::decode_lines;
use rustls::pki_types::{CertificateDer, pem::PemObject as _};

/// Reads the certificates in a PEM file, of which there must be one.
pub(super) fn read_certificates(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let text = decode_lines(&std::fs::read(path)?);
    match CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(certificates) if certificates.is_empty() => {
            Err(io::Error::other("it contains no PEM certificate"))
        }
        Ok(certificates) => Ok(certificates),
        Err(_quotes_the_file) => Err(io::Error::other("it is not valid PEM")),
    }
}
