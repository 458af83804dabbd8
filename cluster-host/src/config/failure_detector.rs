//! `[failure_detector]`: the failure detector between the daemons.

use std::{
    net::{IpAddr, SocketAddr},
    num::NonZeroU16,
    path::PathBuf,
    time::Duration,
};

use cluster_core::{Member, Reason};
use cluster_detector::{ADVERTISE_ATTRIBUTE, PORTS};
use cluster_sdk::{
    ConfigDuration, Secret,
    config::{OneOrMany, one_or_many},
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::problems::Problems;

/// Close to Serf's port, and below the ephemeral range that kernels use for outgoing connections.
const PORT_DEFAULT: NonZeroU16 = NonZeroU16::new(7950).unwrap();
/// Any lower, and a probe round would be shorter than ordinary scheduling delays.
const TIMEOUT_MIN: Duration = Duration::from_millis(200);
const TIMEOUT_MAX: Duration = Duration::from_mins(10);
/// Limited because every unreadable datagram is tried against every secret.
pub(super) const SECRETS_MAX: usize = 8;

/// `[failure_detector]`: the daemons watch each other, and report a dead machine within about a second.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct FailureDetectorConfig {
    /// Shared secret, re-read every 5 s. To rotate it, use a list: the first is used for sending, and all are
    /// accepted. Default: the top-level `secret`, or else the Erlang cookie in `$HOME/.erlang.cookie`.
    #[serde(deserialize_with = "one_or_many")]
    #[schemars(with = "OneOrMany<Secret>")]
    pub secret: Vec<Secret>,
    /// How long a node may be unreachable before it is `down`. Longer values ride out longer outages, but
    /// delay every report. Keep it above three round trips. A paused process gets 4 s more.
    pub timeout: ConfigDuration,
    /// Close the Erlang connection to a machine that is still unreachable this long after it was reported,
    /// such as "3s", so `nodedown` doesn't wait for Erlang's tick. A longer outage becomes a netsplit. Needs
    /// the Elixir and Erlang package, and all visible nodes must set it. Default: never.
    pub disconnect_after: Option<ConfigDuration>,
    /// UDP and TCP port, the same on all nodes. If it's taken, the daemon uses one of the next 15, so daemons
    /// can share a machine.
    pub port: NonZeroU16,
    /// IP address to listen on. Default: all.
    pub bind: Option<IpAddr>,
    /// Where other daemons reach this one if NAT changes the port, such as "10.0.0.5:21000" for a published
    /// container port. It becomes the node's `failure_detector` attribute. Default: the node's host and
    /// `port`.
    pub advertise: Option<SocketAddr>,
}

impl Default for FailureDetectorConfig {
    fn default() -> Self {
        Self {
            secret: Vec::new(),
            timeout: ConfigDuration::from_millis(800),
            disconnect_after: None,
            port: PORT_DEFAULT,
            bind: None,
            advertise: None,
        }
    }
}

impl FailureDetectorConfig {
    /// Reads the secrets.
    pub(crate) fn secrets(&self) -> Result<Vec<String>, Reason> {
        let cookie = [default_cookie()];
        let (sources, help) = match self.secret.as_slice() {
            [] => (
                cookie.as_slice(),
                "set `secret` in [failure_detector]; without it, the Erlang cookie is used",
            ),
            sources => (
                sources,
                "set the variable, or create the file with 'cluster-host keygen FILE' and give it to the user of the daemon",
            ),
        };
        let secrets: Result<_, _> = sources.iter().map(Secret::reveal).collect();
        secrets.map_err(|error| Reason::from_error(&error).with_help(help))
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
    Secret::file(home.join(".erlang.cookie"))
}

/// Returns the address in a member's `failure_detector` attribute.
pub(crate) fn advertised_address(member: &Member) -> Option<SocketAddr> {
    member.attributes.get(ADVERTISE_ATTRIBUTE)?.parse().ok()
}
