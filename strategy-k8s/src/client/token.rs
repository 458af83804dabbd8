//! The service account's token, which the kubelet rotates before it expires.

use std::path::PathBuf;

use cluster_sdk::{Reason, Secret};
use http::HeaderValue;
use parking_lot::Mutex;

/// The token file. It is reread for each request, which is only about once a minute.
#[derive(Debug)]
pub(crate) struct TokenFile {
    file: Secret,
    /// Last valid token. It is used while the file is missing or empty, as in the official clients.
    last: Mutex<Option<HeaderValue>>,
}

impl TokenFile {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self { file: Secret::file(path), last: Mutex::new(None) }
    }

    /// Returns the value of the `Authorization` header. Fails only if the file has never had a valid token.
    pub(crate) fn header(&self) -> Result<HeaderValue, Reason> {
        let mut last = self.last.lock();
        match self.read() {
            Ok(header) => Ok(last.insert(header).clone()),
            // The file may be in the middle of being replaced.
            Err(err) => last.clone().ok_or(err),
        }
    }

    fn read(&self) -> Result<HeaderValue, Reason> {
        let token = self
            .file
            .reveal()
            .map_err(|err| Reason::from_error(&err).context("the service account's token"))?;
        let mut header = HeaderValue::try_from(format!("Bearer {token}"))
            .map_err(|_error| "the service account's token contains a character that headers cannot have")?;
        header.set_sensitive(true);
        Ok(header)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// White space around the token is ignored. No error and no debug output contains the token.
    #[test]
    fn uses_a_new_token_immediately_and_the_last_one_while_there_is_none() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("token");
        let file = TokenFile::new(path.clone());
        assert!(file.header().unwrap_err().message().contains("No such file"));
        for wrong in ["", " \n", "s3cret\nof two lines"] {
            std::fs::write(&path, wrong).unwrap();
            let err = file.header().unwrap_err();
            assert!(
                err.message().starts_with("the service account's token")
                    && !err.to_string().contains("s3cret"),
                "{err}"
            );
        }
        std::fs::write(&path, "\u{feff}  s3cret-1\n").unwrap();
        assert_eq!(file.header().unwrap(), "Bearer s3cret-1");
        std::fs::write(&path, "s3cret-2").unwrap();
        assert_eq!(file.header().unwrap(), "Bearer s3cret-2");
        std::fs::remove_file(&path).unwrap();
        assert_eq!(file.header().unwrap(), "Bearer s3cret-2");
        assert!(!format!("{file:?}").contains("s3cret"));
        std::fs::write(&path, "").unwrap();
        assert_eq!(file.header().unwrap(), "Bearer s3cret-2");
    }
}
