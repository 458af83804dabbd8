//! Addresses, listening sockets, TLS, and client credentials.

mod access;
mod bearer_token;
#[cfg(feature = "cli")]
mod client_credentials;
mod credential_file;
mod interfaces;
mod listener;
mod neighbor_table;
mod socket;
mod tls;
mod tls_client;
mod tls_config;

pub(crate) use cluster_core::{host_and_port, is_loopback_host, with_port};

#[cfg(feature = "cli")]
pub(crate) use self::client_credentials::CredentialFiles;

pub(crate) use self::{
    access::Access,
    credential_file::FileId,
    interfaces::{InterfaceAddress, ip_address, local_hosts},
    listener::ListeningSocket,
    neighbor_table::neighbor_table_warning,
    socket::{BoxedStream, bind_socket, bind_udp_and_tcp, is_absent},
    tls::Tls,
    tls_client::TlsClient,
};
pub use self::{
    access::AccessConfig,
    credential_file::CredentialFileError,
    listener::{ListenAddress, ListenError, Listener},
    tls_config::TlsConfig,
};
