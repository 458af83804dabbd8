//! Reads certificates and private keys from PEM files.
//!
//! Errors name the option. The path may be a key that was written in its place, and the PEM parser quotes malformed lines.

use std::path::Path;

use cluster_sdk::{
    Result,
    anyhow::{Context as _, anyhow, bail},
    decode_lines,
    tls::parse_certificates,
};
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, pem, pem::PemObject},
};

use crate::small_file;

/// Trusted CA certificates, as they are in the file and as trust anchors.
pub(super) struct Authorities {
    pub(super) certificates: Vec<CertificateDer<'static>>,
    pub(super) roots: RootCertStore,
}

/// Reads the trusted CA certificates.
pub(super) fn authorities(path: &Path) -> Result<Authorities> {
    let certificates = certificates("cacertfile", path)?;
    let mut roots = RootCertStore::empty();
    for (number, certificate) in (1..).zip(&certificates) {
        roots.add(certificate.clone()).with_context(|| {
            format!("certificate number {number} in cacertfile is not usable as a CA certificate")
        })?;
    }
    Ok(Authorities { certificates, roots })
}

/// Reads the certificates in the file that `option` names.
pub(super) fn certificates(option: &str, path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    parse_certificates(&read(option, path)?).map_err(|error| anyhow!("{option} {error}"))
}

/// Reads the private key in the file that `option` names.
pub(super) fn private_key(option: &str, path: &Path) -> Result<PrivateKeyDer<'static>> {
    let pem = read(option, path)?;
    match PrivateKeyDer::from_pem_slice(&pem) {
        // Both formats of encrypted keys contain this word.
        Err(_) if pem.windows(9).any(|window| window == b"ENCRYPTED") => bail!(
            "the private key in {option} is encrypted; decrypt it with 'openssl pkey -in KEYFILE -out PLAIN'"
        ),
        Err(pem::Error::NoItemsFound) => bail!("{option} contains no private key; set keyfile"),
        key => key.ok().with_context(|| format!("{option} is not valid PEM")),
    }
}

fn read(option: &str, path: &Path) -> Result<Vec<u8>> {
    let bytes = small_file::read_small_file(path).with_context(|| format!("cannot read {option}"))?;
    Ok(decode_lines(&bytes).into_bytes())
}
