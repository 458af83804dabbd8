//! This machine's addresses, and sockets that behave like the failure detector's.

mod interfaces;
mod neighbor_table;
mod route;
mod socket;

pub use cluster_core::{host_and_port, is_loopback_host};

pub(crate) use self::neighbor_table::NeighborTable;
pub use self::{
    interfaces::{ALL_INTERFACES, InterfaceAddress, Interfaces},
    neighbor_table::neighbor_table_warning,
    route::{announced_addresses, are_all_loopback, choose_address, every_address, pod_address},
    socket::{BACKLOG, bind_socket, bind_udp_and_tcp, connection_limit, is_absent},
};
