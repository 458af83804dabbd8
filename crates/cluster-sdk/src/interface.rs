//! The binary interface: the handshake, the function tables and their codes. It's frozen, and [`abi`](crate::abi)
//! describes it.

pub(crate) mod encoding;
pub mod handshake;
pub(crate) mod mutex;
pub(crate) mod panics;
pub mod table;
