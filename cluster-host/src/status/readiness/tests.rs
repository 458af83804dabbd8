use cluster_core::ConnectionState;

use super::*;
use crate::api::tests::fake_host::{reported_member, snapshot, topology};

fn config(ready: ReadyConfig) -> Config {
    Config { ready, ..Config::default() }
}

fn ready(min_members: u32, once: bool) -> ReadyConfig {
    ReadyConfig { min_members, once, ..ReadyConfig::default() }
}

/// Returns a topology without a report.
fn unreported(name: &str) -> Topology {
    let mut unreported = topology();
    (unreported.name, unreported.last_success) = (name.parse().unwrap(), None);
    (unreported.status.health, unreported.status.answered) = (Health::Denied, false);
    unreported
}

/// Checks the readiness with members that are up (`a`), up with an unknown connection (`a?`), or down (`a-`).
/// The local node is `a@h`.
fn check(readiness: &ReadinessCheck, members: &str, topologies: &[Topology]) -> Result<String, String> {
    check_at(readiness, members, topologies, true)
}

fn check_at(
    readiness: &ReadinessCheck,
    members: &str,
    topologies: &[Topology],
    is_starting: bool,
) -> Result<String, String> {
    let members = members.split_whitespace().map(|member| {
        let (state, connection) = match member.chars().last() {
            Some('-') => (MemberState::Down, ConnectionState::Down),
            Some('?') => (MemberState::Up, ConnectionState::Unknown),
            _ => (MemberState::Up, ConnectionState::Up),
        };
        let name = format!("{}@h", member.trim_end_matches(['-', '?']));
        reported_member(&name, state, "mesh", connection)
    });
    let (snapshot, node) = (snapshot(1, members), "a@h".parse().unwrap());
    let inputs = ReadinessInputs {
        snapshot: &snapshot,
        node: Some(&node),
        topologies,
        without_plugin: &BTreeSet::new(),
        is_starting,
        state_directory: None,
    };
    let checked = readiness.check(inputs);
    checked.map(|ready| ready.to_string()).map_err(|error| error.to_string())
}

fn refused(reason: &str) -> Result<String, String> {
    Err(format!("not ready: {reason}"))
}

#[test]
fn by_default_each_topology_must_answer_at_the_start() {
    let readiness = ReadinessCheck::default();
    let waits = refused("topology office has not answered yet (denied)");
    let topologies = [topology(), unreported("office")];
    assert_eq!(check(&readiness, "a", &topologies), waits);
    assert_eq!(check(&readiness, "", &[topology()]), Ok("ready: 0 members are up".to_owned()));
    assert_eq!(check(&readiness, "a-", &[unreported("office")]), Ok("ready: 0 members are up".to_owned()));
    let many: Vec<_> = (0..NAMED_MAX + 2).map(|number| unreported(&format!("t{number}"))).collect();
    let message = check(&ReadinessCheck::default(), "a", &many).unwrap_err();
    assert!(message.ends_with("topology t4 has not answered yet (denied); 2 more topologies"), "{message}");
}

#[test]
fn a_denied_source_holds_up_the_start_for_good_but_an_outage_does_not() {
    let denied = [unreported("office")];
    let waits = refused("topology office has not answered yet (denied)");
    assert_eq!(check_at(&ReadinessCheck::default(), "a", &denied, false), waits);

    let mut failing = [unreported("office")];
    failing[0].status.health = Health::Degraded;
    failing[0].errors.denied = 1;
    let waits = refused("topology office has not answered yet (degraded)");
    assert_eq!(check_at(&ReadinessCheck::default(), "a", &failing, false), waits, "an outage after a denial");

    failing[0].errors.denied = 0;
    assert!(check_at(&ReadinessCheck::default(), "a", &failing, false).is_ok());

    let strict = ReadinessCheck::default();
    strict.configure(&config(ReadyConfig { require_peer: true, ..ReadyConfig::default() }), false);
    assert_eq!(check_at(&strict, "a", &failing, false), waits);
}

#[test]
fn a_host_that_was_ready_is_not_held_up_by_a_denied_source() {
    let readiness = ReadinessCheck::default();
    assert!(check_at(&readiness, "a", &[topology()], false).is_ok());

    // Neither other conditions nor `once = false` make it start over.
    readiness.configure(&config(ready(1, false)), false);
    assert!(check_at(&readiness, "a", &[unreported("office")], false).is_ok());
}

#[test]
fn waits_only_for_the_configured_topologies() {
    let readiness = ReadinessCheck::default();
    let named = |names: &[&str]| {
        let topologies = names.iter().map(|name| name.parse().unwrap()).collect();
        config(ReadyConfig { topologies: Some(topologies), ..ReadyConfig::default() })
    };
    let topologies = [unreported("office"), unreported("home")];
    readiness.configure(&named(&["home"]), false);
    let waits = refused("topology home has not answered yet (denied)");
    for is_starting in [true, false] {
        assert_eq!(check_at(&readiness, "a", &topologies, is_starting), waits);
    }
    readiness.configure(&named(&[]), false);
    assert_eq!(check(&readiness, "a", &topologies), Ok("ready: 1 member is up".to_owned()));
}

#[test]
fn local_node_must_be_up() {
    let readiness = ReadinessCheck::default();
    readiness.configure(&Config::default(), true);
    let waits = refused("the local node is not up yet");
    assert_eq!(check(&readiness, "", &[]), waits);
    assert_eq!(check(&readiness, "a b", &[]), Ok("ready: 2 members are up".to_owned()));
    assert_eq!(check(&readiness, "a- b", &[]), refused("the local node is down"));
}

#[test]
fn loss_of_members_matters_only_without_once() {
    let readiness = ReadinessCheck::default();
    let waits = refused("1 of at least 2 members are up");
    readiness.configure(&config(ready(2, true)), false);
    assert_eq!(check(&readiness, "a b-", &[]), waits);
    assert!(check(&readiness, "a b", &[]).is_ok());
    assert!(check(&readiness, "a b-", &[]).is_ok());
    readiness.configure(&config(ready(2, true)), false);
    assert!(check(&readiness, "a b-", &[]).is_ok(), "the same configuration");
    readiness.configure(&config(ready(2, false)), false);
    assert_eq!(check(&readiness, "a b-", &[]), waits);
    assert!(check(&readiness, "a b", &[]).is_ok());
    assert_eq!(check(&readiness, "a b-", &[]), waits);
}

/// After a restart of its connector, the state of a connection is unknown.
#[test]
fn unknown_connections_keep_the_host_ready_but_do_not_make_it_ready() {
    let readiness = ReadinessCheck::default();
    readiness.configure(&config(ready(2, false)), false);
    assert_eq!(check(&readiness, "a b?", &[]), refused("1 of at least 2 members are up"));
    assert!(check(&readiness, "a b", &[]).is_ok());
    assert!(check(&readiness, "a b?", &[]).is_ok());
}
