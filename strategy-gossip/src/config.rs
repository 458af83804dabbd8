//! Options of the strategies `gossip` and `authenticated_gossip`.

use std::{
    net::Ipv4Addr,
    num::{NonZeroU16, NonZeroU32},
    path::PathBuf,
    time::Duration,
};

use cluster_sdk::{
    Allow, ConfigDuration, ConfigError, LocalNode, Secret,
    config::{OneOrMany, one_or_many},
    schemars::JsonSchema,
    serde::Deserialize,
};

use crate::record::record;

/// Maximum number of multicast groups, and of secrets.
const LIST_MAX: usize = 8;
/// Minimum of `heartbeat_interval`. Shorter intervals would only cause load.
const INTERVAL_MIN: Duration = Duration::from_millis(10);

/// Options of the strategies `gossip` and `authenticated_gossip`. The names are those of libcluster, so that
/// a configuration can be copied. If a default or a meaning is different, the description of the option
/// contains this.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(crate = "cluster_sdk::serde", default, deny_unknown_fields)]
#[schemars(crate = "cluster_sdk::schemars")]
pub struct Config {
    /// UDP port to receive at and to send to. All nodes of a cluster use the same port, and several nodes on
    /// one machine share it. Default 45892, as in libcluster.
    pub port: NonZeroU16,
    /// Address to bind to. On Linux, a socket that is bound to one address receives no multicast and no
    /// broadcast, so you rarely want this option. To choose an interface, set `multicast_if`.
    /// Default 0.0.0.0.
    pub if_addr: Ipv4Addr,
    /// Address of the interface that sends and receives multicast, for example "10.0.0.5". It is needed on
    /// machines with several networks or without a default route. With 127.0.0.1, heartbeats of other
    /// machines are ignored.
    /// Default: the interface of the routing table.
    pub multicast_if: Option<Ipv4Addr>,
    /// Multicast group that heartbeats are sent to and received from, or a list of groups. With
    /// `broadcast_only`: the broadcast address. Default ["233.252.1.32", "230.1.1.251"]: the defaults of
    /// libcluster since version 3.3 and before.
    #[serde(deserialize_with = "one_or_many")]
    #[schemars(with = "OneOrMany<Ipv4Addr>")]
    pub multicast_addr: Vec<Ipv4Addr>,
    /// Number of routers that a multicast heartbeat may pass. 1 limits heartbeats to the local network, and 0
    /// to this machine. Default 1, as in libcluster.
    pub multicast_ttl: u8,
    /// Whether to send to the broadcast address in `multicast_addr`, for example "10.0.0.255", instead of
    /// multicast groups. `multicast_if` and `multicast_ttl` have no effect then. Default false, as in
    /// libcluster.
    pub broadcast_only: bool,
    /// Secret of the cluster: a string, { file = "/run/secrets/gossip" } or { env = "SECRET" }. Nodes with
    /// different secrets ignore each other. The secret is read again every 5 s. To replace it without losing
    /// a member, write a list: the first secret protects sent heartbeats, and all of them are accepted.
    /// Default of `authenticated_gossip`: the `secret` of the daemon, or else the Erlang cookie.
    /// Default of `gossip`: none, so that any machine
    /// on the network can add nodes.
    #[serde(deserialize_with = "one_or_many")]
    #[schemars(with = "OneOrMany<Secret>")]
    pub secret: Vec<Secret>,
    /// Whether `secret` is written as `0x` and two hexadecimal digits for each byte. Set it if nodes with
    /// libcluster have a secret that is not text. Default false. Not in libcluster.
    pub secret_is_hex: bool,
    /// File with the Erlang cookie, for `authenticated_gossip` without a `secret`. Write the same as for the
    /// connector `erlang`. Default `$HOME/.erlang.cookie`.
    pub cookie_file: Option<PathBuf>,
    /// Environment variable with the Erlang cookie, for `authenticated_gossip` without a `secret`. It
    /// replaces `cookie_file`. Default: none.
    pub cookie_env: Option<String>,
    /// Maximum difference from the clock of another node, for `authenticated_gossip`. Heartbeats with an older or
    /// newer timestamp are ignored. If both daemons run the failure detector, their clocks may differ by any amount.
    /// Default 30s, as in libcluster.
    pub max_clock_skew: ConfigDuration,
    /// Seeds: addresses or DNS names of other daemons, for example "10.0.0.5" or "seed.example:7950". Use them on
    /// networks without multicast, such as most clouds. Seeds need the failure detector, and use only its port. One
    /// running seed is enough to join, because the daemon learns the other members from it. Default: none. Not in
    /// libcluster.
    pub unicast: Vec<String>,
    /// Networks, for example "10.0.0.0/8", or single addresses. All nodes outside of them are ignored, and so
    /// are nodes whose name has no IP address as host. Default: every node is accepted. Not in libcluster.
    pub allow: Option<Vec<String>>,
    /// Number of different node names that are accepted while the topology runs. A BEAM node never frees the
    /// memory of a name, so this limits the effect of invented names. Default 100000; in libcluster 10000.
    pub max_new_node_names: NonZeroU32,
    /// Longest time between two heartbeats. Each next one is sent after a random part of it. With more than
    /// 100 members, heartbeats become rarer, so that their total number stays the same. With the failure
    /// detector, this begins at 2 members. Default 5s, as in libcluster.
    pub heartbeat_interval: ConfigDuration,
    /// Time without a heartbeat after which a node is silent. With `connect = "none"` it is then `down`. It
    /// grows with the time between heartbeats. Default 30s. libcluster has no such time.
    pub heartbeat_timeout: ConfigDuration,
}

/// Strategy that uses the options.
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
            unicast: Vec::new(),
            allow: None,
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
    /// Whether a machine without a route for multicast is misconfigured.
    pub(crate) fn needs_multicast(&self) -> bool {
        self.unicast.is_empty() || self.multicast_if.is_some()
    }

    /// Returns the sources of the secrets: `secret`, or the Erlang cookie. Empty if datagrams are not
    /// protected.
    pub(crate) fn secrets(&self, kind: StrategyKind) -> Vec<Secret> {
        if kind == StrategyKind::Gossip || !self.secret.is_empty() {
            return self.secret.clone();
        }
        let home = || PathBuf::from(std::env::var_os("HOME").unwrap_or_default()).join(".erlang.cookie");
        vec![match &self.cookie_env {
            Some(variable) => Secret::env(variable),
            None => Secret::file(self.cookie_file.clone().unwrap_or_else(home)),
        }]
    }

    /// Whether heartbeats are meant for this machine only.
    pub(crate) fn is_loopback_only(&self) -> bool {
        !self.broadcast_only && self.multicast_if.is_some_and(|it| it.is_loopback())
    }

    /// Returns the accepted networks. [`Config::errors`] has already refused invalid ones.
    pub(crate) fn allow(&self) -> Allow {
        Allow::try_new(self.allow.as_deref()).unwrap_or_default()
    }

    /// Returns all errors that the types do not exclude.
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
                         broadcast_only = true; write the addresses of single nodes into unicast"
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
        if let Err(invalid) = Allow::try_new(self.allow.as_deref()) {
            error("allow", invalid.to_string());
        }
        let (interval, timeout) = (self.heartbeat_interval, self.heartbeat_timeout);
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
