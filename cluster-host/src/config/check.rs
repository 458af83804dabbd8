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
/// How many checks in a row must pass before a node gains a role. With fewer, it could gain one before the old holder has
/// given it up.
pub(crate) const ROLE_PASSES_MIN: u32 = 2;
const HEADERS_RESERVED: [HeaderName; 3] =
    [header::CONNECTION, header::CONTENT_LENGTH, header::TRANSFER_ENCODING];

/// The application's health check: one of `http`, `tcp`, `grpc` and `exec`. The node is `up` only while it passes.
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
    /// Address that must accept a connection, or `true` for the announced address.
    pub(crate) tcp: Option<FlagOrText>,
    /// Ask the announced address by gRPC's health protocol, without TLS: `true` for the whole server, or the name of
    /// a gRPC service.
    pub(crate) grpc: Option<FlagOrText>,
    /// Program and arguments, run without a shell. Exit code 0 passes.
    #[schemars(extend("format" = "command"))]
    pub(crate) exec: Option<Vec<String>>,
    /// Variables for `exec` to inherit, besides a hook's usual ones.
    pub(crate) pass_env: Vec<String>,
    /// Time between checks.
    pub(crate) interval: ConfigDuration,
    /// Time limit. Raise it for a busy application.
    pub(crate) timeout: ConfigDuration,
    /// Consecutive failures before the node is `down`. Default: two, or one refused connection.
    pub(crate) failure_threshold: Option<NonZeroU32>,
    /// Consecutive passes before a node that is `down` comes up. Raise it to keep a flapping instance out. Default:
    /// one. A role needs at least two.
    pub(crate) success_threshold: Option<NonZeroU32>,
}

/// An option that is either switched on or off, or given a value.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected true or a string")]
#[schemars(inline)]
pub(crate) enum FlagOrText {
    Flag(bool),
    Text(String),
}

impl Default for CheckConfig {
    fn default() -> Self {
        Self {
            http: None,
            headers: BTreeMap::new(),
            ca_file: None,
            tls_skip_verify: false,
            tcp: None,
            grpc: None,
            exec: None,
            pass_env: Vec::new(),
            interval: ConfigDuration::from_secs(1),
            timeout: ConfigDuration::from_secs(1),
            failure_threshold: None,
            success_threshold: None,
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

    pub(crate) fn is_tcp(&self) -> bool {
        self.tcp.as_ref().is_some_and(|tcp| *tcp != FlagOrText::Flag(false))
    }

    /// Returns the service that `grpc` asks about. An empty name stands for the whole server.
    pub(crate) fn grpc_service(&self) -> Option<&str> {
        match self.grpc.as_ref()? {
            FlagOrText::Flag(is_on) => is_on.then_some(""),
            FlagOrText::Text(service) => Some(service),
        }
    }

    /// Returns the host and port that the check connects to, given the node's announced address. An IPv6 address has no
    /// brackets.
    pub(crate) fn address(&self, announced: Option<&str>) -> Option<(String, u16)> {
        if let Some(url) = self.url() {
            return Some((url.host_str()?.trim_matches(['[', ']']).to_owned(), url.port_or_known_default()?));
        }
        let address = match &self.tcp {
            Some(FlagOrText::Text(address)) => address,
            _ if self.http.is_some() || self.exec.is_some() => return None,
            // Only a found service's check can have no kind at all.
            _ => announced?,
        };
        let (host, port) = host_and_port(address);
        Some((host.to_owned(), port?))
    }

    /// Returns the option that has the check connect to the announced address.
    fn announced_key(&self) -> Option<&'static str> {
        if self.tcp == Some(FlagOrText::Flag(true)) {
            return Some("tcp");
        }
        self.grpc_service().and(Some("grpc"))
    }

    /// Like [`Self::validate`], for a role's check.
    pub(super) fn validate_for_role(&self, announced: Option<&str>, errors: &mut Problems) {
        self.validate(announced, errors);
        if self.success_threshold.is_some_and(|passes| passes.get() < ROLE_PASSES_MIN) {
            errors.add_with_help(
                "success_threshold",
                "would let two nodes have the role during a failover",
                "write 2 or more",
            );
        }
    }

    /// Adds the errors that the types don't rule out, with keys relative to the check.
    pub(super) fn validate(&self, announced: Option<&str>, errors: &mut Problems) {
        let kinds = [self.http.is_some(), self.is_tcp(), self.grpc_service().is_some(), self.exec.is_some()];
        if kinds.into_iter().filter(|is_set| *is_set).count() != 1 {
            errors.add("", "set exactly one of `http`, `tcp`, `grpc` and `exec`");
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

        if let (Some(key), None) = (self.announced_key(), announced) {
            errors.add_with_help(key, "needs the announced address, but the node has no port", "set `port`");
        }
        if matches!(&self.tcp, Some(FlagOrText::Text(address)) if !has_port(address)) {
            errors.add("tcp", "is not `true` without quotes, or an address such as 127.0.0.1:8080");
        }
        // Consul's `grpc` is an address.
        if self.grpc_service().is_some_and(|service| service.contains(':')) {
            errors.add_with_help(
                "grpc",
                "is an address, but the check always goes to the announced one",
                "write `true`, or only the name of the gRPC service",
            );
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
