//! Reads certificates and private keys from PEM files.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, pem, pem::PemObject},
};

use super::error::TlsError;
use crate::small_file;

/// Trusted CA certificates, as they are in the file and as trust anchors.
pub(super) struct Authorities {
    pub(super) certificates: Vec<CertificateDer<'static>>,
    pub(super) roots: RootCertStore,
}

/// Reads the trusted CA certificates.
pub(super) fn authorities(cacertfile: &Path) -> Result<Authorities, TlsError> {
    let certificates = certificates("cacertfile", cacertfile)?;
    let mut roots = RootCertStore::empty();
    for (number, certificate) in (1..).zip(&certificates) {
        let path = || cacertfile.to_owned();
        roots.add(certificate.clone()).map_err(|source| TlsError::Ca { path: path(), number, source })?;
    }
    Ok(Authorities { certificates, roots })
}

/// Returns the permissions of a file. Follows symbolic links.
pub(super) fn mode(path: &Path) -> Option<u32> {
    fs::metadata(path).ok().map(|file| file.permissions().mode())
}

pub(super) fn certificates(
    option: &'static str,
    path: &Path,
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let pem = read(option, path)?;
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
    let certificates =
        certificates.map_err(|source| TlsError::Pem { option, path: path.to_owned(), source })?;
    if certificates.is_empty() {
        return Err(TlsError::NoCertificate { option, path: path.to_owned() });
    }
    Ok(certificates)
}

pub(super) fn private_key(option: &'static str, path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    let pem = read(option, path)?;
    let path = path.to_owned();
    match PrivateKeyDer::from_pem_slice(&pem) {
        Ok(key) => Ok(key),
        // Both formats of encrypted keys contain this word.
        Err(_) if pem.windows(9).any(|window| window == b"ENCRYPTED") => {
            Err(TlsError::EncryptedKey { option, path })
        }
        Err(pem::Error::NoItemsFound) => Err(TlsError::NoKey { option, path }),
        Err(source) => Err(TlsError::Pem { option, path, source }),
    }
}

fn read(option: &'static str, path: &Path) -> Result<Vec<u8>, TlsError> {
    small_file::read(path).map_err(|source| TlsError::File { option, path: path.to_owned(), source })
}
