//! The HTTP API, on a Unix socket or a port.
//!
//! `docs/reference/http-api.md` in the repository describes the paths, and `openapi.json` the responses.
//!
//! ```text
//! server ─► auth ─► routes ─► Backend (the running host)
//!                     ├─► sse           events, in chunks
//!                     └─► member_list   all members, in chunks
//! ```
//!
//! **Invariant:** a client cannot slow down the host. Responses are written when the connection has room, and
//! everything that clients can make grow is bounded: see [`Limits`].

mod auth;
mod backend;
mod connections;
mod counters;
mod endpoint_stream;
mod member_list;
#[cfg(feature = "metrics")]
pub(crate) mod metrics;
mod page;
mod probes;
mod problem;
mod prometheus_sd;
mod reload;
mod response;
mod routes;
mod selection;
mod server;
mod sse;
mod status;
#[cfg(test)]
pub(crate) mod tests;

pub(crate) use self::{
    backend::{Backend, BoxFuture},
    connections::Limits,
    counters::ApiCounters,
    probes::serve_probes,
    server::serve,
};
