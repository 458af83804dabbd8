//! The entries have the form that Docker 20.10 and Podman 4.3 send.

use serde_json::{Value, json};

use super::*;
use crate::engine::Details;

fn container(name: &str, labels: &Value, ports: &Value) -> Container {
    let summary = json!({
        "Id": "0123456789abcdef", "Names": [format!("/{name}")], "State": "running", "Labels": labels, "Ports": ports,
    });
    Container {
        summary: serde_json::from_value(summary).unwrap(),
        details: Details::default(),
        is_unhealthy: false,
    }
}

fn binding(ip: &str, private: u16, public: u16) -> Value {
    json!({ "IP": ip, "PrivatePort": private, "PublicPort": public, "Type": "tcp" })
}

/// Returns a container's addresses, or else the note.
fn outcome(container: &Container) -> String {
    let (nodes, note) = describe_all([(container, Condition::Ready)].into_iter(), "cluster");
    nodes.first().map_or_else(|| note.unwrap().to_string(), |node| Vec::from_iter(node.addresses()).join(" "))
}

#[test]
fn a_port_is_translated_to_where_it_is_published() {
    let exposed = json!({ "PrivatePort": 443, "Type": "tcp" });
    let udp = json!({ "IP": "0.0.0.0", "PrivatePort": 53, "PublicPort": 53, "Type": "udp" });
    let podman = json!({ "PrivatePort": 80, "PublicPort": 41_000, "Type": "tcp" });
    let two = json!([binding("0.0.0.0", 80, 1), binding("0.0.0.0", 81, 2)]);
    for (port, ports, expected) in [
        (
            None,
            json!([binding("::", 80, 1), binding("0.0.0.0", 80, 2), exposed, udp]),
            "localhost:2 localhost:1",
        ),
        (None, json!([podman]), "localhost:41000"),
        (None, json!([binding("127.0.0.1", 80, 1), binding("fd00::2", 80, 2)]), "127.0.0.1:1 [fd00::2]:2"),
        (Some("81/tcp"), two.clone(), "localhost:2"),
        (None, two.clone(), "web is skipped: it publishes several ports"),
        (Some("2"), two.clone(), "web is skipped: its port 2 isn't published"),
        (Some("$(id)"), two, r#"web is skipped: its label "cluster.port" is "$(id)""#),
        (None, Value::Null, "web is skipped: it publishes no TCP port"),
    ] {
        let mut labels = json!({ "cluster.service": "web" });
        if let Some(port) = port {
            labels["cluster.port"] = port.into();
        }
        assert_eq!(outcome(&container("web", &labels, &ports)), expected);
    }
}

#[test]
fn a_port_on_the_hosts_network_is_taken_as_written() {
    let mut host = container("web", &json!({ "cluster.service": "web", "cluster.port": "8080" }), &json!([]));
    host.details.is_on_host_network = true;
    assert_eq!(outcome(&host), "localhost:8080");
}

#[test]
fn labels_become_attributes_and_a_bad_one_only_costs_its_own_container() {
    let ports =
        json!([binding("0.0.0.0", 80, 1), binding("0.0.0.0", 9100, 2), binding("127.0.0.1", 9200, 3)]);
    let labels = json!({
        "cluster.service": "web", "cluster.port": "80", "cluster.ports.Metrics": "9100", "cluster.attributes.weight": "1",
        "cluster.attributes.service": "db", "clustering.port": "x", "cluster.tags": "blue",
    });
    let hidden = json!({ "cluster.service": "web", "cluster.port": "80", "cluster.ports.admin": "9200" });
    let containers = [container("web.example", &labels, &ports), container("bad", &hidden, &ports)];

    let (nodes, note) = describe_all(containers.iter().map(|it| (it, Condition::Stopping)), "cluster");
    let [node] = nodes.as_slice() else { panic!("{nodes:?}") };
    assert_eq!((node.name().as_str(), node.is_leaving()), ("0123456789ab@localhost", true));
    assert_eq!(json!(node.attribute_map()), json!({ "service": "web", "port.metrics": "2", "weight": "1" }));
    let note = note.unwrap().to_string();
    assert!(note.contains(r#"0123456789ab: the label "cluster.tags" is ignored"#), "{note}");
    assert!(note.contains(r#"bad is skipped: its port "admin" is published on another address"#), "{note}");
}
