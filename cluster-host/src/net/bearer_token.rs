//! The API's token file, which is reread when it changes. If it becomes unusable, the API rejects all tokens.

use std::{
    fmt,
    path::{Path, PathBuf},
};

use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use subtle::{Choice, ConstantTimeEq as _};

use super::credential_file::{CredentialFileError, FileId, read_private};

/// How many tokens a file may hold. During a rotation, both the old and the new one are valid.
const TOKENS_MAX: usize = 8;
/// Minimum length of a token.
const TOKEN_BYTES_MIN: usize = 16;

/// A token file, and what was last read from it.
pub(crate) struct TokenFile {
    path: PathBuf,
    loaded: Mutex<LoadedTokens>,
}

struct LoadedTokens {
    file: Option<FileId>,
    tokens: Result<Vec<TokenHash>, CredentialFileError>,
}

/// A token's SHA-256. Comparing hashes takes the same time whatever the token.
type TokenHash = [u8; 32];

impl TokenFile {
    pub(crate) fn load(path: &Path) -> Result<Self, CredentialFileError> {
        let file = FileId::of(path);
        let tokens = read_hashes(path)?;
        Ok(Self { path: path.to_owned(), loaded: Mutex::new(LoadedTokens { file, tokens: Ok(tokens) }) })
    }

    /// Whether the file currently contains `token`.
    pub(crate) fn has(&self, token: &str) -> Result<bool, CredentialFileError> {
        let mut loaded = self.loaded.lock();
        let file = FileId::of(&self.path);
        if file.is_none() || loaded.file != file {
            let tokens = read_hashes(&self.path);
            if let Err(error) = &tokens
                && loaded.tokens.as_ref().err() != Some(error)
            {
                tracing::warn!(err = %error, "cannot read the API's tokens; all requests are rejected");
            }
            *loaded = LoadedTokens { file, tokens };
        }
        let received = hash(token.as_bytes());
        let tokens = loaded.tokens.as_ref().map_err(Clone::clone)?;
        // Compare against every token, so that the timing doesn't depend on the result.
        let is_one = tokens.iter().fold(Choice::from(0), |is_one, token| is_one | token.ct_eq(&received));
        Ok(is_one.into())
    }
}

impl fmt::Debug for TokenFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenFile").field("path", &self.path).finish_non_exhaustive()
    }
}

fn hash(bytes: &[u8]) -> TokenHash {
    Sha256::digest(bytes).into()
}

fn read_hashes(path: &Path) -> Result<Vec<TokenHash>, CredentialFileError> {
    Ok(read_tokens(path)?.iter().map(|token| hash(token.as_bytes())).collect())
}

/// Returns a file's tokens, of which there is at least one. Clients send the first.
pub(super) fn read_tokens(path: &Path) -> Result<Vec<String>, CredentialFileError> {
    let wrong = |why: &str| CredentialFileError::new(path, why);
    let bytes = read_private(path)?;
    let text = str::from_utf8(&bytes).map_err(|_error| wrong("is not UTF-8"))?;
    let tokens: Vec<&str> = text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    let is_token =
        |token: &&str| token.len() >= TOKEN_BYTES_MIN && token.bytes().all(|byte| byte.is_ascii_graphic());
    if tokens.is_empty() {
        Err(wrong("contains no token; create one with: openssl rand -hex 32"))
    } else if tokens.len() > TOKENS_MAX {
        Err(wrong(&format!("contains {} tokens; the maximum is {TOKENS_MAX}", tokens.len())))
    } else if tokens.iter().any(|token| token.starts_with("${") && token.ends_with('}')) {
        Err(wrong("contains an unexpanded variable such as ${NAME}; put the token itself there"))
    } else if !tokens.iter().all(is_token) {
        Err(wrong(&format!(
            "contains an invalid token; use at least {TOKEN_BYTES_MIN} ASCII characters without spaces"
        )))
    } else {
        Ok(tokens.into_iter().map(str::to_owned).collect())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn an_unexpanded_variable_is_no_token() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        writeln!(file, "0123456789abcdef").unwrap();
        read_tokens(file.path()).unwrap();

        writeln!(file, "${{TOKEN_FROM_A_TEMPLATE}}").unwrap();
        let error = read_tokens(file.path()).unwrap_err().to_string();
        assert!(error.contains("unexpanded variable"), "{error}");
    }
}
