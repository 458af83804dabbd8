//! `[failure_detector]`: the failure detector between the daemons.

use std::{
    net::{IpAddr, SocketAddr},
    num::NonZeroU16,
    path::PathBuf,
};

use cluster_core::Reason;
use cluster_detector::PORTS;
use cluster_sdk::{
    ConfigDuration, Secret, SecretError,
    config::{OneOrMany, one_or_many},
};
use libcluster_engine::{
    DetectorOptions,
    limits::{PORT_DEFAULT, SECRETS_MAX, TIMEOUT_DEFAULT, TIMEOUT_MAX, TIMEOUT_MIN},
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::problems::Problems;

/// `[failure_detector]`: the daemons watch each other, and report a dead machine within about a second.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct FailureDetectorConfig {
    /// The detector's secret. Default: the top-level `secret`, or else the cookie in `$HOME/.erlang.cookie`.
    #[serde(deserialize_with = "one_or_many")]
    #[schemars(with = "OneOrMany<Secret>")]
    pub(crate) secret: Vec<Secret>,
    /// How long a node may be unreachable before it's `down`. A paused process gets 4 s more.
    pub(crate) timeout: ConfigDuration,
    /// Close the Erlang connection to a machine that stays unreachable this long after it's reported. A longer outage
    /// becomes a netsplit. Needs the Elixir and Erlang package. Default: never.
    pub(crate) disconnect_after: Option<ConfigDuration>,
    /// UDP and TCP port, the same on all nodes. If it's taken, one of the next 15 is used.
    pub(crate) port: NonZeroU16,
    /// IP address to listen on. Default: all.
    pub(crate) bind: Option<IpAddr>,
    /// `IP:PORT` where others reach this daemon behind NAT, announced as the `failure_detector` attribute. Default: the
    /// node's host and `port`.
    pub(crate) advertise: Option<SocketAddr>,
}

impl Default for FailureDetectorConfig {
    fn default() -> Self {
        Self {
            secret: Vec::new(),
            timeout: TIMEOUT_DEFAULT.into(),
            disconnect_after: None,
            port: PORT_DEFAULT,
            bind: None,
            advertise: None,
        }
    }
}

impl FailureDetectorConfig {
    /// Returns the options for the engine, except for `disconnect_after`, which needs a parent process.
    pub(crate) fn options(&self) -> DetectorOptions {
        DetectorOptions {
            secrets: if self.secret.is_empty() { vec![default_cookie()] } else { self.secret.clone() },
            timeout: self.timeout.get(),
            port: self.port,
            bind: self.bind,
            advertise: self.advertise,
            disconnect_after: None,
        }
    }

    /// Reads the secrets. If there are several, an error says which one it's about.
    pub(crate) fn secrets(&self) -> Result<Vec<String>, Reason> {
        let help = if self.secret.is_empty() {
            "set `secret` in [failure_detector]; without it, the Erlang cookie in ~/.erlang.cookie is used"
        } else {
            "set the variable, or create the file with 'cluster-host keygen FILE' and give it to the user of the daemon"
        };

        let secrets = self.options().secrets;
        let mut values = Vec::new();
        for (number, secret) in (1..).zip(&secrets) {
            let value = secret.reveal_shared().map_err(|error| {
                let has_advice = matches!(error, SecretError::CarriageReturn(_));
                let reason = Reason::from_error(&error);
                let reason = if has_advice { reason } else { reason.with_help(help) };
                if secrets.len() > 1 { reason.context(format_args!("entry {number}")) } else { reason }
            });
            values.push(value?);
        }
        Ok(values)
    }

    /// Adds the errors that the types don't rule out.
    pub(super) fn validate(&self, errors: &mut Problems) {
        if self.secret.len() > SECRETS_MAX {
            let message = format!("has {} entries; write at most {SECRETS_MAX}", self.secret.len());
            errors.add("failure_detector.secret", message);
        }
        if !(TIMEOUT_MIN..=TIMEOUT_MAX).contains(&self.timeout.get()) {
            errors.add("failure_detector.timeout", format!("{} is not between 200ms and 10m", self.timeout));
        }
        if let Some(after) = self.disconnect_after
            && after.get() > TIMEOUT_MAX
        {
            errors.add("failure_detector.disconnect_after", format!("{after} is more than 10m"));
        }
        if self.port.checked_add(PORTS - 1).is_none() {
            let message =
                format!("must be at most {}, because the next ports may be used too", u16::MAX - PORTS + 1);
            errors.add("failure_detector.port", message);
        }
        if let Some(address) = self.advertise
            && (address.ip().is_unspecified() || address.port() == 0)
        {
            let message =
                format!("no other machine can reach {address}; write an address such as \"10.0.0.5:21000\"");
            errors.add("failure_detector.advertise", message);
        }
    }
}

/// Returns the Erlang cookie in its usual place.
pub(super) fn default_cookie() -> Secret {
    let home = PathBuf::from(std::env::var_os("HOME").unwrap_or_default());
    Secret::file(home.join(".erlang.cookie")).exact()
}
