//! The API's token file, which is reread when it changes. If it becomes unusable, the API rejects all tokens.

use std::{
    fmt,
    path::{Path, PathBuf},
};

use cluster_sdk::decode_text;
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use subtle::{Choice, ConstantTimeEq as _};

use super::credential_file::{CredentialFile, CredentialFileError, FileId};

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
    Ok(read_tokens(CredentialFile::new("api.token_file", path))?
        .iter()
        .map(|token| hash(token.as_bytes()))
        .collect())
}

/// Returns a file's tokens, of which there is at least one. Clients send the first.
pub(super) fn read_tokens(file: CredentialFile<'_>) -> Result<Vec<String>, CredentialFileError> {
    parse_tokens(&file.read_private()?).map_err(|why| file.error(why))
}

/// Parses one token per line. A word that begins with `#` starts a comment.
fn parse_tokens(bytes: &[u8]) -> Result<Vec<String>, String> {
    let text = decode_text(bytes).map_err(|error| error.to_string())?;

    let mut tokens = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let words = Vec::from_iter(line.split_whitespace().take_while(|word| !word.starts_with('#')));
        match words[..] {
            [] => {}
            [word] if word.starts_with("${") && word.ends_with('}') => {
                return Err(format!(
                    "line {number} is an unexpanded variable such as ${{NAME}}; put the token itself there"
                ));
            }
            [word] if is_token(word) => tokens.push(word.to_owned()),
            _ => {
                return Err(format!(
                    "line {number} is not a token; use at least {TOKEN_BYTES_MIN} ASCII characters without spaces, \
                     or begin a comment with #"
                ));
            }
        }
    }

    match tokens.len() {
        0 => Err("contains no token; create one with: openssl rand -hex 32".to_owned()),
        1..=TOKENS_MAX => Ok(tokens),
        count => Err(format!("contains {count} tokens; the maximum is {TOKENS_MAX}")),
    }
}

fn is_token(word: &str) -> bool {
    word.len() >= TOKEN_BYTES_MIN && word.bytes().all(|byte| byte.is_ascii_graphic())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_a_byte_order_mark_are_no_tokens() {
        let file = "\u{feff}# Prometheus\r\n 0123456789abcdef \r\n\r\n#revoked-0123456789\r\n0123456789#abcdef # CI\r\n";
        assert_eq!(parse_tokens(file.as_bytes()).unwrap(), ["0123456789abcdef", "0123456789#abcdef"]);
    }

    #[test]
    fn an_invalid_line_is_named_but_not_quoted() {
        for (line, problem) in [
            ("${hunter2_FROM_A_TEMPLATE}", "line 2 is an unexpanded variable"),
            ("hunter2", "line 2 is not a token"),
            ("Bearer hunter2-0123456789", "line 2 is not a token"),
        ] {
            let error = parse_tokens(format!("0123456789abcdef\n{line}\n").as_bytes()).unwrap_err();
            assert!(error.starts_with(problem) && !error.contains("hunter2"), "{error}");
        }
    }
}
