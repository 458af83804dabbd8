//! Whatever happens to a real membership, a directory that has followed it answers like one that has just been made.

use std::{collections::BTreeMap, net::IpAddr, time::Duration};

use cluster_core::{
    DAEMON_ATTRIBUTE, Instances, Liveness, Membership, Node, NodeName, Now, Observation, Report,
    TopologyName, View,
    membership::{MembershipOptions, TopologySpec},
};
use hickory_proto::{op::Message, rr::RecordType};
use proptest::prelude::*;

use crate::dns::{
    directory::{Directory, Found, Wanted},
    responder::{Context, Responder, Transport},
};

const NODES: u8 = 12;
/// Several nodes share each host name.
const HOSTS: u8 = 2;
const NAMES: [Instances<'static>; 7] = [
    Instances::Service { name: "web", tag: None },
    Instances::Service { name: "web", tag: Some("primary") },
    Instances::Service { name: "db", tag: None },
    Instances::Service { name: "list", tag: None },
    Instances::Service { name: "nothing", tag: None },
    Instances::Peers("web"),
    Instances::Node("app"),
];

#[derive(Debug, Clone)]
enum Step {
    /// The source lists the nodes up to this number.
    List(u8),
    /// A node answers with one of its [descriptions](described). The last number is the local node.
    Answer(u8, u8),
    /// The nodes from the first number up to the second are lost.
    Lose(u8, u8, Liveness),
    /// A host name resolves to an address, or with 0 to none.
    Resolve(u8, u8),
    /// Whether the daemon that runs the odd nodes is doubted.
    Doubt(bool),
    Wait(u64),
}

struct Daemon {
    membership: Membership,
    now: Now,
    directory: Directory,
    /// The lookups' results, in order.
    lookups: Vec<(String, Vec<IpAddr>)>,
}

fn step() -> impl Strategy<Value = Step> {
    let liveness = || prop::sample::select(vec![Liveness::Unreachable, Liveness::Stopped]);
    prop_oneof![
        1 => (HOSTS..=NODES).prop_map(Step::List),
        8 => (0..=NODES, 0..8_u8).prop_map(|(node, description)| Step::Answer(node, description)),
        3 => (0..NODES, liveness()).prop_map(|(node, liveness)| Step::Lose(node, node + 1, liveness)),
        1 => (0..3_u8, liveness()).prop_map(|(first, liveness)| Step::Lose(first, NODES, liveness)),
        2 => (0..HOSTS, 0..3_u8).prop_map(|(host, address)| Step::Resolve(host, address)),
        1 => any::<bool>().prop_map(Step::Doubt),
        3 => prop::sample::select(vec![1, 4, 11, 31, 301]).prop_map(Step::Wait),
    ]
}

fn name(number: u8) -> NodeName {
    format!("app@10.0.0.{number}").parse().unwrap()
}

/// The first nodes always have a host name, so that no name is ever forgotten.
fn listed(number: u8) -> Node {
    let node = Node::new(name(number));
    if number < HOSTS { node.address(&format!("host{number}:80")) } else { node }
}

fn described(number: u8, description: u8) -> Node {
    let mut bare = listed(number).with_incarnation(1);
    if number % 2 == 1 {
        bare = bare.attribute(DAEMON_ATTRIBUTE, name(0).as_str());
    }
    let web = bare.clone().attribute("service", "web");
    match description {
        0 => web,
        1 => web.attribute("tags", "primary"),
        2 => web.attribute("roles", "primary"),
        3 => web.with_not_ready(),
        4 => web.address("10.1.0.1:81"),
        5 => web.address(&format!("host{}:82", number % HOSTS)),
        6 => bare.attribute("service", "DB"),
        _ => bare,
    }
}

fn topology() -> TopologyName {
    "list".parse().unwrap()
}

impl Daemon {
    fn formed() -> Self {
        let now = crate::clock::now();
        let options = MembershipOptions { local: Some(described(NODES, 0)), ..MembershipOptions::default() };
        let mut membership = Membership::new(options, now);
        let mut spec = TopologySpec::new(topology());
        spec.uses_failure_detector = true;
        membership.add_topology(spec, now);
        membership.strategy_started(&topology(), now);

        let mut daemon = Self { membership, now, directory: Directory::default(), lookups: Vec::new() };
        daemon.take(&Step::List(NODES));
        // The last of the listed nodes has yet to answer.
        (0..NODES - 1).for_each(|number| daemon.take(&Step::Answer(number, number % 2)));
        daemon
    }

    fn take(&mut self, step: &Step) {
        let Self { membership, now, .. } = self;
        match *step {
            Step::List(count) => {
                let view = View::complete((0..count).chain([NODES]).map(listed));
                membership.handle_report(&topology(), Report::Reset(view), *now).unwrap();
            }
            Step::Answer(NODES, description) => membership.set_local(described(NODES, description), *now),
            Step::Answer(number, description) => {
                membership.handle_observation(
                    &name(number),
                    Observation::Alive(described(number, description)),
                    *now,
                );
            }
            Step::Lose(first, end, liveness) => {
                for number in first..end {
                    let death = Observation::Dead { liveness, incarnation: Some(1) };
                    membership.handle_observation(&name(number), death, *now);
                }
            }
            Step::Resolve(host, address) => {
                let addresses = Vec::from_iter((address > 0).then_some(IpAddr::from([10, 2, host, address])));
                self.directory.handle_lookup(&format!("host{host}"), addresses.clone());
                self.lookups.push((format!("host{host}"), addresses));
            }
            Step::Doubt(is_doubted) => membership.set_doubted(&name(0), is_doubted),
            Step::Wait(seconds) => {
                let time = Duration::from_secs(seconds);
                *now = Now { instant: now.instant + time, wall: now.wall + time };
                membership.handle_timeout(*now);
            }
        }
        self.directory.update(&self.membership.snapshot());
    }

    fn new_directory(&self) -> Directory {
        let mut directory = Directory::default();
        directory.update(&self.membership.snapshot());
        for (host, addresses) in &self.lookups {
            directory.handle_lookup(host, addresses.clone());
        }
        directory
    }
}

fn answers(directory: &mut Directory, now: Now) -> BTreeMap<String, String> {
    let mut answers = BTreeMap::from([("fingerprint".to_owned(), directory.fingerprint(now).to_string())]);
    for instances in NAMES {
        for kind in [RecordType::A, RecordType::SRV] {
            let mut found = directory.find(instances, None, Wanted { kind, count_max: 100 }, now);
            if let Found::Endpoints(sample) = &mut found {
                sample.addresses.sort();
            }
            answers.insert(format!("{instances:?} {kind}"), format!("{found:?}"));
        }
    }
    answers
}

proptest! {
    #[test]
    fn no_answer_outlives_a_change_a_lookup_or_an_expiry(
        steps in prop::collection::vec((step(), prop::bool::weighted(0.7)), 1..30),
    ) {
        let mut daemon = Daemon::formed();
        for (step, is_asked) in steps {
            daemon.take(&step);
            if is_asked {
                let expected = answers(&mut daemon.new_directory(), daemon.now);
                prop_assert_eq!(answers(&mut daemon.directory, daemon.now), expected);
            }
        }
    }
}

/// DNS has no flag for a stale answer, so the choice of records is all that a proxy learns of a doubt.
#[test]
fn a_doubted_daemons_instances_only_have_records_while_there_are_no_others() {
    let mut daemon = Daemon::formed();
    let zone = super::Zone {
        responder: Responder::new("cluster.internal", 1_232).unwrap(),
        ..super::Zone::default()
    };
    let mut ask_after = |steps: &[Step], names: [&str; 3]| {
        for step in steps {
            daemon.take(step);
        }
        zone.directory.borrow_mut().update(&daemon.membership.snapshot());
        names.map(|name| {
            let query =
                super::query(&format!("{name}.service.cluster.internal"), RecordType::A).to_vec().unwrap();
            let context = Context {
                directory: &mut zone.directory.borrow_mut(),
                counters: &zone.counters,
                now: daemon.now,
            };
            let response = zone.responder.respond(&query, Transport::LocalUdp, context).1.unwrap();
            let response = Message::from_vec(&response).unwrap();
            let mut answers = Vec::from_iter(response.answers.iter().map(|record| record.data.to_string()));
            answers.sort();
            if answers.is_empty() { format!("{:?}", response.response_code) } else { answers.join(" ") }
        })
    };
    let names = ["db", "primary.web", "typo"];

    let start = [
        Step::Answer(3, 6),
        Step::Answer(4, 6),
        Step::Answer(5, 2),
        Step::Answer(NODES - 1, 0),
        Step::Wait(11),
    ];
    assert_eq!(ask_after(&start, names), ["10.0.0.3 10.0.0.4", "10.0.0.5", "NXDomain"]);
    assert_eq!(ask_after(&[Step::Doubt(true)], names), ["10.0.0.4", "NXDomain", "NXDomain"]);
    assert_eq!(ask_after(&[Step::Answer(4, 0)], names), ["10.0.0.3", "NXDomain", "NXDomain"]);
    assert_eq!(ask_after(&[Step::Doubt(false)], names), ["10.0.0.3", "10.0.0.5", "NXDomain"]);
}
