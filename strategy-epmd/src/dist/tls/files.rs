//! Reads certificates and private keys from PEM files.

use std::{
    fs::{self, File},
    io::{self, Read},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, pem, pem::PemObject},
};

use super::error::TlsError;

/// Maximum file size, about four times that of a bundle of all public CAs.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// Our certificate chain and its private key.
pub(super) struct Identity {
    pub(super) chain: Vec<CertificateDer<'static>>,
    pub(super) key: PrivateKeyDer<'static>,
    pub(super) files: IdentityFiles,
}

/// Trusted CA certificates, as they are in the file and as trust anchors.
pub(super) struct Authorities {
    pub(super) certificates: Vec<CertificateDer<'static>>,
    pub(super) roots: RootCertStore,
}

/// The paths to blame when rustls rejects an identity.
pub(super) struct IdentityFiles {
    certfile: PathBuf,
    keyfile: PathBuf,
}

impl Identity {
    /// Reads both files. `key` is the name of the option that points to the private key, and its path.
    pub(super) fn read(certfile: &Path, key: (&'static str, &Path)) -> Result<Self, TlsError> {
        let chain = certificates("certfile", certfile)?;
        let files = IdentityFiles { certfile: certfile.to_owned(), keyfile: key.1.to_owned() };
        Ok(Self { chain, key: private_key(key)?, files })
    }
}

impl IdentityFiles {
    pub(super) fn error(self, error: rustls::Error) -> TlsError {
        let Self { certfile, keyfile } = self;
        match error {
            rustls::Error::InconsistentKeys(_) => TlsError::KeyMismatch { certfile, keyfile },
            source => TlsError::Identity { certfile, keyfile, source },
        }
    }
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

fn certificates(option: &'static str, path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let pem = read(option, path)?;
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
    let certificates =
        certificates.map_err(|source| TlsError::Pem { option, path: path.to_owned(), source })?;
    if certificates.is_empty() {
        return Err(TlsError::NoCertificate { option, path: path.to_owned() });
    }
    Ok(certificates)
}

fn private_key((option, path): (&'static str, &Path)) -> Result<PrivateKeyDer<'static>, TlsError> {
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
    read_regular(path).map_err(|source| TlsError::File { option, path: path.to_owned(), source })
}

fn read_regular(path: &Path) -> io::Result<Vec<u8>> {
    // Check this first, because opening a pipe would block until it has a writer.
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if u64::try_from(bytes.len()).is_ok_and(|length| length > FILE_BYTES_MAX) {
        return Err(io::Error::other(format!("the file has more than {FILE_BYTES_MAX} bytes")));
    }
    Ok(bytes)
}
