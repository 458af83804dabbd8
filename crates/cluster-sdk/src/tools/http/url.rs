//! `http` and `https` URLs that contain no password and keep their query secret.

use std::{fmt, str::FromStr};

/// How many characters of an invalid URL its error shows.
const SHOWN_CHARS_MAX: usize = 120;

/// Absolute `http` or `https` URL. Its text hides the values of the query, because they may be secrets.
///
/// ```
/// use cluster_sdk::http::Url;
/// let url: Url = "https://api.example:8443/v1/nodes?token=hunter2".parse()?;
/// assert_eq!(url.to_string(), "https://api.example:8443/v1/nodes?…");
/// assert_eq!(url.join("/v1/nodes?page=2")?, "https://api.example:8443/v1/nodes?page=2".parse()?);
/// # Ok::<(), cluster_sdk::http::UrlError>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Url {
    url: reqwest::Url,
    has_secret_path: bool,
}

/// The error returned when a string isn't a valid URL. The message never includes the password, path or query.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UrlError {
    /// The scheme is neither `http` nor `https`.
    #[error("{0:?} is not a valid URL: it must begin with http:// or https://")]
    Scheme(String),
    /// The URL contains a username or password.
    #[error("{0:?} contains a user or a password: set them in a header, authorization = {{ file = … }}")]
    Userinfo(String),
    /// The URL cannot be parsed.
    #[error("{0:?} is not a valid URL: {1}")]
    Malformed(String, String),
}

impl Url {
    /// Resolves a reference relative to this URL (RFC 3986, section 5). It can be an absolute URL, `/path`,
    /// `?query` or `path`.
    ///
    /// # Errors
    /// Returns a [`UrlError`] if the result isn't a valid URL.
    pub fn join(&self, reference: &str) -> Result<Self, UrlError> {
        let url = self.url.join(reference);
        let url = Self::try_new(url.map_err(|err| UrlError::Malformed(shown(reference), err.to_string()))?)?;
        Ok(Self { has_secret_path: self.has_secret_path, ..url })
    }

    /// Hides the path as well as the query. Webhook URLs often carry a token there.
    ///
    /// # Examples
    ///
    /// ```
    /// use cluster_sdk::http::Url;
    ///
    /// let url: Url = "https://chat.example/hooks/hunter2".parse()?;
    /// assert_eq!(url.with_secret_path().to_string(), "https://chat.example/…");
    /// # Ok::<(), cluster_sdk::http::UrlError>(())
    /// ```
    #[must_use]
    pub fn with_secret_path(self) -> Self {
        Self { has_secret_path: true, ..self }
    }

    fn try_new(mut url: reqwest::Url) -> Result<Self, UrlError> {
        if !matches!(url.scheme(), "http" | "https") {
            return Err(UrlError::Scheme(shown(url.as_str())));
        }
        if !url.username().is_empty() || url.password().is_some() {
            return Err(UrlError::Userinfo(shown(url.as_str())));
        }
        url.set_fragment(None);
        Ok(Self { url, has_secret_path: false })
    }

    /// Whether both URLs have the same origin (RFC 6454): scheme, host and port. If so, headers meant for one are safe
    /// to send to the other.
    ///
    /// # Examples
    ///
    /// ```
    /// use cluster_sdk::http::Url;
    ///
    /// let url: Url = "https://api.example/nodes".parse()?;
    /// assert!(url.is_same_origin(&"https://api.example:443/".parse()?));
    /// assert!(!url.is_same_origin(&"http://api.example/".parse()?));
    /// # Ok::<(), cluster_sdk::http::UrlError>(())
    /// ```
    #[must_use]
    pub fn is_same_origin(&self, other: &Self) -> bool {
        self.url.origin() == other.url.origin()
    }

    /// Adds a query parameter.
    #[must_use]
    pub fn with_query(mut self, key: &str, value: &str) -> Self {
        self.url.query_pairs_mut().append_pair(key, value);
        self
    }

    /// Sets a query parameter, replacing any existing values for that key.
    ///
    /// # Examples
    ///
    /// ```
    /// use cluster_sdk::http::Url;
    ///
    /// let url: Url = "https://api.example/nodes?page=1&zone=eu".parse()?;
    /// let second = url.clone().with_only_query("page", "2");
    /// assert_eq!(second, "https://api.example/nodes?zone=eu&page=2".parse()?);
    /// assert_eq!(url.with_query("page", "2"), "https://api.example/nodes?page=1&zone=eu&page=2".parse()?);
    /// # Ok::<(), cluster_sdk::http::UrlError>(())
    /// ```
    #[must_use]
    pub fn with_only_query(mut self, key: &str, value: &str) -> Self {
        let pairs: Vec<(String, String)> = self.url.query_pairs().into_owned().collect();
        let others = pairs.iter().filter(|(other, _)| other != key);
        self.url.query_pairs_mut().clear().extend_pairs(others).append_pair(key, value);
        self
    }

    /// Whether the scheme is `https`.
    #[must_use]
    pub fn is_https(&self) -> bool {
        self.url.scheme() == "https"
    }

    /// Returns the full URL, whose query may contain secrets.
    pub(super) fn as_str(&self) -> &str {
        self.url.as_str()
    }

    /// Returns the parts to redact from error messages, since some servers echo them in their response.
    pub(super) fn secrets(&self) -> impl Iterator<Item = &str> {
        let path = self.has_secret_path.then(|| self.url.path());
        path.into_iter().chain(self.url.query())
    }

    pub(super) fn to_reqwest(&self) -> reqwest::Url {
        self.url.clone()
    }
}

impl FromStr for Url {
    type Err = UrlError;

    fn from_str(text: &str) -> Result<Self, UrlError> {
        match reqwest::Url::parse(text) {
            Ok(url) => Self::try_new(url),
            Err(_) if !text.contains("://") => Err(UrlError::Scheme(shown(text))),
            Err(err) => Err(UrlError::Malformed(shown(text), err.to_string())),
        }
    }
}

impl TryFrom<&str> for Url {
    type Error = UrlError;
    fn try_from(text: &str) -> Result<Self, UrlError> {
        text.parse()
    }
}

impl TryFrom<&String> for Url {
    type Error = UrlError;
    fn try_from(text: &String) -> Result<Self, UrlError> {
        text.parse()
    }
}

impl TryFrom<String> for Url {
    type Error = UrlError;
    fn try_from(text: String) -> Result<Self, UrlError> {
        text.parse()
    }
}

impl From<&Self> for Url {
    fn from(url: &Self) -> Self {
        url.clone()
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = self.url.clone();
        shown.set_query(None);
        if self.has_secret_path {
            shown.set_path("");
            return write!(f, "{shown}…");
        }
        write!(f, "{shown}{}", if self.url.query().is_some() { "?…" } else { "" })
    }
}

impl fmt::Debug for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

crate::string_option!(Url, "pattern": "^https?://", "examples": ["http://127.0.0.1:8500/v1/nodes"]);

/// Returns just the scheme and host of an invalid URL. If there is an `@`, even the host could be part of a password.
fn shown(text: &str) -> String {
    let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
    let separator = if scheme.is_empty() { "" } else { "://" };
    let host = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let shown = match rest.contains('@') {
        true => format!("{scheme}{separator}…"),
        false if host == rest => text.to_owned(),
        false => format!("{scheme}{separator}{host}/…"),
    };
    shown.chars().take(SHOWN_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn errors_hide_passwords_paths_and_queries() {
        for (text, message) in [
            ("consul:8500/v1", r#""consul:8500/…" is not a valid URL: it must begin with http://"#),
            ("ftp://files/a", r#""ftp://files/…" is not a valid URL: it must begin with http://"#),
            ("http://", r#""http://" is not a valid URL: "#),
            ("http://:80/", r#""http://:80/…" is not a valid URL: "#),
            ("http://a b/", r#""http://a b/…" is not a valid URL: "#),
            ("https://me:hunter2@api/v1?token=hunter2", r#""https://…" contains a user or a password"#),
            ("me:hunter2@api/v1?token=hunter2", r#""…" is not a valid URL"#),
        ] {
            let err = text.parse::<Url>().unwrap_err().to_string();
            assert!(err.starts_with(message) && !err.contains("hunter2"), "{err}");
        }
    }

    #[test]
    fn query_parameters_are_escaped() {
        let url: Url = "http://api/nodes".parse().unwrap();
        let url = url.with_query("tag", "a&b=ü");
        assert_eq!(url.as_str(), "http://api/nodes?tag=a%26b%3D%C3%BC");
        assert_eq!(url.to_string(), "http://api/nodes?…");
        assert_eq!(url.with_only_query("tag", "c").as_str(), "http://api/nodes?tag=c");
    }

    proptest! {
        /// No text makes it panic, and a valid URL stays the same when it is parsed again.
        #[test]
        fn accepts_any_text(text in "(https?://)?\\PC{0,40}", reference in "\\PC{0,40}", key in "\\PC{0,8}") {
            if let Ok(url) = text.parse::<Url>() {
                prop_assert_eq!(&url, &url.as_str().parse().unwrap());
                drop(url.join(&reference));
                prop_assert!(url.clone().with_only_query(&key, &reference).is_same_origin(&url));
            }
        }
    }
}
