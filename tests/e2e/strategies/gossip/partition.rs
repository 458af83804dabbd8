//! A network partition into two halves, which ends again.

use crate::harness::lab::{Lab, run};

/// During the partition, each daemon reports only the nodes of the other half as `down`. After it, all nodes
/// are up again with the same incarnations, because no node has restarted.
fn partition_and_heal(lab: &Lab, options: &str) {
    let all = lab.nodes(lab.all());
    let (left, right): (Vec<usize>, Vec<usize>) = lab.all().partition(|host| lab.is_left(*host));
    let halves = [lab.nodes(left), lab.nodes(right)];
    let hosts = lab.start_all(options);
    for host in &hosts {
        host.wait_up(&all);
    }
    let incarnations = |host: &crate::harness::host::Host| {
        let view = host.view();
        all.iter().map(|node| view.incarnation(node)).collect::<Vec<_>>()
    };
    let before = incarnations(&hosts[0]);

    lab.partition();
    for (number, host) in lab.all().zip(&hosts) {
        let [near, far] = if lab.is_left(number) { [0, 1] } else { [1, 0] };
        host.wait("the other half to be down", |view| {
            halves[far].iter().all(|node| view.state(node) == Some("down"))
        });
        let view = host.view();
        assert_eq!(view.count("node_left"), 0);
        for node in &halves[near] {
            assert_eq!(view.events_of("node_down", node).count(), 0, "{node} is in the same half");
        }
    }
    lab.heal();
    for host in &hosts {
        host.wait_up(&all);
        host.check_members_match_events();
        assert_eq!(incarnations(host), before);
    }
}

#[test]
#[ignore = "make lab SUITE=soak"]
fn soak_fifty_machines_recover_from_a_partition() {
    run(50, |lab| partition_and_heal(lab, "heartbeat_interval = \"2s\"\nheartbeat_timeout = \"15s\""));
}
