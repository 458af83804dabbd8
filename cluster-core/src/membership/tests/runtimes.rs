//! The runtime rule: Erlang nodes in a cluster with other runtimes.

use cluster_types::Allow;

use super::{
    scenario::{Connect, Scenario},
    script::short,
};
use crate::membership::observation::Liveness;

/// Returns a daemon with this connector, which has learned some nodes from a seed. Only `beam` accepts connections.
fn joined(connect: Connect, nodes: &str) -> Scenario {
    let mut scenario = Scenario::with_seeds_and_connector(Allow::default(), connect);
    scenario.accept("beam");
    scenario.learn(nodes);
    scenario.set_seeds(Ok(()));
    scenario.wait(1);
    scenario
}

fn has_dialed(scenario: &Scenario, node: &str) -> bool {
    scenario.dialled.iter().any(|it| short(it.name()) == node)
}

#[test]
fn a_node_of_another_runtime_is_up_without_being_dialed() {
    let mut scenario = joined(Connect::Beam, "beam/1 web/1^");
    scenario.wait(600);
    scenario.check("beam web");
    assert!(has_dialed(&scenario, "beam") && !has_dialed(&scenario, "web"));

    scenario.declare("web/1", Liveness::Unreachable);
    scenario.check("beam web:down");
}

#[test]
fn such_a_node_has_to_be_ready_as_without_a_connector() {
    joined(Connect::Beam, "failing/1^# warming/1^?").check("failing:discovered warming:discovered");
}

#[test]
fn it_stays_up_and_undialed_through_a_restart_of_the_daemon() {
    let mut scenario = joined(Connect::Beam, "web/1^");
    scenario.events.clear();
    scenario.restart();
    scenario.wait(1);
    scenario.check("web");
    scenario.answer_probes("web/1^");
    scenario.wait(60);
    scenario.check_no_events();
    assert!(!has_dialed(&scenario, "web"));
}

#[test]
fn a_node_that_does_not_say_is_dialed_until_its_upgrade_says_no() {
    let mut scenario = joined(Connect::Beam, "web/1");
    scenario.check("web:discovered");
    assert!(has_dialed(&scenario, "web"));

    scenario.answer_probes("web/1^");
    scenario.dialled.clear();
    scenario.wait(600);
    scenario.check("web");
    assert!(!has_dialed(&scenario, "web"));
}

#[test]
fn a_listed_node_is_dialed_whatever_it_says() {
    let mut scenario = joined(Connect::Beam, "web/1^");
    scenario.add_service("list", "web");
    scenario.wait(1);
    assert!(has_dialed(&scenario, "web"));
}

#[test]
fn other_connectors_dial_every_node() {
    assert!(has_dialed(&joined(Connect::Tcp, "web/1^"), "web"));
}
