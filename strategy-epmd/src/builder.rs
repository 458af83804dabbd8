//! Typed options for programs that link this crate.

use std::{path::PathBuf, time::Duration};

use cluster_sdk::{
    typed_options,
    typed_options::{OptionTable, path},
};

use crate::DisconnectLive;

typed_options! {
    /// The `epmd` strategy with its options, for `libcluster`. See [`EpmdConfig`](crate::EpmdConfig).
    ///
    /// ```
    /// let strategy = strategy_epmd::EpmdOptions::new(["app@10.0.0.5", "app@10.0.0.6"]);
    /// ```
    pub struct EpmdOptions for EpmdConfig => Strategy("epmd") in crate::plugin {
        hosts: [String],
    }
}

impl EpmdOptions {
    /// Reports the nodes with these names.
    pub fn new(hosts: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self::empty().hosts(hosts)
    }
}

typed_options! {
    /// The `local_epmd` strategy with its options, for `libcluster`. See [`LocalEpmdConfig`](crate::LocalEpmdConfig).
    pub struct LocalEpmdOptions for LocalEpmdConfig => Strategy("local_epmd") in crate::plugin {
        polling_interval: Duration,
        epmd_port: u16,
        host: String,
    }
}

impl LocalEpmdOptions {
    /// Starts with the default options.
    pub fn new() -> Self {
        Self::empty()
    }
}

impl Default for LocalEpmdOptions {
    fn default() -> Self {
        Self::new()
    }
}

typed_options! {
    /// The `erlang_hosts` strategy with its options, for `libcluster`. See
    /// [`ErlangHostsConfig`](crate::ErlangHostsConfig).
    pub struct ErlangHostsOptions for ErlangHostsConfig => Strategy("erlang_hosts") in crate::plugin {
        file: PathBuf,
        polling_interval: Duration,
        epmd_port: u16,
    }
}

impl ErlangHostsOptions {
    /// Starts with the default options.
    pub fn new() -> Self {
        Self::empty()
    }
}

impl Default for ErlangHostsOptions {
    fn default() -> Self {
        Self::new()
    }
}

typed_options! {
    /// The `erlang` connector with its options, for `libcluster`. See [`ErlangConfig`](crate::ErlangConfig).
    pub struct ErlangOptions for ErlangConfig => Connector("erlang") in crate::plugin {
        cookie_file: PathBuf,
        cookie_env: String,
        epmd_port: u16,
        port: u16,
        disconnect_live: DisconnectLive,
    }
}

impl ErlangOptions {
    /// Starts with the default options.
    pub fn new() -> Self {
        Self::empty()
    }

    /// Uses TLS, for nodes that run with `-proto_dist inet_tls`.
    pub fn tls(self, tls: ErlangTlsOptions) -> Self {
        Self(self.0.with("tls", tls.0))
    }
}

impl Default for ErlangOptions {
    fn default() -> Self {
        Self::new()
    }
}

/// TLS settings for [`ErlangOptions::tls`], named as in the nodes' `ssl_dist_optfile`. All files are PEM.
#[derive(Debug, Clone)]
#[must_use]
pub struct ErlangTlsOptions(OptionTable);

impl ErlangTlsOptions {
    /// Accepts nodes whose certificates come from a CA in this file.
    pub fn verify_peer(cacertfile: impl Into<PathBuf>) -> Self {
        Self(OptionTable::default().with("cacertfile", path(cacertfile)))
    }

    /// Accepts any certificate, which lets an attacker on the network impersonate a node.
    pub fn verify_none() -> Self {
        Self(OptionTable::default().with("verify", "verify_none"))
    }

    /// Sets the client certificate, followed by any intermediates.
    pub fn certfile(self, certfile: impl Into<PathBuf>) -> Self {
        Self(self.0.with("certfile", path(certfile)))
    }

    /// Sets the certificate's private key, if it isn't in the same file.
    pub fn keyfile(self, keyfile: impl Into<PathBuf>) -> Self {
        Self(self.0.with("keyfile", path(keyfile)))
    }

    /// Expects this name in each node's certificate, instead of the node's host.
    pub fn server_name_indication(self, name: impl Into<String>) -> Self {
        Self(self.0.with("server_name_indication", name.into()))
    }

    /// Turns the name check off, so any node with a trusted certificate can impersonate another.
    pub fn any_server_name(self) -> Self {
        Self(self.0.with("server_name_indication", false))
    }
}
