//! Puts secrets in headers, and redacts them from error messages.

use std::cmp::Reverse;

use cluster_types::Reason;
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderName, HeaderValue};

use super::error::{Failure, HttpErrorKind};
use crate::Secret;

/// The shortest secret that gets redacted. Anything shorter would match everywhere.
const REDACTED_BYTES_MIN: usize = 4;
/// The shortest piece of a secret that gets redacted by itself. Shorter ones are words such as `Bearer` or `nodes`.
const PIECE_BYTES_MIN: usize = 8;

/// The secrets that were sent with one request.
#[derive(Default)]
pub(super) struct SentSecrets(Vec<String>);

impl SentSecrets {
    #[cfg(test)]
    pub(super) fn of(secrets: &[&str]) -> Self {
        Self(secrets.iter().copied().map(str::to_owned).collect())
    }

    pub(super) fn add(&mut self, secrets: impl Iterator<Item = String>) {
        self.0.extend(secrets);
    }

    /// Replaces the secrets with `***` in text from the server, which may quote just the token in a header, path or query.
    pub(super) fn redact(&self, text: &str) -> String {
        let whole = self.0.iter().map(String::as_str).filter(|secret| secret.len() >= REDACTED_BYTES_MIN);
        let words = whole.clone().flat_map(str::split_whitespace);
        let pieces =
            words.clone().chain(words.flat_map(|word| word.split(['/', '&', '=', ';', ',', ':', '"'])));
        let mut secrets = Vec::from_iter(whole.chain(pieces.filter(|piece| piece.len() >= PIECE_BYTES_MIN)));

        // One may be a part of another, which would then only be half hidden.
        secrets.sort_by_key(|secret| Reverse(secret.len()));
        secrets.iter().fold(text.to_owned(), |text, secret| text.replace(secret, "***"))
    }

    /// Reads a secret, and sets a header to it.
    pub(super) fn set_header(
        &mut self,
        headers: &mut HeaderMap,
        name: &str,
        secret: &Secret,
    ) -> Result<(), Failure> {
        let value = self.header_value(&format!("header {name}"), "", secret)?;
        let name = HeaderName::from_bytes(name.as_bytes());
        headers.insert(name.map_err(|err| Failure::new(HttpErrorKind::Request, err.to_string()))?, value);
        Ok(())
    }

    /// Reads a token, and sets the `authorization` header to it.
    pub(super) fn set_bearer(&mut self, headers: &mut HeaderMap, token: &Secret) -> Result<(), Failure> {
        headers.insert(AUTHORIZATION, self.header_value("bearer", "Bearer ", token)?);
        Ok(())
    }

    /// Returns `prefix` followed by the secret. An error names `option`.
    fn header_value(&mut self, option: &str, prefix: &str, secret: &Secret) -> Result<HeaderValue, Failure> {
        let failure = |problem: Reason| Failure::new(HttpErrorKind::Request, problem.context(option));
        let text = secret.reveal().map_err(|err| failure(Reason::from_error(&err)))?;
        let value = HeaderValue::from_str(&format!("{prefix}{text}"));
        let mut value = value.map_err(|_invalid| {
            failure(
                format!("the value in {} contains a character that headers cannot have", secret.source())
                    .into(),
            )
        })?;
        // This keeps libraries from logging the value.
        value.set_sensitive(true);
        self.0.push(text);
        Ok(value)
    }
}
