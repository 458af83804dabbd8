//! Entry point of `make fuzz`.

use std::hint::black_box;

use cluster_sdk::serde_json::{self, json};
use kube::core::{ObjectList, WatchEvent};

use crate::{
    environment::PodEnvironment,
    object::{EndpointSlice, Endpoints, Object, Pod, Scope},
    pod_table::PodTable,
    policy::{OwnPod, Policy},
};

/// Decodes each line as a list or a watch event of each kind of object, and converts the objects to nodes.
pub fn kubernetes(input: &[u8]) {
    receive::<EndpointSlice>(input, "ip");
    receive::<Endpoints>(input, "hostname");
    receive::<Pod>(input, "dns");
}

fn receive<O: Object>(input: &[u8], mode: &str) {
    let options =
        json!({ "kubernetes_node_basename": "app", "kubernetes_service_name": "shop", "mode": mode });
    #[expect(clippy::expect_used, reason = "the options do not depend on the input")]
    let config = serde_json::from_value(options).expect("valid options");
    let mut table = PodTable::new(Policy::new(&config, &PodEnvironment::default(), OwnPod::default()));
    for line in input.split(|byte| *byte == b'\n') {
        black_box(match serde_json::from_slice::<WatchEvent<O>>(line) {
            Ok(WatchEvent::Added(object) | WatchEvent::Modified(object)) => table.handle_object(object),
            Ok(WatchEvent::Deleted(object)) => table.handle_deletion(&object.key()),
            _ => {
                let Ok(list) = serde_json::from_slice::<ObjectList<O>>(line) else { continue };
                table.handle_list(Scope::All, list.items)
            }
        });
    }
    black_box((table.view(Scope::All), table.note()));
}
