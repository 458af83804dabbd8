//! An operator edits the seed lists at random, with typos, dead seeds and new machines, and applies them in any way
//! and order. Seeds are only addresses, so no member or watcher may lose a living member.
//!
//! `PROPTEST_RNG_SEED` sets the seed, and `PROPTEST_CASES` the number of clusters in the long test.

use std::time::Duration;

use cluster_core::{EventKind, MemberState};
use proptest::{collection::vec, prelude::*, sample::select, test_runner::TestRunner};
use simulation::Cluster;

use crate::seeds::seeded;

/// The first cluster has five nodes and a watcher.
const WATCHER: usize = 5;
/// Number of machines, including those that are added later.
const MACHINES: usize = 9;
/// Time in which a node that has left and started again is back everywhere: the watcher's next sync, and a search.
const RETURN_MAX: Duration = Duration::from_secs(15);

#[derive(Debug, Clone)]
struct Edit {
    host: usize,
    /// Machines by number. Those from [`MACHINES`] on don't exist, as after a typo.
    seeds: Vec<usize>,
    action: Action,
    pause_ms: u64,
}

/// What happens to a machine. One that doesn't run starts instead: with its state, or as a new machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    /// Only the list changes.
    ReloadSeeds,
    /// The source of the seeds is replaced.
    ReloadSource,
    /// The daemon restarts, and its node keeps running.
    RestartDaemon,
    /// The node leaves, and starts again.
    RestartNode,
    /// The machine dies, and stays in the lists.
    PowerLoss,
}

#[test]
fn editing_the_seeds_loses_no_member() {
    simulate(2);
}

#[test]
#[ignore = "make sim"]
fn sim_editing_the_seeds_loses_no_member_in_many_clusters() {
    simulate(ProptestConfig::default().cases.saturating_mul(4));
}

fn simulate(cases: u32) {
    let config = ProptestConfig {
        cases,
        failure_persistence: None,
        max_shrink_iters: 200,
        ..ProptestConfig::default()
    };
    let scripts = (any::<u64>().no_shrink(), vec(edits(), 1..20));
    let result = TestRunner::new(config).run(&scripts, |(seed, edits)| {
        run(seed, &edits);
        Ok(())
    });
    result.unwrap();
}

fn edits() -> impl Strategy<Value = Edit> {
    use Action as A;

    let actions = prop_oneof![
        8 => select(&[A::ReloadSeeds, A::ReloadSource, A::RestartDaemon, A::RestartNode][..]),
        1 => Just(A::PowerLoss),
    ];
    let seeds = vec(0..MACHINES + 3, 1..=3);
    let pauses = select(&[0, 50, 1_000, 6_000, 15_000][..]);
    (0..MACHINES, seeds, actions, pauses).prop_map(|(host, seeds, action, pause_ms)| Edit {
        host,
        seeds,
        action,
        pause_ms,
    })
}

fn run(seed: u64, edits: &[Edit]) {
    let mut cluster = Cluster::new(seed, WATCHER, seeded(1));
    let watcher = cluster.add("watcher@nohost");
    cluster.start(watcher);
    for host in WATCHER + 1..MACHINES {
        cluster.add(&format!("n{host}@h"));
    }
    cluster.run_for(Duration::from_secs(10));

    for edit in edits {
        apply(&mut cluster, edit);
        cluster.run_for(Duration::from_millis(edit.pause_ms));
        check_losses(&mut cluster);
    }
    cluster.run_for(Duration::from_secs(60));
    check_losses(&mut cluster);
}

fn apply(cluster: &mut Cluster, edit: &Edit) {
    let Edit { host, action, .. } = *edit;
    cluster.options.seeds = edit.seeds.iter().map(|seed| format!("10.0.0.{}", seed + 1)).collect();

    match action {
        _ if !cluster.runs(host) => {
            cluster.boot(host);
            settle(cluster, host);
            // It also reports the restarts that it has missed.
            cluster.losses.retain(|loss| (loss.host, loss.kind) != (host, EventKind::NodeDown));
        }
        Action::ReloadSeeds => cluster.reload_seeds(host),
        Action::ReloadSource => cluster.reload(host),
        Action::RestartDaemon => cluster.restart_daemon(host),
        Action::RestartNode => {
            let before = pairs(cluster);
            cluster.stop(host);
            cluster.run_for(Duration::from_millis(500));
            cluster.boot(host);
            settle(cluster, host);
            let after = pairs(cluster);
            let lost = Vec::from_iter(before.iter().filter(|pair| !after.contains(pair)));
            assert!(lost.is_empty(), "after {host} has restarted, these pairs stay apart: {lost:?}");
        }
        Action::PowerLoss => {
            cluster.cut_power(host);
            settle(cluster, host);
        }
    }
}

/// Waits until everyone has heard that a node has ended or started. Those reports are no loss.
fn settle(cluster: &mut Cluster, host: usize) {
    cluster.run_for(RETURN_MAX);
    cluster.losses.retain(|loss| loss.node.as_str() != format!("n{host}@h"));
}

/// Returns each running daemon together with each running node that it shows as up.
fn pairs(cluster: &Cluster) -> Vec<(usize, usize)> {
    let running = Vec::from_iter((0..MACHINES).filter(|host| cluster.runs(*host)));
    let all = running.iter().flat_map(|at| running.iter().map(|host| (*at, *host)));
    all.filter(|(at, host)| cluster.state(*at, *host) == Some(MemberState::Up)).collect()
}

fn check_losses(cluster: &mut Cluster) {
    for loss in std::mem::take(&mut cluster.losses) {
        let is_running =
            (0..MACHINES).any(|host| cluster.runs(host) && loss.node.as_str() == format!("n{host}@h"));
        assert!(!is_running, "a living member was lost: {loss:?}");
    }
}
