//! Options of the connector `erlang`.

use std::path::PathBuf;

use cluster_sdk::{ConfigError, LocalNode};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, de::Error as _};

use super::cookie::CookieSource;
use crate::{
    dist::{dial::Dialer, tls::TlsConfig},
    epmd,
};

/// Options of the connector `erlang`, which connects Erlang nodes with the Erlang distribution.
///
/// The local BEAM node opens the connections. `cluster-host` attaches to it as a hidden node, and requests them.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ErlangConfig {
    /// File with the cookie of the cluster. A line break at its end is ignored. The file is read again for
    /// each connection. Default `$HOME/.erlang.cookie`.
    pub cookie_file: Option<PathBuf>,
    /// Environment variable with the cookie, for example `RELEASE_COOKIE`. It replaces `cookie_file`.
    pub cookie_env: Option<String>,
    /// Port of epmd on all machines. Default: the environment variable `ERL_EPMD_PORT`, otherwise 4369.
    #[serde(deserialize_with = "port")]
    pub epmd_port: Option<u16>,
    /// Port of all nodes if they run without epmd (`-start_epmd false -erl_epmd_port PORT`).
    #[serde(deserialize_with = "port")]
    pub port: Option<u16>,
    /// Whether to disconnect a node that still runs, but is no longer reported by any strategy:
    /// "auto", "always" or "never". With "auto", the node is disconnected only if this cannot affect other
    /// connections. Since OTP 25, `prevent_overlapping_partitions` answers the loss of one connection to a
    /// running node by closing all others. Default "auto".
    pub disconnect_live: DisconnectLive,
    /// TLS for the Erlang distribution (`-proto_dist inet_tls`). Without this option, connections are not
    /// encrypted.
    pub(crate) tls: Option<TlsConfig>,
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
        if self.cookie_file.is_some() && self.cookie_env.is_some() {
            let message = "has no effect together with cookie_file; remove one of them";
            errors.push(ConfigError::new("cookie_env", message));
        }
        if local.name.is_none() {
            let message = "needs the name of the local BEAM node; set [node].name, or without a BEAM node, set \
                           connect = \"none\"";
            errors.push(ConfigError::new("", message));
        }

        let tls = self.tls.iter().flat_map(TlsConfig::validate);
        errors.extend(tls.map(|error| error.within("tls")));
        errors
    }
}

fn port<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u16>, D::Error> {
    match u16::deserialize(deserializer)? {
        0 => Err(D::Error::custom("is not a port from 1 to 65535")),
        port => Ok(Some(port)),
    }
}
