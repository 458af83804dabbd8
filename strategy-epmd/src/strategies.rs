//! Strategies that find Erlang nodes.
//!
//! ```text
//! epmd          names in the config
//! local_epmd    the epmd of this machine   --+
//! erlang_hosts  .hosts.erlang --> each epmd --+--> node_lister: visible nodes
//! ```

mod epmd;
mod erlang_hosts;
mod hidden_nodes;
mod hosts_file;
mod ignored_timeout;
mod local_epmd;
mod name_type;
mod node_lister;
mod shell_names;

pub use epmd::{Epmd, EpmdConfig};
pub use erlang_hosts::{ErlangHosts, ErlangHostsConfig};
pub use ignored_timeout::IgnoredTimeout;
pub use local_epmd::{LocalEpmd, LocalEpmdConfig};
