//! Connectors, which connect the discovered nodes.

mod erlang;
mod outages;
mod stdio;
mod tcp_and_exec;
mod wireguard;
