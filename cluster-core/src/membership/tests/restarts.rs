//! A restart of the daemon changes no state, no endpoint and no target.

mod history;

use proptest::prelude::*;

use super::{
    scenario::{Connect, Scenario},
    script::{ERL, Op, accept_all, name, topology},
    world::World,
};
use crate::{Instances, Liveness, MemberState, ReasonCode, Selected};

#[derive(Debug, Clone)]
enum Step {
    List(String),
    Answer(String),
    /// The daemon of the node ends, and its connection stays.
    Stop,
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        "a(:x|:y)?(:z)?".prop_map(Step::List),
        "a/1(:x|:y)?(:w)?(~1|~2)?".prop_map(Step::Answer),
        Just(Step::Stop),
        Just(Step::Restart),
    ]
}

/// Returns the addresses that are dialled and served, and the attributes.
fn targets(cluster: &Scenario) -> String {
    let (membership, node) = (&cluster.membership, name("a"));
    let dialled =
        membership.connectors.values().filter_map(|it| Some(it.connections().get(&node)?.addresses()));
    let member = &membership.members[&node];
    format!("{:?} {:?} {:?}", Vec::from_iter(dialled), member.addresses, member.attributes)
}

proptest! {
    #[test]
    fn a_restarted_daemon_dials_and_serves_the_same_addresses_as_one_that_ran_on(
        connect in prop::sample::select(vec![Connect::Tcp, Connect::Beam]),
        steps in prop::collection::vec(step(), 1..12),
    ) {
        let mut daemons = [(); 2].map(|()| Scenario::with_detector(connect, false, "a/1"));
        for step in steps {
            for (daemon, restarts) in daemons.iter_mut().zip([false, true]) {
                match &step {
                    Step::List(list) => daemon.list(list),
                    Step::Answer(description) => daemon.answer_probes(description),
                    Step::Stop => daemon.declare("a/1", Liveness::Stopped),
                    Step::Restart if restarts => daemon.restart(),
                    Step::Restart => {}
                }
            }
            prop_assert_eq!(targets(&daemons[0]), targets(&daemons[1]));
        }
    }
}

/// The connector makes 16 attempts at a time, and one at a silent machine takes 5 s.
#[test]
fn after_a_restart_live_members_do_not_wait_for_those_that_had_failed() {
    let silent = Vec::from_iter((0..40).map(|number| format!("m{number}"))).join(" ");
    let mut cluster = Scenario::new(Connect::Tcp);
    cluster.run();
    cluster.accept("z");
    cluster.list(&format!("{silent} z"));
    cluster.wait(60);

    // The second restart comes before the live member is back, which is no failure either.
    cluster.restart();
    cluster.dialled.clear();
    cluster.restart();
    cluster.list(&format!("{silent} z"));
    cluster.wait(1);
    assert!(cluster.is_connected("z"));

    cluster.wait(15);
    assert!(cluster.dialled.iter().any(|node| *node.name() == name("m9")), "the others are still retried");
}

/// Each of three topologies has a list or heartbeats, before the restart and after it.
#[test]
fn a_restart_with_other_strategies_keeps_the_addresses_and_attributes() {
    let reports = [("t", "a/1:x~eu"), ("u", "a/1:y"), ("v", "a/1:z:x")];
    for kinds in 0..64_u8 {
        let has_heartbeats = |bit: usize| kinds & (1 << bit) != 0;
        let mut world = World::new();
        for (index, (name, node)) in reports.into_iter().enumerate() {
            world.run(&topology(name, None));
            world.run(&Op::Heartbeats(name, has_heartbeats(index)));
            world.run(&Op::Partial(name, node.into(), None));
            world.run(&Op::Heartbeats(name, has_heartbeats(index + reports.len())));
        }
        let before = world.membership.members[&name("a")].clone();
        assert_eq!((before.addresses.len(), before.attributes.iter().count()), (3, 1));
        // The second restart reads the state that the first one has saved.
        for _ in 0..2 {
            world.run(&Op::Restart(&[]));
            let after = &world.membership.members[&name("a")];
            assert_eq!(after.addresses, before.addresses, "{}", world.output);
            assert_eq!(after.attributes, before.attributes, "{}", world.output);
        }
    }
}

#[test]
fn a_restart_with_another_kind_of_strategy_keeps_the_state() {
    for (node, state) in
        [("a", MemberState::Up), ("a!", MemberState::Leaving), ("a?", MemberState::Discovered)]
    {
        for had_heartbeats in [false, true] {
            let mut world = World::new();
            world.run(&topology("t", None));
            world.run(&Op::Heartbeats("t", had_heartbeats));
            world.run(&Op::Partial("t", node.into(), None));
            world.run(&Op::Heartbeats("t", !had_heartbeats));

            for _ in 0..2 {
                world.run(&Op::Restart(&[]));
                assert_eq!(world.membership.members[&name("a")].state, state, "{}", world.output);
            }
        }
    }
}

/// The connection outlives the daemon, so only the node's last heartbeat keeps it from being up.
#[test]
fn a_connected_node_that_does_not_serve_keeps_its_state_when_a_restart_switches_to_a_list() {
    for (heartbeat, state) in [("a!", MemberState::Leaving), ("a#", MemberState::Down)] {
        let mut world = World::new();
        world.run(&topology("t", ERL));
        world.run(&accept_all(ERL));
        world.run(&Op::Heartbeats("t", true));
        world.run(&Op::Partial("t", "a".into(), None));
        world.run(&Op::Partial("t", heartbeat.into(), None));
        world.run(&Op::Heartbeats("t", false));

        for _ in 0..2 {
            world.run(&Op::Restart(&[]));
            assert_eq!(world.membership.members[&name("a")].state, state, "{}", world.output);
        }

        // No heartbeat will ever say that the node serves again, so the list takes over.
        world.run(&Op::Complete("t", "a".into(), None));
        assert_eq!(world.membership.members[&name("a")].state, MemberState::Up, "{}", world.output);
    }
}

/// Without a failure detector, the list may be the only way to learn that a node fails its check.
#[test]
fn a_connected_node_that_a_list_reports_as_failing_stays_down_across_a_restart() {
    let mut world = World::new();
    world.run(&topology("t", ERL));
    world.run(&accept_all(ERL));
    world.run(&Op::Complete("t", "a".into(), None));
    world.run(&Op::Complete("t", "a#".into(), None));

    for _ in 0..2 {
        world.run(&Op::Restart(&[]));
        let member = &world.membership.members[&name("a")];
        assert_eq!(member.state, MemberState::Down, "{}", world.output);
        assert_eq!(member.reason_code(), Some(ReasonCode::CheckFailed), "{}", world.output);
    }

    world.run(&Op::Complete("t", "a".into(), None));
    assert_eq!(world.membership.members[&name("a")].state, MemberState::Up, "{}", world.output);
}

/// In a list, `!` says that the source terminates the node. In a heartbeat, it says that the node drains.
#[test]
fn an_unchanged_node_is_judged_again_when_its_topology_switches_to_heartbeats() {
    let mut world = World::new();
    world.run(&topology("t", None));
    for (has_heartbeats, part, reason) in
        [(false, "x", ReasonCode::Terminating), (true, "y", ReasonCode::Draining)]
    {
        world.run(&Op::Heartbeats("t", has_heartbeats));
        world.run(&Op::Part("t", part, "a!".into()));
        assert_eq!(world.membership.members[&name("a")].reason_code(), Some(reason), "{}", world.output);
    }
}

/// Only the connections can show that this daemon is cut off, and their first attempts take 5 s to fail.
#[test]
fn a_daemon_without_a_failure_detector_stays_isolated_across_a_restart() {
    let mut cluster = Scenario::with(Connect::Beam, "a b");
    cluster.crash("a b");
    cluster.wait(40);
    cluster.restart();
    cluster.list("a b");

    for _ in 0..10 {
        cluster.wait(1);
        let snapshot = cluster.membership.snapshot();
        let selected =
            Selected::new(&snapshot, Instances::Service { name: "t", tag: None }, cluster.now().instant);
        assert!(snapshot.is_isolated);
        assert_eq!(selected.unwrap().endpoints.len(), 2);
    }
}
