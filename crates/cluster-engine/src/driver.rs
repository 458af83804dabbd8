//! The failure detector's sockets and lookups.

pub(crate) mod lookups;
pub(crate) mod network;
pub(crate) mod paths;
pub(crate) mod socket;
pub(crate) mod streams;
