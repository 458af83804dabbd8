//! `http` and `https` URLs that contain no password, and keep their path and query secret.

use std::{fmt, str::FromStr};

/// What an error has in place of the URL. Any part of an invalid one may belong to a password.
const HIDDEN: &str = "…";

/// Absolute `http` or `https` URL. Its text hides the path and the query, because either may contain a token.
///
/// ```
/// use cluster_sdk::http::Url;
/// let url: Url = "https://api.example:8443/v1/nodes?token=hunter2".parse()?;
/// assert_eq!(url.to_string(), "https://api.example:8443/…");
/// assert_eq!(url.join("/v1/nodes?page=2")?, "https://api.example:8443/v1/nodes?page=2".parse()?);
/// # Ok::<(), cluster_sdk::http::UrlError>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Url {
    url: reqwest::Url,
}

/// The error returned when a string isn't a valid URL. It contains no part of the string: the first field is always `…`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UrlError {
    /// The scheme is neither `http` nor `https`.
    #[error("the URL must begin with http:// or https://")]
    Scheme(String),
    /// The URL contains a username or password.
    #[error("the URL contains a user or a password: set them in a header, authorization = {{ file = … }}")]
    Userinfo(String),
    /// The URL cannot be parsed.
    #[error("the URL is not valid: {1}")]
    Malformed(String, String),
}

impl Url {
    /// Resolves a reference relative to this URL (RFC 3986, section 5). It can be an absolute URL, `/path`,
    /// `?query` or `path`.
    ///
    /// # Errors
    /// Returns a [`UrlError`] if the result isn't a valid URL.
    pub fn join(&self, reference: &str) -> Result<Self, UrlError> {
        Self::try_new(self.url.join(reference).map_err(malformed)?)
    }

    fn try_new(mut url: reqwest::Url) -> Result<Self, UrlError> {
        if !matches!(url.scheme(), "http" | "https") {
            return Err(UrlError::Scheme(HIDDEN.to_owned()));
        }
        if !url.username().is_empty() || url.password().is_some() {
            return Err(UrlError::Userinfo(HIDDEN.to_owned()));
        }
        url.set_fragment(None);
        Ok(Self { url })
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

    /// Whether the server is on this machine's loopback interface.
    pub(super) fn is_loopback(&self) -> bool {
        self.url.host_str().is_some_and(|host| cluster_types::is_loopback_host(host.trim_matches(['[', ']'])))
    }

    /// Returns the full URL, whose path and query may contain secrets.
    pub(super) fn as_str(&self) -> &str {
        self.url.as_str()
    }

    /// Returns the parts to redact from error messages, since some servers echo them in their response.
    pub(super) fn secrets(&self) -> impl Iterator<Item = String> {
        let as_sent = [self.url.path()].into_iter().chain(self.url.query()).map(str::to_owned);
        as_sent.chain(self.url.query_pairs().map(|(name, value)| format!("{name}={value}")))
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
            Err(_) if !text.contains("://") => Err(UrlError::Scheme(HIDDEN.to_owned())),
            Err(err) => Err(malformed(err)),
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
        let has_more = self.url.path() != "/" || self.url.query().is_some();
        write!(f, "{}/{}", self.url.origin().ascii_serialization(), if has_more { HIDDEN } else { "" })
    }
}

impl fmt::Debug for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

crate::string_option!(Url, "pattern": "^https?://", "examples": ["http://127.0.0.1:8500/v1/nodes"]);

fn malformed(cause: impl fmt::Display) -> UrlError {
    UrlError::Malformed(HIDDEN.to_owned(), cause.to_string())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn errors_quote_no_part_of_the_url() {
        for (text, message) in [
            ("hunter2", "must begin with http://"),
            ("hunter2:8500/v1", "must begin with http://"),
            ("ftp://hunter2/a", "must begin with http://"),
            ("http://hunter2 b/", "is not valid: "),
            ("http://me:hunter2/x@api/", "is not valid: invalid port"),
            ("https://me:hunter2@api/v1?token=hunter2", "contains a user or a password"),
        ] {
            let err = text.parse::<Url>().unwrap_err();
            assert!(err.to_string().contains(message), "{err}");
            assert!(!format!("{err} {err:?}").contains("hunter2"), "{err:?}");
        }
    }

    #[test]
    fn query_parameters_are_escaped() {
        let url: Url = "http://api/nodes".parse().unwrap();
        let url = url.with_query("tag", "a&b=ü");
        assert_eq!(url.as_str(), "http://api/nodes?tag=a%26b%3D%C3%BC");
        assert_eq!(url.to_string(), "http://api/…");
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
