//! Lists of services on bad networks. A few seconds after a change, each daemon that still reaches its origin either shows it,
//! or doubts that origin.
//!
//! `PROPTEST_RNG_SEED` sets the seed, and `PROPTEST_CASES` the number of clusters in the long test.

use std::{collections::BTreeMap, time::Duration};

use cluster_core::{Instances, MemberState, Selected};
use proptest::{prelude::*, sample::select, test_runner::TestRunner};
use simulation::Cluster;

use crate::{
    seeds::seeded,
    services::{announcing, listing, settle, start, state},
};

const HOSTS: usize = 4;
/// The 5 s after which a daemon is doubted, and as long again for its digest to arrive if all copies of the news are lost.
const OUTDATED_MAX: Duration = Duration::from_secs(10);
const STEP: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy)]
enum Path {
    Ordinary,
    /// Datagrams above this size are lost, but TCP gets through, as it does in a tunnel that clamps its segments.
    SmallForUdp(usize),
    /// All packets above this size are lost.
    Small(usize),
    UdpBlocked,
}

/// A cluster whose services never stop changing.
struct Churn {
    cluster: Cluster,
    services: usize,
    /// The state that each service should have by host and number, and since when.
    truth: BTreeMap<(usize, usize), (Option<MemberState>, Duration)>,
}

impl Churn {
    fn new(mut cluster: Cluster, services: usize) -> Self {
        settle(&mut cluster, 0..HOSTS, HOSTS * services);
        let all = (0..HOSTS).flat_map(|host| (0..services).map(move |service| (host, service)));
        let truth = all.map(|id| (id, (Some(MemberState::Up), Duration::ZERO))).collect();
        Self { cluster, services, truth }
    }

    /// Removes or adds a service, or drains it, or cancels that. The first one of each machine changes most often.
    fn change(&mut self) {
        let Self { cluster, .. } = self;
        let host = cluster.random.usize(..HOSTS);
        let service = if cluster.random.u8(..4) > 0 { 0 } else { cluster.random.usize(..self.services) };
        let others = Vec::from_iter(cluster.services(host).keys().copied().filter(|it| *it != service));

        let next = match self.truth[&(host, service)].0 {
            None => {
                cluster.set_services(host, others.into_iter().chain([service]));
                Some(MemberState::Up)
            }
            Some(_) if service > 0 && cluster.random.bool() => {
                cluster.set_services(host, others);
                None
            }
            Some(state) => {
                cluster.set_service_draining(host, service, state == MemberState::Up);
                Some(if state == MemberState::Up { MemberState::Leaving } else { MemberState::Up })
            }
        };
        self.truth.insert((host, service), (next, cluster.now()));
    }

    /// Checks what each daemon shows of the changes that are old enough, and which addresses it gives out. Those are the
    /// records in DNS.
    fn check(&self) {
        let cluster = &self.cluster;
        let settled = self.truth.iter().filter(|(_, (_, since))| *since + OUTDATED_MAX < cluster.now());
        for (&(host, service), &(expected, _)) in settled {
            for at in (0..HOSTS).filter(|at| cluster.state(*at, host) == Some(MemberState::Up)) {
                let endpoints = cluster.endpoints(at, &format!("service{service}"));
                let is_endpoint = endpoints.contains(&format!("10.0.0.{}:{}", host + 1, 8000 + service));
                if doubts(cluster, at, host) {
                    let is_stale = endpoints.iter().any(|it| it == "stale");
                    assert!(!is_endpoint || is_stale, "{at} gives out {service} of {host}: {endpoints:?}");
                } else {
                    assert_eq!(state(cluster, at, (host, service)), expected, "{service} of {host} at {at}");
                    assert!(!is_endpoint || expected == Some(MemberState::Up), "{service} of {host} at {at}");
                }
            }
        }
    }
}

fn doubts(cluster: &Cluster, at: usize, host: usize) -> bool {
    cluster.members(at).doubted_daemons().iter().any(|name| name.as_str() == format!("n{host}@h"))
}

fn has_doubts(cluster: &Cluster) -> bool {
    (0..HOSTS).any(|at| cluster.runs(at) && !cluster.members(at).doubted_daemons().is_empty())
}

fn set_path(cluster: &mut Cluster, path: Path) {
    match path {
        Path::Ordinary => cluster.heal(),
        Path::SmallForUdp(bytes) => cluster.drops_udp_over = Some(bytes),
        Path::Small(bytes) => cluster.drops_all_over = Some(bytes),
        Path::UdpBlocked => cluster.drops_udp_over = Some(0),
    }
}

#[test]
#[ignore = "make sim"]
fn sim_a_change_is_shown_or_its_daemon_is_doubted_on_any_path() {
    let paths = prop_oneof![
        Just(Path::Ordinary),
        (400..1_000_usize).prop_map(Path::SmallForUdp),
        (400..1_000_usize).prop_map(Path::Small),
        Just(Path::UdpBlocked),
    ];
    let sources = Vec::from_iter(announcing().map(|(_, options)| options).into_iter().chain([listing()]));
    let clusters = (any::<u64>(), select(sources), paths, select(&[0.0, 0.1, 0.3][..]), 2..60_usize);

    let config =
        ProptestConfig { failure_persistence: None, max_shrink_iters: 0, ..ProptestConfig::default() };
    let result = TestRunner::new(config).run(&clusters, |(seed, options, path, loss, services)| {
        let mut churn = Churn::new(start(seed, HOSTS, services, options), services);
        set_path(&mut churn.cluster, path);
        // The simulation's TCP doesn't retransmit, so loss on top of blocked UDP would be worse than any real network.
        churn.cluster.loss = if matches!(path, Path::UdpBlocked) { 0.0 } else { loss };

        for step in 0..400 {
            // Changing all services at once makes large datagrams.
            for _ in 0..if step % 100 == 0 { 10 * services } else { 1 } {
                churn.change();
            }
            churn.cluster.run_for(STEP);
            if step % 10 == 0 {
                churn.check();
            }
        }

        set_path(&mut churn.cluster, Path::Ordinary);
        churn.cluster.loss = 0.0;
        churn.cluster.run_for(OUTDATED_MAX * 2);
        churn.check();
        assert!(!has_doubts(&churn.cluster));
        Ok(())
    });
    result.unwrap();
}

#[test]
fn a_list_that_large_datagrams_cannot_carry_arrives_by_tcp_or_is_doubted() {
    for (path, is_doubted) in
        [(Path::SmallForUdp(500), false), (Path::UdpBlocked, false), (Path::Small(500), true)]
    {
        let mut cluster = start(1, HOSTS, 1, seeded(1));
        settle(&mut cluster, 0..HOSTS, HOSTS);
        set_path(&mut cluster, path);
        cluster.run_for(Duration::from_secs(10));

        cluster.set_services(1, 1..30);
        cluster.run_for(OUTDATED_MAX);
        assert_eq!(doubts(&cluster, 0, 1), is_doubted, "{path:?}");
        assert_eq!(
            cluster.endpoints(0, "service0"),
            ["10.0.0.1:8000", "10.0.0.3:8000", "10.0.0.4:8000"],
            "{path:?}"
        );
        assert_eq!(
            cluster.endpoints(0, "service1"),
            [if is_doubted { "stale" } else { "10.0.0.2:8001" }],
            "{path:?}"
        );

        cluster.heal();
        cluster.run_for(Duration::from_secs(1));
        assert_eq!(cluster.endpoints(0, "service1"), ["10.0.0.2:8001"], "{path:?}");
        assert_eq!(cluster.endpoints(0, "typo"), [""; 0], "{path:?}");
    }
}

#[test]
fn a_daemon_that_restarts_behind_a_small_mtu_stops_waiting_for_a_role() {
    let mut cluster = start(1, 2, 20, seeded(1));
    settle(&mut cluster, 0..2, 40);
    cluster.set_services(0, 1..20);
    cluster.drops_all_over = Some(600);
    cluster.restart_daemon(0);
    cluster.run_for(Duration::from_secs(12));

    // After an error, a proxy would keep the former primary.
    let (snapshot, primary) =
        (cluster.members(0), Instances::Service { name: "service0", tag: Some("primary") });
    let selected = Selected::new(&snapshot, primary, cluster.wall().instant).unwrap();
    assert!(selected.endpoints.is_empty() && selected.is_stale);
    assert_eq!(cluster.endpoints(0, "service0"), ["10.0.0.2:8000", "stale"]);
}

#[test]
fn a_lost_removal_holds_up_no_drain_although_the_list_keeps_changing_under_heavy_loss() {
    let mut cluster = start(1, 2, 100, seeded(1));
    settle(&mut cluster, 0..2, 200);
    cluster.loss = 1.0;
    cluster.set_services(1, 1..100);
    cluster.run_for(Duration::from_millis(10));
    cluster.loss = 0.3;
    cluster.set_service_draining(1, 1, true);

    for step in 0..15 {
        cluster.set_service_draining(1, 99, step % 2 == 0);
        cluster.run_for(3 * STEP);
    }
    assert_eq!([0, 1].map(|service| state(&cluster, 0, (1, service))), [None, Some(MemberState::Leaving)]);
}

/// Replaces each machine's services one by one, and then restarts its daemon, at 10 % loss.
fn deploy(seed: u64, services: usize) {
    let mut cluster = start(seed, HOSTS, services, seeded(2));
    settle(&mut cluster, 0..HOSTS, HOSTS * services);
    cluster.loss = 0.1;
    let wait = |cluster: &mut Cluster, steps| {
        for _ in 0..steps {
            cluster.run_for(STEP);
            assert!(!has_doubts(cluster), "seed {seed}");
        }
    };

    for host in 0..HOSTS {
        for service in 0..services {
            cluster.set_service_draining(host, service, true);
            wait(&mut cluster, 1);
            cluster.set_services(host, service + 1..=service + services);
            wait(&mut cluster, 1);
        }
        cluster.set_service_draining(host, services, true);
        cluster.terminate(host);
        wait(&mut cluster, 30);
        cluster.resume_daemon(host);
        wait(&mut cluster, 60);
    }
}

#[test]
fn a_rolling_deploy_at_ten_percent_loss_causes_no_doubt() {
    deploy(1, 5);
}

#[test]
#[ignore = "make sim"]
fn sim_no_rolling_deploy_at_ten_percent_loss_causes_a_doubt() {
    for seed in 0..20 {
        deploy(seed, 50);
    }
}
