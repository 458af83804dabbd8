//! A Kubernetes API server for tests. It replays recordings of a real server, and injects faults.
//!
//! - [`Replay`] responds with the files in `tests/fixtures/kubernetes`, byte for byte.
//! - [`ApiServer`] lists and watches the objects that a test or a recorded [`Scenario`] sets. It refuses,
//!   delays or breaks requests on demand. It is a `tower` service, which works while the clock of tokio is
//!   paused, or it is [`Served`] on loopback.
//!
//! It is not a model of Kubernetes: it has no writes over HTTP, no Roles, and only selectors of the form
//! `key=value`. Tests that need more use the real server, in `strategy-k8s/tests/suite`.
#![allow(
    clippy::panic,
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "wrong use must fail the test immediately; only JSON is indexed"
)]

mod access;
mod account;
mod fault;
mod kind;
pub mod objects;
mod replay;
mod request;
mod response;
mod scenario;
mod server;
mod store;
mod transport;
mod watch;

pub use account::ServiceAccount;
pub use fault::Fault;
pub use kind::{Kind, Verb};
pub use replay::{Recording, Replay};
pub use request::SeenRequest;
pub use scenario::{Scenario, Step};
pub use server::ApiServer;
pub use transport::Served;
