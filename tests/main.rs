//! End-to-end tests. They run the `cluster-host` program with real plugin files, sockets, network namespaces and
//! Erlang nodes, and use only its command line, its HTTP API and its network protocols.
//!
//! `lab::` needs network namespaces, `beam::` and `erlang::` Erlang and Elixir, `dns::` Knot DNS,
//! `postgres::` PostgreSQL and Redis, `minisign::` minisign, `browser::` Chromium, `prometheus::` Prometheus, `packaging::` systemd, and `guide::` most of these. If a
//! tool is missing, these tests fail and name it. `make setup-tests` installs all tools. CONTRIBUTING.md describes the
//! marks of tests that `make test` does not run.
#![cfg(test)]

mod access;
mod api;
mod authoring;
mod basic;
mod beam;
mod browser;
mod c_strategy;
mod connectors;
mod consul;
mod contract;
mod discover;
mod dns;
mod doctor;
mod erlang;
mod exits;
mod faults;
mod formation;
mod gossip_wire;
mod guide;
mod hooks;
mod host;
mod isolation;
mod kubernetes;
mod lab;
mod lan;
mod load;
mod manifests;
mod metrics;
mod notify;
mod packaging;
mod pins;
mod plugins_dir;
mod postgres;
mod presence;
mod probes;
mod reload;
mod state;
mod stdio;
mod watching;
