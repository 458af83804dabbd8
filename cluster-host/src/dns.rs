//! The DNS interface: an authoritative server for the endpoints. `docs/guides/proxies.md` lists the names.
//!
//! ```text
//! server ─► Responder ─► Subject (the name) ─► Directory ─► Cache ─► Records (one name's endpoints) ─► Pool
//!                                                  └──────► Hosts (addresses of host names)
//! ```
//!
//! **Invariant:** a client cannot hold up membership changes. The server runs on its own thread, and only reads
//! snapshots.

mod cache;
mod directory;
mod encoding;
mod fingerprint;
#[cfg(fuzzing)]
pub(crate) mod fuzz;
mod hosts;
mod pool;
mod records;
mod responder;
mod serial;
mod server;
mod subject;
#[cfg(test)]
mod tests;
mod udp;

pub(crate) use self::server::DnsServer;
