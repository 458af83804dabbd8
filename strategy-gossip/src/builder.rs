//! Typed options for programs that link this crate.

use std::{net::Ipv4Addr, path::PathBuf, time::Duration};

use cluster_sdk::{Secret, typed_options};

/// Defines a builder with its own options, followed by the common ones.
macro_rules! gossip_builder {
    ($(#[$meta:meta])* pub struct $builder:ident for $config:ident => $name:literal { $($own:tt)* }) => {
        typed_options! {
            $(#[$meta])*
            pub struct $builder for $config => Strategy($name) in crate::plugin {
                $($own)*
                port: u16,
                if_addr: Ipv4Addr,
                multicast_if: Ipv4Addr,
                multicast_addr: [Ipv4Addr],
                multicast_ttl: u8,
                broadcast_only: bool,
                secret: [Secret],
                secret_is_hex: bool,
                max_new_node_names: u32,
                heartbeat_interval: Duration,
                heartbeat_timeout: Duration,
            }
        }
    };
}

gossip_builder! {
    /// The `authenticated_gossip` strategy with its options, for `libcluster`. See [`Config`](crate::Config).
    ///
    /// ```
    /// use cluster_sdk::Secret;
    /// use strategy_gossip::AuthenticatedGossipOptions;
    ///
    /// let strategy = AuthenticatedGossipOptions::new(Secret::env("CLUSTER_SECRET")).port(45_900);
    /// ```
    pub struct AuthenticatedGossipOptions for Config => "authenticated_gossip" {
        max_clock_skew: Duration,
    }
}

impl AuthenticatedGossipOptions {
    /// Finds the nodes that have the same secret.
    pub fn new(secret: Secret) -> Self {
        Self::empty().secret([secret])
    }

    /// Uses the Erlang cookie in this file as the secret, as libcluster nodes do by default.
    pub fn from_cookie_file(path: impl Into<PathBuf>) -> Self {
        Self(Self::empty().0.with("cookie_file", typed_options::path(path)))
    }

    /// Uses the Erlang cookie in this environment variable as the secret.
    pub fn from_cookie_env(name: impl Into<String>) -> Self {
        Self(Self::empty().0.with("cookie_env", name.into()))
    }
}

gossip_builder! {
    /// The `gossip` strategy with its options, for `libcluster`. See [`Config`](crate::Config).
    pub struct GossipOptions for Config => "gossip" {}
}

impl GossipOptions {
    /// Starts without a secret. A cluster refuses that, so set one with [`secret`](Self::secret), or use
    /// [`AuthenticatedGossipOptions`].
    pub fn new() -> Self {
        Self::empty()
    }
}

impl Default for GossipOptions {
    fn default() -> Self {
        Self::new()
    }
}
