use std::collections::BTreeSet;

use cluster_core::{Changes, Node, View};

use super::*;
use crate::{clock, desired::ServiceTemplate, limits::SERVICES_MAX};

/// Accepts any node that has an address.
#[derive(Debug)]
struct Template;

impl ServiceTemplate for Template {
    fn service(&self, reported: &Node) -> Result<DesiredNode, Reason> {
        let address = reported.addresses().next().ok_or("it has no port")?;
        Ok(service(reported.name().basename(), address))
    }
}

fn service(name: &str, address: &str) -> DesiredNode {
    DesiredNode {
        addresses: vec![address.to_owned()],
        attributes: [("service".to_owned(), "web".to_owned())].into(),
        ..DesiredNode::new(format!("{name}@h").parse().unwrap())
    }
}

fn node(name: &str, port: usize) -> Node {
    Node::try_new(&format!("{name}@localhost")).unwrap().address(&format!("h:{port}"))
}

/// A finder, and the local nodes that it has led to.
struct Machine {
    finders: Finders,
    locals: Locals,
    skipped: Subjects,
}

impl Machine {
    fn new() -> Self {
        let list = FoundList::new("f", Arc::new(Template));
        let finder = Finder { list, progress: Progress::Awaited(clock::now().instant), status: None };
        Self {
            finders: Finders([("f".to_owned(), finder)].into()),
            locals: Locals::new(),
            skipped: [].into(),
        }
    }

    fn finder(&mut self) -> &mut Finder {
        self.finders.get_mut("f").unwrap()
    }

    fn report(&mut self, report: &Report) -> String {
        self.finder().handle_report(report);
        let running = self.locals.clone();
        self.skipped = self.finders.admit(&mut self.locals, &running);
        Vec::from_iter(self.locals.keys().filter_map(LocalKey::instance)).join(" ")
    }

    fn list(&mut self, view: View) -> String {
        self.report(&Report::Reset(view))
    }

    fn why_skipped(&self, name: &str) -> &str {
        self.skipped[&format!("f/{name}")].as_ref().unwrap().message()
    }
}

#[test]
fn only_a_complete_list_or_a_removal_takes_a_node_out() {
    let mut machine = Machine::new();
    assert_eq!(machine.list(View::complete([node("a", 1), node("b", 2)])), "a b");
    assert_eq!(machine.list(View::partial([])), "a b");
    assert_eq!(machine.list(View::partial([node("c", 3)])), "a b c");
    let changes = Changes::default().with_removals([node("a", 1)]).with_upserts([node("d", 4)]);
    assert_eq!(machine.report(&Report::Apply(changes)), "b c d");
    assert_eq!(machine.list(View::complete([])), "");
}

#[test]
fn a_part_only_replaces_its_own_nodes_and_those_of_parts_that_are_gone() {
    let mut machine = Machine::new();
    machine.list(View::complete([node("a", 1), node("both", 9)]).of_part("one"));
    assert_eq!(machine.list(View::complete([node("b", 2), node("both", 9)]).of_part("two")), "a b both");
    assert!(machine.skipped.is_empty());
    assert_eq!(machine.list(View::complete([node("a", 1)]).of_part("one")), "a b both");

    machine.finder().handle_start();
    assert_eq!(machine.list(View::partial([]).of_part("one")), "a b both");
    assert_eq!(machine.list(View::complete([node("c", 3)]).of_part("three")), "a c");
}

#[test]
fn configured_services_win_and_then_running_ones_and_a_loser_gets_its_turn() {
    let mut machine = Machine::new();
    machine.locals.insert(LocalKey::service("fixed"), service("fixed", "h:1"));
    machine.list(View::complete([node("z", 2)]));

    let portless = Node::try_new("portless@localhost").unwrap();
    let nodes = [node("a", 1), node("b", 2), node("c", 2), node("fixed", 3), portless];
    assert_eq!(machine.list(View::complete(nodes.iter().cloned().chain([node("z", 2)]))), "fixed z");
    assert_eq!(
        ["a", "b", "fixed", "portless"].map(|name| machine.why_skipped(name)),
        [
            "the service fixed has the same port",
            "the service z has the same port",
            "the service fixed exists already",
            "it has no port"
        ]
    );
    assert_eq!(machine.list(View::complete(nodes)), "b fixed");
}

#[test]
fn too_many_nodes_never_displace_a_running_one() {
    let mut machine = Machine::new();
    let running = Vec::from_iter((1..=SERVICES_MAX).map(|port| node(&format!("z{port}"), port)));
    let names = machine.list(View::complete(running.clone()));

    let flood = (1_000..9_000).map(|port| node(&format!("a{port}"), port));
    assert_eq!(machine.list(View::complete(running.into_iter().chain(flood))), names);
    assert_eq!(machine.why_skipped("a1000"), "a daemon runs at most 256 services");
    assert_eq!(machine.why_skipped("…"), "the source lists more than 1024 nodes");
}

#[test]
fn any_list_runs_one_node_for_each_port_and_keeps_those_that_ran() {
    let mut random = fastrand::Rng::with_seed(1);
    let mut machine = Machine::new();
    for _ in 0..2_000 {
        let listed =
            BTreeMap::from_iter((0..random.u8(..8)).map(|_| (random.char('a'..'i'), random.usize(1..6))));
        let before = machine.locals.clone();
        machine.list(View::complete(listed.iter().map(|(name, port)| node(&name.to_string(), *port))));

        assert_eq!(machine.locals.len(), BTreeSet::from_iter(listed.values()).len());
        assert_eq!(machine.locals.len() + machine.skipped.len(), listed.len());
        for (name, port) in listed {
            let key = LocalKey::service(name.to_string());
            let is_there = |locals: &Locals| locals.get(&key).map(|it| it.addresses == [format!("h:{port}")]);
            assert_ne!(is_there(&machine.locals), Some(false));
            assert!(is_there(&before) != Some(true) || is_there(&machine.locals) == Some(true));
        }
    }
}

#[test]
fn a_source_is_failing_from_its_error_until_it_answers_whatever_restarts_lie_between() {
    let mut machine = Machine::new();
    let is_up = |machine: &Machine| machine.finders.are_up().all(|(_, is_up)| is_up);
    assert!(machine.finders.is_pending() && !is_up(&machine));
    assert!(machine.finders.handle_timeout(clock::now().instant));
    assert!(machine.finder().failure().is_some() && !machine.finders.is_pending());

    machine.list(View::complete([]));
    assert!(is_up(&machine));
    machine.finder().handle_status(InstanceStatus::new(Health::Degraded, Some("no socket".into())));
    machine.finder().handle_start();
    machine.list(View::partial([]));
    assert_eq!(machine.finder().failure(), Some("no socket".into()));

    machine.finder().handle_exit("it has crashed".into());
    machine.finder().handle_start();
    assert!(!is_up(&machine));
    machine.list(View::complete([]));
    assert!(is_up(&machine));
}
