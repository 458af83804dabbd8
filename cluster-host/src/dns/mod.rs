//! The DNS interface: an authoritative server for the endpoints. `docs/guides/proxies.md` lists the names.
//!
//! ```text
//! server ─► Responder ─► Subject (the name) ─► Directory ─► endpoints
//!                                                  └──────► Hosts (addresses of host names)
//! ```
//!
//! **Invariant:** a client cannot delay the membership. The server has a thread of its own, and only reads snapshots.

mod directory;
#[cfg(fuzzing)]
pub(crate) mod fuzz;
mod hosts;
mod responder;
mod serial;
mod server;
mod subject;
#[cfg(test)]
mod tests;

pub(crate) use self::server::DnsServer;
