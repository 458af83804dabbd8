//! Missing permissions. `cluster-host` prints the Role that grants them, ready to copy.

use serde_json::Value;
use test_apiserver::{Kind, Verb};

use super::{A, B, C, Site, check_no_node_lost, run, wait_health};
use crate::harness::host::Host;

/// The manifests that `cluster-host` prints if permissions are missing.
pub(crate) const ALL: &str = "\
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: clusterer.demo.endpointslices, namespace: \"demo\" }
rules:
- apiGroups: [\"discovery.k8s.io\"]
  resources: [\"endpointslices\"]
  verbs: [\"list\", \"watch\"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: clusterer.demo.endpointslices, namespace: \"demo\" }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: clusterer.demo.endpointslices }
subjects:
- { kind: ServiceAccount, name: \"clusterer\", namespace: \"demo\" }
";

/// Returns the YAML in the output of `cluster-host topologies`: from its first line to the next empty line,
/// or to the end.
#[track_caller]
fn yaml(host: &Host) -> String {
    let text = run(host, "topologies");
    let lines: Vec<&str> = text.lines().skip_while(|line| !line.starts_with("apiVersion")).collect();
    assert!(!lines.is_empty(), "no YAML in\n{text}");
    lines.into_iter().take_while(|line| !line.is_empty()).flat_map(|line| [line, "\n"]).collect()
}

/// Checks that the text is YAML with two documents of these kinds.
#[track_caller]
fn check_yaml(text: &str, kinds: [&str; 2]) {
    let documents: Vec<Value> = serde_saphyr::from_multiple(text).unwrap();
    assert!(documents.iter().map(|document| &document["kind"]).eq(&kinds), "{text}");
}

/// Without permission to list, `topologies`, the API and the log have the `Role` and `RoleBinding` to apply.
/// The table of `topologies` and the events only have the message. No node is lost, and with the permission
/// the topology is `running` again.
#[test]
fn prints_the_role_if_listing_is_forbidden() {
    let site = Site::new();
    let host = site.start_with(&[A, B], "poll = true\npolling_interval = \"500ms\"\n");
    // Deny Endpoints first. Otherwise, the strategy could switch to them, and this cluster has none.
    for kind in [Kind::Endpoints, Kind::EndpointSlice] {
        site.api.deny(kind, Verb::List);
    }
    let reason = wait_health(&host, "denied", &["may not list endpointslices in namespace demo", "Apply:\n"]);
    assert!(reason.ends_with(ALL), "{reason}");
    let message = reason.lines().next().unwrap();
    assert!(message.contains("system:serviceaccount:demo:clusterer"), "{message}");

    let table = run(&host, "topologies");
    let row = table.lines().nth(1).unwrap();
    assert!(row.contains("denied") && row.ends_with(message), "{table}");
    assert_eq!(yaml(&host), ALL, "{table}");
    check_yaml(ALL, ["Role", "RoleBinding"]);
    let events = run(&host, "events --since 0");
    let event =
        events.lines().find(|line| line.contains("may not list")).unwrap_or_else(|| panic!("{events}"));
    assert!(event.contains(&format!("reason=\"{message}\"")), "{event}");
    assert!(!events.contains("RoleBinding"), "{events}");
    host.wait_for("the role in the log", || {
        host.log().lines().any(|line| line.contains("RoleBinding")).then_some(())
    });
    for line in host.log().lines() {
        assert!(line.starts_with("20") && !line.contains(char::is_control), "an invalid log line: {line:?}");
    }
    check_no_node_lost(&host);

    site.api.allow(Kind::EndpointSlice, Verb::List);
    wait_health(&host, "running", &[]);
    site.publish([A, B, C]);
    host.wait_up(&[A, B, C]);
    assert!(!run(&host, "topologies").contains("apiVersion"));
    check_no_node_lost(&host);
}

#[test]
fn prints_a_cluster_role_for_all_namespaces() {
    let site = Site::new();
    site.api.deny_cluster_scope();
    let host = site.start("kubernetes_namespace = \"*\"\n");
    wait_health(&host, "denied", &["in all namespaces", "kind: ClusterRoleBinding"]);
    check_yaml(&yaml(&host), ["ClusterRole", "ClusterRoleBinding"]);
}

/// A request without a token is anonymous, so a Role would not help.
#[test]
fn suggests_to_mount_the_token_if_requests_are_anonymous() {
    let site = Site::new();
    let kubeconfig = super::access::Kubeconfig::of(&site).without_token();
    let host = site.start_with_access("", &kubeconfig.option());
    let reason =
        wait_health(&host, "denied", &["system:anonymous", "mount the token of the service account"]);
    assert!(!reason.contains("apiVersion"), "{reason}");
}
