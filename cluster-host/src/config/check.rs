//! `[node.check]`: the check of the local application. The terms are those of
//! [Kubernetes probes](https://kubernetes.io/docs/concepts/configuration/liveness-readiness-startup-probes/).

use std::{num::NonZeroU32, time::Duration};

use cluster_sdk::{ConfigDuration, config::ConfigError};
use hyper::Uri;
use schemars::JsonSchema;
use serde::Deserialize;

/// Shorter times would only cause load.
const TIME_MIN: Duration = Duration::from_millis(10);
const TIME_MAX: Duration = Duration::from_hours(1);

/// Check of the application, with one of `http`, `tcp` and `exec`. The node is `up` only while the check
/// passes, also at the other nodes.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct CheckConfig {
    /// URL for a GET request, such as `http://127.0.0.1:8080/health`. A status from 200 to 399 passes.
    pub http: Option<String>,
    /// Address that must accept a connection, such as "127.0.0.1:8080". A frozen process passes this check.
    pub tcp: Option<String>,
    /// Program with its arguments, without a shell. The exit code 0 passes.
    pub exec: Option<Vec<String>>,
    /// Environment variables of the daemon that `exec` receives, in addition to the usual ones such as
    /// `PATH`.
    pub pass_env: Vec<String>,
    /// Time between the starts of two checks.
    pub interval: ConfigDuration,
    /// Time after which a check has failed. Raise it if the application can be too busy to answer in time.
    pub timeout: ConfigDuration,
    /// Number of consecutive failures after which the node is `down`. One success makes it `up` again.
    pub failure_threshold: NonZeroU32,
}

impl Default for CheckConfig {
    fn default() -> Self {
        Self {
            http: None,
            tcp: None,
            exec: None,
            pass_env: Vec::new(),
            interval: ConfigDuration::from_secs(1),
            timeout: ConfigDuration::from_secs(1),
            failure_threshold: NonZeroU32::MIN.saturating_add(1),
        }
    }
}

impl CheckConfig {
    pub(super) fn errors(&self) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        let mut require = |holds: bool, path: &str, message: &str| {
            errors.extend((!holds).then(|| ConfigError::new(path, message)));
        };
        let kinds = [self.http.is_some(), self.tcp.is_some(), self.exec.is_some()];
        require(
            kinds.into_iter().filter(|is_set| *is_set).count() == 1,
            "",
            "set exactly one of `http`, `tcp` and `exec`",
        );
        require(
            self.http.as_deref().is_none_or(is_plain_url),
            "http",
            "is not a URL such as http://127.0.0.1:8080/health; for TLS or a password, use `exec` with curl",
        );
        require(self.tcp.as_deref().is_none_or(has_port), "tcp", "is not an address such as 127.0.0.1:8080");
        require(
            self.exec.as_ref().is_none_or(|words| !words.is_empty()),
            "exec",
            "is empty; write the program and its arguments",
        );
        require(self.exec.is_some() || self.pass_env.is_empty(), "pass_env", "has no effect without `exec`");
        for (path, time) in [("interval", self.interval), ("timeout", self.timeout)] {
            require((TIME_MIN..=TIME_MAX).contains(&time.get()), path, "must be between 10ms and 1h");
        }
        errors
    }
}

fn is_plain_url(text: &str) -> bool {
    let Ok(uri) = text.parse::<Uri>() else { return false };
    let is_valid =
        |authority: &str| Some(authority) == uri.host() || has_port(authority) && !authority.contains('@');
    uri.scheme_str() == Some("http") && uri.authority().is_some_and(|authority| is_valid(authority.as_str()))
}

fn has_port(text: &str) -> bool {
    let is_valid = |(host, port): (&str, &str)| {
        !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok_and(|port| port > 0)
    };
    text.rsplit_once(':').is_some_and(is_valid)
}
