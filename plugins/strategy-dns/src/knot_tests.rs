//! Tests with Knot DNS, a real name server. `fake_server` sends the responses that a real server never sends.

mod addresses;
mod failures;
mod fake_server;
mod resolv_conf;
mod schedule;
mod services;
mod truncation;

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use cluster_sdk::{
    Completeness, Discover, Reason, Report, View,
    host::InstanceStatus,
    serde_json::{Value, json},
    testing::TestHost,
};
use test_support::{DEADLINE, now};

/// Running strategy, with the last list of each name that it looks up.
struct Topology(TestHost, RefCell<BTreeMap<Option<Arc<str>>, View>>);

impl Topology {
    /// Starts a strategy that queries this server at a short interval.
    fn start<S: Discover>(server: &str, options: Value) -> Self {
        let defaults = json!({ "nameservers": [server], "polling_interval": "100ms", "max_ttl": 0 });
        Self::start_with::<S>(&[defaults, options])
    }

    /// Starts a strategy. Later options override earlier ones, and null removes an option.
    fn start_with<S: Discover>(options: &[Value]) -> Self {
        let mut config = json!({});
        for (key, value) in options.iter().flat_map(|options| options.as_object().unwrap()) {
            config[key] = value.clone();
        }
        config.as_object_mut().unwrap().retain(|_, value| !value.is_null());
        Self(TestHost::discover::<S>(config).unwrap(), RefCell::default())
    }

    /// Handles a report. Returns whether all lists are complete, and the names of all nodes.
    fn handle(&self, report: Report) -> (bool, BTreeSet<String>) {
        let Report::Reset(view) = report else { panic!("expected a list") };
        let views = &mut *self.1.borrow_mut();
        views.insert(view.part.clone(), view);
        let is_complete = views.values().all(|view| view.completeness == Completeness::Complete);
        (is_complete, views.values().flat_map(names_of).collect())
    }

    /// Waits until the complete lists have exactly these nodes. Returns the last list.
    #[track_caller]
    fn wait_complete(&self, names: &[&str]) -> View {
        self.wait_lists(names, true)
    }

    /// Waits until exactly these nodes are known, and there may be more.
    #[track_caller]
    fn wait_partial(&self, names: &[&str]) {
        self.wait_lists(names, false);
    }

    #[track_caller]
    fn wait_lists(&self, names: &[&str], is_complete: bool) -> View {
        let expected = (is_complete, names.iter().map(|name| (*name).to_owned()).collect());
        let deadline = now() + DEADLINE;
        loop {
            let report = self.0.next_report().unwrap();
            let Report::Reset(view) = report.clone() else { panic!("expected a list") };
            let found = self.handle(report);
            if found == expected {
                return view;
            }
            assert!(now() < deadline, "still {found:?} instead of {expected:?}");
        }
    }

    /// Waits for a reason or a note with these parts. Checks that no node of `expected` was removed.
    #[track_caller]
    fn wait_reason(&self, expected: &[&str], parts: &[&str]) -> String {
        let text = |reason: &Reason| format!("{reason}\n{}", reason.help().unwrap_or_default());
        let has_all = |reason: &Reason| parts.iter().all(|part| text(reason).contains(part));
        let is_wanted = |status: &InstanceStatus| status.reason.as_ref().is_some_and(has_all);
        let status = self.0.wait_for_status(is_wanted).unwrap();
        let expected: BTreeSet<_> = expected.iter().map(|name| (*name).to_owned()).collect();
        for report in self.0.reports() {
            let (is_complete, names) = self.handle(report);
            assert!(!is_complete || names == expected, "{names:?}");
        }
        status.reason.as_ref().map(text).unwrap()
    }

    #[track_caller]
    fn wait_healthy(&self) {
        self.0.wait_for_status(|status| status.reason.is_none()).unwrap();
    }
}

fn names_of(view: &View) -> BTreeSet<String> {
    view.nodes.iter().map(|node| node.to_name().unwrap().to_string()).collect()
}
