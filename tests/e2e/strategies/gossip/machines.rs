//! Nodes on separate machines find each other, and detect which nodes leave and return.

use crate::harness::lab::{Lab, run};

/// Timing of the heartbeats. The time-outs are so long that no living node is reported as `down` on a busy
/// machine.
struct Heartbeats {
    options: &'static str,
}

const FEW: Heartbeats = Heartbeats { options: "heartbeat_interval = \"500ms\"\nheartbeat_timeout = \"5s\"" };
const MANY: Heartbeats = Heartbeats { options: "heartbeat_interval = \"2s\"\nheartbeat_timeout = \"15s\"" };

/// All daemons detect that a node joins, is killed, returns and stops.
fn check_joins_and_leaves(lab: &Lab, Heartbeats { options }: &Heartbeats) {
    let all = lab.nodes(lab.all());
    let mut hosts = lab.start_all(options);
    for host in &hosts {
        host.wait_up(&all);
    }
    let victim = hosts.len() / 2;
    let name = all[victim].clone();
    let rest: Vec<String> = all.iter().filter(|node| **node != name).cloned().collect();
    let first = hosts[0].view().incarnation(&name).expect("an incarnation");

    hosts[victim].kill();
    for (_, host) in hosts.iter().enumerate().filter(|(index, _)| *index != victim) {
        host.wait(&format!("{name} to be down"), |view| view.state(&name) == Some("down"));
        let view = host.view();
        assert_eq!((view.count("node_down"), view.count("node_left")), (1, 0), "the other nodes stay up");
    }
    hosts[victim].restart();
    for host in &hosts {
        host.wait_up(&all);
        host.wait("a later incarnation", |view| view.incarnation(&name) > Some(first));
        host.check_members_match_events();
    }
    // A node that stops sends leave messages.
    assert!(hosts[victim].terminate().success());
    for (_, host) in hosts.iter().enumerate().filter(|(index, _)| *index != victim) {
        host.wait_up(&rest);
        assert_eq!(host.view().events_of("node_left", &name).count(), 1);
    }
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_three_machines_detect_joins_and_leaves() {
    run(3, |lab| check_joins_and_leaves(lab, &FEW));
}

#[test]
#[ignore = "make lab SUITE=soak"]
fn soak_fifty_machines_detect_joins_and_leaves() {
    run(50, |lab| check_joins_and_leaves(lab, &MANY));
}
