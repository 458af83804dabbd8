//! Sources with random histories: right, wrong, incomplete, empty, oversized and failed answers, while nodes are deployed
//! and a daemon is reloaded and restarted. Each history is held to two things that a user expects:
//!
//! 1. A running node that a part of the source last listed is a member, even while that part fails.
//! 2. Once the source has been right for long enough, every daemon has the members and endpoints of a new one.
//!
//! If a check fails, proptest shrinks the history and prints it. `PROPTEST_RNG_SEED` sets the seed, and `PROPTEST_CASES`
//! the length of the long run.

use std::{collections::BTreeSet, num::NonZeroUsize, time::Duration};

use cluster_core::{EventKind, Node, NodeName, View};
use proptest::{collection::vec, prelude::*, sample::select, test_runner::TestRunner};
use simulation::{Cluster, ConnectorKind, Options, SCRIPTED, Scripted, is_failure};

/// The host whose daemon is reloaded and restarted. No deploy replaces it.
const OBSERVER: usize = 0;
/// How many other nodes there are at a time.
const FLEET: usize = 3;
/// The fleet only just fits, so a few quick deploys reach every limit.
const MEMBERS_MAX: usize = FLEET;
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Long enough for `prune.after`, a connector's backoff, and the fallbacks of the endpoints.
const RECOVERY: Duration = Duration::from_secs(45);
/// The hour for which a dead node that an incomplete list lacks stays, on a simulated clock that is up to 5 % slow.
const HOUR: Duration = Duration::from_mins(64);

#[derive(Debug, Clone)]
struct History {
    seed: u64,
    setup: Setup,
    /// Each step, and the seconds until the next one.
    steps: Vec<(Step, u64)>,
    ending: Ending,
}

#[derive(Debug, Clone, Copy)]
struct Setup {
    connector: Option<ConnectorKind>,
    detects: bool,
    parts: usize,
    /// Whether the strategy repeats its lists. Otherwise it only reports changes, as `file` does.
    polls: bool,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    /// A part gives this kind of answer from now on.
    Answer(usize, Answer),
    /// This many nodes end, and others with new names take their places.
    Deploy(usize, End),
    /// An operator forgets the nodes that have been replaced.
    Forget,
    /// A reload gives the observer's strategy other options.
    Reload,
    /// A reload changes the observer's `members_max`.
    Limit(usize),
    /// A reload makes the observer's `allow` exclude the later hosts.
    Exclude,
    Restart,
    RestartWithoutState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Answer {
    Right,
    /// The right nodes, but the list is marked as partial.
    Incomplete,
    /// A partial list that lacks a running node.
    Hiding,
    /// A complete list of nodes that don't exist.
    Wrong,
    Empty,
    Oversized,
    Failure,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Goodbye,
    Crash,
    PowerLoss,
}

/// How the source is right in the end. If it can't vouch for its lists, something else has to show who is gone.
#[derive(Debug, Clone, Copy)]
enum Ending {
    Complete,
    IncompleteAndForgotten,
    IncompleteForAnHour,
}

#[test]
fn a_daemon_has_the_right_members_once_its_source_is_right() {
    let endings = vec![Ending::Complete, Ending::IncompleteAndForgotten];
    check(48, histories(8, vec![0, 1, 1, 3, 12], endings));
}

/// After the reload, the first part's list arrives at a full topology, while nothing says which nodes the second one has.
#[test]
fn a_listed_node_survives_a_reload_of_a_full_topology_whose_part_is_refused() {
    let steps = [
        Step::Answer(0, Answer::Empty),
        Step::Deploy(FLEET, End::Goodbye),
        Step::Deploy(FLEET, End::Goodbye),
        Step::Answer(1, Answer::Oversized),
        Step::Reload,
    ];
    run(&History {
        seed: 0,
        setup: Setup { connector: None, detects: false, parts: 2, polls: false },
        steps: steps.map(|step| (step, 0)).into(),
        ending: Ending::Complete,
    });
}

#[test]
#[ignore = "make sim"]
fn sim_a_daemon_has_the_right_members_after_any_history() {
    // An hour takes as long to simulate as dozens of other histories, so only a few of them have one.
    let endings =
        [[Ending::Complete, Ending::IncompleteAndForgotten].repeat(5), vec![Ending::IncompleteForAnHour]]
            .concat();
    let pauses = [[0, 1, 1, 3, 12, 40].repeat(40), vec![320, 320, 320, 3_700]].concat();
    check(ProptestConfig::default().cases, histories(20, pauses, endings));
}

fn check(cases: u32, histories: impl Strategy<Value = History>) {
    let config = ProptestConfig {
        cases,
        failure_persistence: None,
        max_shrink_iters: 200,
        ..ProptestConfig::default()
    };
    let result = TestRunner::new(config).run(&histories, |history| {
        run(&history);
        Ok(())
    });
    if let Err(failure) = result {
        panic!("{failure}");
    }
}

fn histories(steps_max: usize, pauses: Vec<u64>, endings: Vec<Ending>) -> impl Strategy<Value = History> {
    let connectors =
        vec![None, None, Some(ConnectorKind::Tcp), Some(ConnectorKind::Erlang), Some(ConnectorKind::Library)];
    let setup = (select(connectors), any::<bool>(), 1..=2_usize, any::<bool>())
        .prop_map(|(connector, detects, parts, polls)| Setup { connector, detects, parts, polls });
    let steps = vec((steps(), select(pauses)), 0..=steps_max);
    (any::<u64>(), setup, steps, select(endings)).prop_map(|(seed, setup, steps, ending)| History {
        seed,
        setup,
        steps,
        ending,
    })
}

fn steps() -> impl Strategy<Value = Step> {
    use Answer::{Empty, Failure, Hiding, Incomplete, Oversized, Right, Wrong};

    let answers = select(vec![Right, Right, Incomplete, Hiding, Wrong, Empty, Oversized, Failure, Failure]);
    let ends = select(vec![End::Goodbye, End::Crash, End::PowerLoss]);
    prop_oneof![
        6 => (0..2_usize, answers).prop_map(|(part, answer)| Step::Answer(part, answer)),
        6 => (select(vec![1, FLEET, FLEET]), ends).prop_map(|(count, end)| Step::Deploy(count, end)),
        1 => Just(Step::Forget),
        1 => Just(Step::Reload),
        1 => (MEMBERS_MAX..MEMBERS_MAX + 2).prop_map(Step::Limit),
        1 => Just(Step::Exclude),
        2 => Just(Step::Restart),
        1 => Just(Step::RestartWithoutState),
    ]
}

fn run(history: &History) {
    let mut world = World::new(history.seed, history.setup);
    world.wait(Duration::from_secs(5));
    for (step, seconds) in &history.steps {
        world.take(*step);
        world.wait(Duration::from_secs(*seconds) + Duration::from_millis(50));
    }

    world.end(history.ending);
    world.compare_with_new_daemon();
}

/// The cluster, and what its operator knows about it.
struct World {
    cluster: Cluster,
    setup: Setup,
    parts: Vec<Part>,
    /// The running hosts other than the observer, oldest first.
    fleet: Vec<usize>,
    /// The hosts that have been replaced, and the nodes that the source has made up.
    gone: Vec<NodeName>,
    hosts: usize,
    is_excluding: bool,
}

struct Part {
    answer: Answer,
    /// Its last report.
    view: Option<View>,
    /// The running nodes in its last list, which the observer must keep.
    kept: BTreeSet<NodeName>,
}

impl World {
    fn new(seed: u64, setup: Setup) -> Self {
        let options = Options {
            omits_gossip: true,
            scripted: Some(scripted(MEMBERS_MAX)),
            connects: setup.connector.is_some(),
            connector: setup.connector.unwrap_or_default(),
            detects: setup.detects,
            ..Options::default()
        };
        let new_part = |_| Part { answer: Answer::Right, view: None, kept: BTreeSet::new() };
        let mut world = Self {
            cluster: Cluster::new(seed, 0, options),
            setup,
            parts: (0..setup.parts).map(new_part).collect(),
            fleet: Vec::new(),
            gone: Vec::new(),
            hosts: 0,
            is_excluding: false,
        };

        assert_eq!(world.start_host(), OBSERVER);
        world.fleet = (0..FLEET).map(|_| world.start_host()).collect();
        world.report();
        world
    }

    fn start_host(&mut self) -> usize {
        let host = self.cluster.add(node(self.hosts).name().as_str());
        self.hosts += 1;
        self.cluster.start(host);
        host
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Answer(part, answer) => self.parts[part % self.setup.parts].answer = answer,
            Step::Deploy(count, end) => self.deploy(count, end),
            Step::Forget => self.forget(OBSERVER),
            Step::Reload => self.reload(None),
            Step::Limit(members_max) => self.cluster.reload_limit(OBSERVER, scripted(members_max)),
            Step::Exclude => self.reload(Some(vec!["10.0.0.0/30".to_owned()])),
            Step::Restart => {
                self.cluster.restart_daemon(OBSERVER);
                self.is_excluding = false;
            }
            Step::RestartWithoutState => {
                self.restart_without_state();
                self.is_excluding = false;
            }
        }
        self.report();
    }

    fn deploy(&mut self, count: usize, end: End) {
        for host in Vec::from_iter(self.fleet.drain(..count)) {
            match end {
                End::Goodbye => self.cluster.stop(host),
                End::Crash => self.cluster.crash(host),
                End::PowerLoss => self.cluster.cut_power(host),
            }
            self.gone.push(node(host).name().clone());
            let successor = self.start_host();
            self.fleet.push(successor);
        }
    }

    fn forget(&mut self, at: usize) {
        for name in &self.gone {
            self.cluster.forget_name(at, name.clone());
        }
    }

    fn reload(&mut self, allow: Option<Vec<String>>) {
        self.is_excluding = allow.is_some();
        self.cluster.options.allow = allow;
        self.cluster.reload(OBSERVER);
        self.cluster.options.allow = None;
    }

    fn restart_without_state(&mut self) {
        self.cluster.crash(OBSERVER);
        self.cluster.start(OBSERVER);
        for part in &mut self.parts {
            part.kept.clear();
        }
    }

    /// Has the source answer. Only a strategy that polls passes on a list that hasn't changed.
    fn report(&mut self) {
        for number in 0..self.parts.len() {
            let view = self.view(number);
            let part = &mut self.parts[number];
            if part.answer != Answer::Oversized && !is_failure(&view) {
                part.kept = view.names().into_iter().map(|name| name.parse().unwrap()).collect();
            }
            part.kept.retain(|name| !self.gone.contains(name) && !self.is_excluding);

            if self.setup.polls || part.view.as_ref() != Some(&view) {
                self.cluster.answer(view.clone());
            }
            part.view = Some(view);
        }
    }

    fn view(&mut self, part: usize) -> View {
        // The observer is in every part, so that a right answer is never empty.
        let own = self.fleet.iter().copied().filter(|host| host % self.setup.parts == part);
        let running = Vec::from_iter(own.chain([OBSERVER]).map(node));
        let view = match self.parts[part].answer {
            Answer::Right => View::complete(running),
            Answer::Incomplete => View::partial(running),
            Answer::Hiding => View::partial(running.into_iter().skip(1)),
            Answer::Wrong => View::complete(self.make_up(2)),
            Answer::Empty => View::complete([]),
            Answer::Oversized => View::complete(self.make_up(MEMBERS_MAX + 2)),
            Answer::Failure => View::partial([]),
        };
        if self.setup.parts == 1 { view } else { view.of_part(&format!("part-{part}")) }
    }

    fn make_up(&mut self, count: usize) -> Vec<Node> {
        let nodes = Vec::from_iter((0..count).map(|number| listed(&format!("10.0.0.{}", 200 + number))));
        let new =
            Vec::from_iter(nodes.iter().map(Node::name).filter(|name| !self.gone.contains(name)).cloned());
        self.gone.extend(new);
        nodes
    }

    /// Lets time pass, and checks the first expectation throughout.
    fn wait(&mut self, time: Duration) {
        let end = self.cluster.now() + time;
        while self.cluster.now() < end {
            self.cluster.run_for(POLL_INTERVAL.min(end.saturating_sub(self.cluster.now())));

            let members = self.cluster.members(OBSERVER).members;
            let losses = std::mem::take(&mut self.cluster.losses);
            for name in self.parts.iter().flat_map(|part| &part.kept) {
                let mut removals =
                    losses.iter().filter(|it| it.host == OBSERVER && it.kind == EventKind::NodeLeft);
                let has_stayed = members.get(name).is_some() && removals.all(|it| it.node != *name);
                assert!(has_stayed, "{name} runs and was last listed, but isn't a member throughout");
            }
            self.report();
        }
    }

    fn end(&mut self, ending: Ending) {
        if self.is_excluding {
            self.reload(None);
        }
        let answer = if matches!(ending, Ending::Complete) { Answer::Right } else { Answer::Incomplete };
        for part in &mut self.parts {
            part.answer = answer;
        }
        self.report();
        self.wait(Duration::from_secs(1));

        // Without a detector or a connector, a dead node looks like a hidden one, so only an operator can remove it.
        let notices_deaths = self.setup.detects || self.setup.connector.is_some();
        match ending {
            Ending::Complete => {}
            Ending::IncompleteForAnHour if notices_deaths => self.wait(HOUR),
            Ending::IncompleteForAnHour | Ending::IncompleteAndForgotten => {
                // A node can't be forgotten while the detector still takes it for alive.
                if self.setup.detects {
                    self.wait(RECOVERY);
                }
                for host in self.running() {
                    self.forget(host);
                }
            }
        }
        self.wait(RECOVERY);
    }

    /// Checks the second expectation.
    fn compare_with_new_daemon(&mut self) {
        let seen = Vec::from_iter(self.running().into_iter().map(|host| (host, self.seen_by(host))));

        self.restart_without_state();
        self.wait(Duration::from_secs(10));
        let expected = self.seen_by(OBSERVER);
        assert_eq!(
            (expected.0.len(), expected.1.len()),
            (FLEET + 1, FLEET + 1),
            "a new daemon has {expected:?}"
        );

        for (host, seen) in seen {
            assert_eq!(seen, expected, "the members and endpoints of host {host} differ from a new daemon's");
        }
    }

    fn running(&self) -> Vec<usize> {
        [&[OBSERVER], self.fleet.as_slice()].concat()
    }

    /// Returns the names of a daemon's members, and its endpoints.
    fn seen_by(&self, host: usize) -> (Vec<NodeName>, Vec<String>) {
        let members = self.cluster.members(host).members;
        (members.values().map(|member| member.name.clone()).collect(), self.cluster.endpoints(host, SCRIPTED))
    }
}

fn scripted(members_max: usize) -> Scripted {
    Scripted { members_max: NonZeroUsize::new(members_max).unwrap() }
}

fn node(host: usize) -> Node {
    listed(&format!("10.0.0.{}", host + 1))
}

fn listed(address: &str) -> Node {
    Node::try_new(&format!("app@{address}")).unwrap().address(address)
}
