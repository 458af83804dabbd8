//! Options of the strategies `gossip` and `authenticated_gossip`.

use std::{
    net::{IpAddr, Ipv4Addr},
    num::{NonZeroU16, NonZeroU32},
    path::PathBuf,
    time::Duration,
};

use cluster_sdk::{
    ConfigDuration, ConfigError, LocalNode, Secret, StrategyProperties,
    config::{OneOrMany, one_or_many},
    schemars::JsonSchema,
    serde::Deserialize,
};

use crate::record::record;

/// Maximum number of multicast groups, and of secrets.
const LIST_MAX: usize = 8;
/// The shortest `heartbeat_interval`. Anything faster would only add load.
const INTERVAL_MIN: Duration = Duration::from_millis(10);

/// Nodes find each other through UDP heartbeats.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Config {
    /// UDP port, the same for all nodes, even on one machine.
    pub port: NonZeroU16,
    /// Address to bind to. On Linux, a specific one receives no multicast or broadcast, so prefer `multicast_if`.
    pub if_addr: Ipv4Addr,
    /// Address of the interface for multicast, for machines with several networks or no default route. 127.0.0.1
    /// ignores other machines. Default: from `interface` in `[node]`, or the routing table.
    pub multicast_if: Option<Ipv4Addr>,
    /// Multicast groups, or the broadcast address. The defaults are libcluster's since and before 3.3.
    #[serde(deserialize_with = "one_or_many")]
    #[schemars(with = "OneOrMany<Ipv4Addr>")]
    pub multicast_addr: Vec<Ipv4Addr>,
    /// Multicast TTL: 1 keeps heartbeats on the local network, and 0 on this machine.
    pub multicast_ttl: u8,
    /// Broadcast to `multicast_addr`, such as "10.0.0.255", ignoring `multicast_if` and `multicast_ttl`.
    pub broadcast_only: bool,
    /// Shared secret, reread every 5 s. Of a list, the first sends and all are accepted. `authenticated_gossip`
    /// defaults to the daemon's `secret`, or else the Erlang cookie. `gossip` defaults to none, so anyone can add
    /// nodes.
    #[serde(deserialize_with = "one_or_many")]
    #[schemars(with = "OneOrMany<Secret>")]
    pub secret: Vec<Secret>,
    /// `secret` is hex, starting with `0x`, to match a binary libcluster secret.
    pub secret_is_hex: bool,
    /// File with the Erlang cookie, for `authenticated_gossip` without a `secret`. Default: `$HOME/.erlang.cookie`.
    #[schemars(extend("format" = "path"))]
    pub cookie_file: Option<PathBuf>,
    /// Variable with the Erlang cookie. Replaces `cookie_file`. Default: none.
    pub cookie_env: Option<String>,
    /// `authenticated_gossip` ignores heartbeats whose timestamp is off by more, unless both daemons run the failure
    /// detector.
    pub max_clock_skew: ConfigDuration,
    /// Distinct names to accept while the topology runs, since a BEAM node never frees one.
    pub max_new_node_names: NonZeroU32,
    /// Longest random wait between heartbeats. Above 100 members, or 2 with the failure detector, it grows to keep
    /// traffic constant.
    pub heartbeat_interval: ConfigDuration,
    /// Time without a heartbeat until a node is silent. It grows with the interval.
    pub heartbeat_timeout: ConfigDuration,
}

/// Which of the two strategies is running. They share their options.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StrategyKind {
    /// `gossip`
    Gossip,
    /// `authenticated_gossip`
    Authenticated,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            port: DEFAULT_PORT,
            if_addr: Ipv4Addr::UNSPECIFIED,
            multicast_if: None,
            multicast_addr: DEFAULT_GROUPS.into(),
            multicast_ttl: 1,
            broadcast_only: false,
            secret: Vec::new(),
            secret_is_hex: false,
            cookie_file: None,
            cookie_env: None,
            max_clock_skew: DEFAULT_CLOCK_SKEW,
            max_new_node_names: DEFAULT_NAMES,
            heartbeat_interval: ConfigDuration::from_secs(5),
            heartbeat_timeout: ConfigDuration::from_secs(30),
        }
    }
}

const DEFAULT_PORT: NonZeroU16 = NonZeroU16::new(45_892).unwrap();
const DEFAULT_NAMES: NonZeroU32 = NonZeroU32::new(100_000).unwrap();
const DEFAULT_CLOCK_SKEW: ConfigDuration = ConfigDuration::from_secs(30);
/// Default groups of libcluster: since version 3.3, and before.
pub(crate) const DEFAULT_GROUPS: [Ipv4Addr; 2] =
    [Ipv4Addr::new(233, 252, 1, 32), Ipv4Addr::new(230, 1, 1, 251)];

impl Config {
    /// Fills in the default that depends on the local node, so that multicast uses the node's own network.
    pub(crate) fn for_node(&self, local: &LocalNode) -> Self {
        let mut config = self.clone();
        if let Some(IpAddr::V4(address)) = local.interface
            && self.if_addr.is_unspecified()
            && !self.broadcast_only
        {
            config.multicast_if.get_or_insert(address);
        }
        config
    }

    pub(crate) fn properties(&self, kind: StrategyKind, local: &LocalNode) -> StrategyProperties {
        let mut properties = StrategyProperties::default();
        properties.is_peer_to_peer = true;
        properties.needs_secret = kind == StrategyKind::Authenticated;
        properties.is_loopback_only = self.is_loopback_only();
        properties.is_unauthenticated = self.secret.is_empty() && kind == StrategyKind::Gossip;
        if !self.secret.is_empty() || properties.is_unauthenticated {
            return properties;
        }

        properties.cookie_file = self.secrets(kind).first().and_then(Secret::path).map(PathBuf::from);
        properties.cookie_env.clone_from(&self.cookie_env);

        // A service that isn't written in Erlang has no reason to have a cookie.
        let has_named_cookie = self.cookie_file.is_some() || self.cookie_env.is_some();
        if !has_named_cookie && local.attributes.contains_key("service") {
            let warning = ConfigError::new("", "without `secret`, the key is the Erlang cookie of this user");
            let help =
                "create a file with 'cluster-host keygen FILE', and write secret = { file = \"FILE\" }";
            properties.warnings.push(warning.with_help(help));
        }
        properties
    }

    /// Returns the sources of the secrets: `secret`, or the Erlang cookie. Empty if datagrams are not
    /// protected.
    pub(crate) fn secrets(&self, kind: StrategyKind) -> Vec<Secret> {
        match kind {
            // libcluster hashes its secret as it is.
            StrategyKind::Gossip if !self.secret_is_hex => {
                self.secret.iter().cloned().map(Secret::exact).collect()
            }
            StrategyKind::Authenticated if self.secret.is_empty() => vec![self.cookie()],
            StrategyKind::Gossip | StrategyKind::Authenticated => self.secret.clone(),
        }
    }

    fn cookie(&self) -> Secret {
        let home = || PathBuf::from(std::env::var_os("HOME").unwrap_or_default()).join(".erlang.cookie");
        let cookie = match &self.cookie_env {
            Some(variable) => Secret::env(variable),
            None => Secret::file(self.cookie_file.clone().unwrap_or_else(home)),
        };
        cookie.exact()
    }

    /// Whether heartbeats are meant for this machine only.
    pub(crate) fn is_loopback_only(&self) -> bool {
        !self.broadcast_only && self.multicast_if.is_some_and(|it| it.is_loopback())
    }

    /// Returns the errors that deserialization can't catch.
    pub(crate) fn errors(&self, kind: StrategyKind, local: &LocalNode) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        let mut error = |path: &str, message: String| errors.push(ConfigError::new(path, message));
        let too_many = |count: usize| format!("has {count} entries; write at most {LIST_MAX}");

        if self.multicast_addr.is_empty() {
            error("multicast_addr", "is empty; write a multicast group such as \"233.252.1.32\"".to_owned());
        }
        if self.multicast_addr.len() > LIST_MAX {
            error("multicast_addr", too_many(self.multicast_addr.len()));
        }
        // Broadcasting rules out multicast groups, and multicasting rules out everything else.
        if let Some(group) =
            self.multicast_addr.iter().find(|group| group.is_multicast() == self.broadcast_only)
        {
            error(
                "multicast_addr",
                if self.broadcast_only {
                    format!(
                        "{group} is a multicast group; with broadcast_only, \
                         write a broadcast address such as \"255.255.255.255\""
                    )
                } else {
                    format!(
                        "{group} is not a multicast group (224.0.0.0 to 239.255.255.255); for a broadcast address, set \
                         broadcast_only = true; for the addresses of single nodes, use seeds"
                    )
                },
            );
        }

        if self.secret.len() > LIST_MAX {
            error("secret", too_many(self.secret.len()));
        }
        if self.secret_is_hex && self.secret.is_empty() {
            error("secret_is_hex", "has no effect without secret; set secret too".to_owned());
        }
        if let Some((option, message)) = self.cookie_error(kind) {
            error(option, message.to_owned());
        }

        let interval = self.heartbeat_interval;
        let timeout = self.heartbeat_timeout;
        if interval.get() < INTERVAL_MIN {
            error("heartbeat_interval", format!("{interval} is too short; write at least {INTERVAL_MIN:?}"));
        }
        if timeout.get() < interval.get().saturating_mul(2) {
            error(
                "heartbeat_timeout",
                format!(
                    "{timeout} is less than twice the heartbeat_interval of {interval}; with one lost heartbeat, \
                     a node would be silent"
                ),
            );
        }

        if let Err(too_large) = record(local) {
            error("", too_large.to_string());
        }
        errors
    }

    /// Returns why an option for the Erlang cookie has no effect.
    fn cookie_error(&self, kind: StrategyKind) -> Option<(&'static str, &'static str)> {
        let option = match (&self.cookie_file, &self.cookie_env) {
            (Some(_), Some(_)) => {
                return Some(("cookie_env", "has no effect together with cookie_file; remove one of them"));
            }
            (Some(_), None) => "cookie_file",
            (None, Some(_)) => "cookie_env",
            (None, None) => return None,
        };
        if kind == StrategyKind::Gossip {
            return Some((
                option,
                "has no effect with the strategy \"gossip\"; set strategy = \"authenticated_gossip\"",
            ));
        }
        (!self.secret.is_empty())
            .then_some((option, "has no effect together with secret; remove one of them"))
    }
}

#[cfg(test)]
mod tests;
