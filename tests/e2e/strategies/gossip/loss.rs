//! A network that loses 20 % of the packets.

use crate::harness::lab::{GOSSIP_PORT, Lab, run};

/// All nodes find each other, and none is reported as `down` while each daemon sends this number of
/// heartbeats.
fn check_with_loss(lab: &Lab, options: &str, heartbeats: u64) {
    for host in lab.all() {
        lab.filter(host, &format!("udp dport {GOSSIP_PORT} numgen random mod 100 < 20 counter drop"));
    }
    let all = lab.nodes(lab.all());
    let hosts = lab.start_all(options);
    for host in &hosts {
        host.wait_up(&all);
    }
    let others = hosts.len() as u64 - 1;
    let received = |host: &crate::harness::host::Host| host.counter("lan", "datagrams_accepted");
    let expected: Vec<u64> = hosts.iter().map(|host| received(host) + heartbeats * others).collect();
    for (host, expected) in hosts.iter().zip(expected) {
        host.wait_for("the heartbeats", || (received(host) >= expected).then_some(()));
    }
    for (number, host) in lab.all().zip(&hosts) {
        host.wait_up(&all);
        let view = host.view();
        assert_eq!((view.count("node_down"), view.count("node_left")), (0, 0), "{view}");
        host.check_members_match_events();
        let (dropped, received) = (lab.dropped(number), received(host));
        assert!(dropped * 10 > received, "only {dropped} packets were lost, and {received} were received");
    }
}

#[test]
#[ignore = "make lab SUITE=soak"]
fn soak_fifty_machines_tolerate_packet_loss() {
    run(50, |lab| check_with_loss(lab, "heartbeat_interval = \"1s\"\nheartbeat_timeout = \"15s\"", 15));
}
