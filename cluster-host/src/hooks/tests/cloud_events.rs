//! The JSON of the events, and the filters.

use std::{collections::BTreeMap, sync::Arc};

use cluster_core::{Event, EventKind, MemberState, NodeName};
use expect_test::{Expect, expect};
use serde_json::Value;

use crate::{
    api::tests::fake_host::{at, bare_member, cursor, event, member, snapshot},
    config::Config,
    hooks::{
        cloud_event::{CloudEvent, EventOrigin},
        filter::Filter,
        resyncs::Resyncs,
    },
};

/// Hooks of the last release read these keys and variables, so the expected texts may only grow.
#[track_caller]
fn check(event: &CloudEvent, expected: &Expect) {
    let body: Value = serde_json::from_slice(&event.body).unwrap();
    let body = serde_json::to_string_pretty(&body).unwrap();
    let variables: BTreeMap<_, _> = event.variables.iter().cloned().collect();
    let variables: String = variables.iter().map(|(name, value)| format!("{name}={value}\n")).collect();
    expected.assert_eq(&format!("{body}\n{variables}"));
}

/// Control characters of a reason are replaced in variables, and kept in the JSON.
#[test]
fn event_about_a_node() {
    let mut failed = event(9, EventKind::ConnectFailed, Some(bare_member("n1@10.0.0.7", MemberState::Down)));
    failed.topology = Some("mesh".parse().unwrap());
    failed.reason = Some("refused\0\nby \"it\"".into());
    let node: NodeName = "a@h".parse().unwrap();
    let origin = EventOrigin { cluster: "the shop", node: Some(&node) };
    check(
        &CloudEvent::new(cursor(9), &failed, origin).unwrap(),
        &expect![[r#"
        {
          "data": {
            "at": "2026-01-01T00:00:00.009000Z",
            "cursor": "0192a5c7d1e8f402:9",
            "epoch": "0192a5c7d1e8f402",
            "member": {
              "addresses": [],
              "answers": false,
              "attributes": {},
              "incarnation": null,
              "name": "n1@10.0.0.7",
              "reason": null,
              "self": false,
              "since": "2026-01-01T00:00:00.000000Z",
              "state": "down",
              "topologies": []
            },
            "node": "n1@10.0.0.7",
            "reason": "refused\u0000\nby \"it\"",
            "revision": 9,
            "topology": "mesh",
            "type": "connect_failed"
          },
          "datacontenttype": "application/json",
          "id": "0192a5c7d1e8f402:9",
          "source": "libcluster:the%20shop/a@h",
          "specversion": "1.0",
          "subject": "n1@10.0.0.7",
          "time": "2026-01-01T00:00:00.009000Z",
          "type": "libcluster.connect_failed"
        }
        CLUSTER_EVENT=connect_failed
        CLUSTER_ID=0192a5c7d1e8f402:9
        CLUSTER_NAME=the shop
        CLUSTER_NODE=n1@10.0.0.7
        CLUSTER_REASON=refused  by "it"
        CLUSTER_SELF=a@h
        CLUSTER_STATE=down
        CLUSTER_TIME=2026-01-01T00:00:00.009000Z
        CLUSTER_TOPOLOGY=mesh
    "#]],
    );
}

#[test]
fn event_about_a_topology() {
    let mut changed = event(9, EventKind::TopologyChanged, None);
    changed.topology = Some("mesh".parse().unwrap());
    let origin = EventOrigin { cluster: "shop", node: None };
    check(
        &CloudEvent::new(cursor(9), &changed, origin).unwrap(),
        &expect![[r#"
        {
          "data": {
            "at": "2026-01-01T00:00:00.009000Z",
            "cursor": "0192a5c7d1e8f402:9",
            "epoch": "0192a5c7d1e8f402",
            "member": null,
            "node": null,
            "reason": null,
            "revision": 9,
            "topology": "mesh",
            "type": "topology_changed"
          },
          "datacontenttype": "application/json",
          "id": "0192a5c7d1e8f402:9",
          "source": "libcluster:shop",
          "specversion": "1.0",
          "subject": "mesh",
          "time": "2026-01-01T00:00:00.009000Z",
          "type": "libcluster.topology_changed"
        }
        CLUSTER_EVENT=topology_changed
        CLUSTER_ID=0192a5c7d1e8f402:9
        CLUSTER_NAME=shop
        CLUSTER_TIME=2026-01-01T00:00:00.009000Z
        CLUSTER_TOPOLOGY=mesh
    "#]],
    );
}

#[test]
fn resync_with_all_members() {
    let members = [bare_member("a@h", MemberState::Up), bare_member("b@h", MemberState::Down)];
    let snapshot = snapshot(9, members);
    let origin = EventOrigin { cluster: "shop", node: None };
    let event = CloudEvent::resync(cursor(9), &snapshot, "lost", origin, at(0)).unwrap();
    check(
        &event,
        &expect![[r#"
            {
              "data": {
                "at": "2026-01-01T00:00:00.000000Z",
                "complete": true,
                "cursor": "0192a5c7d1e8f402:9",
                "epoch": "0192a5c7d1e8f402",
                "isolated": false,
                "members": [
                  {
                    "addresses": [],
                    "answers": true,
                    "attributes": {},
                    "incarnation": null,
                    "name": "a@h",
                    "reason": null,
                    "self": false,
                    "since": "2026-01-01T00:00:00.000000Z",
                    "state": "up",
                    "topologies": []
                  },
                  {
                    "addresses": [],
                    "answers": false,
                    "attributes": {},
                    "incarnation": null,
                    "name": "b@h",
                    "reason": null,
                    "self": false,
                    "since": "2026-01-01T00:00:00.000000Z",
                    "state": "down",
                    "topologies": []
                  }
                ],
                "reason": "lost",
                "revision": 9,
                "type": "resync"
              },
              "datacontenttype": "application/json",
              "id": "0192a5c7d1e8f402:9:resync",
              "source": "libcluster:shop",
              "specversion": "1.0",
              "time": "2026-01-01T00:00:00.000000Z",
              "type": "libcluster.resync"
            }
            CLUSTER_EVENT=resync
            CLUSTER_ID=0192a5c7d1e8f402:9:resync
            CLUSTER_NAME=shop
            CLUSTER_REASON=lost
            CLUSTER_TIME=2026-01-01T00:00:00.000000Z
        "#]],
    );
}

/// Checks which events match a filter.
#[track_caller]
fn check_filter(filter: &str, expected: &[u64]) {
    let text = format!("on_event = [{{ name = 'x', command = ['true'], {filter} }}]");
    let config = Config::parse("host.toml".as_ref(), &text, &|_| None).unwrap().config;
    let filter = Filter::new(&config.on_event[0]);
    let events = events();
    let matching = events.iter().filter(|event| filter.matches(event)).map(|event| event.revision);
    assert_eq!(matching.collect::<Vec<_>>(), expected);
}

fn events() -> [Event; 5] {
    let mut left = event(3, EventKind::NodeLeft, None);
    left.node = Some("n3@10.0.0.9".parse().unwrap());
    let mut left_by_dns = left.clone();
    left_by_dns.revision = 4;
    left_by_dns.topology = Some("dns".parse().unwrap());
    let mut changed = event(5, EventKind::TopologyChanged, None);
    changed.topology = Some("gossip".parse().unwrap());
    [
        // Of the topologies gossip and mesh.
        event(1, EventKind::NodeUp, Some(member("n1@10.0.0.7"))),
        event(2, EventKind::NodeDown, Some(bare_member("n2@10.0.1.8", MemberState::Down))),
        left,
        left_by_dns,
        changed,
    ]
}

#[test]
fn an_event_must_match_all_filters() {
    check_filter("", &[1, 2, 3, 4, 5]);
    check_filter("events = ['node_up', 'topology_changed']", &[1, 5]);
    // The third event names no topology.
    check_filter("topologies = ['mesh']", &[1, 3]);
    check_filter("topologies = ['gossip']", &[1, 3, 5]);
    check_filter("topologies = ['dns', 'other']", &[3, 4]);
    check_filter("nodes = ['*@10.0.0.*']", &[1, 3, 4]);
    check_filter("nodes = ['n?@10.0.1.8', 'n1*']", &[1, 2]);
    check_filter("nodes = ['n1']", &[]);
    check_filter("events = ['node_left'], nodes = ['n3@*'], topologies = ['dns']", &[3, 4]);
}

#[test]
fn hooks_share_a_resync_until_the_last_one_has_delivered_it() {
    let resyncs = Resyncs::default();
    let members = snapshot(9, [bare_member("n1@h", MemberState::Up)]);
    let origin = EventOrigin { cluster: "shop", node: None };
    let resync = |revision, reason| resyncs.share(cursor(revision), &members, reason, origin, at(0)).unwrap();

    let first = resync(9, "started");
    assert!(Arc::ptr_eq(&first, &resync(9, "started")));
    assert_ne!(first.body, resync(9, "changed").body);
    assert_ne!(first.body, resync(10, "started").body);

    let delivered = Arc::downgrade(&first);
    drop(first);
    assert!(delivered.upgrade().is_none());
}
