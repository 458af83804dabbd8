//! Tests of the strategy with a real `kube-apiserver` and its `etcd`. The programs are taken from `PATH`.
//!
//! ```text
//! scenarios ──► Cluster ──► Rest (objects and Roles, over HTTPS as `admin`) ──► kube-apiserver
//!     └───────► TestTopology (the strategy in a test host) ─────────────────►
//! ```
//!
//! `controllers` adds the controller manager and DNS.
#![cfg(test)]

mod certificates;
mod cluster;
mod controllers;
mod real;
mod rest;
mod scenarios;
mod topology;
