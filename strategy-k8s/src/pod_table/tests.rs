use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::{
    environment::PodEnvironment,
    object::{EndpointSlice, Endpoints, Pod, Scope},
    policy::OwnPod,
    testing::config,
};

fn table(options: Value) -> PodTable {
    PodTable::new(Policy::new(&config(options), &PodEnvironment::default(), OwnPod::default()))
}

fn recorded<O: Object>(file: &str) -> Vec<O> {
    let path = format!("{}/../tests/fixtures/kubernetes/{file}", env!("CARGO_MANIFEST_DIR"));
    let list: Value = serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
    serde_json::from_value(list["items"].clone()).unwrap()
}

fn lines(table: &PodTable) -> String {
    let line = |node: Node| {
        let leaving = match (node.is_leaving(), node.is_ready()) {
            (true, _) => " leaving",
            (false, true) => "",
            (false, false) => " not ready",
        };
        let attributes: Vec<_> =
            node.attribute_map().into_iter().map(|(key, value)| format!("{key}={value}")).collect();
        format!(
            "{} {:?}{leaving} {}\n",
            node.name(),
            node.addresses().collect::<Vec<_>>(),
            attributes.join(" ")
        )
    };
    table.view(Scope::All).nodes.iter().map(|node| line(node.to_node().unwrap())).collect()
}

fn names(table: &PodTable) -> Vec<String> {
    table.view(Scope::All).nodes.iter().map(|node| node.to_node().unwrap().name().to_string()).collect()
}

/// Four slices contain ten pods 23 times. One of the Services is headless and publishes pods that are not
/// ready.
#[test]
fn merges_recorded_slices_into_one_node_per_pod() {
    let slices: Vec<EndpointSlice> = recorded("endpointslices-list.json");
    for options in [
        json!({}),
        json!({ "include": "serving" }),
        json!({ "include": "all", "prefer": "ipv6" }),
        json!({ "mode": "hostname", "kubernetes_service_name": "myapp-headless" }),
    ] {
        let mut table = table(options.clone());
        table.handle_list(Scope::All, slices.clone());
        let expected = match options["include"].as_str() {
            None if options["mode"].is_null() => expect_test::expect![[r#"
                myapp@10.244.1.10 ["10.244.1.10"] namespace=demo node=node-a pod=myapp-0 zone=zone-1
                myapp@10.244.1.12 ["10.244.1.12"] namespace=demo node=node-a pod=myapp-2 zone=zone-1
                myapp@10.244.1.13 ["10.244.1.13"] leaving namespace=demo node=node-a pod=myapp-3 zone=zone-1
                myapp@10.244.2.11 ["10.244.2.11"] namespace=demo node=node-b pod=myapp-1 zone=zone-2
                myapp@10.244.2.14 ["10.244.2.14"] leaving namespace=demo node=node-b pod=myapp-4 zone=zone-2
                myapp@10.244.2.19 ["10.244.2.19"] namespace=demo node=node-b pod=myapp-9 zone=zone-2
                myapp@192.0.2.11 ["192.0.2.11"] namespace=demo node=node-b pod=myapp-8 zone=zone-2
                myapp@198.51.100.7 ["198.51.100.7"] namespace=demo
                myapp@198.51.100.8 ["198.51.100.8"] namespace=demo
                myapp@198.51.100.9 ["198.51.100.9"] not ready namespace=demo
            "#]],
            Some("serving") => expect_test::expect![[r#"
                myapp@10.244.1.10 ["10.244.1.10"] namespace=demo node=node-a pod=myapp-0 zone=zone-1
                myapp@10.244.1.12 ["10.244.1.12"] not ready namespace=demo node=node-a pod=myapp-2 zone=zone-1
                myapp@10.244.1.13 ["10.244.1.13"] leaving namespace=demo node=node-a pod=myapp-3 zone=zone-1
                myapp@10.244.2.11 ["10.244.2.11"] namespace=demo node=node-b pod=myapp-1 zone=zone-2
                myapp@10.244.2.14 ["10.244.2.14"] leaving namespace=demo node=node-b pod=myapp-4 zone=zone-2
                myapp@10.244.2.19 ["10.244.2.19"] not ready namespace=demo node=node-b pod=myapp-9 zone=zone-2
                myapp@192.0.2.11 ["192.0.2.11"] namespace=demo node=node-b pod=myapp-8 zone=zone-2
                myapp@198.51.100.7 ["198.51.100.7"] namespace=demo
                myapp@198.51.100.8 ["198.51.100.8"] namespace=demo
                myapp@198.51.100.9 ["198.51.100.9"] not ready namespace=demo
            "#]],
            Some(_) => expect_test::expect![[r#"
                myapp@192.0.2.11 ["192.0.2.11"] namespace=demo node=node-b pod=myapp-8 zone=zone-2
                myapp@198.51.100.7 ["198.51.100.7"] namespace=demo
                myapp@198.51.100.8 ["198.51.100.8"] namespace=demo
                myapp@198.51.100.9 ["198.51.100.9"] namespace=demo
                myapp@fd00:10:244:1::a ["fd00:10:244:1::a"] namespace=demo node=node-a pod=myapp-0 zone=zone-1
                myapp@fd00:10:244:1::c ["fd00:10:244:1::c"] namespace=demo node=node-a pod=myapp-2 zone=zone-1
                myapp@fd00:10:244:1::d ["fd00:10:244:1::d"] leaving namespace=demo node=node-a pod=myapp-3 zone=zone-1
                myapp@fd00:10:244:2::13 ["fd00:10:244:2::13"] namespace=demo node=node-b pod=myapp-9 zone=zone-2
                myapp@fd00:10:244:2::b ["fd00:10:244:2::b"] namespace=demo node=node-b pod=myapp-1 zone=zone-2
                myapp@fd00:10:244:2::e ["fd00:10:244:2::e"] leaving namespace=demo node=node-b pod=myapp-4 zone=zone-2
            "#]],
            None => expect_test::expect![[r#"
                myapp@ext-8.myapp-headless.demo.svc.cluster.local ["198.51.100.8"] namespace=demo
                myapp@myapp-0.myapp-headless.demo.svc.cluster.local ["10.244.1.10"] namespace=demo node=node-a pod=myapp-0 zone=zone-1
                myapp@myapp-1.myapp-headless.demo.svc.cluster.local ["10.244.2.11"] namespace=demo node=node-b pod=myapp-1 zone=zone-2
                myapp@myapp-2.myapp-headless.demo.svc.cluster.local ["10.244.1.12"] namespace=demo node=node-a pod=myapp-2 zone=zone-1
                myapp@myapp-3.myapp-headless.demo.svc.cluster.local ["10.244.1.13"] leaving namespace=demo node=node-a pod=myapp-3 zone=zone-1
            "#]],
        };
        expected.assert_eq(&lines(&table));
    }
}

#[test]
fn reads_recorded_pods_with_their_labels() {
    let mut table = table(json!({ "kubernetes_ip_lookup_mode": "pods" }));
    table.handle_list(Scope::All, recorded::<Pod>("pods-list.json"));
    expect_test::expect![[r#"
        myapp@10.244.1.10 ["10.244.1.10"] label/app=myapp label/tier=backend label/topology.kubernetes.io/zone=zone-1 namespace=demo node=node-a pod=myapp-0 zone=zone-1
        myapp@10.244.1.12 ["10.244.1.12"] label/app=myapp label/tier=backend label/topology.kubernetes.io/zone=zone-1 namespace=demo node=node-a pod=myapp-2 zone=zone-1
        myapp@10.244.1.13 ["10.244.1.13"] leaving label/app=myapp label/tier=backend label/topology.kubernetes.io/zone=zone-1 namespace=demo node=node-a pod=myapp-3 zone=zone-1
        myapp@10.244.2.11 ["10.244.2.11"] label/app=myapp label/tier=backend label/topology.kubernetes.io/zone=zone-2 namespace=demo node=node-b pod=myapp-1 zone=zone-2
        myapp@10.244.2.14 ["10.244.2.14"] leaving label/app=myapp label/tier=backend label/topology.kubernetes.io/zone=zone-2 namespace=demo node=node-b pod=myapp-4 zone=zone-2
        myapp@10.244.2.19 ["10.244.2.19"] label/app=myapp label/tier=backend label/topology.kubernetes.io/zone=zone-2 namespace=demo node=node-b pod=myapp-9 zone=zone-2
        myapp@192.0.2.11 ["192.0.2.11"] label/app=myapp label/tier=backend label/topology.kubernetes.io/zone=zone-2 namespace=demo node=node-b pod=myapp-8 zone=zone-2
    "#]].assert_eq(&lines(&table));
    assert_eq!(table.note(), None);
}

fn slice(name: &str, service: &str, family: &str, endpoints: &Value) -> EndpointSlice {
    serde_json::from_value(json!({
        "metadata": { "name": name, "namespace": "demo", "labels": { "kubernetes.io/service-name": service } },
        "addressType": family,
        "endpoints": endpoints,
    }))
    .unwrap()
}

fn endpoint(address: &str, uid: &str, terminating: bool) -> Value {
    json!({
        "addresses": [address],
        "conditions": { "ready": !terminating, "serving": true, "terminating": terminating },
        "targetRef": { "kind": "Pod", "namespace": "demo", "name": format!("pod-{uid}"), "uid": uid },
    })
}

/// Formats an update: `=` before new or changed nodes, `-` before nodes that left, `?` before missing nodes.
fn shown(table: &PodTable, update: &NodeChanges) -> String {
    let leaving = |node: &Node| match (node.is_leaving(), node.is_ready()) {
        (true, _) => " leaving",
        (false, true) => "",
        (false, false) => " not ready",
    };
    let changed = table.nodes(&update.changed);
    let changed = changed.iter().map(|node| format!("={}{}", node.name(), leaving(node)));
    let left = update.left.iter().map(|name| format!("-{name}"));
    let missing = update.missing.iter().map(|name| format!("?{name}"));
    changed.chain(left).chain(missing).collect::<Vec<_>>().join(" ").replace("myapp@10.0.0.", "")
}

#[test]
fn an_update_contains_only_the_nodes_that_changed() {
    let mut table = table(json!({}));
    let one = |endpoints: Value| slice("s-1", "svc", "IPv4", &endpoints);
    let other = |endpoints: Value| slice("o-1", "other", "IPv4", &endpoints);
    let (a, b) = (endpoint("10.0.0.1", "a", false), endpoint("10.0.0.2", "b", false));
    let leaving = endpoint("10.0.0.2", "b", true);
    // The address of the leaving pod moves to a new pod.
    let reused = endpoint("10.0.0.2", "c", false);
    for (object, expected, what) in [
        (one(json!([a, b])), "=1 =2", "new pods"),
        (one(json!([a, b])), "", "no change"),
        (other(json!([b])), "", "another Service also has one of the pods"),
        (one(json!([a])), "", "the other Service still has the pod"),
        (other(json!([leaving])), "=2 leaving", "the pod terminates"),
        (one(json!([a, reused])), "=2", "the new pod is not leaving"),
        (other(json!([])), "", "the name belongs to the new pod"),
    ] {
        let update = table.handle_object(object);
        assert_eq!(shown(&table, &update), expected, "{what}");
    }
    for (key, expected) in
        [(other(json!([])).key(), ""), (one(json!([])).key(), "?1 ?2"), (one(json!([])).key(), "")]
    {
        let update = table.handle_deletion(&key);
        assert_eq!(shown(&table, &update), expected);
    }
    assert!(table.pods.is_empty() && table.names.is_empty() && table.objects.is_empty());
}

/// A pod that terminated, has ended or is not ready has left. A pod that no object contains any more is
/// missing.
#[test]
fn distinguishes_pods_that_left_from_missing_pods() {
    let check = |options: &Value, before: &Value, after: &Value, expected: &str| {
        let mut table = table(options.clone());
        let object = |endpoints: &Value| slice("s", "svc", "IPv4", &json!([endpoints]));
        table.handle_object(object(before));
        let update = table.handle_object(object(after));
        assert_eq!(shown(&table, &update), expected, "{options}: {before} {after}");
    };
    let with = |ready: bool, serving: bool, terminating: bool| {
        let mut endpoint = endpoint("10.0.0.1", "a", false);
        endpoint["conditions"] = json!({ "ready": ready, "serving": serving, "terminating": terminating });
        endpoint
    };
    let nothing = json!({ "addresses": [] });
    let (ready, unready) = (with(true, true, false), with(false, false, false));
    let (terminating, ending) = (with(false, true, true), with(false, false, true));
    let all = json!({ "include": "all" });
    let none = json!({});
    for options in [&none, &all] {
        check(options, &ready, &nothing, "?1");
    }
    check(&none, &terminating, &nothing, "-1");
    check(&none, &ready, &unready, "=1 not ready");
    check(&none, &unready, &nothing, "-1");
    check(&none, &ready, &ending, "=1 leaving");
    // The pod stays a member, and only gets the mark that it doesn't serve.
    check(&all, &ready, &unready, "=1");
    check(&all, &ending, &nothing, "-1");
    // The Service publishes pods that are not ready, so `ready` is true until the end.
    check(&none, &with(true, false, false), &with(true, false, true), "=1 leaving");
    check(&none, &with(true, true, true), &nothing, "-1");
}

/// The slices of one IP family are deleted before those of the other.
#[test]
fn deleting_a_dual_stack_service_removes_no_node_immediately() {
    let mut table = table(json!({}));
    let of =
        |family: &str, address: &str| slice(family, "svc", family, &json!([endpoint(address, "a", false)]));
    let slices = [of("IPv4", "10.0.0.1"), of("IPv6", "fd00::1")];
    table.handle_list(Scope::All, slices.to_vec());
    for slice in &slices {
        assert_eq!(table.handle_deletion(&slice.key()).left, []);
    }
    table.handle_list(Scope::All, slices.to_vec());
    for family in ["IPv4", "IPv6"] {
        assert_eq!(table.handle_object(slice(family, "svc", family, &json!([]))).left, []);
    }
}

/// The order of the slices does not matter.
#[test]
fn a_dual_stack_pod_is_one_node() {
    let of =
        |family: &str, address: &str| slice(family, "svc", family, &json!([endpoint(address, "a", false)]));
    let empty = |family: &str| slice(family, "svc", family, &json!([]));
    let (four, six) = ("myapp@10.0.0.1", "myapp@fd00::1");
    for (prefer, expected, other) in [("ipv4", four, six), ("ipv6", six, four)] {
        let mut table = table(json!({ "prefer": prefer }));
        table.handle_list(Scope::All, vec![empty("IPv4"), empty("IPv6")]);
        table.handle_object(of("IPv6", "fd00::1"));
        table.handle_object(of("IPv4", "10.0.0.1"));
        assert_eq!(names(&table), [expected]);
        // The Service has one IP family only.
        let (preferred, rest) = if prefer == "ipv4" { ("IPv4", "IPv6") } else { ("IPv6", "IPv4") };
        table.handle_deletion(&empty(preferred).key());
        assert_eq!(names(&table), [other]);
        table.handle_deletion(&empty(rest).key());
        assert_eq!(names(&table), [""; 0]);
    }
}

/// libcluster 3.5.0 uses the primary address, and the local node is named after its own.
#[test]
fn uses_the_primary_family_by_default() {
    let status = json!({ "podIP": "fd00::2", "podIPs": [{ "ip": "fd00::2" }, { "ip": "10.0.0.2" }] });
    let pod: Pod = serde_json::from_value(json!({ "status": status })).unwrap();
    let mut of_pods = table(json!({}));
    of_pods.handle_object(pod);
    assert_eq!(names(&of_pods), ["myapp@fd00::2"]);

    let named = |name: &str| OwnPod { node: Some(name.parse().unwrap()), ..OwnPod::default() };
    for (own, family, expected) in [
        (named("myapp@fd00::1"), None, "myapp@fd00::2"),
        (named("myapp@host"), Some(IpFamily::Ipv6), "myapp@fd00::2"),
        (named("myapp@10.0.0.1"), Some(IpFamily::Ipv6), "myapp@10.0.0.2"),
    ] {
        let environment = PodEnvironment { family, ..PodEnvironment::default() };
        let mut table = PodTable::new(Policy::new(&config(json!({})), &environment, own));
        for (family, address) in [("IPv4", "10.0.0.2"), ("IPv6", "fd00::2")] {
            table.handle_object(slice(family, "svc", family, &json!([endpoint(address, "a", false)])));
        }
        assert_eq!(names(&table), [expected]);
    }
}

/// A pod that is missing from a truncated object may still exist.
#[test]
fn keeps_pods_that_are_missing_from_truncated_endpoints() {
    let object = |addresses: &[&str]| -> Endpoints {
        let addresses: Vec<_> = addresses.iter().map(|ip| json!({ "ip": ip })).collect();
        let annotations = json!({ "endpoints.kubernetes.io/over-capacity": "truncated" });
        serde_json::from_value(json!({
            "metadata": { "name": "svc", "namespace": "demo", "annotations": annotations },
            "subsets": [{ "addresses": addresses }],
        }))
        .unwrap()
    };
    let mut table = table(json!({}));
    table.handle_list(Scope::All, vec![object(&["10.0.0.1", "10.0.0.2"])]);
    assert_eq!(table.view(Scope::All).completeness, cluster_sdk::Completeness::Partial);
    let update = table.handle_object(object(&["10.0.0.2", "10.0.0.3"]));
    assert_eq!(shown(&table, &update), "=3");
    assert_eq!(names(&table).len(), 3);
}

/// This pod is identified by its name or its address. If the local node has another name than the options
/// give it, the pod is ignored, and a note shows this.
#[test]
fn ignores_this_pod_if_the_local_node_has_another_name() {
    let pods = slice(
        "s",
        "svc",
        "IPv4",
        &json!([endpoint("10.0.0.1", "a", false), endpoint("10.0.0.2", "b", false)]),
    );
    let own = |node: &str, pod: Option<&str>, address: Option<&str>| OwnPod {
        node: Some(node.parse().unwrap()),
        namespace: Some("demo".to_owned()),
        pod: pod.map(str::to_owned),
        address: address.map(|address| address.parse().unwrap()),
    };
    let both = ["myapp@10.0.0.1", "myapp@10.0.0.2"];
    let rows = [
        (own("myapp@10.0.0.1", Some("pod-a"), None), &both[..], false),
        (own("x@elsewhere", Some("pod-a"), None), &both[1..], true),
        (own("x@elsewhere", None, Some("10.0.0.2")), &both[..1], true),
        (own("x@elsewhere", Some("nobody"), Some("10.9.9.9")), &both[..], false),
        (
            OwnPod { namespace: Some("other".to_owned()), ..own("x@elsewhere", Some("pod-a"), None) },
            &both[..],
            false,
        ),
    ];
    for (own, expected, expects_note) in rows {
        let mut table =
            PodTable::new(Policy::new(&config(json!({})), &PodEnvironment::default(), own.clone()));
        table.handle_list(Scope::All, vec![pods.clone()]);
        assert_eq!(names(&table), expected, "{own:?}");
        assert_eq!(
            table.note().is_some_and(|note| note.help().is_some_and(|help| help.contains("RELEASE_NODE"))),
            expects_note,
            "{own:?}"
        );
    }
    // The local node reports its name later.
    let own = OwnPod { node: None, ..own("x@y", Some("pod-a"), None) };
    let mut table = PodTable::new(Policy::new(&config(json!({})), &PodEnvironment::default(), own));
    table.handle_list(Scope::All, vec![pods]);
    assert_eq!(names(&table), both);
    assert!(table.handle_own_name(Some("x@elsewhere".parse().unwrap())));
    assert_eq!(names(&table), both[1..]);
    assert!(!table.handle_own_name(Some("x@elsewhere".parse().unwrap())));
}

#[test]
fn explains_why_there_are_no_nodes() {
    let check = |options: Value, slices: &[EndpointSlice], expected: &str| {
        let mut table = table(options);
        table.handle_list(Scope::All, slices.to_vec());
        let note = table.note().map(|note| note.to_string()).unwrap_or_default();
        assert!(note.contains(expected), "{expected} in {note}");
    };
    check(json!({}), &[], "nothing matches the selector");
    check(json!({}), &[slice("s", "svc", "IPv4", &json!([]))], "the Service has no pods");
    let not_ready = json!([{ "addresses": ["10.0.0.1"], "conditions": { "ready": false } }]);
    check(json!({}), &[slice("s", "svc", "IPv4", &not_ready)], "no pod is used");
    let hostname = json!({ "mode": "hostname", "kubernetes_service_name": "svc" });
    let nameless = [slice("s", "svc", "IPv4", &json!([endpoint("10.0.0.1", "a", false)]))];
    check(hostname, &nameless, "some pods (1) have no valid node name: no host name");
}

#[test]
fn clears_the_note_when_a_nameless_pod_gets_a_name_or_is_removed() {
    let mut table = table(json!({ "mode": "hostname", "kubernetes_service_name": "svc" }));
    let named = json!({ "addresses": ["10.0.0.1"], "hostname": "a" });
    let nameless = json!({ "addresses": ["10.0.0.2"] });
    for fixed in [json!([named, { "addresses": ["10.0.0.2"], "hostname": "b" }]), json!([named])] {
        table.handle_object(slice("s", "svc", "IPv4", &json!([named, nameless])));
        assert!(table.note().is_some());
        table.handle_object(slice("s", "svc", "IPv4", &fixed));
        assert_eq!((table.note(), table.misnamed.len()), (None, 0));
    }
}

/// Change of the objects of a few Services.
#[derive(Debug, Clone)]
enum Step {
    Object(usize, Vec<(u8, bool)>),
    Deletion(usize),
    List(Vec<(usize, Vec<(u8, bool)>)>),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let pods = || prop::collection::vec((0..6_u8, any::<bool>()), 0..5);
    let step = prop_oneof![
        6 => (0..6_usize, pods()).prop_map(|(object, pods)| Step::Object(object, pods)),
        2 => (0..6_usize).prop_map(Step::Deletion),
        1 => prop::collection::vec((0..6_usize, pods()), 0..4).prop_map(Step::List),
    ];
    prop::collection::vec(step, 1..30)
}

/// Returns one of six slices: those of three Services in two IP families.
fn any_slice(number: usize, pods: &[(u8, bool)]) -> EndpointSlice {
    let (service, is_six) = (number / 2, number % 2 == 1);
    let endpoints: Vec<_> = pods
        .iter()
        .map(|(pod, terminating)| {
            // Two pods share an address, like a new pod and the old pod that it replaces.
            let address = if is_six { format!("fd00::{}", pod / 2) } else { format!("10.0.0.{}", pod / 2) };
            endpoint(&address, &format!("u{pod}"), *terminating)
        })
        .collect();
    let family = if is_six { "IPv6" } else { "IPv4" };
    slice(&format!("s{number}"), &format!("svc-{service}"), family, &json!(endpoints))
}

proptest! {
    /// Each change is reported only once.
    #[test]
    fn updates_add_up_to_the_view(steps in steps()) {
        let mut table = table(json!({}));
        let mut objects: BTreeMap<usize, EndpointSlice> = BTreeMap::new();
        let mut reported: BTreeMap<String, Node> = BTreeMap::new();
        for step in steps {
            let update = match step {
                Step::Object(number, pods) => {
                    let slice = any_slice(number, &pods);
                    objects.insert(number, slice.clone());
                    table.handle_object(slice)
                }
                Step::Deletion(number) => {
                    objects.remove(&number);
                    table.handle_deletion(&any_slice(number, &[]).key())
                }
                Step::List(list) => {
                    objects = list.iter().map(|(number, pods)| (*number, any_slice(*number, pods))).collect();
                    table.handle_list(Scope::All, objects.values().cloned().collect::<Vec<_>>())
                }
            };
            let mut fresh = self::table(json!({}));
            fresh.handle_list(Scope::All, objects.values().cloned().collect::<Vec<_>>());
            let nodes = |view: &View| -> BTreeMap<String, Node> {
                view.nodes.iter().map(|node| node.to_node().unwrap()).map(|node| (node.name().to_string(), node)).collect()
            };
            let expected = nodes(&fresh.view(Scope::All));
            for node in table.nodes(&update.changed) {
                let before = reported.insert(node.name().to_string(), node.clone());
                prop_assert!(before.as_ref() != Some(&node), "reported again: {node:?}");
            }
            for name in update.left.iter().chain(&update.missing) {
                prop_assert!(reported.remove(name.as_str()).is_some(), "{name} was not reported");
            }
            prop_assert_eq!(&reported, &expected);
            prop_assert_eq!(&nodes(&table.view(Scope::All)), &expected);
        }
    }
}
