//! The `erlang` connector's options.

use std::path::PathBuf;

use cluster_sdk::{ConfigError, LocalNode};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, de::Error as _};

use super::cookie::CookieSource;
use crate::{
    distribution::{dial::Dialer, tls::TlsConfig},
    epmd,
};

/// Connects nodes over Erlang distribution.
///
/// `cluster-host` attaches to the local BEAM node, `[node].name`, as a hidden node and asks it to open the
/// connections.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ErlangConfig {
    /// File with the cookie, reread for each connection. Default: `$HOME/.erlang.cookie`.
    #[schemars(extend("format" = "path"))]
    pub cookie_file: Option<PathBuf>,
    /// Variable with the cookie. Replaces `cookie_file`.
    pub cookie_env: Option<String>,
    /// epmd's port. Default: `$ERL_EPMD_PORT`, or 4369.
    #[serde(deserialize_with = "port")]
    pub epmd_port: Option<u16>,
    /// Port of all nodes when they run without epmd (`-start_epmd false -erl_epmd_port PORT`).
    #[serde(deserialize_with = "port")]
    pub port: Option<u16>,
    /// Whether to disconnect a running node once it's removed. "auto" does only if `prevent_overlapping_partitions` or
    /// `connect_all` is off. "never" even keeps dead machines connected.
    pub disconnect_live: DisconnectLive,
    /// TLS, for nodes with `-proto_dist inet_tls`.
    pub(crate) tls: Option<TlsConfig>,
}

/// Whether to disconnect nodes that are still running.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum DisconnectLive {
    /// Only if other connections can't be affected.
    #[default]
    Auto,
    /// Always.
    Always,
    /// Never.
    Never,
}

impl ErlangConfig {
    /// Returns where to read the cookie from.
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

    /// Returns the errors that deserialization can't catch.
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
