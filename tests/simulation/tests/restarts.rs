//! What a daemon's stop and restart do to its node, as `docs/reference/node.md` describes it.

use std::time::Duration;

use cluster_core::{MemberState, NodeName, Readiness};
use simulation::{Cluster, Options};

use crate::seeds::seeded;

const NODES: usize = 5;
/// A goodbye needs no timeout. A crash would take about 1.3 s to notice, and would only make the node `down`.
const GOODBYE_MAX: Duration = Duration::from_millis(100);

/// Returns formed clusters whose members come from seeds, from gossip and from a registry.
fn clusters() -> impl Iterator<Item = Cluster> {
    let detects = Options { detects: true, ..Options::default() };
    let gossip = Options { is_authenticated: true, secrets: vec!["s".to_owned()], ..detects.clone() };
    let registry = Options { omits_gossip: true, registers: true, ..detects };

    [seeded(1), gossip, registry].into_iter().map(|options| {
        let mut cluster = Cluster::new(1, NODES, options);
        cluster.run_until(Duration::from_secs(10), Cluster::agrees);
        cluster.run_for(Duration::from_secs(10));
        cluster
    })
}

fn is_everywhere(cluster: &Cluster, host: usize, state: Option<MemberState>) -> bool {
    (0..NODES).filter(|at| *at != host).all(|at| cluster.state(at, host) == state)
}

/// Checks that all others soon know that a node has left. By the leave rule, it stays a member while a
/// registry lists it.
fn expect_departure(cluster: &mut Cluster, host: usize) {
    let name: NodeName = format!("n{host}@h").parse().unwrap();
    let knows = |cluster: &Cluster, at| {
        cluster
            .members(at)
            .members
            .get(&name)
            .is_none_or(|member| member.evidence.readiness == Readiness::Left)
    };
    cluster.run_until(GOODBYE_MAX, |it| (0..NODES).filter(|at| *at != host).all(|at| knows(it, at)));
    cluster.run_until(Duration::from_secs(5), |it| is_everywhere(it, host, None));
}

#[test]
fn the_others_see_nothing_of_an_upgrade_of_a_healthy_nodes_daemon() {
    for mut cluster in clusters() {
        let revision = cluster.members(0).revision;

        cluster.terminate(2);
        cluster.run_for(Duration::from_millis(500));
        assert!(!cluster.runs(2));
        cluster.resume_daemon(2);
        cluster.run_for(Duration::from_secs(30));

        assert!(cluster.agrees(), "{}", cluster.describe());
        assert_eq!((cluster.members(0).revision, &cluster.losses), (revision, &Vec::new()));
    }
}

#[test]
fn a_drain_outlasts_its_daemon_and_ends_when_the_application_restarts() {
    for mut cluster in clusters() {
        cluster.set_draining(2, true);
        cluster.run_for(Duration::from_secs(1));
        let revision = cluster.members(0).revision;

        cluster.restart_daemon(2);
        cluster.run_for(Duration::from_secs(30));
        assert!(is_everywhere(&cluster, 2, Some(MemberState::Leaving)), "{}", cluster.describe());
        assert_eq!(cluster.members(0).revision, revision);

        cluster.restart_application(2);
        cluster.run_until(Duration::from_secs(1), |it| is_everywhere(it, 2, Some(MemberState::Up)));
    }
}

#[test]
fn a_node_that_drains_or_fails_leaves_with_its_daemon() {
    for begin in [Cluster::set_draining, Cluster::set_failing] {
        for mut cluster in clusters() {
            begin(&mut cluster, 2, true);
            cluster.run_for(Duration::from_secs(1));

            cluster.terminate(2);
            expect_departure(&mut cluster, 2);
        }
    }
}

#[test]
fn a_node_leaves_if_its_application_fails_just_as_its_daemon_stops() {
    for mut cluster in clusters() {
        // No periodic check has seen this.
        cluster.set_failing(2, true);
        cluster.terminate(2);
        expect_departure(&mut cluster, 2);
    }
}
