//! The Kubernetes API server of the `scale` benchmark, with a Service that has as many pods as the argument says.
//!
//! It prints its URL and the directory of a service account. For each line of input, it moves the first pod to the zone in
//! that line.

#![allow(clippy::print_stdout, reason = "the benchmark reads the output")]

use std::{env, error::Error, io, iter};

use serde_json::Value;
use test_apiserver::{
    ApiServer, Served, ServiceAccount,
    objects::{SLICE_ENDPOINTS_MAX, nth_endpoint, slice, slices_of},
};

const NAMESPACE: &str = "shop";
const SERVICE: &str = "app";

fn main() -> Result<(), Box<dyn Error>> {
    let pods: usize = env::args().nth(1).ok_or("usage: api_server PODS")?.parse()?;
    let server = ApiServer::new();
    for slice in slices_of(NAMESPACE, SERVICE, pods) {
        server.apply(slice);
    }
    let served = Served::tls(&server);
    let account = ServiceAccount::new(&served, NAMESPACE, "benchmark");
    println!("{} {}", served.url(), account.path().display());

    for zone in io::stdin().lines() {
        let first = nth_endpoint(SERVICE, 0).zone(&zone?);
        let others = (1..pods.min(SLICE_ENDPOINTS_MAX)).map(|index| nth_endpoint(SERVICE, index));
        let changed = slice(NAMESPACE, &format!("{SERVICE}-00000")).service(SERVICE);
        server.apply(Value::from(changed.endpoints(iter::once(first).chain(others))));
    }
    Ok(())
}
