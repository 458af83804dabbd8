//! End-to-end tests. They run the `cluster-host` program with real plugin files, sockets, network namespaces
//! and Erlang nodes, and use only its command line, its HTTP API and its network protocols.
//!
//! A test that is slow, or needs a tool or a permission, is ignored. `make test-long` runs it, unless its name matches
//! `CLAIMED` in `scripts/make/tests.mk`.
#![cfg(test)]

mod api;
mod cli;
mod connectors;
mod daemon;
mod deployment;
mod guide;
mod harness;
mod imports;
mod library;
mod liveness;
mod plugins;
mod recipes;
mod reliability;
mod secrets;
mod strategies;
mod upgrades;
mod wine;
