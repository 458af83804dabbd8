//! The entry point for `make fuzz`.

use std::sync::{Arc, LazyLock};

use cluster_core::{Member, Snapshot};
use hickory_proto::op::Message;
use serde_json::json;

use super::{
    directory::Directory,
    responder::{Context, Responder, Transport},
    server::QUERY_BYTES_MAX,
};

/// Members of the `web` service, whose records don't fit in 512 bytes.
static SNAPSHOT: LazyLock<Snapshot> = LazyLock::new(|| {
    let member = |number| {
        let member = json!({
            "name": format!("web-{number}@h"), "self": false, "state": "up", "incarnation": null,
            "addresses": [format!("10.0.0.{number}:80"), format!("[fd00::{number}]:80")],
            "attributes": { "service": "web" }, "topologies": [], "since": "2026-01-01T00:00:00Z", "reason": null,
        });
        serde_json::from_str::<Member>(&member.to_string()).unwrap()
    };
    let members = (1..=32).map(member).map(Arc::new);
    Snapshot::builder().members(members.collect()).build()
});

/// Answers a query in the `consul` domain. The response must be valid, and fit the size that the client accepts.
pub fn query(input: &[u8]) {
    let query = &input[..input.len().min(QUERY_BYTES_MAX)];
    let mut directory = Directory::default();
    directory.update(&SNAPSHOT);
    let now = crate::clock::now();
    let counters = crate::status::Counters::new(now.wall, "", Default::default());
    let context = Context { directory: &mut directory, counters: &counters, now };
    let (_, response) = Responder::new("consul", 1_232).unwrap().respond(query, Transport::LocalUdp, context);
    if let Some(response) = response {
        assert!(response.len() <= Message::from_vec(query).map_or(512, |query| query.max_payload()).into());
        Message::from_vec(&response).unwrap();
    }
}
