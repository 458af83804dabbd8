//! Support for the tests of all crates: [`Process`] runs a program, [`wait_until`] waits for a condition,
//! [`free_port`] reserves a port, [`write_file`] replaces a file, [`http::Client`] sends requests and
//! [`server::Server`] responds to them.

#![allow(
    clippy::expect_used,
    clippy::panic,
    reason = "a test whose surroundings are broken must fail immediately"
)]

mod certificates;
mod file;
pub mod http;
mod port;
mod process;
mod random;
mod released;
pub mod server;
mod slope;
mod wait;

pub use self::{
    file::write_file,
    port::{free_port, listen},
    process::{Process, tied},
    random::random,
    released::{check_released_bytes, read_released, released_path},
    slope::slope,
    wait::{DEADLINE, now, pause, wait_for, wait_until},
};
