//! Clusters with random faults, in which the membership, its sources, the failure detector, checks, services
//! and draining run together. The sources are gossip or seeds, a list, and a registry. Most clusters have just one of them,
//! as most real ones do. Each cluster has three phases:
//!
//! 1. Random faults. Each daemon checks the rules of the membership after each input.
//! 2. The faults end. Then the members of each daemon must agree with the simulated truth, and each daemon
//!    with the others about its own node. None may keep a member whose goodbye another one remembers.
//! 3. Something happens that harms no node, in some clusters for two hours. No member may go down or leave.
//!
//! If a check fails, proptest shrinks the faults and prints them. `PROPTEST_RNG_SEED` sets the seed,
//! `PROPTEST_CASES` the number of clusters, `SIM_NODES` their size, and `SIM_MINUTES` the time with faults.

use std::{env, time::Duration};

use cluster_core::NodeName;
use proptest::{
    collection::vec,
    prelude::*,
    sample::{select, subsequence},
    test_runner::TestRunner,
};
use simulation::{Cluster, Options, Source};

/// Time after the last fault in which all daemons must agree. The sum of a slow answer, the heartbeat time-out,
/// and the damping after a flap.
const RECOVERY_MAX: Duration = Duration::from_secs(20 + 30 + 15);
/// Duration of the last phase: more than two heartbeat time-outs, or more than the time until a removal.
const LAST_PHASES: [Duration; 2] = [Duration::from_secs(220), Duration::from_hours(2)];

#[derive(Debug)]
struct Script {
    /// Seed of the network and of the daemons.
    seed: u64,
    setup: Setup,
    /// Faults with their times in milliseconds.
    faults: Vec<(u64, Fault)>,
    harmless: Harmless,
    last_phase: Duration,
}

/// Selection of [`Options`].
#[derive(Debug, Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "the test uses all combinations")]
struct Setup {
    is_authenticated: bool,
    connects: bool,
    gossips: bool,
    /// Whether gossip's topology has seeds instead of multicast.
    has_seeds: bool,
    polls: bool,
    /// Whether the list has `prune.leaving`.
    missing_is_leaving: bool,
    registers: bool,
    detects: bool,
    needs_peers: bool,
    /// Whether the daemons also run services.
    has_services: bool,
}

/// What reports the nodes, each in a topology of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SourceKind {
    /// Multicast, or seeds.
    Gossip,
    List,
    Registry,
}

/// Event of the last phase. If it would harm the nodes of a setup, nothing happens.
#[derive(Debug, Clone, Copy)]
enum Harmless {
    MulticastStops,
    LinkBreaks,
    OneNodeLosesTheStore,
    StoreFails,
    EarlierIncarnationStops,
    DaemonRestarts,
    Reload,
}

#[derive(Debug, Clone, Copy)]
enum Fault {
    Network {
        loss_percent: u8,
        duplicate_percent: u8,
        delay_ms_max: u64,
    },
    Block {
        from: usize,
        to: usize,
    },
    Split {
        first: usize,
    },
    MulticastStops,
    /// The failure detector's packets are lost above this size.
    SmallMtu(usize),
    UdpBlocked,
    Heal,
    Source(Source),
    Machine(usize, MachineFault),
}

/// Fault of one machine. It ends the previous fault of that machine: a stopped node starts with its saved
/// state, and a frozen one continues.
#[derive(Debug, Clone, Copy)]
enum MachineFault {
    None,
    Crash,
    PowerLoss,
    Stop,
    /// The node starts again, without saved state.
    Restart,
    RestartDaemon,
    UpgradeDaemon,
    Reload,
    Freeze,
    Move,
    LoseStore,
    Failing(bool),
    Draining(bool),
    /// Error of the clock in seconds.
    Clock(i64),
    /// The config file gets the services whose bits are set.
    Services(u8),
    FailingService(usize, bool),
}

#[test]
#[ignore = "make sim"]
fn sim_the_rules_hold_in_many_clusters() {
    let (nodes, minutes) = (variable("SIM_NODES", 7), variable("SIM_MINUTES", 5));
    simulate(ProptestConfig::default().cases, nodes.into(), minutes.into());
}

fn variable(name: &str, default: u16) -> u16 {
    env::var(name).map_or(default, |value| value.parse().unwrap_or_else(|error| panic!("{name}: {error}")))
}

fn simulate(cases: u32, nodes: usize, minutes: u64) {
    let config = ProptestConfig {
        cases,
        failure_persistence: None,
        max_shrink_iters: 500,
        ..ProptestConfig::default()
    };
    let result = TestRunner::new(config).run(&scripts(nodes, minutes), |script| {
        run(script, nodes, Duration::from_mins(minutes));
        Ok(())
    });
    if let Err(proptest::test_runner::TestError::Fail(reason, script)) = &result {
        panic!("{reason}\n{script:?}");
    }
    result.unwrap();
}

fn scripts(nodes: usize, minutes: u64) -> impl Strategy<Value = Script> {
    use Harmless as H;

    let faults =
        vec(((0..minutes * 60_000).no_shrink(), faults(nodes)), 0..usize::try_from(minutes * 20).unwrap());
    let harmless = select(
        &[
            H::MulticastStops,
            H::LinkBreaks,
            H::OneNodeLosesTheStore,
            H::StoreFails,
            H::EarlierIncarnationStops,
            H::DaemonRestarts,
            H::Reload,
        ][..],
    );
    (faults, any::<u64>().no_shrink(), setups(), harmless, 0..16_u8).prop_map(
        |(mut faults, seed, setup, harmless, draw)| {
            faults.sort_by_key(|(at, _)| *at);
            // Long phases are expensive. They matter most if the only source of a member stays silent.
            let sources = [setup.gossips, setup.polls, setup.registers].into_iter().filter(|it| *it).count();
            let lasts = matches!(harmless, H::MulticastStops | H::LinkBreaks | H::OneNodeLosesTheStore);
            let is_long = draw >= if sources == 1 && lasts && setup.detects { 4 } else { 15 };
            Script { seed, setup, faults, harmless, last_phase: LAST_PHASES[usize::from(is_long)] }
        },
    )
}

fn setups() -> impl Strategy<Value = Setup> {
    (sources(), any::<[bool; 6]>(), proptest::bool::weighted(0.7)).prop_map(|(sources, flags, detects)| {
        let [is_authenticated, connects, has_seeds, missing_is_leaving, needs_peers, has_services] = flags;
        let gossips = sources.contains(&SourceKind::Gossip);
        let polls = sources.contains(&SourceKind::List);
        // A list doesn't carry the nodes' checks, so on its own it needs the failure detector.
        let detects = detects || sources == [SourceKind::List];
        Setup {
            is_authenticated,
            connects,
            gossips,
            has_seeds: has_seeds && gossips && detects,
            polls,
            missing_is_leaving: missing_is_leaving && polls,
            registers: sources.contains(&SourceKind::Registry),
            detects,
            needs_peers: needs_peers && connects,
            // Only a list's connector leaves the services alone, and the simulated ones take no connections.
            has_services: has_services && detects && (!connects || sources == [SourceKind::List]),
        }
    })
}

/// Four clusters in five have one source. The others are those in the middle of a migration, where two or three
/// report the same nodes and can disagree.
fn sources() -> impl Strategy<Value = Vec<SourceKind>> {
    use SourceKind::{Gossip, List, Registry};

    prop_oneof![
        // This stands for two ways of finding nodes, so it gets twice the share.
        8 => Just(vec![Gossip]),
        4 => Just(vec![List]),
        4 => Just(vec![Registry]),
        3 => subsequence(vec![Gossip, List, Registry], 2),
        1 => Just(vec![Gossip, List, Registry]),
    ]
}

fn faults(nodes: usize) -> impl Strategy<Value = Fault> {
    use MachineFault as M;

    let ends = [M::Crash, M::PowerLoss, M::Stop, M::Restart, M::RestartDaemon, M::UpgradeDaemon];
    let others = [M::None, M::Reload, M::Freeze, M::Move, M::LoseStore];
    let machine = prop_oneof![
        10 => select([&ends[..], &others].concat()),
        1 => select(&[0, -20, 20, -86_400, 86_400][..]).prop_map(M::Clock),
        2 => any::<bool>().prop_map(M::Failing),
        2 => any::<bool>().prop_map(M::Draining),
        2 => any::<u8>().prop_map(M::Services),
        2 => (0..8_usize, any::<bool>()).prop_map(|(service, is_failing)| M::FailingService(service, is_failing)),
    ];
    prop_oneof![
        3 => Just(Fault::Heal),
        1 => (0..40_u8, 0..30_u8, 0..1_500_u64).prop_map(|(loss_percent, duplicate_percent, delay_ms_max)| {
            Fault::Network { loss_percent, duplicate_percent, delay_ms_max }
        }),
        1 => (0..nodes, 0..nodes).prop_map(|(from, to)| Fault::Block { from, to }),
        1 => (0..nodes).prop_map(|first| Fault::Split { first }),
        1 => Just(Fault::MulticastStops),
        1 => prop_oneof![(300..1_000_usize).prop_map(Fault::SmallMtu), Just(Fault::UdpBlocked)],
        2 => select(&[Source::Correct, Source::Fixed, Source::Slow, Source::Failing, Source::Empty, Source::Wrong][..])
            .prop_map(Fault::Source),
        14 => (0..nodes, machine).prop_map(|(host, fault)| Fault::Machine(host, fault)),
    ]
}

fn run(script: Script, nodes: usize, duration: Duration) {
    let Script { seed, setup, faults, harmless, last_phase } = script;
    let Setup {
        is_authenticated, connects, gossips, has_seeds, polls, registers, detects, needs_peers, ..
    } = setup;
    let secrets = if is_authenticated { vec!["secret".to_owned()] } else { Vec::new() };
    // The first node is the seed. The list has all addresses to which it may move.
    let moves = if has_seeds { 0..20 } else { 0..0 };
    let seeds = moves.map(|count| format!("10.{count}.0.1")).collect();
    let options = Options {
        seeds,
        secrets,
        is_authenticated,
        connects,
        polls,
        missing_is_leaving: setup.missing_is_leaving,
        registers,
        detects,
        needs_peers,
        ..Options::default()
    };
    let mut cluster = Cluster::new(seed, nodes, Options { omits_gossip: !gossips, ..options });
    let first_services = (0..nodes).map(|host| (0, Fault::Machine(host, MachineFault::Services(0b111))));
    for (at, fault) in first_services.chain(faults) {
        if matches!(fault, Fault::Machine(_, MachineFault::Services(_))) && !setup.has_services {
            continue;
        }
        cluster.run_for(Duration::from_millis(at).saturating_sub(cluster.now()));
        inject(&mut cluster, fault);
    }
    cluster.run_for(duration.saturating_sub(cluster.now()));

    end_faults(&mut cluster, setup, nodes);
    let recovery = cluster.run_until(RECOVERY_MAX, Cluster::agrees);
    cluster.run_for(RECOVERY_MAX.saturating_sub(recovery));
    assert!(cluster.agrees(), "{}", cluster.describe());
    assert_eq!(cluster.ghosts(), [""; 0]);

    let earlier = begin(&mut cluster, harmless, setup);
    cluster.run_for(last_phase);
    // Dead nodes are removed, and are no loss.
    let lives = |name: &NodeName| {
        (0..nodes).filter(|host| cluster.runs(*host)).any(|host| {
            let mut services = cluster.services(host).keys().map(|it| cluster.service_name(host, *it));
            name.as_str() == format!("n{host}@h") || services.any(|service| service == *name)
        })
    };
    let loss = cluster.losses.iter().find(|loss| lives(&loss.node) && Some(loss.host) != earlier);
    assert_eq!(loss, None, "a living member went down, or was removed");
    assert!(cluster.agrees(), "{}", cluster.describe());
}

/// Ends all faults. The first three nodes run and serve. The others may stay dead, failing or draining.
fn end_faults(cluster: &mut Cluster, setup: Setup, nodes: usize) {
    cluster.heal();
    // Without a failure detector and a connector, only the source can show that a node is dead.
    cluster.source = if setup.detects || setup.connects { Source::Fixed } else { Source::Correct };
    if setup.missing_is_leaving && (setup.gossips || setup.registers) {
        // The list drops a node for good, and its heartbeats keep it in the cluster.
        cluster.source = Source::WithoutOne;
    }
    inject(cluster, Fault::Network { loss_percent: 0, duplicate_percent: 0, delay_ms_max: 2 });
    for host in 0..nodes {
        cluster.set_clock(host, 0);
        cluster.resume_process(host);
        if host < 3 {
            inject(cluster, Fault::Machine(host, MachineFault::Failing(false)));
        }
        // A draining node gets no connections, so such a check would fail.
        if host < 3 || setup.needs_peers {
            cluster.set_draining(host, false);
        }
    }
}

/// Begins the last phase. Returns the number of an earlier incarnation that has ended.
fn begin(cluster: &mut Cluster, harmless: Harmless, setup: Setup) -> Option<usize> {
    let Setup { connects, detects, .. } = setup;
    cluster.losses.clear();
    match harmless {
        Harmless::MulticastStops if detects => cluster.drops_gossip = true,
        Harmless::LinkBreaks if detects && !connects => {
            cluster.block(0, 1);
            cluster.block(1, 0);
        }
        Harmless::OneNodeLosesTheStore if detects => cluster.without_store = [0].into(),
        Harmless::StoreFails => cluster.without_store = (0..usize::from(u8::MAX)).collect(),
        Harmless::EarlierIncarnationStops if !connects => {
            let earlier = cluster.start_successor(0);
            cluster.run_until(RECOVERY_MAX, Cluster::agrees);
            cluster.losses.clear();
            cluster.stop(earlier);
            return Some(earlier);
        }
        Harmless::DaemonRestarts if !connects => cluster.restart_daemon(0),
        Harmless::Reload => cluster.reload(0),
        _ => {}
    }
    None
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
        Fault::MulticastStops => cluster.drops_gossip = true,
        Fault::SmallMtu(bytes) => cluster.drops_all_over = Some(bytes),
        Fault::UdpBlocked => cluster.drops_udp_over = Some(0),
        Fault::Heal => cluster.heal(),
        Fault::Source(source) => cluster.source = source,
        Fault::Machine(host, fault) => {
            if !cluster.runs(host) {
                cluster.boot(host);
            }
            cluster.resume_process(host);
            match fault {
                MachineFault::None => {}
                MachineFault::Crash => cluster.crash(host),
                MachineFault::PowerLoss => cluster.cut_power(host),
                MachineFault::Stop => cluster.stop(host),
                MachineFault::Restart => {
                    cluster.crash(host);
                    cluster.start(host);
                }
                MachineFault::RestartDaemon => cluster.restart_daemon(host),
                MachineFault::UpgradeDaemon => {
                    cluster.terminate(host);
                    cluster.resume_daemon(host);
                }
                MachineFault::Reload => cluster.reload(host),
                MachineFault::Freeze => cluster.freeze(host),
                MachineFault::Move => cluster.move_host(host),
                MachineFault::LoseStore => drop(cluster.without_store.insert(host)),
                MachineFault::Clock(error) => cluster.set_clock(host, error),
                MachineFault::Failing(is_failing) => cluster.set_failing(host, is_failing),
                MachineFault::Services(bits) => {
                    cluster.set_services(host, (0..8).filter(|service| bits >> service & 1 == 1));
                }
                MachineFault::FailingService(service, is_failing) => {
                    cluster.set_service_failing(host, service, is_failing);
                }
                MachineFault::Draining(is_draining) => cluster.set_draining(host, is_draining),
            }
        }
    }
}

/// The machine sends from its new address before it announces it. A daemon that doesn't probe it then has to ask for its list.
#[test]
fn services_that_move_after_a_split_are_up_everywhere() {
    let setup = Setup {
        is_authenticated: false,
        connects: false,
        gossips: true,
        has_seeds: false,
        polls: false,
        missing_is_leaving: false,
        registers: false,
        detects: true,
        needs_peers: false,
        has_services: true,
    };
    let faults = vec![
        (65_366, Fault::Split { first: 3 }),
        (79_710, Fault::Block { from: 3, to: 0 }),
        (109_660, Fault::Heal),
        (116_983, Fault::Split { first: 0 }),
        (174_328, Fault::Split { first: 0 }),
        (212_290, Fault::Machine(0, MachineFault::Move)),
    ];
    let (seed, harmless, last_phase) = (4_657_369_341_754_436_270, Harmless::Reload, Duration::ZERO);
    run(Script { seed, setup, faults, harmless, last_phase }, 7, Duration::from_mins(5));
}
