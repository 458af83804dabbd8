//! Puts secrets in headers, and redacts them from error messages.

use reqwest::header::{HeaderMap, HeaderName, HeaderValue};

use super::error::{Failure, HttpErrorKind};
use crate::Secret;

/// The shortest secret that gets redacted. Anything shorter would match everywhere.
const REDACTED_BYTES_MIN: usize = 4;

/// The secrets that were sent with one request.
#[derive(Default)]
pub(super) struct SentSecrets(Vec<String>);

impl SentSecrets {
    #[cfg(test)]
    pub(super) fn of(secrets: &[&str]) -> Self {
        Self(secrets.iter().copied().map(str::to_owned).collect())
    }

    pub(super) fn add<'a>(&mut self, secrets: impl Iterator<Item = &'a str>) {
        self.0.extend(secrets.map(str::to_owned));
    }

    /// Replaces the secrets with `***` in text from the server.
    pub(super) fn redact(&self, text: &str) -> String {
        let long = self.0.iter().filter(|secret| secret.len() >= REDACTED_BYTES_MIN);
        long.fold(text.to_owned(), |text, secret| text.replace(secret.as_str(), "***"))
    }

    /// Reads a secret and sets a header to it, after a prefix such as `Bearer `.
    pub(super) fn set_header(
        &mut self,
        headers: &mut HeaderMap,
        name: &str,
        prefix: &str,
        secret: &Secret,
    ) -> Result<(), Failure> {
        let failure =
            |problem: String| Failure::new(HttpErrorKind::Request, format!("header {name}: {problem}"));
        let text = secret.reveal().map_err(|err| failure(err.to_string()))?;
        let value = HeaderValue::from_str(&format!("{prefix}{text}"));
        let mut value = value.map_err(|_invalid| {
            failure(format!("the value in {} contains a character that headers cannot have", secret.source()))
        })?;
        // This keeps libraries from logging the value.
        value.set_sensitive(true);
        self.0.push(text);

        let name = HeaderName::from_bytes(name.as_bytes());
        headers.insert(name.map_err(|err| Failure::new(HttpErrorKind::Request, err.to_string()))?, value);
        Ok(())
    }
}
