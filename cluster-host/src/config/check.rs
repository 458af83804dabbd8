//! `[node.check]`: the local application's health check. The terminology follows [Kubernetes
//! probes](https://kubernetes.io/docs/concepts/configuration/liveness-readiness-startup-probes/).

use std::{
    collections::BTreeMap,
    num::{NonZeroU16, NonZeroU32},
    path::PathBuf,
    time::Duration,
};

use cluster_core::host_and_port;
use cluster_sdk::{ConfigDuration, Secret, config::key_path};
use hyper::header::{self, HeaderName};
use schemars::JsonSchema;
use serde::Deserialize;
use url::Url;

use super::problems::Problems;

/// Anything shorter would only add load.
const TIME_MIN: Duration = Duration::from_millis(10);
const TIME_MAX: Duration = Duration::from_hours(1);
const HEADERS_RESERVED: [HeaderName; 3] =
    [header::CONNECTION, header::CONTENT_LENGTH, header::TRANSFER_ENCODING];

/// The application's health check: one of `http`, `tcp` and `exec`. The node is `up` only while it passes.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct CheckConfig {
    /// URL to GET, or a path on the announced address. Status 200 to 399 passes.
    pub(crate) http: Option<String>,
    /// Headers for `http`, with values written like secrets. With `https`, the certificate must match any `host`
    /// header.
    pub(crate) headers: BTreeMap<String, Secret>,
    /// PEM file of CA certificates for `https`. Default: the system's.
    #[schemars(extend("format" = "path"))]
    pub(crate) ca_file: Option<PathBuf>,
    /// Accept any certificate.
    pub(crate) tls_skip_verify: bool,
    /// Address that must accept a connection.
    pub(crate) tcp: Option<String>,
    /// Program and arguments, run without a shell. Exit code 0 passes.
    #[schemars(extend("format" = "command"))]
    pub(crate) exec: Option<Vec<String>>,
    /// Variables for `exec` to inherit, besides a hook's usual ones.
    pub(crate) pass_env: Vec<String>,
    /// Time between checks.
    pub(crate) interval: ConfigDuration,
    /// Time limit. Raise it for a busy application.
    pub(crate) timeout: ConfigDuration,
    /// Consecutive failures before the node is `down`; one success restores it. Default: two, or one refused
    /// connection.
    pub(crate) failure_threshold: Option<NonZeroU32>,
}

impl Default for CheckConfig {
    fn default() -> Self {
        Self {
            http: None,
            headers: BTreeMap::new(),
            ca_file: None,
            tls_skip_verify: false,
            tcp: None,
            exec: None,
            pass_env: Vec::new(),
            interval: ConfigDuration::from_secs(1),
            timeout: ConfigDuration::from_secs(1),
            failure_threshold: None,
        }
    }
}

impl CheckConfig {
    /// Returns the URL in `http`, if it is valid.
    pub(crate) fn url(&self) -> Option<Url> {
        let text = self
            .http
            .as_deref()
            .filter(|text| text.contains("://") && !text.contains(char::is_whitespace))?;
        let url = Url::parse(text).ok()?;
        let has_password = !url.username().is_empty() || url.password().is_some();
        (matches!(url.scheme(), "http" | "https") && !has_password && url.port() != Some(0)).then_some(url)
    }

    /// Returns the port that `http` or `tcp` connects to.
    pub(super) fn port(&self) -> Option<u16> {
        self.url().and_then(|url| url.port_or_known_default()).or_else(|| host_and_port(self.tcp.as_ref()?).1)
    }

    /// Returns the host that `http` or `tcp` connects to. An IPv6 address has no brackets.
    pub(super) fn host(&self) -> Option<String> {
        match self.url() {
            Some(url) => Some(url.host_str()?.trim_matches(['[', ']']).to_owned()),
            None => Some(host_and_port(self.tcp.as_ref()?).0.to_owned()),
        }
    }

    /// Adds the errors that the types don't rule out, with keys relative to the check.
    pub(super) fn validate(&self, errors: &mut Problems) {
        let kinds = [self.http.is_some(), self.tcp.is_some(), self.exec.is_some()];
        if kinds.into_iter().filter(|is_set| *is_set).count() != 1 {
            errors.add("", "set exactly one of `http`, `tcp` and `exec`");
        }

        if self.http.is_none() && !self.headers.is_empty() {
            errors.add("headers", "has no effect without `http`");
        }
        match self.url() {
            None if self.http.is_some() => errors.add(
                "http",
                "is not a path such as /health, or a URL such as http://127.0.0.1:8080/health; write a password in `headers`",
            ),
            Some(url) if url.scheme() == "https" => {}
            _ => {
                let message = "has no effect without a URL with https://";
                if self.ca_file.is_some() {
                    errors.add("ca_file", message);
                }
                if self.tls_skip_verify {
                    errors.add("tls_skip_verify", message);
                }
            }
        }
        if self.ca_file.is_some() && self.tls_skip_verify {
            errors.add("ca_file", "has no effect with `tls_skip_verify`");
        }
        for name in self.headers.keys() {
            let path = key_path("headers", name);
            match name.parse::<HeaderName>() {
                Ok(name) if HEADERS_RESERVED.contains(&name) => {
                    errors.add(path, "is set by the check; remove it");
                }
                Ok(_) => {}
                Err(_) => {
                    errors.add(path, "has a name that is not valid; write each header as NAME = \"VALUE\"");
                }
            }
        }

        if !self.tcp.as_deref().is_none_or(has_port) {
            errors.add("tcp", "is not an address such as 127.0.0.1:8080");
        }
        if self.exec.as_ref().is_some_and(Vec::is_empty) {
            errors.add("exec", "is empty; write the program and its arguments");
        }
        if self.exec.is_none() && !self.pass_env.is_empty() {
            errors.add("pass_env", "has no effect without `exec`");
        }
        for (path, time) in [("interval", self.interval), ("timeout", self.timeout)] {
            if !(TIME_MIN..=TIME_MAX).contains(&time.get()) {
                errors.add(path, "must be between 10ms and 1h");
            }
        }
    }
}

fn has_port(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else { return false };
    !host.is_empty() && !host.contains('/') && port.parse::<NonZeroU16>().is_ok()
}
