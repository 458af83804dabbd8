//! Options of the connector `erlang`.

use std::{fmt, path::PathBuf, str::FromStr, time::Duration};

use cluster_sdk::{ConfigDuration, ConfigError, LocalNode, NodeName};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, de::Error as _};

use super::cookie::CookieSource;
use crate::{
    dist::{dial::Dialer, tls::TlsConfig},
    epmd,
};

/// Minimum of `net_ticktime`. With a shorter time, a busy machine appears dead.
const NET_TICKTIME_MIN: Duration = Duration::from_secs(4);

/// Options of the connector `erlang`, which connects Erlang nodes with the Erlang distribution.
///
/// With `mode = "sidecar"`, the local BEAM node opens the connections: `cluster-host` connects to it as a
/// hidden node, and requests them. With `mode = "standalone"`, `cluster-host` is itself a hidden Erlang node.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ErlangConfig {
    /// Program that opens the connections. "sidecar": the local BEAM node, at the request of `cluster-host`.
    /// "standalone": `cluster-host` itself, as the node `[node].name`. BEAM nodes are then connected with
    /// `cluster-host`, not with each other. Default "sidecar".
    pub mode: Mode,
    /// Name of the local BEAM node (sidecar). "auto" uses the only visible node that is registered at the
    /// local epmd. Default: `[node].name`.
    #[schemars(with = "Option<String>")]
    pub node: Option<NodeChoice>,
    /// File with the cookie of the cluster. A line break at its end is ignored. The file is read again for
    /// each connection. Default `$HOME/.erlang.cookie`.
    pub cookie_file: Option<PathBuf>,
    /// Environment variable with the cookie, for example `RELEASE_COOKIE`. It replaces `cookie_file`.
    pub cookie_env: Option<String>,
    /// Port of epmd on all machines. Default: the environment variable `ERL_EPMD_PORT`, otherwise 4369.
    #[serde(deserialize_with = "port")]
    pub epmd_port: Option<u16>,
    /// Port of all nodes if they run without epmd (`-start_epmd false -erl_epmd_port PORT`). With `mode =
    /// "standalone"`, `cluster-host` listens at this port too.
    #[serde(deserialize_with = "port")]
    pub port: Option<u16>,
    /// Whether to disconnect a node that still runs, but is no longer reported by any strategy (sidecar):
    /// "auto", "always" or "never". With "auto", the node is disconnected only if this cannot affect other
    /// connections. Since OTP 25, `prevent_overlapping_partitions` answers the loss of one connection to a
    /// running node by closing all others. Default "auto".
    pub disconnect_live: DisconnectLive,
    /// Behaviour when `cluster-host` stops (sidecar). "keep": the connections of the BEAM node stay. "leave":
    /// the node leaves the cluster with `global:disconnect/0`. Default "keep".
    pub on_stop: OnStop,
    /// Time without any byte after which a node closes a connection (standalone); `cluster-host` waits a
    /// quarter longer. All nodes should have the same value. Default "60s", at least "4s". With
    /// `mode = "sidecar"`, the value of the BEAM node is used.
    pub net_ticktime: ConfigDuration,
    /// Address at which `cluster-host` accepts connections (standalone). The port is `port`, or any free one.
    /// Default: the host part of its name if that is an IP address, otherwise all addresses.
    #[schemars(with = "Option<String>")]
    pub listen: Option<std::net::IpAddr>,
    /// TLS for the Erlang distribution (`-proto_dist inet_tls`). Without this option, connections are not
    /// encrypted.
    pub(crate) tls: Option<TlsConfig>,
}

/// Program that opens the connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// Local BEAM node.
    #[default]
    Sidecar,
    /// `cluster-host` itself.
    Standalone,
}

/// Whether to disconnect nodes that still run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum DisconnectLive {
    /// Only if this cannot affect other connections.
    #[default]
    Auto,
    /// Always.
    Always,
    /// Never.
    Never,
}

/// Behaviour of the local BEAM node when `cluster-host` stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum OnStop {
    /// The node stays in the cluster.
    #[default]
    Keep,
    /// The node leaves the cluster.
    Leave,
}

/// Choice of the local BEAM node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeChoice {
    /// Only visible node at the local epmd.
    Auto,
    /// Node with this name.
    Name(NodeName),
}

impl ErlangConfig {
    /// Returns the source of the cookie.
    pub(crate) fn cookie(&self) -> CookieSource {
        match (&self.cookie_file, &self.cookie_env) {
            (Some(file), _) => CookieSource::File(file.clone()),
            (None, Some(variable)) => CookieSource::Variable(variable.clone()),
            (None, None) => CookieSource::Home,
        }
    }

    /// Returns the settings for connections to nodes.
    pub(crate) fn dialer(&self) -> Dialer {
        let epmd_port = self.epmd_port.unwrap_or_else(epmd::default_port);
        Dialer { epmd_port, port: self.port, tls: self.tls.clone() }
    }

    /// Returns all errors that the types do not exclude.
    pub(crate) fn errors(&self, local: &LocalNode) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        let mut error = |path: &str, message: &str| errors.push(ConfigError::new(path, message));
        if self.cookie_file.is_some() && self.cookie_env.is_some() {
            error("cookie_env", "has no effect together with cookie_file; remove one of them");
        }
        match self.mode {
            Mode::Sidecar if self.node.is_none() && local.name.is_none() => error(
                "node",
                "is required; set [node].name to the name of the local BEAM node, or node to \"name@host\" or \"auto\"; \
                 without a BEAM node, set connect = \"none\"",
            ),
            Mode::Sidecar => {
                if let (Some(NodeChoice::Name(node)), Some(name)) = (&self.node, &local.name)
                    && node != name
                {
                    error("node", &format!("differs from [node].name, which is {name}; remove one of them"));
                }
            }
            Mode::Standalone => {
                if local.name.is_none() {
                    error("mode", "\"standalone\" requires [node].name");
                }
                if self.node.is_some() {
                    error("node", "has no effect if mode is \"standalone\"; remove it");
                }
            }
        }
        if self.net_ticktime.get() < NET_TICKTIME_MIN {
            error("net_ticktime", &format!("is too short; write at least {NET_TICKTIME_MIN:?}"));
        }
        let tls = self.tls.iter().flat_map(|tls| match self.mode {
            Mode::Sidecar => tls.validate(),
            Mode::Standalone => tls.validate_to_accept(),
        });
        errors.extend(tls.map(|error| error.within("tls")));
        errors
    }
}

impl Default for ErlangConfig {
    fn default() -> Self {
        Self {
            mode: Mode::default(),
            node: None,
            cookie_file: None,
            cookie_env: None,
            epmd_port: None,
            port: None,
            disconnect_live: DisconnectLive::default(),
            on_stop: OnStop::default(),
            net_ticktime: ConfigDuration::from_secs(60),
            listen: None,
            tls: None,
        }
    }
}

impl FromStr for NodeChoice {
    type Err = cluster_sdk::NameError;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == "auto" { Ok(Self::Auto) } else { text.parse().map(Self::Name) }
    }
}

impl fmt::Display for NodeChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Auto => f.write_str("auto"),
            Self::Name(name) => write!(f, "{name}"),
        }
    }
}

impl<'de> Deserialize<'de> for NodeChoice {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

fn port<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u16>, D::Error> {
    match u16::deserialize(deserializer)? {
        0 => Err(D::Error::custom("is not a port from 1 to 65535")),
        port => Ok(Some(port)),
    }
}
