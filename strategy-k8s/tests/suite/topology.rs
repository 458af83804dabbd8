//! Strategy in a test host, with the result of its reports.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
};

use cluster_core::Health;
use cluster_sdk::{Completeness, Node, NodeList, Reason, Report, testing::TestHost};
use serde_json::{Value, json};
use strategy_k8s::Kubernetes;
use test_apiserver::ServiceAccount;

use crate::cluster::{Cluster, NAMESPACE, TOKEN};

/// Running topology.
pub(crate) struct TestTopology {
    host: TestHost,
    account: ServiceAccount,
    nodes: RefCell<BTreeMap<String, Node>>,
    /// Nodes that a report removed, in order.
    removed: RefCell<Vec<String>>,
    resets: Cell<usize>,
    changes: Cell<usize>,
}

impl TestTopology {
    /// Starts a topology with these options in addition to the common ones.
    pub(crate) fn start(cluster: &Cluster, options: Value) -> Self {
        Self::start_with_token(cluster, options, TOKEN)
    }

    pub(crate) fn start_with_token(cluster: &Cluster, options: Value, token: &str) -> Self {
        let account = cluster.account(token);
        let mut config = json!({
            "kubernetes_node_basename": "myapp",
            "kubernetes_selector": "app=myapp",
            "kubernetes_namespace": NAMESPACE,
            "kubernetes_master": cluster.server().url(),
            "kubernetes_service_account_path": account.path(),
            // The environment of this machine must have no effect.
            "pod_name": "none",
        });
        let Value::Object(options) = options else { panic!("a table is wanted") };
        config.as_object_mut().unwrap().extend(options);
        let host = TestHost::strategy::<Kubernetes>(config).unwrap();
        Self {
            host,
            account,
            nodes: RefCell::default(),
            removed: RefCell::default(),
            resets: Cell::default(),
            changes: Cell::default(),
        }
    }

    pub(crate) fn account(&self) -> &ServiceAccount {
        &self.account
    }

    /// Waits until the nodes have exactly these host parts.
    #[track_caller]
    pub(crate) fn wait_for(&self, hosts: &[&str]) {
        let wanted: BTreeSet<String> = hosts.iter().map(|host| format!("myapp@{host}")).collect();
        let condition = |nodes: &BTreeMap<String, Node>| {
            nodes.iter().filter(|(_, node)| node.is_ready()).map(|(name, _)| name).eq(&wanted)
        };
        self.wait_until(&format!("{wanted:?}"), condition);
    }

    /// Waits for a condition on the nodes.
    #[track_caller]
    pub(crate) fn wait_until(&self, what: &str, condition: impl Fn(&BTreeMap<String, Node>) -> bool) {
        while !condition(&self.nodes.borrow()) {
            let report = self.host.next_report();
            let report = report.unwrap_or_else(|err| {
                panic!("timeout while waiting for {what}, found {:?}: {err}", self.nodes.borrow().keys())
            });
            self.take(report);
        }
    }

    /// Waits until the topology is healthy, with a note that contains all these words, or without a note if
    /// there are none.
    #[track_caller]
    pub(crate) fn wait_until_healthy(&self, words: &[&str]) {
        self.wait_for_health(Health::Running, words);
    }

    /// Waits for a health with a reason that contains all these words. Returns the reason.
    #[track_caller]
    pub(crate) fn wait_for_health(&self, health: Health, words: &[&str]) -> String {
        let status = self.host.wait_for_status(|status| {
            let reason = text(status.reason.clone());
            status.health == health
                && words.iter().all(|word| reason.contains(word))
                && (health != Health::Running || words.is_empty() == reason.is_empty())
        });
        text(status.unwrap_or_else(|err| panic!("not {health:?} with {words:?}: {err}")).reason)
    }

    pub(crate) fn node(&self, host: &str) -> Node {
        self.nodes.borrow()[&format!("myapp@{host}")].clone()
    }

    /// Returns the nodes that a report removed.
    pub(crate) fn removed(&self) -> Vec<String> {
        self.removed.borrow().clone()
    }

    /// Returns the number of complete reports and of changes.
    pub(crate) fn reports(&self) -> (usize, usize) {
        (self.resets.get(), self.changes.get())
    }

    fn take(&self, report: Report) {
        let nodes = &mut *self.nodes.borrow_mut();
        match report {
            Report::Reset(view) => {
                self.resets.update(|count| count + 1);
                let new = read(&view.nodes);
                if view.completeness == Completeness::Complete {
                    // If the topology has several namespaces, a list is complete for one of them.
                    let is_listed = |node: &Node| {
                        view.part.as_deref().is_none_or(|part| node.attribute_map()["namespace"] == part)
                    };
                    let missing = |name: &String, node: &Node| is_listed(node) && !new.contains_key(name);
                    let names =
                        nodes.iter().filter(|(name, node)| missing(name, node)).map(|(name, _)| name.clone());
                    self.removed.borrow_mut().extend(names);
                    nodes.retain(|name, node| !missing(name, node));
                }
                nodes.extend(new);
            }
            Report::Apply(changes) => {
                self.changes.update(|count| count + 1);
                nodes.extend(read(&changes.upserts));
                for name in read(&changes.removals).into_keys() {
                    assert!(nodes.remove(&name).is_some(), "{name} was removed, but did not exist");
                    self.removed.borrow_mut().push(name);
                }
            }
        }
    }
}

fn read(nodes: &NodeList) -> BTreeMap<String, Node> {
    nodes.iter().map(|node| node.to_node().unwrap()).map(|node| (node.name().to_string(), node)).collect()
}

/// Returns the message and the suggested fix of a status.
fn text(reason: Option<Reason>) -> String {
    reason.map_or_else(String::new, |reason| format!("{reason}\n{}", reason.help().unwrap_or_default()))
}
