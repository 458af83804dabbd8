//! HTTP client options, as they appear in a config.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use reqwest::header::HeaderName;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::{ConfigDuration, ConfigError, Secret, tools::tls::TlsOptions};

/// Headers that the client sets itself.
const HEADERS_RESERVED: [&str; 8] = [
    "accept-encoding",
    "connection",
    "content-length",
    "expect",
    "host",
    "te",
    "transfer-encoding",
    "upgrade",
];
/// The allowed range for `timeout`.
const TIMEOUT_MIN: Duration = Duration::from_millis(10);
const TIMEOUT_MAX: Duration = Duration::from_secs(600);
/// The upper limit for `retries`.
const RETRIES_MAX: u32 = 10;
/// The upper limit for `body_bytes_max`.
const BODY_BYTES_LIMIT_MAX: u64 = 1 << 30;

/// HTTP client options, such as timeouts, retries and TLS.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct HttpOptions {
    /// Time limit per attempt, from the DNS lookup to the last byte. Default: "10s".
    pub timeout: ConfigDuration,
    /// Retries after a connection error, a timeout, a temporary status such as 429 or 503, or a truncated response.
    /// Default: 2, at most 10.
    pub retries: u32,
    /// Maximum response size in bytes. Default: 16 MiB.
    pub body_bytes_max: u64,
    /// Request headers. Each value is a string, `{ file = PATH }` or `{ env = NAME }`, and is never logged.
    /// Files are re-read for each request.
    pub headers: BTreeMap<String, Secret>,
    /// Token to send as `authorization: Bearer TOKEN`.
    pub bearer: Option<Secret>,
    /// PEM file of CA certificates. Changes apply without a restart. Default: the system's.
    #[schemars(extend("format" = "path"))]
    pub ca_file: Option<PathBuf>,
    /// PEM client certificate, with intermediates.
    #[schemars(extend("format" = "path"))]
    pub client_cert: Option<PathBuf>,
    /// PEM private key for `client_cert`.
    #[schemars(extend("format" = "path"))]
    pub client_key: Option<PathBuf>,
    /// Unix socket to use instead of the URL's host or a proxy.
    #[schemars(extend("format" = "path"))]
    pub unix_socket: Option<PathBuf>,
}

impl Default for HttpOptions {
    fn default() -> Self {
        Self {
            timeout: ConfigDuration::from_secs(10),
            retries: 2,
            body_bytes_max: 16 << 20,
            headers: BTreeMap::new(),
            bearer: None,
            ca_file: None,
            client_cert: None,
            client_key: None,
            unix_socket: None,
        }
    }
}

impl HttpOptions {
    pub(super) fn tls(&self) -> TlsOptions {
        TlsOptions {
            ca_file: self.ca_file.clone(),
            client_cert: self.client_cert.clone(),
            client_key: self.client_key.clone(),
        }
    }

    /// Validates the options, returning errors whose paths name the offending fields.
    ///
    /// # Examples
    ///
    /// ```
    /// use cluster_sdk::http::HttpOptions;
    ///
    /// let mut options = HttpOptions::default();
    /// assert!(options.errors().is_empty());
    /// options.client_cert = Some("client.pem".into());
    /// options.retries = 100;
    /// let errors = options.errors();
    /// let paths: Vec<_> = errors.iter().map(|error| error.path.as_str()).collect();
    /// assert_eq!(paths, ["retries", "client_key"]);
    /// ```
    #[must_use]
    pub fn errors(&self) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        let mut error = |path: &str, message: &str| errors.push(ConfigError::new(path, message));
        if !(TIMEOUT_MIN..=TIMEOUT_MAX).contains(&self.timeout.get()) {
            let timeout = self.timeout;
            error("timeout", &format!("{timeout} is not between {TIMEOUT_MIN:?} and {TIMEOUT_MAX:?}"));
        }
        if self.retries > RETRIES_MAX {
            error("retries", &format!("{} is more than {RETRIES_MAX}", self.retries));
        }
        if !(1..=BODY_BYTES_LIMIT_MAX).contains(&self.body_bytes_max) {
            let max = self.body_bytes_max;
            error("body_bytes_max", &format!("{max} is not between 1 and {BODY_BYTES_LIMIT_MAX}"));
        }
        for name in self.headers.keys() {
            let path = crate::options::config::key_path("headers", name);
            match HeaderName::from_bytes(name.as_bytes()) {
                Err(_) => error(&path, "has a name that is not valid; write each header as NAME = \"VALUE\""),
                Ok(name) if HEADERS_RESERVED.contains(&name.as_str()) => {
                    error(&path, "is set by the client");
                }
                Ok(name) if name == "authorization" && self.bearer.is_some() => {
                    error(&path, "is set by bearer: remove one of them");
                }
                Ok(_) => {}
            }
        }
        match (&self.client_cert, &self.client_key) {
            (Some(_), None) => error("client_key", "is required with client_cert"),
            (None, Some(_)) => error("client_cert", "is required with client_key"),
            _ => {}
        }
        errors
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::options::config;

    #[track_caller]
    fn check(options: serde_json::Value, expected: &[&str]) {
        let found = match config::parse::<HttpOptions>(options) {
            Ok(options) => options.errors(),
            Err(errors) => errors,
        };
        let found: Vec<_> = found.iter().map(ToString::to_string).collect();
        let is_alike = found.len() == expected.len()
            && found.iter().zip(expected).all(|(found, expected)| found.starts_with(expected));
        assert!(is_alike, "{found:#?}");
    }

    #[test]
    fn errors_name_the_option() {
        check(json!({}), &[]);
        check(json!({ "timeout": "1s", "retries": 0, "headers": { "X-Token": { "env": "TOKEN" } } }), &[]);
        check(
            json!({ "timeout": 0, "retries": 11, "body_bytes_max": 0 }),
            &[
                "timeout: 0s is not between",
                "retries: 11 is more than 10",
                "body_bytes_max: 0 is not between 1",
            ],
        );
        check(
            json!({ "headers": { "a b": "c", "Host": "d", "Authorization": "e" }, "bearer": "f" }),
            &[
                "headers.Authorization: is set by bearer",
                "headers.Host: is set by the client",
                r#"headers: has a name that is not valid; write each header as NAME = "VALUE""#,
            ],
        );
        check(json!({ "client_cert": "/c" }), &["client_key: is required"]);
        check(json!({ "client_key": "/k" }), &["client_cert: is required"]);
        check(json!({ "time_out": "1s" }), &["time_out: unknown key; did you mean `timeout`?"]);
    }
}
