//! The rules for local nodes in `docs/reference/node.md`, as far as the controller decides them. Each test runs for the anchor,
//! and for a service.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, reason = "these are tests")]

mod checks;
mod daemon;
mod drains;
mod holds;
