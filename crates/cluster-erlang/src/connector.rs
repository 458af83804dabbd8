//! The connector `erlang`. It asks the local BEAM node to open and close connections, which belong to that node.
//!
//! ```text
//! cluster-host == hidden connection ==> the local BEAM node == its own connections ==> other BEAM nodes
//! ```

mod config;
mod cookie;
mod doctor;
mod probe;
mod sidecar;

pub use self::{
    config::{DisconnectLive, ErlangConfig},
    sidecar::Erlang,
};
