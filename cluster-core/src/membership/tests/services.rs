//! Services of a daemon whose node is in a list (the service rule). `d` is that node, and `s` its service.

use cluster_types::{Allow, DAEMON_ATTRIBUTE, Health, Node, NodeName, ReasonCode, Report, View};

use super::{
    scenario::{Connect, Scenario, topology},
    script::{name, node, short},
};
use crate::{
    EventKind, Liveness, Observation,
    discovery::{TopologyMode, TopologySpec},
};

/// Returns a scenario whose list names `d` and `e`, and in which `d` runs `s`.
fn with_service(connect: Connect) -> Scenario {
    let mut cluster = Scenario::with_detector(connect, false, "d/1 e/1");
    announce(&mut cluster, node("s/1^"));
    cluster.check("d e s");
    cluster.events.clear();
    cluster
}

fn announce(cluster: &mut Scenario, service: Node) {
    let name = service.name().clone();
    observe(cluster, &name, Observation::Alive(service.attribute(DAEMON_ATTRIBUTE, "d@h")));
}

fn observe(cluster: &mut Scenario, service: &NodeName, observation: Observation) {
    cluster.membership.handle_services([(service.clone(), observation)], &name("d"), cluster.now());
    cluster.follow();
}

fn is_dialed(cluster: &Scenario) -> bool {
    cluster.dialled.iter().any(|node| short(node.name()) == "s")
}

fn removal(cluster: &Scenario) -> Option<ReasonCode> {
    let mut removals = cluster.events.iter().filter(|event| event.kind == EventKind::NodeLeft);
    removals.find(|event| event.node == Some(name("s")))?.reason.as_ref()?.code()
}

fn takes_no_erlang(cluster: &Scenario) -> bool {
    cluster.membership.snapshot().members["s@h"].evidence.takes_no_erlang
}

#[test]
fn a_service_is_a_member_wherever_a_list_names_its_daemon() {
    let mut cluster = Scenario::with_detector(Connect::None, false, "d/1");
    cluster.add_service("other", "e");
    announce(&mut cluster, node("s/1"));

    let service = &cluster.membership.snapshot().members["s@h"];
    assert!(service.is_up());
    assert_eq!(Vec::from_iter(service.topologies.iter().map(|it| it.name.as_str())), ["t"]);
}

#[test]
fn an_unnamed_service_outlasts_lists_reloads_and_restarts_and_is_never_dialed() {
    let changes: [fn(&mut Scenario); 4] =
        [|_| {}, Scenario::restart_strategy, |it| it.replace_strategy(false), Scenario::restart];
    for connect in [Connect::None, Connect::Tcp, Connect::Beam] {
        for change in changes {
            let mut cluster = with_service(connect);
            change(&mut cluster);
            cluster.list("d/1");
            cluster.wait(60);
            cluster.answer_probes("d/1");
            announce(&mut cluster, node("s/1^"));
            cluster.wait(7_200);

            cluster.check("d s");
            assert!(cluster.events.iter().all(|event| event.node != Some(name("s"))), "{connect:?}");
            assert!(!is_dialed(&cluster), "{connect:?}");
        }
    }
}

#[test]
fn a_service_goes_with_its_daemons_node_whether_it_answers_or_not() {
    let dead = |it: &mut Scenario| {
        observe(it, &name("s"), Observation::Dead { liveness: Liveness::Unreachable, incarnation: Some(1) });
    };
    let states: [fn(&mut Scenario); 3] = [|_| {}, dead, Scenario::restart];
    for state in states {
        let mut cluster = with_service(Connect::None);
        state(&mut cluster);
        cluster.list("e/1");
        cluster.wait(9);
        assert_eq!(removal(&cluster), None);

        cluster.wait(1);
        cluster.check("e");
        assert_eq!(removal(&cluster), Some(ReasonCode::Missing));
        announce(&mut cluster, node("s/1"));
        cluster.check("e");
    }
}

#[test]
fn a_service_that_its_daemon_withdraws_leaves_at_once() {
    for restarts in [false, true] {
        let mut cluster = with_service(Connect::None);
        if restarts {
            cluster.restart();
        }
        observe(&mut cluster, &name("s"), Observation::Left { incarnation: Some(1) });
        cluster.check("d e");
        assert_eq!(removal(&cluster), Some(ReasonCode::Left));
    }
}

#[test]
fn a_service_is_connected_for_as_long_as_the_list_names_it() {
    let mut cluster = with_service(Connect::Tcp);
    cluster.accept("s");
    cluster.list("d/1 e/1 s");
    announce(&mut cluster, node("s/1"));
    cluster.wait(60);
    assert!(cluster.is_connected("s"));

    cluster.events.clear();
    cluster.list("d/1 e/1");
    cluster.wait(9);
    assert!(cluster.is_connected("s"), "one wrong list closes nothing");
    cluster.wait(60);
    assert_eq!(cluster.disconnected, ["s"]);
    cluster.check("d e s");
    assert_eq!(cluster.count(EventKind::NodeDown, "s"), 0);
}

#[test]
fn a_service_that_the_list_names_stays_without_its_daemons_node() {
    let mut cluster = with_service(Connect::None);
    cluster.list("s");
    announce(&mut cluster, node("s/1"));
    cluster.wait(60);
    cluster.check("s");

    cluster.list("e");
    cluster.wait(10);
    assert_eq!(removal(&cluster), Some(ReasonCode::Missing));
}

#[test]
fn an_unnamed_service_that_gets_a_daemon_of_its_own_is_removed() {
    let mut cluster = with_service(Connect::None);
    cluster.answer_probes("s/2");
    cluster.check("d e");
    assert_eq!(removal(&cluster), Some(ReasonCode::Missing));
}

#[test]
fn a_list_without_the_failure_detector_has_no_unnamed_services() {
    let mut cluster = with_service(Connect::None);
    cluster.restart_without_detector();
    cluster.list("d e");
    cluster.wait(10);
    cluster.check("d e");

    let mut cluster = with_service(Connect::None);
    cluster.use_detector(false);
    announce(&mut cluster, node("s/1"));
    cluster.check("d e");
}

#[test]
fn a_service_adds_no_part_to_its_source() {
    let mut cluster = Scenario::with_detector(Connect::None, false, "d/1 e/1");
    cluster.restart();
    announce(&mut cluster, node("s/1"));

    // A part that never answers would keep `e`.
    cluster.list_part("eu", "d/1");
    cluster.wait(10);
    cluster.check("d s");
}

#[test]
fn services_count_toward_members_max_but_never_keep_a_list_out() {
    let mut cluster = with_service(Connect::None);
    cluster.limit(3);
    announce(&mut cluster, node("t/1"));
    cluster.list("d/1 e/1");
    cluster.check("d e s");
    cluster.check_health(Health::Degraded);

    cluster.limit(4);
    cluster.check_health(Health::Running);
    for service in ["t/1", "u/1"] {
        announce(&mut cluster, node(service));
    }
    cluster.check("d e s t");

    cluster.limit(2);
    cluster.list("d/1 f");
    cluster.check("d f:discovered s t");
}

#[test]
fn allow_limits_the_services_of_a_listed_daemon() {
    let mut cluster = Scenario::new(Connect::None);
    let allow = Allow::try_new(Some(&["10.0.0.0/8".to_owned()])).unwrap();
    let spec = TopologySpec { allow, uses_failure_detector: true, ..TopologySpec::new(topology()) };
    cluster.membership.change_topology(spec, cluster.now());
    cluster.run();
    let daemon = Node::try_new("d@10.0.0.1").unwrap();
    cluster.report(Report::Reset(View::complete([daemon.clone()])));

    for host in ["10.0.0.1", "192.0.2.1"] {
        let service = Node::try_new(&format!("s@{host}")).unwrap().with_addresses(["192.0.2.1", "10.0.0.1"]);
        let name = service.name().clone();
        let alive = Observation::Alive(service.attribute(DAEMON_ATTRIBUTE, daemon.name().as_str()));
        cluster.membership.handle_services([(name.clone(), alive)], daemon.name(), cluster.now());
    }
    let members = cluster.membership.snapshot().members;
    assert_eq!(members["s@10.0.0.1"].addresses.join(" "), "10.0.0.1");
    assert!(members.get("s@192.0.2.1").is_none());
}

#[test]
fn an_unnamed_service_is_no_erlang_node_even_if_seeds_have_it_too() {
    let mut cluster = with_service(Connect::Beam);
    assert!(takes_no_erlang(&cluster));

    let seeds = "seeds".parse().unwrap();
    let list = cluster.membership.topologies[&topology()].spec.clone();
    let spec = TopologySpec { name: seeds, mode: TopologyMode::Seeds, ..list };
    cluster.membership.add_topology(spec.clone(), cluster.now());
    cluster.membership.handle_candidate(
        &name("d"),
        Observation::Alive(node("d/1")),
        &[spec.name],
        cluster.now(),
    );
    announce(&mut cluster, node("s/1^"));
    cluster.wait(60);

    assert_eq!(cluster.membership.snapshot().members["s@h"].topologies.len(), 2);
    assert!(takes_no_erlang(&cluster) && !is_dialed(&cluster));
}

#[test]
fn with_prune_leaving_a_service_does_not_show_that_the_list_should_have_the_local_node() {
    let mut cluster = with_service(Connect::None);
    cluster.set_missing_is_leaving(true);
    announce(&mut cluster, Node::try_new("me@other").unwrap());
    assert!(cluster.membership.snapshot().members["me@other"].is_up());
    assert_eq!(cluster.local_state(), "up");
}
