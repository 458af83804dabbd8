//! The endpoint rules in `docs/reference/membership.md`, with a real membership of a list, in virtual time.

use std::{
    cell::Cell,
    time::{Duration, Instant, SystemTime},
};

use super::{EndpointCount, Instances, Selected};
use crate::{
    Backoff,
    Liveness::{self, Frozen, Stopped, Unreachable},
    Member, Membership, Node, NodeName, Now, Observation, Report, Scope, ServiceQuery, Snapshot,
    TopologyName, View,
    membership::{
        ConnectionLifetime, ConnectorId, ConnectorInput, ConnectorSpec, MembershipOptions, SeedEvent,
        SeedStatus, TestedHosts, TopologyMode, TopologySpec,
    },
};

/// The first letter of a node is its service, and the digit is its machine.
const ALL: &str = "d1 d2 w3 w4";

struct Daemon {
    membership: Membership,
    now: Now,
    /// The snapshot and the time of the last check.
    checked: Option<(Snapshot, Instant)>,
}

fn name(text: &str) -> NodeName {
    format!("{text}@10.0.0.{}", text.split_at(1).1).parse().unwrap()
}

fn node(text: &str) -> Node {
    Node::new(name(text)).attribute("service", text.split_at(1).0).with_incarnation(1)
}

fn topology() -> TopologyName {
    "list".parse().unwrap()
}

#[expect(clippy::disallowed_methods, reason = "virtual time needs a starting point")]
fn start_time() -> Now {
    Now { instant: Instant::now(), wall: SystemTime::UNIX_EPOCH + Duration::from_hours(1_000) }
}

fn with_role(text: &str, role: &str) -> Node {
    node(text).attribute("roles", role)
}

impl Daemon {
    /// Starts a daemon whose strategy has not answered yet.
    fn start(local: Option<&str>, saved: Snapshot, now: Now) -> Self {
        let Snapshot { members, is_isolated, revision, .. } = saved;
        let options = MembershipOptions { local: local.map(node), members, is_isolated, revision, seed: 0 };
        let (mut membership, mut spec) = (Membership::new(options, now), TopologySpec::new(topology()));
        spec.uses_failure_detector = true;
        membership.add_topology(spec, now);
        membership.restore([], now);
        membership.strategy_started(&topology(), now);
        Self { membership, now, checked: None }
    }

    fn formed(local: Option<&str>) -> Self {
        let mut daemon = Self::start(local, Snapshot::default(), start_time());
        daemon.list().answer(ALL).wait(100);
        daemon
    }

    /// Returns a daemon whose connector only reaches the service `w`, as if `d` had another cookie.
    fn half_connected(connector: &str) -> Self {
        let mut daemon = Self::start(None, Snapshot::default(), start_time());
        daemon.connect_by(connector, "w3 w4").list().answer(ALL).wait(100);
        daemon
    }

    fn restart(&mut self) -> &mut Self {
        *self = Self::start(None, self.membership.snapshot(), self.now);
        self
    }

    fn restart_with_erlang(&mut self) -> &mut Self {
        self.restart().connect_by("erlang", "w3 w4")
    }

    fn list(&mut self) -> &mut Self {
        let view = View::complete(ALL.split(' ').map(name).map(Node::new));
        self.membership.handle_report(&topology(), Report::Reset(view), self.now).unwrap();
        self
    }

    /// Gives the topology a connector, which is connected to these nodes.
    fn connect(&mut self, nodes: &str) -> &mut Self {
        self.connect_by("tcp", nodes)
    }

    fn connect_by(&mut self, connector: &str, nodes: &str) -> &mut Self {
        let id = ConnectorId(1);
        self.membership.add_connector(ConnectorSpec {
            id,
            name: connector.into(),
            uses_addresses: true,
            uses_attributes: Vec::new(),
            connections_persist: false,
            disconnects_dead_nodes: false,
            lifetime: ConnectionLifetime::Machine,
            is_erlang: connector == "erlang",
            dials_max: 16,
            deadline: Duration::from_secs(5),
            retry: Backoff::CONNECT,
            list_interval: None,
        });
        let mut spec = TopologySpec::new(topology());
        spec.uses_failure_detector = true;
        spec.connector = Some(id);
        self.membership.change_topology(spec, self.now);

        self.membership.handle_connector(id, ConnectorInput::Started, self.now);
        for node in nodes.split(' ').map(name) {
            let connected = ConnectorInput::Changed { generation: 0, node, state: Ok(()) };
            self.membership.handle_connector(id, connected, self.now);
        }
        self
    }

    fn describe(&mut self, node: Node) -> &mut Self {
        self.membership.handle_observation(&node.name().clone(), Observation::Alive(node), self.now);
        self
    }

    fn answer(&mut self, nodes: &str) -> &mut Self {
        nodes.split(' ').map(node).fold(self, Self::describe)
    }

    fn lose(&mut self, nodes: &str, liveness: Liveness) -> &mut Self {
        let observation = match liveness {
            Liveness::Unanswered => Observation::Unanswered,
            _ => Observation::Dead { liveness, incarnation: Some(1) },
        };
        for node in nodes.split(' ') {
            self.membership.handle_observation(&name(node), observation.clone(), self.now);
        }
        self
    }

    fn wait(&mut self, seconds: u64) -> &mut Self {
        let time = Duration::from_secs(seconds);
        self.now = Now { instant: self.now.instant + time, wall: self.now.wall + time };
        self.membership.handle_timeout(self.now);
        self
    }

    /// Compares the first address of each endpoint of `SERVICE`, `TAG.SERVICE` or `SERVICE.peers`, without `10.0.0.`.
    #[track_caller]
    fn check(&mut self, query: &str, expected: &str) -> &mut Self {
        let snapshot = self.membership.snapshot();
        let instances = match query.split_once('.') {
            Some((name, "peers")) => Instances::Peers(name),
            Some((tag, name)) => Instances::Service { name, tag: Some(tag) },
            None => Instances::Service { name: query, tag: None },
        };
        let select = |snapshot, now| {
            let Ok(selected) = Selected::new(snapshot, instances, now) else { return "unknown".to_owned() };
            let hosts =
                selected.endpoints.iter().map(|(_, addresses)| addresses[0].trim_start_matches("10.0.0."));
            let marks =
                [selected.is_stale.then_some("stale"), (!selected.is_complete).then_some("incomplete")];
            Vec::from_iter(hosts.chain(marks.into_iter().flatten())).join(" ")
        };
        assert_eq!(select(&snapshot, self.now.instant), expected);
        check_shortcuts(&snapshot, instances, self.now.instant);

        // A stream that has been asleep since the last check must have been woken if its list differs.
        if let Some((old, then)) = &self.checked
            && select(old, *then) != expected
        {
            let (Instances::Service { name, .. } | Instances::Peers(name) | Instances::Node(name)) =
                instances;
            let has_changed = Selected::changed_services(old, &snapshot).is_none_or(|it| it.contains(name));
            let has_expired =
                Selected::expiry(old, instances, *then).is_some_and(|at| at <= self.now.instant);
            assert!(has_changed || has_expired, "a stream would have missed this change");
        }
        self.checked = Some((snapshot, self.now.instant));
        self
    }
}

/// Checks that the shortcuts of the steady state give what the full rules do.
#[track_caller]
fn check_shortcuts(snapshot: &Snapshot, instances: Instances<'_>, now: Instant) {
    let parts = |selected| {
        let Selected { endpoints, is_stale, is_complete } = selected;
        (endpoints, is_stale, is_complete)
    };
    let expected = Selected::with_fallbacks(snapshot, instances, &[], now).map(parts);
    assert_eq!(Selected::new(snapshot, instances, now).map(parts), expected);

    if let Instances::Service { name, tag: None } = instances {
        let count =
            expected.map(|(endpoints, is_stale, _)| EndpointCount { endpoints: endpoints.len(), is_stale });
        assert_eq!(Selected::count(snapshot, name, now), count);
    }
}

#[test]
fn a_change_concerns_only_its_own_service_until_the_daemon_is_isolated() {
    let mut daemon = Daemon::formed(None);
    let before = daemon.membership.snapshot();
    let web = Instances::Service { name: "w", tag: None };

    let after = daemon.lose("d1 d2", Unreachable).membership.snapshot();
    assert_eq!(Selected::changed_services(&before, &after), Some(["d".to_owned()].into()));
    assert_eq!(Selected::expiry(&after, web, daemon.now.instant), None);

    let isolated = daemon.lose("w3 w4", Unreachable).membership.snapshot();
    assert_eq!(Selected::changed_services(&after, &isolated), None);
}

#[test]
fn peers_are_the_instances_that_answer_whatever_their_health() {
    for unhealthy in [node("d1").with_not_ready(), node("d1").with_leaving(), node("d1").with_failure("503")]
    {
        let mut daemon = Daemon::start(None, Snapshot::default(), start_time());
        daemon.list().answer("d2 w3 w4").describe(unhealthy).wait(100);
        daemon.check("d", "2").check("d.peers", "1 2");
        daemon.lose("d1", Unreachable).check("d.peers", "2");
    }
}

#[test]
fn the_last_lost_instances_stay_for_30_s() {
    for liveness in [Unreachable, Frozen] {
        Daemon::formed(None).lose("d1 d2", liveness).wait(29).check("d", "1 2 stale").wait(1).check("d", "");
        let mut daemon = Daemon::formed(None);
        daemon.lose("d1", liveness).check("d", "2").wait(15).lose("d2", liveness).check("d", "2 stale");
    }
    Daemon::formed(None).lose("d1 d2", Stopped).check("d", "");
    // These have left while the daemon did not run.
    Daemon::formed(None)
        .restart()
        .answer("w3 w4")
        .lose("d1 d2", Liveness::Unanswered)
        .check("d", "1 2 stale")
        .wait(3)
        .check("d", "");
}

#[test]
fn an_instance_that_drains_has_left_or_fails_its_check_is_never_an_endpoint() {
    for described in [
        node("d1").with_not_ready(),
        node("d1").with_leaving(),
        node("d1").with_left(),
        node("d1").with_failure("503"),
    ] {
        let mut daemon = Daemon::formed(None);
        daemon.describe(described.clone()).check("d", "2");
        daemon
            .lose("d1 d2", Unreachable)
            .check("d", "2 stale")
            .lose("w3 w4", Unreachable)
            .check("d", "2 stale");
        daemon.restart().check("d", "2 stale");
        let mut daemon = Daemon::formed(None);
        daemon.lose("d2", Stopped).lose("d1", Unreachable).answer("d1").lose("d1", Unreachable);
        daemon.describe(described).check("d", "");
    }
}

#[test]
fn a_damped_instance_is_used_only_if_no_other_is_up() {
    let mut daemon = Daemon::formed(None);
    daemon.lose("d1", Unreachable).answer("d1").wait(5).lose("d1", Unreachable).answer("d1").check("d", "2");
    daemon.wait(2).lose("d2", Unreachable).check("d", "1");
}

#[test]
fn machines_that_are_lost_together_do_not_flap() {
    let mut daemon = Daemon::formed(None);
    for _failover in 0..3 {
        daemon.lose("d2 w4", Unreachable).wait(3).answer("d2 w4").check("d", "1 2").check("w", "3 4").wait(5);
    }
}

#[test]
fn an_isolated_daemon_returns_its_last_endpoints_for_five_minutes() {
    let mut daemon = Daemon::formed(None);
    daemon
        .lose("d1", Unreachable)
        .wait(20)
        .lose("d2 w3 w4", Unreachable)
        .wait(100)
        .restart()
        .list()
        .wait(199);
    daemon
        .check("d", "2 stale")
        .check("w", "3 4 stale")
        .check("other", "unknown")
        .wait(1)
        .check("w", "unknown");
    Daemon::formed(Some("w3")).lose("d1 d2 w4", Unreachable).check("w", "3").check("d", "1 2 stale");
}

#[test]
fn the_end_of_an_isolation_neither_drops_a_living_instance_nor_adds_a_dead_one() {
    let mut daemon = Daemon::formed(None);
    daemon.lose("d1", Unreachable).wait(20).lose("d2 w3 w4", Unreachable).wait(60);
    daemon.answer("w3").check("w", "3 4 stale").check("d", "2 stale");
    daemon.answer("d2").check("d", "2").wait(3).check("w", "3");
}

#[test]
fn each_loss_that_begins_an_isolation_is_marked() {
    let mut daemon = Daemon::formed(None);
    drop(daemon.membership.take_events());
    let events = daemon.lose(ALL, Unreachable).membership.take_events();
    assert_eq!(Vec::from_iter(events.iter().map(|event| event.is_isolated)), [true; 4]);
}

#[test]
fn a_new_daemon_returns_no_partial_list() {
    for local in [None, Some("w3")] {
        let mut daemon = Daemon::start(local, Snapshot::default(), start_time());
        daemon.check("w", "unknown").list().check("w", "unknown").check("d", "unknown");
        daemon.answer("d1 w3").check("w", "unknown").check("d", "unknown");
        daemon.answer("d2 w4").check("w", "3 4").check("d", "1 2").check("other", "");
    }
    let mut first = Daemon::start(Some("w3"), Snapshot::default(), start_time());
    first.list().lose("d1 d2 w4", Liveness::Unanswered).check("w", "3");
}

#[test]
fn a_watcher_that_reaches_no_instance_after_its_start_has_its_saved_endpoints_or_none() {
    let mut daemon = Daemon::formed(None);
    daemon
        .restart()
        .check("w", "3 4 stale")
        .list()
        .lose(ALL, Liveness::Unanswered)
        .wait(200)
        .check("w", "3 4 stale");
    let mut daemon = Daemon::start(None, Snapshot::default(), start_time());
    daemon.list().lose(ALL, Liveness::Unanswered).wait(20).check("w", "unknown");
    daemon.answer("d1 d2").wait(20).check("w", "unknown").check("d", "1 2");
    daemon.lose("w3 w4", Unreachable).check("w", "unknown");
}

#[test]
fn a_member_that_drains_shows_that_the_daemon_has_a_network() {
    let mut daemon = Daemon::formed(None);
    daemon.lose(ALL, Stopped).wait(400).check("d", "unknown");
    daemon.describe(node("w3").with_leaving()).check("d", "unknown").wait(3).check("d", "");
}

#[test]
fn a_tag_has_stale_endpoints_like_any_other_name() {
    let mut daemon = Daemon::formed(None);
    daemon.describe(node("d1").attribute("tags", "a, Stable")).check("stable.d", "1").check("canary.d", "");
    daemon.restart().check("stable.d", "1 stale").check("canary.d", "unknown");
    daemon.list().answer("d2 w3 w4").describe(node("d1").attribute("tags", "stable")).wait(10);
    daemon.lose("d1", Unreachable).check("stable.d", "1 stale");
    daemon.lose("d2 w3 w4", Unreachable).wait(200).check("stable.d", "1 stale").check("canary.d", "");
}

#[test]
fn a_role_never_selects_a_lost_or_saved_instance() {
    let mut daemon = Daemon::formed(None);
    daemon
        .describe(with_role("d1", "primary"))
        .check("primary.d", "1")
        .restart()
        .check("primary.d", "unknown");
    // The list has not answered, and its saved report must not hide the new roles.
    daemon.answer("d1").check("primary.d", "unknown");
    daemon.answer(ALL).describe(with_role("d2", "primary")).check("primary.d", "2").list().wait(10);
    daemon
        .lose("d2", Unreachable)
        .check("primary.d", "")
        .lose("d1 w3 w4", Unreachable)
        .check("primary.d", "");
}

#[test]
fn a_connected_member_loses_its_role_with_its_daemon() {
    let mut daemon = Daemon::formed(None);
    daemon.describe(with_role("d1", "primary")).connect(ALL).check("primary.d", "1");

    daemon.lose("d1", Stopped).check("d", "1 2").check("primary.d", "");
    daemon.describe(with_role("d2", "primary")).check("primary.d", "2");

    daemon.restart().connect(ALL).list().answer("w3 w4").describe(with_role("d2", "primary"));
    daemon.lose("d1", Liveness::Unanswered).wait(100).check("d", "1 2").check("primary.d", "2");

    daemon
        .describe(with_role("d1", "primary"))
        .describe(with_role("d2", "primary"))
        .check("primary.d", "1 2");
}

#[test]
fn a_terminating_member_that_is_still_connected_also_loses_its_role_with_its_daemon() {
    let mut daemon = Daemon::formed(None);
    daemon.describe(with_role("d1", "primary")).connect(ALL).list_pods("d1! d2 w3 w4");
    daemon.check("primary.d", "1").lose("d1", Stopped).check("primary.d", "");
}

#[test]
fn a_primary_that_steps_down_while_it_is_cut_off_is_removed_at_its_own_daemon() {
    let mut daemon = Daemon::formed(Some("d1"));
    daemon.membership.set_local(with_role("d1", "primary"), daemon.now);
    daemon.lose("d2 w3 w4", Unreachable).check("primary.d", "1");
    daemon.membership.set_local(node("d1"), daemon.now);
    daemon.check("primary.d", "");
}

#[test]
fn a_doubted_daemons_services_lose_their_roles_and_are_only_a_last_resort() {
    let mut daemon = Daemon::formed(None);
    let of_d1 = |node: Node| node.attribute(cluster_types::DAEMON_ATTRIBUTE, name("d1").as_str());
    daemon.describe(of_d1(with_role("w3", "primary"))).check("w", "3 4").check("primary.w", "3");

    daemon.membership.set_doubted(&name("d1"), true);
    daemon.check("w", "4").check("primary.w", "stale").check("typo", "stale");
    // The daemon's own node is described in its acks.
    daemon.check("d", "1 2");
    daemon.describe(node("w4").with_leaving()).check("w", "3 stale").wait(3_600).check("w", "3 stale");
    daemon.answer("w4").lose("w4", Unreachable).check("w", "3 stale");

    daemon.membership.set_doubted(&name("d1"), false);
    daemon.check("w", "3").check("primary.w", "3").check("typo", "");
}

#[test]
fn a_role_hides_a_tag_of_the_same_name() {
    let mut daemon = Daemon::formed(None);
    daemon.describe(node("d1").attribute("tags", "primary")).describe(with_role("d2", "primary"));
    daemon.check("primary.d", "2");
}

#[test]
fn nothing_in_a_list_stands_in_for_a_role_that_nobody_holds() {
    for key in ["tags", "roles"] {
        let mut daemon = Daemon::formed(None);
        let listed = ALL
            .split(' ')
            .map(|it| Node::new(name(it)).attribute(key, if "d1 w3".contains(it) { "primary" } else { "" }));
        daemon
            .membership
            .handle_report(&topology(), Report::Reset(View::complete(listed)), daemon.now)
            .unwrap();
        daemon.check("primary.d", "1");

        daemon.describe(node("d1").attribute("inactive_roles", "Primary"));
        daemon.check("primary.d", "").check("primary.w", "3");
    }
}

#[test]
fn a_member_keeps_its_role_after_a_rival_claim_only_if_it_answers() {
    let mut daemon = Daemon::formed(None);
    daemon.describe(with_role("d1", "replica")).describe(with_role("w3", "replica")).check("replica.d", "1");
    assert_eq!(daemon.membership.take_confirmations(), []);

    daemon.describe(with_role("d2", "replica")).check("replica.d", "2");
    assert_eq!(daemon.membership.take_confirmations(), [name("d1")]);
    daemon.describe(with_role("d1", "replica")).check("replica.d", "1 2");
    assert_eq!(daemon.membership.take_confirmations(), []);
}

#[test]
fn an_instance_needs_no_erlang_connection_but_any_other() {
    let mut daemon = Daemon::half_connected("erlang");
    daemon.check("d", "1 2").check("w", "3 4");
    assert!(!daemon.membership.snapshot().members[&name("d1")].is_up());

    Daemon::half_connected("tcp").check("d", "").check("w", "3 4");
}

#[test]
fn an_unconnected_instance_is_an_endpoint_just_as_for_a_watcher() {
    type Step = fn(&mut Daemon) -> &mut Daemon;
    let steps: [(Step, &str); 11] = [
        (|it| it.describe(node("d1").with_not_ready()), "2"),
        (|it| it.describe(node("d1").with_failure("its check fails")), "2"),
        (|it| it.describe(node("d1").with_leaving()), "2"),
        (|it| it.answer("d1"), "1 2"),
        (|it| it.list_pods("d1! d2 w3 w4"), "2"),
        (|it| it.list_pods("d1! d2! w3 w4"), "1 2"),
        (|it| it.list().lose("d1", Stopped), "2"),
        (|it| it.lose("d2", Frozen), "2 stale"),
        (|it| it.wait(31), ""),
        (|it| it.answer("d1 d2").wait(10), "1 2"),
        (|it| it.lose(ALL, Unreachable).wait(200), "1 2 stale"),
    ];
    for mut daemon in [Daemon::formed(None), Daemon::half_connected("erlang")] {
        for (step, expected) in steps {
            step(&mut daemon).check("d", expected);
        }
    }
}

#[test]
fn an_instance_that_loses_its_erlang_connection_is_no_endpoint_although_it_answers() {
    let mut daemon = Daemon::half_connected("erlang");
    let lost = ConnectorInput::Changed { generation: 0, node: name("w3"), state: Err("closed".into()) };
    daemon.membership.handle_connector(ConnectorId(1), lost, daemon.now);
    daemon.check("w", "4").answer("w3").wait(100).check("w", "4");
}

#[test]
fn an_instance_that_restarts_with_another_cookie_needs_no_erlang_connection_any_more() {
    let mut daemon = Daemon::half_connected("erlang");
    let lost = ConnectorInput::Changed { generation: 0, node: name("w3"), state: Err("closed".into()) };
    daemon.membership.handle_connector(ConnectorId(1), lost, daemon.now);
    let successor = || node("w3").with_incarnation(2);
    daemon.check("w", "4").describe(successor()).check("w", "3 4").wait(100).check("w", "3 4");

    daemon.restart().connect_by("erlang", "w4").list().answer("d1 d2 w4").describe(successor());
    daemon.wait(100).check("w", "3 4");
}

#[test]
fn an_unconnected_instance_contests_a_role_once() {
    let mut daemon = Daemon::half_connected("erlang");
    daemon.describe(with_role("d1", "primary")).check("primary.d", "1");
    daemon.describe(with_role("d2", "primary")).check("primary.d", "2");
    assert_eq!(daemon.membership.take_confirmations(), [name("d1")]);

    daemon.describe(with_role("d1", "primary")).check("primary.d", "1 2");
    assert_eq!(daemon.membership.take_confirmations(), []);
    daemon.lose("d1 d2", Unreachable).check("primary.d", "");
}

#[test]
fn a_restart_neither_drops_a_living_unconnected_instance_nor_revives_a_dead_one() {
    let mut daemon = Daemon::half_connected("erlang");
    daemon.restart_with_erlang().list().answer("w3 w4").check("d", "1 2 stale");
    daemon.answer("d1 d2").wait(10).check("d", "1 2");

    daemon.lose("d1 d2", Unreachable).wait(100).check("d", "");
    daemon.restart_with_erlang().list().answer("w3 w4").wait(10).check("d", "");
}

#[test]
fn an_unconnected_instance_stays_unready_through_a_restart() {
    let mut daemon = Daemon::half_connected("erlang");
    daemon.describe(node("d1").with_not_ready()).check("d", "2");
    daemon.restart_with_erlang().list().answer("w3 w4").check("d", "2 stale");
}

#[test]
fn only_another_machine_shows_that_the_network_works() {
    for liveness in [Unreachable, Stopped] {
        let mut daemon = Daemon::formed(None);
        daemon.membership.set_local_hosts(["10.0.0.3".to_owned()].into(), daemon.now);
        daemon.lose("d1 d2 w4", liveness).wait(100).check("d", "1 2 stale").check("w", "3");
        daemon.answer("d1").wait(3).check("d", "1");
    }
}

#[test]
fn a_cluster_on_one_machine_needs_no_network() {
    let mut daemon = Daemon::formed(None);
    let hosts = ALL.split(' ').map(|node| name(node).host().to_owned());
    daemon.membership.set_local_hosts(hosts.collect(), daemon.now);
    daemon.wait(10).lose("d1 d2", Stopped).check("d", "").check("w", "3 4").check("other", "");
    assert!(!daemon.membership.snapshot().is_isolated);
}

#[test]
fn setting_the_clock_changes_no_endpoint() {
    let day = Duration::from_hours(24);
    for wall in [start_time().wall - day, start_time().wall + day] {
        let mut daemon = Daemon::formed(None);
        daemon.lose("d1 d2", Unreachable).now.wall = wall;
        daemon.wait(29).check("d", "1 2 stale").wait(1).check("d", "");

        let mut daemon = Daemon::formed(None);
        daemon.lose(ALL, Unreachable).now.wall = wall;
        daemon.wait(299).check("d", "1 2 stale").wait(1).check("d", "unknown");
    }
}

#[test]
fn the_node_overrides_its_list() {
    let mut daemon = Daemon::formed(None);
    let listed = Node::new(name("d1")).address("10.0.0.1").attribute("tags", "ssd").attribute("service", "d");
    daemon
        .membership
        .handle_report(&topology(), Report::Reset(View::complete([listed])), daemon.now)
        .unwrap();
    daemon.describe(node("d1").address("10.0.0.11:80").attribute("tags", "canary"));
    daemon.check("canary.d", "11:80").check("ssd.d", "").restart().check("canary.d", "11:80 stale");
    daemon.describe(node("d1").attribute("tags", "stable")).check("stable.d", "1");
}

#[test]
fn a_node_that_reaches_no_seed_marks_its_answer_as_incomplete() {
    let now = start_time();
    let mut membership =
        Membership::new(MembershipOptions { local: Some(node("w3")), ..Default::default() }, now);
    let mut spec = TopologySpec::new(topology());
    spec.mode = TopologyMode::Seeds;
    spec.uses_failure_detector = true;
    membership.add_topology(spec, now);
    let mut daemon = Daemon { membership, now, checked: None };
    daemon.check("w", "unknown");

    let alone = SeedStatus { problem: Some("no seed answers".into()), has_joined: false, awaits_peer: true };
    daemon.membership.handle_seed_event(&topology(), SeedEvent::Status(alone.clone()), now);
    daemon.check("w", "3 incomplete").check("d", "unknown");

    let joined = SeedStatus { problem: None, has_joined: true, awaits_peer: false };
    daemon.membership.handle_seed_event(&topology(), SeedEvent::Status(joined), now);
    daemon.check("w", "3").check("d", "");

    // The source of a cluster of one may list other nodes later on.
    daemon.membership.handle_seed_event(&topology(), SeedEvent::Status(alone), now);
    daemon.check("w", "3 incomplete").check("d", "unknown");
}

#[test]
fn an_unreachable_address_is_used_only_if_the_service_has_no_other() {
    let mut daemon = Daemon::formed(None);
    daemon.describe(node("d1").address("10.0.0.1").address("10.1.0.1"));
    for (node, service, expected) in [("d1", "d", "10.1.0.1 2"), ("w3", "w", "4"), ("w4", "w", "3 4 stale")] {
        daemon.test_hosts(node, &[], &[name(node).host()]).check(service, expected);
    }
    daemon.restart().check("d", "10.1.0.1 2 stale");
}

#[test]
fn an_endpoint_has_the_first_working_address_that_its_member_was_heard_at() {
    let mut daemon = Daemon::formed(None);
    daemon.describe(node("d1").address("10.2.0.1").address("10.1.0.1"));
    daemon.membership.add_heard_at(&name("d1"), "10.1.0.1".parse().unwrap(), daemon.now);
    daemon.check("d", "10.1.0.1 2");

    // Another machine may have answered this test.
    daemon.test_hosts("d1", &["10.2.0.1", "10.1.0.1"], &[]).check("d", "10.1.0.1 2");
    daemon.membership.add_heard_at(&name("d1"), "10.2.0.1".parse().unwrap(), daemon.now);
    daemon.check("d", "10.2.0.1 2");
    daemon.test_hosts("d1", &["10.1.0.1"], &["10.2.0.1"]).check("d", "10.1.0.1 2");
}

#[test]
fn a_nat_mapping_or_a_host_name_leaves_the_addresses_in_their_order() {
    for (first, heard_at) in [("10.2.0.1", "192.0.2.1"), ("db.example", "10.1.0.1")] {
        let mut daemon = Daemon::formed(None);
        daemon.describe(node("d1").address(first).address("10.1.0.1"));
        daemon.membership.add_heard_at(&name("d1"), heard_at.parse().unwrap(), daemon.now);
        daemon.check("d", &format!("{first} 2"));
    }
}

impl Daemon {
    fn test_hosts(&mut self, node: &str, reachable: &[&str], unreachable: &[&str]) -> &mut Self {
        let [reachable, unreachable] =
            [reachable, unreachable].map(|hosts| hosts.iter().map(|host| host.parse().unwrap()).collect());
        self.membership.set_tested_hosts(&name(node), TestedHosts { reachable, unreachable }, self.now);
        self
    }

    /// The source lists these nodes, with the mark `!` if they terminate, and `%` if they don't serve any more.
    fn list_pods(&mut self, pods: &str) -> &mut Self {
        let nodes = pods.split(' ').map(|pod| {
            let node = Node::new(name(pod.trim_end_matches(['!', '%'])));
            let node = if pod.contains('!') { node.with_leaving() } else { node };
            if pod.contains('%') { node.with_not_serving() } else { node }
        });
        self.membership.handle_report(&topology(), Report::Reset(View::complete(nodes)), self.now).unwrap();
        self
    }
}

/// The expectations are those of kube-proxy, in KEP-1669.
#[test]
fn terminating_instances_that_still_serve_are_the_last_resort() {
    for local in [None, Some("d1")] {
        let mut daemon = Daemon::formed(local);
        daemon.list_pods("d1! d2 w3").check("d", "2");
        daemon.list_pods("d1! d2! w3").check("d", "1 2");
        daemon.list_pods("d1!% d2! w3").check("d", "2");
        daemon.list_pods("d1!% d2!% w3").check("d", "");
    }

    // An instance that still answers is a better bet than one that was just lost.
    Daemon::formed(None).list_pods("d1! d2 w3").lose("d2", Unreachable).check("d", "1");
}

#[test]
fn a_terminating_instance_is_no_last_resort_if_it_drains_fails_or_dies() {
    let terminate = || {
        let mut daemon = Daemon::formed(None);
        daemon.list_pods("d1! d2!% w3").check("d", "1");
        daemon
    };
    terminate().describe(node("d1").with_leaving()).check("d", "");
    terminate().describe(node("d1").with_failure("its check fails")).check("d", "");
    terminate().lose("d1", Stopped).check("d", "");
    terminate().lose("d1", Unreachable).check("d", "");
}

#[test]
fn the_old_color_serves_only_until_the_new_one_has_had_its_first_probe() {
    let switch = || {
        let mut daemon = Daemon::formed(None);
        daemon.membership.set_missing_is_leaving(&topology(), true, daemon.now);
        daemon.list_pods("d5 w3 w4").check("d", "1 2");
        daemon
    };
    switch().answer("d5").check("d", "5");

    let mut blue = Daemon::formed(Some("d1"));
    blue.membership.set_missing_is_leaving(&topology(), true, blue.now);
    blue.list_pods("d5 w3 w4").check("d", "1 2").answer("d5").check("d", "5");

    // A watcher has no other members, so the first green pod is a new contact. The second one is still awaited.
    let mut watcher = switch();
    watcher.list_pods("d5 d6").wait(10).answer("d5 d6").wait(10).list_pods("d7 d8");
    watcher.check("d", "5 6").answer("d7").check("d", "7").answer("d8").check("d", "7 8");

    switch().describe(node("d5").with_failure("its check fails")).check("d", "");
}

#[test]
fn a_restart_does_not_bring_back_an_instance_that_has_just_died() {
    for seconds in [0, 3, 9] {
        let mut daemon = Daemon::formed(None);
        daemon.lose("d1", Unreachable).wait(seconds).check("d", "2");
        daemon.restart().check("d", "2 stale");
        daemon.list().answer("w3").check("d", "2 stale").answer("d2 w4").check("d", "2");
    }
}

#[test]
fn a_restart_keeps_the_last_instances_of_a_service_for_the_rest_of_their_time() {
    let mut daemon = Daemon::formed(None);
    daemon.lose("d1 d2", Unreachable).wait(3).check("d", "1 2 stale");
    daemon.restart().check("d", "1 2 stale");
    daemon.list().answer("w3 w4").wait(26).check("d", "1 2 stale").wait(1).check("d", "");
}

fn zoned(text: &str, zone: &str) -> Node {
    node(text).attribute("zone", zone)
}

/// Returns a daemon in the zone `a`, with one instance of `d` there and one in `b`.
fn in_two_zones() -> Daemon {
    let mut daemon = Daemon::formed(Some("w3"));
    daemon.membership.set_local(zoned("w3", "a"), daemon.now);
    daemon.describe(zoned("d1", "a")).describe(zoned("d2", "b"));
    daemon
}

fn answer(daemon: &Daemon, query: &ServiceQuery) -> String {
    let snapshot = daemon.membership.snapshot();
    let selected = Selected::for_query(&snapshot, query, daemon.now.instant).unwrap();
    let hosts = selected.endpoints.iter().map(|(_, addresses)| addresses[0].trim_start_matches("10.0.0."));
    Vec::from_iter(hosts.chain(selected.is_stale.then_some("stale"))).join(" ")
}

#[test]
fn an_attribute_selects_instances_and_never_falls_back_on_others() {
    let mut daemon = in_two_zones();
    let query = |zone| ServiceQuery::from("d").with_attribute("zone", zone);
    assert_eq!(["a", "b", "c", "A"].map(|zone| answer(&daemon, &query(zone))), ["1", "2", "", ""]);
    assert_eq!(answer(&daemon, &query("a").with_attribute("service", "D")), "1");
    assert_eq!(answer(&daemon, &query("a").with_attribute("version", "2")), "");
    assert_eq!(answer(&daemon, &query("b").with_peers()), "2");

    // They are the last instances of what was asked for.
    daemon.lose("d1", Unreachable);
    assert_eq!(answer(&daemon, &query("a")), "1 stale");
}

#[test]
fn a_preference_gives_the_nearby_endpoints_or_else_all() {
    let mut daemon = in_two_zones();
    let all = || ServiceQuery::from("d");
    assert_eq!(answer(&daemon, &all().prefer("zone")), "1");
    assert_eq!(answer(&daemon, &all().prefer_value("zone", "b")), "2");
    assert_eq!(answer(&daemon, &all().prefer_value("zone", "c")), "1 2");
    assert_eq!(answer(&daemon, &all().prefer("rack")), "1 2", "nobody has it");

    daemon.describe(zoned("d1", "a").with_leaving());
    assert_eq!(answer(&daemon, &all().prefer("zone")), "2");
    daemon.describe(zoned("d1", "a")).lose("d1", Unreachable);
    assert_eq!(answer(&daemon, &all().prefer("zone")), "2", "a working instance beats a lost one nearby");
}

#[test]
fn a_change_of_the_local_nodes_attributes_concerns_other_services_only_through_preferences() {
    let mut daemon = in_two_zones();
    let before = daemon.membership.snapshot();
    daemon.membership.set_local(zoned("w3", "b"), daemon.now);

    assert_eq!(answer(&daemon, &ServiceQuery::from("d").prefer("zone")), "2");
    assert_eq!(
        Selected::changed_services(&before, &daemon.membership.snapshot()),
        Some(["w".to_owned()].into())
    );
}

#[test]
fn a_local_node_without_a_service_concerns_only_the_topologies_that_list_it() {
    let mut daemon = Daemon::formed(Some("w3"));
    daemon.membership.set_local(Node::new(name("w3")), daemon.now);
    let before = daemon.check("list", "3").membership.snapshot();

    daemon.membership.set_local(Node::new(name("w3")).with_not_ready(), daemon.now);
    let after = daemon.check("list", "").membership.snapshot();
    assert_eq!(Selected::changed_services(&before, &after), Some(["list".to_owned()].into()));
}

/// `status` asks about every service, so reading all such members for each one would take quadratic time.
#[test]
fn a_query_skips_the_unanswered_members_that_cannot_matter_to_it() {
    let mut daemon = Daemon::formed(None);
    let silent = Vec::from_iter((0..100).map(|number| {
        Node::try_new(&format!("n@10.1.0.{number}")).unwrap().attribute("service", &format!("s{number}"))
    }));
    let view = View::complete(ALL.split(' ').map(name).map(Node::new).chain(silent.clone()));
    daemon.membership.handle_report(&topology(), Report::Reset(view), daemon.now).unwrap();
    for node in &silent {
        daemon.membership.handle_observation(node.name(), Observation::Unanswered, daemon.now);
    }
    let snapshot = daemon.membership.snapshot();

    let reads = Cell::new(0);
    let scope = Scope {
        members: &[snapshot.members.get(silent[0].name()).unwrap().as_ref()],
        has_answer: false,
        is_source: &|_| true,
        may_match: &|_| {
            reads.set(reads.get() + 1);
            true
        },
    };
    assert_eq!(scope.unknown(&snapshot, daemon.now.instant), None);
    assert_eq!(reads.get(), 0);

    // Nor do their timers wake the streams and caches of other services.
    let web = Instances::Service { name: "w", tag: None };
    assert_eq!(Selected::expiry(&snapshot, web, daemon.now.instant), None);
}

#[test]
fn a_preference_takes_its_value_from_the_services_if_the_daemons_node_has_none() {
    let preferred = |own: Node, zones: &[&str]| {
        let mut daemon = in_two_zones();
        daemon.membership.set_local(own, daemon.now);
        let mut snapshot = daemon.membership.snapshot();
        for (index, zone) in zones.iter().enumerate() {
            let mut service = Member::clone(&snapshot.members["w4@10.0.0.4"]);
            service.name = format!("service{index}@10.0.0.3").parse().unwrap();
            service.attributes = [("service", "s"), ("zone", *zone)].into_iter().collect();
            service.evidence.instance = Some(service.name.basename().into());
            snapshot.members.insert(service.into());
        }

        let query = ServiceQuery::from("d").prefer("zone");
        let selected = Selected::for_query(&snapshot, &query, daemon.now.instant).unwrap();
        Vec::from_iter(selected.endpoints.iter().map(|(member, _)| member.name.basename())).join(" ")
    };

    assert_eq!(preferred(node("w3"), &["b", "b"]), "d2");
    assert_eq!(preferred(node("w3"), &["b", "c"]), "d2", "each of their zones is nearby");
    assert_eq!(preferred(zoned("w3", "a"), &["b"]), "d1", "the daemon's node decides");
    assert_eq!(preferred(node("w3"), &[]), "d1 d2");
}

/// Starts a daemon whose registry has the node of one other daemon, and answers after this many seconds.
fn with_registry(saved: Snapshot, seconds: u64) -> Daemon {
    let mut daemon = Daemon::start(None, saved, start_time());
    let mode = TopologyMode::Heartbeats;
    let spec = TopologySpec { mode, uses_failure_detector: true, ..TopologySpec::new(topology()) };
    daemon.membership.change_topology(spec, daemon.now);
    daemon.wait(seconds);
    register(&mut daemon, "w3");
    daemon
}

fn register(daemon: &mut Daemon, nodes: &str) {
    let rows = View::complete(nodes.split(' ').map(node));
    daemon.membership.handle_report(&topology(), Report::Reset(rows), daemon.now).unwrap();
}

#[test]
fn at_a_start_an_empty_answer_is_unknown_until_the_registered_daemons_have_delivered_their_services() {
    let mut daemon = with_registry(Snapshot::default(), 0);
    daemon.check("w", "3").check("d", "unknown").wait(5).check("d", "unknown");

    let service = node("d3").attribute(crate::DAEMON_ATTRIBUTE, name("w3").as_str());
    daemon.answer("w3");
    daemon.membership.handle_services([(name("d3"), Observation::Alive(service))], &name("w3"), daemon.now);
    daemon.check("d", "3").check("typo", "");
}

#[test]
fn the_wait_for_a_daemons_services_ends_with_its_answer_or_after_10_s() {
    let start = |seconds| with_registry(Snapshot::default(), seconds);
    start(0).check("d", "unknown").answer("w3").check("d", "");
    for delay in [0, 60] {
        start(delay).wait(9).check("d", "unknown").wait(1).check("d", "");
    }
}

#[test]
fn a_missed_first_probe_ends_the_wait_for_services_unless_the_daemon_shows_other_signs_of_life() {
    let mut listed = Daemon::formed(None);
    listed.restart().list().answer("d1 d2 w3").wait(3).check("typo", "unknown");
    listed.lose("w4", Liveness::Unanswered).check("typo", "");

    let mut registered = with_registry(Snapshot::default(), 0);
    registered.lose("w3", Liveness::Unanswered).wait(9).check("d", "unknown").wait(1).check("d", "");
}

#[test]
fn a_restarted_daemon_waits_for_the_services_that_were_added_meanwhile() {
    let saved = with_registry(Snapshot::default(), 0).answer("w3").membership.snapshot();
    with_registry(saved, 0).check("w", "3").check("d", "unknown").answer("w3").check("d", "");
}

#[test]
fn a_daemon_that_registers_later_makes_no_answer_unknown() {
    let mut daemon = with_registry(Snapshot::default(), 0);
    daemon.answer("w3").wait(60);
    register(&mut daemon, "w3 w4");
    daemon.check("d", "");
}
