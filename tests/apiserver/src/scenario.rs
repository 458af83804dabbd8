//! Recordings of a real API server during an operation such as scaling: the EndpointSlices of one Service.
//!
//! `tests/fixtures/kubernetes/scenarios/README.md` describes how the recordings were made.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::Value;

use crate::kind::Kind;
use crate::replay::fixture;
use crate::server::ApiServer;

/// Namespace of all scenarios. It replaces the recorded one.
const NAMESPACE: &str = "demo";

/// A recorded operation.
#[derive(Debug, Clone)]
pub struct Scenario {
    before: Value,
    steps: Vec<Step>,
}

/// One change of a slice.
#[derive(Debug, Clone)]
pub struct Step {
    /// Time since the start of the recording.
    pub at: Duration,
    is_deletion: bool,
    slice: Value,
}

impl Scenario {
    /// Reads a recording by its name, without `.jsonl`.
    #[must_use]
    #[track_caller]
    pub fn open(name: &str) -> Self {
        let text = fixture(&format!("scenarios/{name}.jsonl"));
        let lines = text.lines().map(|line| serde_json::from_str(line).expect("a line is JSON"));
        let lines: Vec<Value> = lines.collect();
        let pods = lines.iter().find_map(|line| line["operator"].as_str()?.strip_prefix("up with "));
        let pods = pods.and_then(|pods| pods.parse().ok()).expect("the first line has the number of pods");
        let steps: Vec<Step> = lines.iter().filter(|line| line["watch"].is_object()).map(Step::new).collect();
        let before = steps.first().expect("the recording must have a change").slice_before(pods);
        Self { before, steps }
    }

    /// Returns the slice before the first step. All of its pods are ready.
    #[must_use]
    pub fn slice_before(&self) -> Value {
        self.before.clone()
    }

    /// Returns the changes in their order.
    #[must_use]
    pub fn steps(&self) -> &[Step] {
        &self.steps
    }
}

impl Step {
    fn new(line: &Value) -> Self {
        let mut slice = line["watch"]["object"].clone();
        slice["metadata"]["namespace"] = NAMESPACE.into();
        for endpoint in slice["endpoints"].as_array_mut().into_iter().flatten() {
            endpoint["targetRef"]["namespace"] = NAMESPACE.into();
        }
        let at = Duration::from_millis(line["ms"].as_u64().unwrap_or_default());
        Self { at, is_deletion: line["watch"]["type"] == "DELETED", slice }
    }

    /// Returns the slice before this step, which must be the first one. It has `pods` endpoints, and all are
    /// ready. If the step has one more endpoint, that endpoint is new.
    fn slice_before(&self, pods: usize) -> Value {
        let mut slice = self.slice.clone();
        let endpoints = slice["endpoints"].as_array_mut().expect("the slice has endpoints");
        if endpoints.len() > pods {
            endpoints.retain(|endpoint| endpoint["conditions"]["serving"] == true);
        }
        assert_eq!(endpoints.len(), pods, "the recording must begin with this number of pods");
        for endpoint in endpoints {
            endpoint["conditions"] =
                serde_json::json!({"ready": true, "serving": true, "terminating": false});
        }
        slice
    }

    /// Applies the change to a server.
    pub fn happen(&self, server: &ApiServer) {
        if self.is_deletion {
            let name = self.slice["metadata"]["name"].as_str().unwrap_or_default();
            server.delete(Kind::EndpointSlice, NAMESPACE, name);
        } else {
            server.apply(self.slice.clone());
        }
    }

    /// Returns the slice after this step. After a deletion, there is none.
    #[must_use]
    pub fn slice(&self) -> Option<&Value> {
        if self.is_deletion { None } else { Some(&self.slice) }
    }

    /// Returns the addresses of all pods whose conditions match.
    pub fn addresses(&self, condition: impl Fn(&Value) -> bool) -> BTreeSet<String> {
        let endpoints = self.slice().and_then(|slice| slice["endpoints"].as_array()).into_iter().flatten();
        let endpoints = endpoints.filter(|endpoint| condition(&endpoint["conditions"]));
        endpoints.filter_map(|endpoint| endpoint["addresses"][0].as_str()).map(str::to_owned).collect()
    }
}
