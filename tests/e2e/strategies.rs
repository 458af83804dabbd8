//! Strategies in a running daemon. Those for epmd are in `connectors::erlang`, because they need Erlang nodes.

mod basic;
mod dns;
mod etcd;
mod gossip;
pub(crate) mod kubernetes;
mod postgres;
mod redis;
mod registry;
mod seeds;
