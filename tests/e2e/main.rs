//! End-to-end tests. They run the `cluster-host` program with real plugin files, sockets, network namespaces
//! and Erlang nodes, and use only its command line, its HTTP API and its network protocols.
//!
//! A test that needs a tool or a permission names it in `#[ignore]`. CONTRIBUTING.md describes these marks.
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
mod strategies;
mod upgrades;
mod wine;
