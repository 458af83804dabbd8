//! Scenarios with a real API server, and without controllers.

mod access;
mod discovery;
mod library;
mod outages;

use serde_json::Value;
use test_apiserver::objects::{Endpoint, Slice, slice};

/// Returns a slice of the Service `myapp` with ready pods at these addresses.
fn ready(addresses: &[&str]) -> Value {
    named("myapp-abc").endpoints(addresses.iter().map(|address| pod(address))).into()
}

/// Returns an empty slice of the Service `myapp`.
fn named(name: &str) -> Slice {
    slice("demo", name).service("myapp").label("app", "myapp")
}

/// Returns a ready pod with a name that contains its address.
fn pod(address: &str) -> Endpoint {
    let name = address.replace(['.', ':'], "-");
    Endpoint::ready(address).pod(&format!("pod-{name}"))
}
