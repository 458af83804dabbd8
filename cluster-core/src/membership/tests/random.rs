//! Random scripts. `world` checks the rules of `docs/reference/membership.md` after each step. This module
//! checks the rules for the end of a script.
//!
//! After changing a rule, run many more cases:
//! `PROPTEST_CASES=50000 cargo test --profile sim -p cluster-core --lib -- --include-ignored random::`.

use std::{fmt, time::Duration};

use cluster_types::{NodeName, ReasonCode};
use proptest::{
    collection::vec,
    prelude::{Just, ProptestConfig, Strategy, any, prop_oneof, proptest},
    sample::select,
};

use super::{
    super::{ConnectorId, PrunePolicy},
    rules,
    scenario::{Connect, Scenario},
    script::{ERL, Op, RETAINED, TCP, accept_all, reject_all, topology, wait},
    world::World,
};
use crate::{
    connections::Reachability,
    discovery::Absence,
    members::member::{Member, MemberState},
};

const TOPOLOGIES: [&str; 5] = ["n", "t", "u", "v", "p"];
/// Topologies whose source has no parts. The source of `p` has parts.
const WITHOUT_PARTS: [&str; 4] = ["n", "t", "u", "v"];
const NAMES: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "me"];

#[derive(Clone)]
struct Script(Vec<Op>);

impl fmt::Debug for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|op| write!(f, "\n    {op}"))
    }
}

fn node() -> impl Strategy<Value = String> {
    let incarnation = prop_oneof![Just(""), Just("/1"), Just("/2"), Just("/3")];
    let address = prop_oneof![3 => Just(""), 1 => Just(":1.1"), 1 => Just(":1.2"), 1 => Just(":1.1:1.2")];
    let zone = prop_oneof![4 => Just(""), 1 => Just("~eu"), 1 => Just("~us")];
    let leaving = prop_oneof![16 => Just(""), 2 => Just("!"), 2 => Just("?"), 1 => Just("!?")];
    let any_node = (select(&NAMES[..]), incarnation, address, zone, leaving).prop_map(
        |(name, incarnation, address, zone, leaving)| [name, incarnation, address, zone, leaving].concat(),
    );

    // None of these ever becomes the local node, which goes by its own check until its lists answer after a restart.
    let failing = select(&["c#", "d/2#", "e:1.1#"][..]).prop_map(str::to_owned);
    prop_oneof![12 => any_node, 1 => failing]
}

fn nodes() -> impl Strategy<Value = String> {
    let few = vec(node(), 0..8).prop_map(|nodes| nodes.join(" "));
    prop_oneof![
        6 => few,
        // Lists that are reported repeatedly.
        2 => select(vec!["a b c d e", "a b c d e f", "a b c d", "a/2 b:1.1 c!", ""]).prop_map(str::to_owned),
        1 => Just("a ? b".to_owned()),
        1 => Just("a b c d e f g ha hb hc hd he hf".to_owned()),
    ]
}

fn names() -> impl Strategy<Value = String> {
    vec(select(&NAMES[..]), 0..4).prop_map(|names| names.join(" "))
}

fn twin_lists() -> impl Strategy<Value = &'static str> {
    select(&["", "a", "me twin", "a me twin", "a me? twin?", "a me! twin!"][..])
}

fn reports() -> impl Strategy<Value = Op> {
    let topology = || select(&WITHOUT_PARTS[..]);
    let ttl = || prop_oneof![2 => Just(None), 1 => (1_u64..40).prop_map(Some)];
    prop_oneof![
        (topology(), nodes(), ttl()).prop_map(|(name, nodes, ttl)| Op::Complete(name, nodes, ttl)),
        (topology(), nodes(), ttl()).prop_map(|(name, nodes, ttl)| Op::Partial(name, nodes, ttl)),
        (select(vec!["x", "y"]), nodes()).prop_map(|(part, nodes)| Op::Part("p", part, nodes)),
        (topology(), nodes(), nodes(), ttl())
            .prop_map(|(name, ups, downs, ttl)| Op::Apply(name, ups, downs, ttl)),
    ]
}

fn op() -> impl Strategy<Value = Op> {
    let topology = || select(&TOPOLOGIES[..]);
    let connector = || select(vec![TCP.unwrap(), ERL.unwrap()]);
    let generation = || prop_oneof![4 => Just(1_u64), 1 => 2_u64..4];
    let outcome = || {
        prop_oneof![
            2 => Just(Ok(())),
            1 => Just(Err("refused")),
            1 => Just(Err("no route")),
            1 => Just(Err(RETAINED)),
        ]
    };
    let connector_events = prop_oneof![
        3 => (connector(), generation(), names()).prop_map(|(id, number, names)| Op::Up(id, number, names)),
        3 => (connector(), generation(), names()).prop_map(|(id, number, names)| Op::Down(id, number, names)),
        1 => (connector(), generation(), names()).prop_map(|(id, number, names)| Op::Connections(id, number, names)),
        2 => (connector(), generation(), names()).prop_map(|(id, number, names)| Op::List(id, number, names)),
        1 => (connector(), outcome()).prop_map(|(id, result)| Op::NoList(id, result)),
        6 => (connector(), select(&NAMES[..]), outcome()).prop_map(|(id, node, result)| Op::Answer(id, node, result)),
        3 => (connector(), outcome()).prop_map(|(id, result)| Op::AnswerAll(id, Some(result))),
        2 => connector().prop_map(|id| Op::AnswerAll(id, None)),
    ];
    let faults = prop_oneof![
        connector().prop_map(Op::Started),
        connector().prop_map(Op::Stopped),
        connector().prop_map(|id| Op::Unavailable(id, "no BEAM node yet")),
        connector().prop_map(Op::Available),
        (connector(), select(vec![None, Some("cookie is readable by others")]))
            .prop_map(|(id, problem)| Op::Problem(id, problem)),
        topology().prop_map(Op::Stop),
        topology().prop_map(Op::Start),
        topology().prop_map(|name| Op::Degraded(name, "403")),
        topology().prop_map(Op::Remove),
        topology().prop_map(Op::ReplaceSource),
        (topology(), any::<bool>()).prop_map(|(name, has_heartbeats)| Op::Heartbeats(name, has_heartbeats)),
        prop_oneof![3 => Just(&[][..]), 1 => Just(&["t"][..])].prop_map(Op::Restart),
        (topology(), select(vec![None, TCP, ERL])).prop_map(changed),
        topology().prop_map(added),
        select(&NAMES[..]).prop_map(Op::Forget),
        prop_oneof![Just("me/2"), Just("me/3~eu"), Just("a"), Just("b:1.1")]
            .prop_map(|node| Op::Local(node.into())),
        select(vec![Ok(()), Err("not attached"), Err("connection closed")]).prop_map(Op::Presence),
    ];
    let time = prop_oneof![
        4 => (0_u64..12_000).prop_map(Duration::from_millis),
        1 => (0_u64..400).prop_map(Duration::from_secs),
    ];
    prop_oneof![8 => reports(), 8 => connector_events, 3 => faults, 5 => time.prop_map(Op::Wait)]
}

/// Changes the connector and the prune policy of a topology.
fn changed((name, connector): (&'static str, Option<ConnectorId>)) -> Op {
    let prune = PrunePolicy { after: Duration::from_secs(3), ..PrunePolicy::default() };
    Op::Change(name, connector, prune)
}

/// Adds a topology: `n` has no connector, `v` uses `ERL`, and the others share `TCP`.
fn added(name: &'static str) -> Op {
    match name {
        "n" => topology(name, None),
        "v" => topology(name, ERL),
        // One of those that share a connector removes missing nodes immediately.
        "u" => Op::Topology(name, TCP, PrunePolicy { after: Duration::ZERO, ..PrunePolicy::default() }),
        _ => topology(name, TCP),
    }
}

/// Checks that each listed node is connected, and that no other managed node is.
fn check_connections(world: &World) {
    let membership = &world.membership;
    if membership.is_terminating() {
        return;
    }
    for topology in membership.topologies.values() {
        let Some(id) = topology.spec.connector else { continue };
        let is_silent = |node| {
            topology.get(node).is_some_and(|it| it.is_heartbeat() || it.absence() == Some(Absence::Silent))
        };
        let remote = topology.names().filter(|node| Some(*node) != membership.local_name());
        for node in remote.filter(|node| !is_kept(world, node) && !is_silent(node)) {
            let reachability = membership.connectors[&id].connections()[node].reachability();
            assert_eq!(reachability, Reachability::Up, "{node} is reported and not connected");

            let member = &membership.members[node];
            if is_failing(world, node) {
                assert_eq!(member.reason_code(), Some(ReasonCode::CheckFailed), "{node}");
            } else {
                assert_eq!(member.state, MemberState::Up, "{node}");
            }
        }
    }
    for (id, connector) in &membership.connectors {
        for node in connector.connections().keys() {
            let mut topologies =
                membership.topologies.values().filter(|topology| topology.spec.connector == Some(*id));
            let is_wanted = topologies.any(|topology| topology.get(node).is_some());
            assert!(
                is_wanted || connector.unmanaged().contains(node),
                "{node} is not reported and still connected"
            );
        }
    }
}

/// Whether a topology reports the node as leaving or not ready. Such a node is not connected again. After a restart
/// of the daemon, only the saved description may have that state.
fn is_kept(world: &World, node: &NodeName) -> bool {
    let mut topologies = world.membership.topologies.values();
    let is_kept = |node: &crate::Node| node.is_leaving() || !node.is_ready();
    world.membership.records.get(node).and_then(|record| record.description()).is_some_and(is_kept)
        || topologies.any(|topology| topology.get(node).is_some_and(|reported| is_kept(&reported.node)))
}

/// Whether the node or a list says that it fails its check. Only its newest description speaks for the node.
fn is_failing(world: &World, node: &NodeName) -> bool {
    let description = world.membership.records.get(node).and_then(|record| record.description());
    let lists = world.membership.reports(node).filter(|(_, reported)| !reported.is_heartbeat());
    description.into_iter().chain(lists.map(|(_, reported)| &reported.node)).any(|it| it.failure().is_some())
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// The rules hold after any operations. The events after any cursor lead to the final snapshot. When the
    /// connectors work again, all reported nodes are connected. There is no endless sequence of timeouts.
    #[test]
    #[ignore = "make test-long"]
    fn long_the_rules_hold_after_any_operations(
        script in vec(op(), 1..60).prop_map(Script),
        pick in any::<proptest::sample::Index>()
    ) {
        let mut world = World::new();
        for name in TOPOLOGIES {
            world.run(&added(name));
        }
        for op in &script.0 {
            world.run(op);
        }
        for id in [TCP, ERL] {
            world.run(&Op::Available(id.unwrap()));
            world.run(&accept_all(id));
            world.run(&Op::Started(id.unwrap()));
        }
        for name in TOPOLOGIES {
            world.run(&Op::Start(name));
        }
        // Longer than all waits before the removal of a node.
        world.run(&wait(400));
        check_connections(&world);
        for id in [TCP, ERL] {
            world.run(&reject_all(id, "refused"));
            world.run(&Op::Stopped(id.unwrap()));
            world.run(&Op::Started(id.unwrap()));
        }
        let timeouts = world.timeouts;
        world.run(&wait(120));
        // Two connectors try to connect eight nodes each. After the first attempts, the wait is at least 4 s.
        let timeouts = world.timeouts - timeouts;
        assert!(timeouts < 1_000, "{timeouts} timeouts in two minutes");
        for id in [TCP, ERL] {
            world.run(&Op::Stopped(id.unwrap()));
        }
        world.run(&wait(4_000));
        rules::check_removals(&world.membership);
        world.check_replay(pick);
    }

    /// The lists always treat `twin` as they treat the local node, and gossip keeps both. So whatever the daemon
    /// says about `twin` is what the other daemons say about its own node.
    #[test]
    #[ignore = "make test-long"]
    fn long_a_daemon_agrees_with_the_others_about_its_own_node(
        missing_is_leaving in any::<bool>(),
        steps in vec((twin_lists(), 0_u64..15), 1..20)
    ) {
        let mut cluster = Scenario::with(Connect::None, "a");
        cluster.set_missing_is_leaving(missing_is_leaving);
        cluster.add_gossip("a twin");
        for (list, seconds) in steps {
            cluster.list(list);
            for wait in [0, seconds] {
                cluster.wait(wait);
                let twin = cluster.membership.snapshot().members["twin@h"].state;
                assert_eq!(cluster.local_state(), twin.as_str());
            }
        }
    }

    /// The connections of `TCP` end with the daemon, so its members are not compared.
    #[test]
    #[ignore = "make test-long"]
    fn long_a_restart_changes_no_member_with_persistent_connections(
        script in vec(op(), 1..60).prop_map(Script)
    ) {
        let mut world = World::new();
        for op in TOPOLOGIES.map(added).iter().chain(&script.0) {
            world.run(op);
        }
        for id in [TCP, ERL] {
            world.run(&Op::AnswerAll(id.unwrap(), None));
        }
        let before = world.membership.snapshot().members;
        world.run(&Op::Restart(&[]));
        let after = world.membership.snapshot().members;
        assert!(before.keys().eq(after.keys()), "{before:?} {after:?}");
        let is_own = |name| world.membership.topologies[name].spec.connector == TCP;
        for (old, new) in before.values().zip(after.values()) {
            if !old.topologies.iter().any(|report| is_own(&report.name)) {
                let plain = |member: &Member| {
                    let Member { state, incarnation, addresses, attributes, .. } = member.clone();
                    (state, incarnation, addresses, attributes)
                };
                assert_eq!(plain(old), plain(new), "{}", old.name);
            }
        }
    }
}
