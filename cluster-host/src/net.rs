//! Addresses, listening sockets, TLS, and client credentials.

mod access;
mod bearer_token;
#[cfg(feature = "cli")]
mod client_credentials;
mod credential_file;
mod listener;
mod locality;
mod stream;
mod tls;
mod tls_config;

pub(crate) use cluster_core::{host_and_port, is_loopback_host, with_port};
pub(crate) use libcluster_engine::net::{
    ALL_INTERFACES, InterfaceAddress, Interfaces, announced_addresses, are_all_loopback, bind_udp_and_tcp,
    choose_address, is_absent, neighbor_table_warning, pod_address,
};

#[cfg(feature = "cli")]
pub(crate) use self::client_credentials::CredentialFiles;

pub(crate) use self::{
    access::Access, credential_file::FileId, listener::ListeningSocket, locality::Locality,
    stream::BoxedStream, tls::Tls,
};
pub use self::{
    access::AccessConfig,
    credential_file::CredentialFileError,
    listener::{ListenAddress, ListenError, Listener},
    tls_config::TlsConfig,
};
