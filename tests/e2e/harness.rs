//! Helpers of all end-to-end tests: daemons, clients, networks and servers. `tests/support` has those that the crates
//! also use.

pub(crate) mod beam;
pub(crate) mod browser;
pub(crate) mod c_plugin;
pub(crate) mod clients;
pub(crate) mod contract;
pub(crate) mod dns;
pub(crate) mod doctor;
pub(crate) mod epmd;
pub(crate) mod feed;
pub(crate) mod host;
pub(crate) mod lab;
pub(crate) mod lan;
pub(crate) mod recipe;
pub(crate) mod relay;
pub(crate) mod tools;

// The tests of the strategies use the same servers.
#[path = "../../plugins/strategy-dns/src/knot_tests/server.rs"]
#[expect(dead_code, reason = "the tests of strategy-dns use more functions")]
pub(crate) mod knot;
#[path = "../../plugins/strategy-postgres/tests/suite/server.rs"]
#[expect(dead_code, reason = "the tests of strategy-postgres use more functions")]
pub(crate) mod postgres;
