//! Detached signatures of minisign: `FILE.minisig` next to a plugin file or a lock file.

use std::{
    ffi::OsString,
    fmt, fs,
    io::{self, Read as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    str::FromStr,
};

use minisign_verify::{Error, PublicKey, Signature};
use rustix::fs::OFlags;
use serde::{Deserialize, Deserializer, de::Error as _};

/// Limit of the size of a signature file. It has four lines, and two of them are comments of any length.
pub const SIGNATURE_BYTES_MAX: u64 = 16 * 1024;

/// A public key of minisign whose signatures are accepted: the second line of `minisign.pub`.
///
/// # Examples
///
/// ```
/// use cluster_plugin::TrustedKey;
///
/// let line = "RWQf6LRCGA9i53mlYecO4IzT51TGPpvWucNSCh1CBM0QTaLn73Y7GFO3";
/// assert_eq!(line.parse::<TrustedKey>()?.to_string(), line);
/// assert!("untrusted comment: minisign public key".parse::<TrustedKey>().is_err());
/// # Ok::<(), cluster_plugin::NotAKey>(())
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct TrustedKey {
    text: String,
    key: PublicKey,
}

/// A string that is not a public key of minisign.
#[derive(Debug, thiserror::Error)]
#[error("{0:?} is not a public key of minisign: use the second line of minisign.pub")]
pub struct NotAKey(String);

/// Why a content has no valid signature of a trusted key. The fix is to sign it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SignatureError {
    /// There is no signature file.
    #[error("not signed: there is no {}", .0.display())]
    Missing(PathBuf),
    /// The signature file cannot be read, or is not a signature.
    #[error("has an invalid signature: {}: {message}", path.display())]
    Invalid {
        /// The signature file.
        path: PathBuf,
        /// Why it is invalid.
        message: String,
    },
    /// The key is not a trusted one.
    #[error("signed by a key that is not in plugins.trusted_keys")]
    OtherKey,
    /// The signature belongs to another content.
    #[error("changed after it was signed")]
    OtherContent,
}

/// Returns the path of the signature of a file.
#[must_use]
pub fn signature_path(signed: &Path) -> PathBuf {
    let mut path = OsString::from(signed);
    path.push(".minisig");
    path.into()
}

/// Returns the command that signs a file.
#[must_use]
pub fn sign_command(file: &Path) -> String {
    format!("minisign -S -m {}", file.display())
}

/// Returns the key that signed a content. `signed` is the path of the signed file, next to which the
/// signature file is. `read` passes the content in chunks to its argument.
pub(crate) fn signer<'a>(
    keys: &'a [TrustedKey],
    signed: &Path,
    read: impl Fn(&mut dyn FnMut(&[u8])) -> io::Result<()>,
) -> Result<&'a TrustedKey, SignatureError> {
    let path = signature_path(signed);
    let invalid =
        |error: &dyn fmt::Display| SignatureError::Invalid { path: path.clone(), message: error.to_string() };
    let text = match read_signature(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(SignatureError::Missing(path)),
        text => text.map_err(|error| invalid(&error))?,
    };
    let signature = Signature::decode(&text).map_err(|error| invalid(&error))?;
    for key in keys {
        let mut verifier = match key.key.verify_stream(&signature) {
            Ok(verifier) => verifier,
            Err(Error::UnexpectedKeyId) => continue,
            Err(Error::UnsupportedLegacyMode) => {
                return Err(invalid(
                    &"it has the legacy format: sign without -l, with minisign 0.11 or newer",
                ));
            }
            Err(error) => return Err(invalid(&error)),
        };
        read(&mut |chunk| verifier.update(chunk)).map_err(|error| invalid(&error))?;
        return verifier.finalize().map(|()| key).map_err(|_error| SignatureError::OtherContent);
    }
    Err(SignatureError::OtherKey)
}

fn read_signature(path: &Path) -> io::Result<String> {
    // With this flag, opening a FIFO does not wait for a writer.
    let nonblocking = i32::try_from(OFlags::NONBLOCK.bits()).unwrap_or_default();
    let file = fs::OpenOptions::new().read(true).custom_flags(nonblocking).open(path)?;
    let mut text = String::new();
    let bytes = file.take(SIGNATURE_BYTES_MAX + 1).read_to_string(&mut text)?;
    if u64::try_from(bytes).is_ok_and(|bytes| bytes > SIGNATURE_BYTES_MAX) {
        return Err(io::Error::other(format!("it has more than {SIGNATURE_BYTES_MAX} bytes")));
    }
    Ok(text)
}

impl TrustedKey {
    /// Whether the content of a signature file is a signature of these bytes by this key.
    #[must_use]
    pub fn has_signed(&self, bytes: &[u8], signature: &[u8]) -> bool {
        Signature::decode(&String::from_utf8_lossy(signature))
            .and_then(|it| self.key.verify(bytes, &it, false))
            .is_ok()
    }
}

impl FromStr for TrustedKey {
    type Err = NotAKey;

    fn from_str(text: &str) -> Result<Self, NotAKey> {
        let key = PublicKey::from_base64(text.trim()).map_err(|_error| NotAKey(text.to_owned()))?;
        Ok(Self { text: text.trim().to_owned(), key })
    }
}

impl<'de> Deserialize<'de> for TrustedKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

impl fmt::Display for TrustedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for TrustedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
