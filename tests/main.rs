//! End-to-end tests. They run the `cluster-host` program with real plugin files, sockets, network namespaces
//! and Erlang nodes, and use only its command line, its HTTP API and its network protocols.
//!
//! A test that needs a tool or a permission names it in `#[ignore]`. CONTRIBUTING.md describes these marks.
#![cfg(test)]

mod access;
mod api;
mod authoring;
mod basic;
mod beam;
mod browser;
mod c_strategy;
mod checks;
mod conformance;
mod connectors;
mod consul;
mod contract;
mod discover;
mod dns;
mod dns_interface;
mod doctor;
mod erlang;
mod exits;
mod failure_detector;
mod faults;
mod formation;
mod frozen;
mod gossip_wire;
mod guide;
mod hooks;
mod host;
mod imports;
mod install;
mod isolation;
mod kubernetes;
mod lab;
mod lan;
mod load;
mod local_node;
mod manifests;
mod metrics;
mod nomad;
mod notify;
mod packaging;
mod pins;
mod plugins_dir;
mod postgres;
mod presence;
mod probes;
mod proxies;
mod recipe;
mod reload;
mod services;
mod state;
mod stdio;
mod stops;
mod watching;
