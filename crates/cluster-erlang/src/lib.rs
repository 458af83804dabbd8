#![doc = include_str!("../README.md")]

mod byte_reader;
mod connector;
mod distribution;
mod epmd;
#[cfg(fuzzing)]
pub mod fuzz;
mod small_file;

pub use self::{
    connector::{DisconnectLive, Erlang, ErlangConfig},
    distribution::{dial::is_long, visibility::is_hidden},
    epmd::{EpmdClient, EpmdError, EpmdMessageError, NodeAddress, NodeEntry, NodeKind, default_port},
    small_file::read_small_file,
};
