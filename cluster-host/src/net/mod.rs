//! Addresses, listening sockets, TLS, and the credentials of clients.

mod access;
mod bearer_token;
#[cfg(feature = "cli")]
mod client_credentials;
mod credential_file;
mod interfaces;
mod listener;
mod neighbor_table;
mod socket;
#[cfg(feature = "tls")]
mod tls;
#[cfg(not(feature = "tls"))]
#[path = "tls_disabled.rs"]
mod tls;
#[cfg(feature = "tls")]
mod tls_client;
mod tls_config;

pub(crate) use cluster_core::{host_and_port, is_loopback_host, with_port};

#[cfg(feature = "cli")]
pub(crate) use self::client_credentials::CredentialFiles;
#[cfg(not(feature = "tls"))]
pub(crate) use self::tls::TlsClient;
#[cfg(feature = "tls")]
pub(crate) use self::tls_client::TlsClient;
pub(crate) use self::{
    access::Access,
    interfaces::{InterfaceAddress, local_hosts},
    listener::ListeningSocket,
    neighbor_table::neighbor_table_warning,
    socket::Socket,
    tls::Tls,
};
pub use self::{
    access::AccessConfig,
    credential_file::CredentialFileError,
    listener::{ListenAddress, ListenError, Listener},
    tls_config::TlsConfig,
};
