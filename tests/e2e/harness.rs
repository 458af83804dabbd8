//! Helpers of all end-to-end tests: daemons, clients, networks and servers. `tests/support` has those that the crates
//! also use.

pub(crate) mod browser;
pub(crate) mod c_plugin;
pub(crate) mod clients;
pub(crate) mod contract;
pub(crate) mod dns;
pub(crate) mod doctor;
pub(crate) mod feed;
pub(crate) mod host;
pub(crate) mod kind;
pub(crate) mod lab;
pub(crate) mod lan;
pub(crate) mod recipe;
pub(crate) mod relay;
pub(crate) mod released;
pub(crate) mod tools;

pub(crate) use test_support::{beam, epmd, knot, postgres};
