//! Tests of the strategy with API servers on real sockets: the small server in `tests/apiserver`, and a real
//! `kube-apiserver` with its `etcd`. The programs are taken from `PATH`.
//!
//! ```text
//! scenarios ──► Cluster ──► Rest (objects and Roles, over HTTPS as `admin`) ──► Server: Fake, Real
//!     └───────► TestTopology (the strategy in a test host) ─────────────────►
//! ```
//!
//! Each scenario is a test `fake::NAME` and a test `real::NAME`. `controllers` adds the controller manager and DNS.
#![cfg(test)]

mod certificates;
mod cluster;
mod controllers;
mod fake;
mod real;
mod rest;
mod scenarios;
mod topology;
