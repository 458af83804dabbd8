//! Support for the tests of all crates: [`Process`] runs a program, [`wait_until`] waits for a condition,
//! [`free_port`] reserves a port, [`write_file`] replaces a file, [`http::Client`] sends requests and
//! [`server::Server`] responds to them. [`beam`], [`epmd`], [`knot`] and [`postgres`] run other people's servers.

#![allow(
    clippy::expect_used,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test whose surroundings are broken must fail immediately"
)]

pub mod beam;
mod certificates;
pub mod epmd;
mod file;
pub mod http;
pub mod knot;
mod port;
pub mod postgres;
mod process;
mod random;
mod released;
pub mod server;
mod slope;
mod tool;
mod wait;

pub use self::{
    file::write_file,
    port::{free_port, listen},
    process::{Process, tied},
    random::random,
    released::{check_released_bytes, read_released, released_path},
    slope::slope,
    tool::{need, tool_path},
    wait::{DEADLINE, now, pause, wait_for, wait_until},
};
