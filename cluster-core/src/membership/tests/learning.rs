//! Members that are learned from seeds.

use cluster_types::{Allow, Changes, Health, Report};

use super::{
    scenario::Scenario,
    script::{self, name, node, nodes, short},
};
use crate::{
    members::topology_status::TopologyStatus,
    membership::observation::{Liveness, Observation},
};

/// Returns a scenario that has learned these nodes from a seed.
fn learned(nodes: &str) -> Scenario {
    let mut scenario = Scenario::with_seeds(Allow::default());
    scenario.learn(nodes);
    scenario.set_seeds(Ok(()));
    scenario
}

/// Returns the other members with their states.
fn members(scenario: &Scenario) -> String {
    let snapshot = scenario.membership.snapshot();
    let others = snapshot.members.values().filter(|member| short(&member.name) != "me");
    others.map(|it| format!("{} {}", short(&it.name), it.state.as_str())).collect::<Vec<_>>().join(", ")
}

fn status(scenario: &Scenario) -> TopologyStatus {
    TopologyStatus::clone(scenario.membership.snapshot().topologies.values().next().unwrap())
}

#[test]
fn a_candidate_is_no_member_until_its_own_ack() {
    let mut scenario = learned("");
    let upserts = [node("a/1").with_candidate()].into_iter().collect();
    scenario.report(Report::Apply(script::changes(upserts, nodes(""))));
    scenario.observe_candidate(&name("a"), Observation::Unanswered);
    scenario.learn("b/1$");
    // The failure detector may watch a node for another topology.
    scenario.answer_probes("c/1");
    assert_eq!(members(&scenario), "");
    scenario.learn("a/1");
    assert_eq!(members(&scenario), "a up");
}

#[test]
fn a_learned_member_stays_without_heartbeats_and_is_removed_after_its_death() {
    let mut scenario = learned("a/1 b/1 c/1");
    scenario.wait(3_600);
    assert_eq!(members(&scenario), "a up, b up, c up");
    scenario.declare("a/1", Liveness::Unreachable);
    assert_eq!(members(&scenario), "a down, b up, c up");
    scenario.wait(3_600);
    assert_eq!(members(&scenario), "b up, c up");
}

#[test]
fn a_learned_member_that_answers_again_is_kept() {
    let mut scenario = learned("a/1 b/1 c/1");
    scenario.declare("a/1", Liveness::Unreachable);
    scenario.wait(2);
    scenario.answer_probes("a/1");
    scenario.wait(3_600);
    assert_eq!(members(&scenario), "a up, b up, c up");
}

#[test]
fn a_learned_member_that_leaves_is_removed_immediately() {
    let mut scenario = learned("a/1 b/1");
    scenario.answer_probes("a/1$");
    assert_eq!(members(&scenario), "b up");
}

#[test]
fn a_member_whose_heartbeats_end_stays_while_it_answers() {
    let mut scenario = learned("a/1 b/1");
    scenario.report(Report::Apply(script::changes(nodes("a/1"), nodes(""))));
    scenario.wait(3_600);
    assert_eq!(members(&scenario), "a up, b up");
}

#[test]
fn failing_seeds_and_a_failing_source_remove_nobody() {
    let mut scenario = learned("a/1 b/1");
    assert_eq!((status(&scenario).health, status(&scenario).seeds_answer), (Health::Running, Some(true)));
    scenario.events.clear();
    scenario.set_seeds(Err("no seed answers"));
    scenario.wait(3_600);
    assert_eq!((status(&scenario).health, status(&scenario).seeds_answer), (Health::Degraded, Some(false)));
    scenario.fail("the name doesn't resolve");
    scenario.wait(3_600);
    assert_eq!(status(&scenario).reason.unwrap().message(), "the name doesn't resolve");
    scenario.restart_strategy();
    scenario.listen();
    scenario.listened();
    scenario.wait(3_600);
    assert_eq!(members(&scenario), "a up, b up");
}

#[test]
fn a_topology_has_not_answered_until_its_seeds_have() {
    let mut scenario = Scenario::with_seeds(Allow::default());
    assert!(!status(&scenario).answered);
    scenario.set_seeds(Ok(()));
    assert!(status(&scenario).answered);
}

#[test]
fn with_seeds_the_heartbeats_of_a_topology_with_another_name_are_ignored() {
    let mut scenario = learned("");
    let own_name = scenario.membership.snapshot().topologies.keys().next().unwrap().to_string();
    let sender = "10.0.0.1:7950".parse().unwrap();
    let upserts = [node("a/1").with_daemon(sender, &own_name), node("b/1").with_daemon(sender, "green")];
    scenario.report(Report::Apply(Changes::default().with_upserts(upserts)));
    assert_eq!(scenario.membership.snapshot().members.keys().map(short).collect::<Vec<_>>(), ["a", "me"]);
}

#[test]
fn allow_limits_the_addresses_of_a_learned_member() {
    let mut scenario = Scenario::with_seeds(Allow::try_new(Some(&["10.0.0.0/8".to_owned()])).unwrap());
    scenario.learn("a/1:10.0.0.1:192.0.2.1");
    assert_eq!(scenario.membership.snapshot().members["a@h"].addresses.join(" "), "10.0.0.1");
}
