//! After any history, a restarted daemon has the same states and endpoints as one that ran on.
//!
//! Two daemons watch the same random cluster, and then one of them restarts. These are the differences that a restart
//! may make:
//!
//! - Members that are dead or have never answered may be dropped.
//! - Timers start over, except those of `leaving` members. Flap damping and connection backoff are reset.
//! - The `tcp` connector's connections close. A member that's terminating isn't reconnected.
//! - Until its source has reported again, the daemon may dial a node that isn't ready. During that time, it doesn't fall back
//!   on terminating instances as endpoints.
//! - An isolated daemon keeps its stale endpoints, but may misjudge which members had died before it lost its network.
//! - Incarnations and timestamps can change.

use std::collections::BTreeSet;

use proptest::{collection::vec, prelude::*, sample::select};

use super::super::{
    scenario::{Connect, Scenario},
    script::name,
};
use crate::{Allow, Instances, Liveness, MemberState, Observation, Selected};

const NAMES: [&str; 3] = ["a", "b", "c"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    List,
    Heartbeats,
    Seeds,
}

#[derive(Debug, Clone, Copy)]
struct Setup {
    source: Source,
    connect: Connect,
    has_detector: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Power {
    On,
    Unplugged,
    Crashed,
    Left,
}

/// The truth about a node. The marks are those of [`script`](super::super::script).
#[derive(Debug, Clone, Copy)]
struct Machine {
    name: &'static str,
    incarnation: u64,
    power: Power,
    /// What the node says about itself: that it's draining, or fails its check.
    own_mark: &'static str,
    /// What the list says about it, if it has the node: that it's unready, or terminating.
    listed_mark: Option<&'static str>,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Power(usize, Power),
    OwnMark(usize, &'static str),
    ListedMark(usize, Option<&'static str>),
    Wait(u64),
    /// Both daemons restart, so that the last restart may also begin from a restored state.
    Restart,
}

struct Daemon {
    scenario: Scenario,
    setup: Setup,
    /// The nodes that have answered since the daemon started. The failure detector can't declare any other dead.
    answered: BTreeSet<&'static str>,
}

/// What a daemon tells its clients about each of the [`NAMES`].
#[derive(Debug)]
struct Picture {
    /// `None` for a node that isn't a member.
    states: [Option<MemberState>; 3],
    /// Whether each node is an endpoint, or `None` while that's unknown.
    endpoints: Option<[bool; 3]>,
    is_isolated: bool,
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    #[ignore = "make test-long"]
    fn long_a_restarted_daemon_has_the_same_states_and_endpoints_as_one_that_ran_on(
        setup in setups(),
        history in vec(steps(), 0..16),
    ) {
        check(setup, &history);
    }
}

fn check(setup: Setup, history: &[Step]) {
    let (mut control, machines) = live_through(setup, history);
    let (mut restarted, _) = live_through(setup, history);

    // A restart starts some timers over, and ends others, such as a backoff. So the restarted daemon may show for each
    // node what the control shows now, or will within a minute.
    let mut expected = vec![control.picture()];
    control.hear(&machines);
    for _ in 0..60 {
        control.scenario.wait(1);
        expected.push(control.picture());
    }

    // An unready node may be dialed before the list has said so again.
    let is_unready = |machine: &Machine| machine.power == Power::On && machine.listed_mark == Some("?");
    let awaits_dial = |(machine, state): (&Machine, _)| is_unready(machine) && state != Some(MemberState::Up);
    let may_dial_early = setup.source == Source::List
        && setup.connect != Connect::None
        && machines.iter().zip(expected[0].states).any(awaits_dial);

    restarted.restart();
    // TCP connections end with the daemon, so their members are down until they're connected again.
    if setup.connect != Connect::Tcp {
        let picture = restarted.picture();
        assert_eq!(picture.states, expected[0].states, "right after the restart");
        // Whether a terminating node still serves isn't saved.
        if !expected[0].uses_last_resort() {
            assert_agrees("right after the restart", &picture, &expected);
        }
    }

    if may_dial_early {
        return;
    }

    restarted.hear(&machines);
    // A terminating node isn't connected again, so it's no longer a last resort.
    let loses_last_resort = setup.connect == Connect::Tcp && expected.iter().any(Picture::uses_last_resort);
    for second in 1..=10 {
        restarted.scenario.wait(1);
        if !loses_last_resort {
            assert_agrees(&format!("{second} s after the restart"), &restarted.picture(), &expected);
        }
    }

    // The longest timer is the hour before a silent member is removed.
    for daemon in [&mut control, &mut restarted] {
        daemon.scenario.wait(4_000);
    }
    let (picture, expected) = (restarted.picture(), control.picture());
    assert_eq!(picture.states, expected.states, "once all timers have run out");
    if !loses_last_resort {
        assert_eq!(picture.endpoints, expected.endpoints, "once all timers have run out");
    }
}

#[track_caller]
fn assert_agrees(moment: &str, restarted: &Picture, expected: &[Picture]) {
    for (index, node) in NAMES.into_iter().enumerate() {
        let has_state = expected.iter().any(|it| it.states[index] == restarted.states[index]);

        let has_endpoint = match restarted.endpoints {
            // A daemon that has just started may answer with an error, after which proxies keep the endpoints that they have.
            None => true,
            // An isolated one has to guess again which of its losses belong to the isolation, but must not empty the list.
            Some(endpoints) if expected[0].is_isolated && endpoints.contains(&true) => true,
            Some(endpoints) => {
                expected.iter().filter_map(|it| it.endpoints).any(|known| known[index] == endpoints[index])
            }
        };
        assert!(
            has_state && has_endpoint,
            "{moment}, {node} differs: {restarted:?}, but the control had {:?}",
            expected[0]
        );
    }
}

impl Picture {
    fn uses_last_resort(&self) -> bool {
        let mut nodes = self.states.iter().zip(self.endpoints.unwrap_or_default());
        nodes.any(|(state, is_endpoint)| is_endpoint && *state == Some(MemberState::Leaving))
    }
}

fn setups() -> impl Strategy<Value = Setup> {
    let source = select(&[Source::List, Source::Heartbeats, Source::Seeds][..]);
    let connect = select(&[Connect::None, Connect::Tcp, Connect::Beam][..]);
    (source, connect, any::<bool>()).prop_map(|(source, connect, has_detector)| Setup {
        source,
        connect,
        has_detector: has_detector || source == Source::Seeds,
    })
}

fn steps() -> impl Strategy<Value = Step> {
    let power = select(&[Power::On, Power::Unplugged, Power::Crashed, Power::Left][..]);
    let own_mark = select(&["", "!", "#"][..]);
    let listed_mark = select(&[Some(""), Some("?"), Some("!"), None][..]);
    prop_oneof![
        5 => (0..NAMES.len(), power).prop_map(|(index, power)| Step::Power(index, power)),
        2 => (0..NAMES.len(), own_mark).prop_map(|(index, mark)| Step::OwnMark(index, mark)),
        2 => (0..NAMES.len(), listed_mark).prop_map(|(index, mark)| Step::ListedMark(index, mark)),
        4 => select(&[2, 8, 20, 40, 400][..]).prop_map(Step::Wait),
        1 => Just(Step::Restart),
    ]
}

/// Forms a cluster and takes it through a history. Returns its daemon, and the machines as they are at the end.
fn live_through(setup: Setup, history: &[Step]) -> (Daemon, [Machine; 3]) {
    let mut machines = NAMES.map(|name| Machine {
        name,
        incarnation: 1,
        power: Power::On,
        own_mark: "",
        listed_mark: Some(""),
    });
    let mut daemon = Daemon::start(setup);
    daemon.hear(&machines);
    daemon.scenario.wait(60);

    for step in history {
        match *step {
            Step::Power(index, power) => {
                let machine = &mut machines[index];
                if power == Power::On || machine.power == Power::On {
                    if power == Power::Left {
                        daemon.hear_goodbye(machine);
                    }
                    machine.incarnation += u64::from(matches!(machine.power, Power::Crashed | Power::Left));
                    machine.power = power;
                }
            }
            Step::OwnMark(index, mark) => machines[index].own_mark = mark,
            Step::ListedMark(index, mark) => machines[index].listed_mark = mark,
            Step::Wait(seconds) => daemon.scenario.wait(seconds),
            Step::Restart => daemon.restart(),
        }
        daemon.hear(&machines);
        daemon.scenario.wait(1);
    }
    (daemon, machines)
}

impl Machine {
    fn description(&self) -> String {
        format!("{}/{}{}", self.name, self.incarnation, self.own_mark)
    }
}

impl Daemon {
    fn start(setup: Setup) -> Self {
        let mut scenario = match setup.source {
            Source::List => Scenario::with(setup.connect, ""),
            Source::Heartbeats => Scenario::with_heartbeats(setup.connect, ""),
            Source::Seeds => Scenario::with_seeds_and_connector(Allow::default(), setup.connect),
        };
        scenario.use_detector(setup.has_detector);
        Self { scenario, setup, answered: BTreeSet::new() }
    }

    fn restart(&mut self) {
        let is_beam = self.setup.connect == Connect::Beam;
        let connected =
            Vec::from_iter(NAMES.into_iter().filter(|name| is_beam && self.scenario.is_connected(name)));

        self.scenario.restart();
        self.answered.clear();
        // A BEAM node keeps its connections, and its connector reports them.
        for name in connected {
            self.scenario.report_connection(name, Ok(()));
        }
        if self.setup.source != Source::List {
            self.scenario.listen();
        }
    }

    /// The source, the connector and the failure detector report what they can see of the machines.
    fn hear(&mut self, machines: &[Machine]) {
        let running = machines.iter().filter(|machine| machine.power == Power::On);
        let descriptions = Vec::from_iter(running.map(Machine::description)).join(" ");

        self.scenario.accept(&descriptions);
        match self.setup.source {
            Source::List => {
                let listed = machines.iter().filter_map(|it| Some(format!("{}{}", it.name, it.listed_mark?)));
                self.scenario.list(&Vec::from_iter(listed).join(" "));
            }
            Source::Heartbeats => {
                self.scenario.beat(&descriptions);
                self.scenario.listened();
            }
            Source::Seeds => {
                self.scenario.learn(&descriptions);
                self.scenario.set_seeds(Ok(()));
            }
        }

        for machine in machines {
            if machine.power != Power::On {
                self.scenario.crash(machine.name);
            }
            if self.setup.has_detector {
                self.probe(machine);
            }
        }
    }

    fn probe(&mut self, machine: &Machine) {
        let description = machine.description();
        let liveness = match machine.power {
            Power::On => {
                self.answered.insert(machine.name);
                return self.scenario.answer_probes(&description);
            }
            _ if !self.answered.contains(machine.name) => Liveness::Unanswered,
            Power::Unplugged => Liveness::Unreachable,
            Power::Crashed | Power::Left => Liveness::Stopped,
        };
        self.scenario.declare(&description, liveness);
    }

    fn hear_goodbye(&mut self, machine: &Machine) {
        if self.setup.has_detector {
            let goodbye = Observation::Left { incarnation: Some(machine.incarnation) };
            let now = self.scenario.now();
            self.scenario.membership.handle_observation(&name(machine.name), goodbye, now);
        }
        if self.setup.source != Source::List {
            self.scenario.leave(&machine.description());
        }
    }

    fn picture(&self) -> Picture {
        let snapshot = self.scenario.membership.snapshot();
        let instances = Instances::Service { name: "t", tag: None };
        let selected = Selected::new(&snapshot, instances, self.scenario.now().instant).ok();

        let is_endpoint =
            |selected: &Selected<'_>, node| selected.endpoints.iter().any(|(it, _)| it.name == name(node));
        Picture {
            states: NAMES.map(|node| snapshot.members.get(&name(node)).map(|member| member.state)),
            endpoints: selected.map(|selected| NAMES.map(|node| is_endpoint(&selected, node))),
            is_isolated: snapshot.is_isolated,
        }
    }
}
