//! Clusters with random faults. Each daemon checks the rules of the membership after each input. If a check
//! fails, proptest shrinks the faults and prints them.
//!
//! `PROPTEST_RNG_SEED` sets the seed, `PROPTEST_CASES` the number of clusters, `SIM_NODES` their size, and
//! `SIM_MINUTES` the virtual time with faults.
#![cfg(test)]

use std::{cell::RefCell, env, fs, path::Path, time::Duration};

use cluster_core::EventKind;
use cluster_sdk::serde_json::json;
use proptest::{collection::vec, prelude::*, sample::select, test_runner::TestRunner};
use simulation::{Cluster, Options, Source};

/// Time after the last fault in which all daemons must agree. The sum of a slow answer, the heartbeat
/// time-out, and the delay after a short connection.
const RECOVERY_MAX: Duration = Duration::from_secs(20 + 30 + 10);
/// Time after the recovery in which no member may go down: two heartbeat time-outs.
const STABLE_FOR: Duration = Duration::from_secs(60);

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the test uses all combinations")]
struct Script {
    /// Seed of the network and of the daemons.
    seed: u64,
    is_authenticated: bool,
    connects: bool,
    polls: bool,
    detects: bool,
    /// Faults with their times in milliseconds.
    faults: Vec<(u64, Fault)>,
}

#[derive(Debug, Clone, Copy)]
enum Fault {
    Network { loss_percent: u8, duplicate_percent: u8, delay_ms_max: u64 },
    Block { from: usize, to: usize },
    Split { first: usize },
    Heal,
    Source(Source),
    Machine(usize, MachineFault),
}

/// Fault of one machine. It ends the previous fault of that machine: a stopped daemon starts, and a frozen
/// one continues.
#[derive(Debug, Clone, Copy)]
enum MachineFault {
    None,
    Crash,
    Stop,
    Restart,
    RestartWithState,
    Reload,
    Freeze,
    Move,
    /// Error of the clock in seconds.
    Clock(i64),
}

#[test]
fn the_rules_hold_in_a_few_clusters() {
    simulate(16, 5, 2);
}

#[test]
#[ignore = "make sim"]
fn the_rules_hold_in_many_clusters() {
    let (nodes, minutes) = (variable("SIM_NODES", 7), variable("SIM_MINUTES", 5));
    let recoveries = simulate(ProptestConfig::default().cases, nodes.into(), minutes.into());
    let seed = env::var("PROPTEST_RNG_SEED").ok();
    let result = json!({ "nodes": nodes, "minutes": minutes, "seed": seed, "recovered_after_s": recoveries });
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("../reliability/sim");
    fs::create_dir_all(&directory).unwrap();
    fs::write(directory.join(format!("{nodes}.json")), result.to_string()).unwrap();
}

fn variable(name: &str, default: u16) -> u16 {
    env::var(name).map_or(default, |value| value.parse().unwrap_or_else(|error| panic!("{name}: {error}")))
}

/// Returns for each cluster the seconds from the end of the faults until all daemons agree.
fn simulate(cases: u32, nodes: usize, minutes: u64) -> Vec<f64> {
    let config = ProptestConfig {
        cases,
        failure_persistence: None,
        max_shrink_iters: 500,
        ..ProptestConfig::default()
    };
    let recoveries = RefCell::new(Vec::new());
    let result = TestRunner::new(config).run(&scripts(nodes, minutes), |script| {
        let recovery = run(script, nodes, Duration::from_mins(minutes));
        recoveries.borrow_mut().push(recovery.as_secs_f64());
        Ok(())
    });
    if let Err(proptest::test_runner::TestError::Fail(reason, script)) = &result {
        panic!("{reason}\n{script:?}");
    }
    result.unwrap();
    recoveries.into_inner()
}

fn scripts(nodes: usize, minutes: u64) -> impl Strategy<Value = Script> {
    use MachineFault as M;

    let machine = prop_oneof![
        8 => select(&[M::None, M::Crash, M::Stop, M::Restart, M::RestartWithState, M::Reload, M::Freeze, M::Move][..]),
        1 => select(&[0, -20, 20, -86_400, 86_400][..]).prop_map(M::Clock),
    ];
    let fault = prop_oneof![
        2 => Just(Fault::Heal),
        1 => (0..40_u8, 0..30_u8, 0..1_500_u64).prop_map(|(loss_percent, duplicate_percent, delay_ms_max)| {
            Fault::Network { loss_percent, duplicate_percent, delay_ms_max }
        }),
        1 => (0..nodes, 0..nodes).prop_map(|(from, to)| Fault::Block { from, to }),
        1 => (0..nodes).prop_map(|first| Fault::Split { first }),
        2 => select(&[Source::Correct, Source::Slow, Source::Failing, Source::Empty, Source::Wrong][..])
            .prop_map(Fault::Source),
        10 => (0..nodes, machine).prop_map(|(host, fault)| Fault::Machine(host, fault)),
    ];
    let faults = vec(((0..minutes * 60_000).no_shrink(), fault), 0..usize::try_from(minutes * 20).unwrap());
    (faults, any::<u64>().no_shrink(), any::<[bool; 4]>()).prop_map(
        |(mut faults, seed, [is_authenticated, connects, polls, detects])| {
            faults.sort_by_key(|(at, _)| *at);
            Script { seed, is_authenticated, connects, polls, detects, faults }
        },
    )
}

fn run(script: Script, nodes: usize, duration: Duration) -> Duration {
    let Script { seed, is_authenticated, connects, polls, detects, faults } = script;
    let secrets = if is_authenticated { vec!["secret".to_owned()] } else { Vec::new() };
    let mut cluster = Cluster::new(
        seed,
        nodes,
        Options { secrets, is_authenticated, connects, polls, detects, ..Options::default() },
    );
    for (at, fault) in faults {
        cluster.run_for(Duration::from_millis(at).saturating_sub(cluster.now()));
        inject(&mut cluster, fault);
    }
    cluster.run_for(duration.saturating_sub(cluster.now()));

    // All faults end. Daemons that have ended do not start again.
    cluster.heal();
    cluster.source = Source::Correct;
    inject(&mut cluster, Fault::Network { loss_percent: 0, duplicate_percent: 0, delay_ms_max: 2 });
    for host in 0..nodes {
        cluster.set_clock(host, 0);
        cluster.resume_process(host);
    }
    let recovery = cluster.run_until(RECOVERY_MAX, Cluster::agrees);
    cluster.run_for(RECOVERY_MAX.saturating_sub(recovery));
    cluster.losses.clear();
    cluster.run_for(STABLE_FOR);
    let down = cluster.losses.iter().find(|loss| loss.kind == EventKind::NodeDown);
    assert_eq!(down, None, "a member went down without a fault");
    assert!(cluster.agrees(), "{}", cluster.describe());
    recovery
}

fn inject(cluster: &mut Cluster, fault: Fault) {
    match fault {
        Fault::Network { loss_percent, duplicate_percent, delay_ms_max } => {
            cluster.loss = f64::from(loss_percent) / 100.0;
            cluster.duplication = f64::from(duplicate_percent) / 100.0;
            cluster.delay_max = Duration::from_millis(delay_ms_max);
        }
        Fault::Block { from, to } => cluster.block(from, to),
        Fault::Split { first } => cluster.split(first),
        Fault::Heal => cluster.heal(),
        Fault::Source(source) => cluster.source = source,
        Fault::Machine(host, fault) => {
            if !cluster.runs(host) {
                cluster.start(host);
            }
            cluster.resume_process(host);
            match fault {
                MachineFault::None => {}
                MachineFault::Crash => cluster.crash(host),
                MachineFault::Stop => cluster.stop(host),
                MachineFault::Restart => {
                    cluster.crash(host);
                    cluster.start(host);
                }
                MachineFault::RestartWithState => cluster.restart_with_state(host),
                MachineFault::Reload => cluster.reload(host),
                MachineFault::Freeze => cluster.freeze(host),
                MachineFault::Move => cluster.move_host(host),
                MachineFault::Clock(error) => cluster.set_clock(host, error),
            }
        }
    }
}
