//! Options of the strategy.

use std::{path::PathBuf, time::Duration};

use cluster_sdk::{
    ConfigDuration, ConfigError, Reason, Result, Secret,
    anyhow::Context as _,
    schemars::JsonSchema,
    serde::Deserialize,
    tls::{TlsOptions, Verification},
};
use tokio_postgres::config::{self, LoadBalanceHosts, TargetSessionAttrs};

use crate::table::TableName;

/// Time limit for a TCP connection to one host, so that there is time for the next one.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const HEARTBEAT_INTERVAL_MIN: Duration = Duration::from_millis(100);
const HEARTBEAT_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// Options of the `postgres` strategy. The nodes meet in a table of a PostgreSQL database. If the database fails, no
/// member changes.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(crate = "cluster_sdk::serde", deny_unknown_fields)]
#[schemars(crate = "cluster_sdk::schemars")]
#[non_exhaustive]
pub struct PostgresConfig {
    /// Connection string, for example `"postgres://app@db.internal/app"`, `{ env = "DATABASE_URL" }` or `{ file = PATH }`.
    /// It may name several hosts, separated by commas: the strategy uses one that accepts writes. Required.
    pub url: Secret,
    /// Password: a string, `{ file = PATH }` or `{ env = NAME }`. Default: the password in `url`. A file is read for each
    /// connection.
    pub password: Option<Secret>,
    /// Use of TLS, as in `psql`: "disable", "prefer", "require", "verify-ca" or "verify-full". Only "verify-full" verifies
    /// the name of the server. Default: the `sslmode` in `url`, or "prefer".
    pub sslmode: Option<SslMode>,
    /// PEM file with the CA certificates for the server. Default: those of the system.
    pub ca_file: Option<PathBuf>,
    /// PEM file with the client certificate and its intermediate certificates.
    pub client_cert: Option<PathBuf>,
    /// PEM file with the private key of `client_cert`.
    pub client_key: Option<PathBuf>,
    /// Table for the entries, optionally with its schema. The strategy creates the table if it does not exist. Default:
    /// `"cluster_nodes"`.
    #[serde(default)]
    pub table: TableName,
    /// Name of the cluster in the table. Only nodes with the same name find each other there. Default: `cluster` of the
    /// daemon.
    pub cluster: Option<String>,
    /// Time between two heartbeats of a node. A killed node is down after at most six intervals and 5 s. Use the same value
    /// for all nodes. Default: "3s".
    #[serde(default = "heartbeat_interval")]
    pub heartbeat_interval: ConfigDuration,
    /// Also find nodes that use `libcluster_postgres` with this `channel_name`, and be found by them. Its default there is
    /// the cookie of the nodes, with `_` in place of characters that are not letters or digits.
    pub channel_name: Option<String>,
}

/// Use of TLS, as in the `sslmode` of `psql`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(crate = "cluster_sdk::serde", rename_all = "kebab-case")]
#[schemars(crate = "cluster_sdk::schemars")]
pub enum SslMode {
    /// No TLS.
    Disable,
    /// TLS if the server supports it. The certificate is not verified.
    Prefer,
    /// TLS. The certificate is verified only if `ca_file` is set.
    Require,
    /// TLS with a certificate of a known CA.
    VerifyCa,
    /// TLS with a certificate of a known CA for the name of the server.
    VerifyFull,
}

/// Settings for one connection.
#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) config: tokio_postgres::Config,
    pub(crate) tls: TlsOptions,
}

fn heartbeat_interval() -> ConfigDuration {
    ConfigDuration::from_secs(3)
}

impl PostgresConfig {
    pub(crate) fn errors(&self) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        let interval = self.heartbeat_interval.get();
        if !(HEARTBEAT_INTERVAL_MIN..=HEARTBEAT_INTERVAL_MAX).contains(&interval) {
            errors.push(ConfigError::new("heartbeat_interval", "must be between 100ms and 60s"));
        }
        if self.client_cert.is_some() != self.client_key.is_some() {
            errors.push(ConfigError::new(
                "client_cert",
                "requires client_key, and client_key requires client_cert",
            ));
        }
        errors
    }

    /// Reads the secrets, and returns the settings for one connection.
    pub(crate) fn settings(&self) -> Result<Settings> {
        let url = self.url.reveal().context("reading url")?;
        let (url, in_url) = split_sslmode(&url);
        let in_url = in_url.map(|mode| {
            SslMode::from_name(mode).ok_or_else(|| {
                Reason::new(format!("url: sslmode {mode:?} is not known")).with_help("see the option sslmode")
            })
        });
        let mode = self.sslmode.or(in_url.transpose()?).unwrap_or(SslMode::Prefer);
        let mut config: tokio_postgres::Config = url.parse().context("url")?;
        if let Some(password) = &self.password {
            config.password(password.reveal().context("reading password")?);
        }
        if config.get_application_name().is_none() {
            config.application_name("cluster-host");
        }
        config.connect_timeout(CONNECT_TIMEOUT).ssl_mode(mode.negotiation());
        if config.get_hosts().len() > 1 {
            // In a random order, because a frozen host takes all the time of an attempt.
            config.target_session_attrs(TargetSessionAttrs::ReadWrite);
            config.load_balance_hosts(LoadBalanceHosts::Random);
        }
        let tls = TlsOptions {
            ca_file: self.ca_file.clone(),
            client_cert: self.client_cert.clone(),
            client_key: self.client_key.clone(),
            verification: mode.verification(self.ca_file.is_some()),
        };
        Ok(Settings { config, tls })
    }
}

impl SslMode {
    fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "disable" => Self::Disable,
            "allow" | "prefer" => Self::Prefer,
            "require" => Self::Require,
            "verify-ca" => Self::VerifyCa,
            "verify-full" => Self::VerifyFull,
            _ => return None,
        })
    }

    fn negotiation(self) -> config::SslMode {
        match self {
            Self::Disable => config::SslMode::Disable,
            Self::Prefer => config::SslMode::Prefer,
            Self::Require | Self::VerifyCa | Self::VerifyFull => config::SslMode::Require,
        }
    }

    /// As in `psql`, "require" with a CA is "verify-ca".
    fn verification(self, has_ca: bool) -> Verification {
        match self {
            Self::VerifyFull => Verification::Full,
            Self::VerifyCa => Verification::Authority,
            Self::Require if has_ca => Verification::Authority,
            Self::Disable | Self::Prefer | Self::Require => Verification::None,
        }
    }
}

/// Takes `sslmode` out of a URL, because the client library does not know all of its values.
fn split_sslmode(url: &str) -> (String, Option<&str>) {
    let Some((base, query)) = url.split_once('?') else { return (url.to_owned(), None) };
    let (modes, others): (Vec<_>, Vec<_>) = query.split('&').partition(|part| part.starts_with("sslmode="));
    let mode = modes.last().and_then(|part| part.strip_prefix("sslmode="));
    (format!("{base}?{}", others.join("&")).trim_end_matches('?').to_owned(), mode)
}

#[cfg(test)]
mod tests {
    use cluster_sdk::serde_json::{self, json};
    use tokio_postgres::config::Host;

    use super::*;

    fn settings(config: serde_json::Value) -> Settings {
        serde_json::from_value::<PostgresConfig>(config).unwrap().settings().unwrap()
    }

    #[test]
    fn sslmode_is_that_of_the_option_or_of_the_url() {
        for (url, option, negotiation, verification) in [
            ("postgres://a@h/d", None, config::SslMode::Prefer, Verification::None),
            ("postgres://a@h/d?sslmode=verify-full", None, config::SslMode::Require, Verification::Full),
            (
                "postgres://a@h/d?sslmode=verify-full",
                Some("disable"),
                config::SslMode::Disable,
                Verification::None,
            ),
            ("postgres://a@h/d?sslmode=verify-ca", None, config::SslMode::Require, Verification::Authority),
            ("host=h user=a", Some("require"), config::SslMode::Require, Verification::None),
        ] {
            let Settings { config, tls } = settings(json!({ "url": url, "sslmode": option }));
            assert_eq!(
                (config.get_ssl_mode(), tls.verification),
                (negotiation, verification),
                "{url} {option:?}"
            );
        }
    }

    #[test]
    fn several_hosts_and_a_separate_password() {
        let url = "postgres://app:old@db1,db2:6432/shop?sslmode=require&application_name=x";
        let Settings { config, .. } = settings(json!({ "url": url, "password": "new" }));
        assert_eq!(config.get_hosts(), [Host::Tcp("db1".into()), Host::Tcp("db2".into())]);
        assert_eq!(config.get_password(), Some(b"new".as_slice()));
        assert_eq!((config.get_dbname(), config.get_application_name()), (Some("shop"), Some("x")));
        assert_eq!(config.get_target_session_attrs(), TargetSessionAttrs::ReadWrite);
    }
}
