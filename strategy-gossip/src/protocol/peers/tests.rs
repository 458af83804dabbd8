use cluster_sdk::ConfigDuration;
use proptest::prelude::*;

use super::*;

const HOST: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 1);

type Handled = Result<PeerUpdate, Received>;

/// Peers in virtual time.
struct Script {
    peers: Peers,
    start: Instant,
    now: Instant,
}

impl Script {
    fn new() -> Self {
        Self::with(&Config::default())
    }

    fn with(config: &Config) -> Self {
        let start = crate::runtime::now().instant;
        // The first report isn't due immediately after the start.
        let peers = Peers::new(config, start);
        let start = start + CHANGE_INTERVAL;
        Self { peers, start, now: start }
    }

    fn at(&mut self, ms: u64) -> &mut Self {
        self.now = self.start + Duration::from_millis(ms);
        self
    }

    fn alive(&mut self, name: &str, incarnation: Option<u64>, zone: &str) -> Handled {
        self.alive_from(HOST, name, incarnation, zone)
    }

    fn alive_from(&mut self, from: Ipv4Addr, name: &str, incarnation: Option<u64>, zone: &str) -> Handled {
        let node = Node::try_new(name).unwrap();
        let node = if zone.is_empty() { node } else { node.attribute("zone", zone) };
        self.handle(from, &node, incarnation, incarnation.map(|_| Sender::default()))
    }

    fn leaving(&mut self, name: &str, incarnation: u64) -> Handled {
        self.handle(HOST, &Node::try_new(name).unwrap().with_left(), Some(incarnation), None)
    }

    fn handle(
        &mut self,
        from: Ipv4Addr,
        node: &Node,
        incarnation: Option<u64>,
        sender: Option<Sender<'_>>,
    ) -> Handled {
        let node = self.peers.describe(node, incarnation, from, sender);
        self.peers.handle_node(self.now, from, node, sender)
    }

    fn knows(&self, name: &str) -> bool {
        self.peers.peers.contains_key(name)
    }

    fn report(&mut self) -> String {
        match self.peers.poll_changes(self.now, true) {
            None => String::new(),
            // Each daemon with a host name has these entries.
            Some(changes) => format!("+{:?} -{:?}", changes.upserts, changes.removals)
                .replace(r#", ".source": "10.0.0.1""#, "")
                .replace(r#"".left": "", "#, "")
                .replace(r#", ".ttl": "30000""#, "")
                .replace(r#"".ttl": "30000""#, ""),
        }
    }
}

/// Each name is reported once in a report.
#[test]
fn changes_are_reported_immediately_and_renewals_together() {
    let mut script = Script::new();
    assert_eq!(script.report(), "");
    assert_eq!(script.alive("a@h", Some(1), ""), Ok(PeerUpdate::New));
    assert_eq!(script.alive("a@h", Some(1), ""), Ok(PeerUpdate::Renewed));
    assert_eq!(script.report(), r#"+[Ok(a@h{".incarnation": "1"})] -[]"#);
    assert_eq!(script.at(10).alive("a@h", Some(1), ""), Ok(PeerUpdate::Renewed));
    assert_eq!(script.report(), "");
    assert_eq!(script.at(11).alive("b@h", None, ""), Ok(PeerUpdate::New));
    assert_eq!(script.report(), r#"+[Ok(a@h{".incarnation": "1"}), Ok(b@h{})] -[]"#);
    assert_eq!(script.at(12).alive("a@h", Some(1), ""), Ok(PeerUpdate::Renewed));
    assert_eq!(script.at(260).report(), "");
    assert_eq!(script.at(261).report(), r#"+[Ok(a@h{".incarnation": "1"})] -[]"#);
    assert_eq!(script.at(300).alive("a@h", Some(1), "eu"), Ok(PeerUpdate::Changed));
    assert_eq!(script.report(), r#"+[Ok(a@h{"zone": "eu", ".incarnation": "1"})] -[]"#);
    assert_eq!(script.at(301).alive("c@h", None, ""), Ok(PeerUpdate::New));
    assert_eq!(script.report(), "");
    assert_eq!(script.at(305).report(), "+[Ok(c@h{})] -[]");
}

/// A leave message takes effect immediately. Late messages of that incarnation and of earlier ones are
/// ignored.
#[test]
fn late_messages_of_an_ended_incarnation_are_ignored() {
    let mut script = Script::new();
    assert_eq!(script.alive("a@h", Some(5), ""), Ok(PeerUpdate::New));
    assert_eq!(script.alive("a@h", Some(4), ""), Err(Received::Late));
    assert_eq!(script.leaving("a@h", 4), Err(Received::Late));
    script.leaving("a@h", 5).unwrap();
    assert_eq!(script.leaving("a@h", 5), Err(Received::Late));
    assert_eq!(script.alive("a@h", Some(5), ""), Err(Received::Late));
    assert_eq!(script.report(), r#"+[] -[Ok(a@h{".incarnation": "5"})]"#);
    assert_eq!(script.at(9_999).alive("a@h", Some(5), ""), Err(Received::Late));
    assert_eq!(script.alive("a@h", Some(6), ""), Ok(PeerUpdate::New));
    assert_eq!(script.report(), r#"+[Ok(a@h{".incarnation": "6"})] -[]"#);
    script.leaving("other@h", 1).unwrap();
    assert_eq!(script.at(10_004).report(), r#"+[] -[Ok(other@h{".incarnation": "1"})]"#);
}

/// The message may contain any incarnation.
#[test]
fn a_node_returns_10_s_after_a_forged_leave_message() {
    for forged in [5, 6, u64::MAX] {
        let mut script = Script::new();
        script.alive("a@h", Some(5), "").unwrap();
        script.report();
        script.at(1_000).leaving("a@h", forged).unwrap();
        assert_eq!(script.report(), format!(r#"+[] -[Ok(a@h{{".incarnation": "{forged}"}})]"#));
        // The copies of a leave message do not prolong the time.
        assert_eq!(script.at(5_000).leaving("a@h", forged), Err(Received::Late));
        assert_eq!(script.at(10_999).alive("a@h", Some(5), ""), Err(Received::Late));
        assert_eq!(script.at(11_000).alive("a@h", Some(5), ""), Ok(PeerUpdate::New));
        assert_eq!(script.report(), r#"+[Ok(a@h{".incarnation": "5"})] -[]"#);
        assert_eq!(script.at(12_000).alive("a@h", Some(5), ""), Ok(PeerUpdate::Renewed));
    }
}

/// A node started while its clock was a day ahead. After the clock was corrected and the node restarted, its
/// incarnation is lower.
#[test]
fn a_node_returns_after_its_clock_was_corrected() {
    const DAY_MS: u64 = 86_400_000;
    let mut script = Script::new();
    script.alive("a@h", Some(DAY_MS), "").unwrap();
    assert_eq!(script.at(4_000).alive("a@h", Some(DAY_MS), ""), Ok(PeerUpdate::Renewed));
    script.report();
    assert_eq!(script.at(13_999).alive("a@h", Some(1), ""), Err(Received::Late));
    assert_eq!(script.at(14_000).alive("a@h", Some(1), ""), Ok(PeerUpdate::New));
    assert_eq!(script.report(), r#"+[Ok(a@h{".incarnation": "1"})] -[]"#);
    script.leaving("a@h", 1).unwrap();
}

/// The daemon that started later is reported. The other one is reported 10 s after the first one has ended.
#[test]
fn the_earlier_of_two_daemons_with_the_same_name_returns() {
    for ends_with_leave in [false, true] {
        let mut script = Script::new();
        for second in 0..60 {
            script.at(second * 1_000);
            assert_eq!(script.alive("a@h", Some(2), "") == Ok(PeerUpdate::New), second == 0);
            assert_eq!(script.alive("a@h", Some(1), ""), Err(Received::Late));
        }
        if ends_with_leave {
            script.leaving("a@h", 2).unwrap();
        }
        script.report();
        assert_eq!(script.at(68_999).alive("a@h", Some(1), ""), Err(Received::Late));
        assert_eq!(script.at(69_000).alive("a@h", Some(1), ""), Ok(PeerUpdate::New));
        assert_eq!(script.report(), r#"+[Ok(a@h{".incarnation": "1"})] -[]"#);
    }
}

/// libcluster's heartbeats have no incarnation. A BEAM node that sends them under the name of its daemon does
/// not prolong the time in which the daemon's earlier incarnations are ignored.
#[test]
fn heartbeats_of_libcluster_do_not_prolong_the_time() {
    let mut script = Script::new();
    script.alive("a@h", Some(9), "").unwrap();
    script.leaving("a@h", 9).unwrap();
    assert_eq!(script.at(5_000).alive("a@h", None, ""), Ok(PeerUpdate::New));
    assert_eq!(script.alive("a@h", Some(5), ""), Err(Received::Late));
    assert_eq!(script.at(9_999).alive("a@h", None, ""), Ok(PeerUpdate::Renewed));
    assert_eq!(script.at(10_000).alive("a@h", Some(5), ""), Ok(PeerUpdate::New));
    assert_eq!(script.report(), r#"+[Ok(a@h{".incarnation": "5"})] -[]"#);
}

#[test]
fn a_node_that_was_silent_is_new_again() {
    let mut script = Script::new();
    assert_eq!(script.alive("a@h", Some(1), ""), Ok(PeerUpdate::New));
    assert_eq!(script.at(30_000).alive("a@h", Some(1), ""), Ok(PeerUpdate::Renewed));
    assert_eq!(script.at(60_001).alive("a@h", Some(1), ""), Ok(PeerUpdate::New));
}

/// The heartbeats of a BEAM node, which libcluster sends, do not hide the attributes that its daemon sends.
/// After the daemon has left, they are reported alone.
#[test]
fn libcluster_next_to_a_daemon_does_not_hide_its_attributes() {
    let mut script = Script::new();
    assert_eq!(script.alive("a@h", None, ""), Ok(PeerUpdate::New));
    assert_eq!(script.alive("a@h", Some(1), "eu"), Ok(PeerUpdate::New));
    assert_eq!(script.alive("a@h", None, ""), Ok(PeerUpdate::Renewed));
    assert_eq!(script.report(), r#"+[Ok(a@h{"zone": "eu", ".incarnation": "1"})] -[]"#);
    script.leaving("a@h", 1).unwrap();
    assert_eq!(script.alive("a@h", None, ""), Ok(PeerUpdate::New));
    assert_eq!(script.at(5).report(), "+[Ok(a@h{})] -[]");
    assert_eq!(script.alive("a@h", Some(0), ""), Err(Received::Late));
}

#[test]
fn the_incarnation_is_taken_from_the_message_and_not_from_the_record() {
    let script = Script::with(&Config::default());
    let node = Node::try_new("a@10.0.0.1").unwrap().with_incarnation(9).attribute("zone", "eu");
    let node = script.peers.describe(&node, Some(2), HOST, Some(Sender::default()));
    assert_eq!(node.incarnation(), Some(2));
    assert_eq!(node.attribute_map()["zone"], "eu");
}

/// New names replace only nodes on the same machine that have left or are silent.
#[test]
fn a_machine_has_a_limited_number_of_names() {
    let mut script = Script::new();
    for number in 0..HOST_NAMES_MAX {
        assert_eq!(script.alive(&format!("n{number}@h"), Some(1), ""), Ok(PeerUpdate::New));
    }
    assert_eq!(script.alive("more@h", Some(1), ""), Err(Received::OverHostMax));
    assert_eq!(script.leaving("more@h", 1), Err(Received::OverHostMax));
    assert_eq!(script.alive_from(Ipv4Addr::new(10, 0, 0, 2), "real@h", Some(1), ""), Ok(PeerUpdate::New));
    script.leaving("n5@h", 1).unwrap();
    assert_eq!(script.alive("more@h", Some(1), ""), Ok(PeerUpdate::New));
    assert!(!script.knows("n5@h"));
    script.at(20_000);
    for number in 0..5 {
        assert_eq!(script.alive(&format!("n{number}@h"), Some(1), ""), Ok(PeerUpdate::Renewed));
    }
    assert_eq!(script.at(31_000).alive("again@h", Some(1), ""), Ok(PeerUpdate::New));
    assert!((0..5).all(|number| script.knows(&format!("n{number}@h"))));
}

/// A BEAM node cannot free the memory of a name.
#[test]
fn the_number_of_different_names_is_limited() {
    let mut script = Script::with(&Config { max_new_node_names: 3.try_into().unwrap(), ..Config::default() });
    for name in ["a@h", "b@h", "c@h"] {
        assert_eq!(script.alive(name, Some(1), ""), Ok(PeerUpdate::New));
    }
    assert_eq!(script.alive("d@h", Some(1), ""), Err(Received::OverNamesMax));
    script.at(100_000).report();
    assert_eq!(script.alive("d@h", Some(1), ""), Err(Received::OverNamesMax));
    assert_eq!(script.alive("a@h", Some(2), ""), Ok(PeerUpdate::New));
}

/// The time-out of each node depends on the interval in its heartbeats. That of the cluster is the minimum.
#[test]
fn intervals_and_time_outs_grow_with_the_cluster() {
    let config = Config { heartbeat_interval: ConfigDuration::from_secs(1), ..Config::default() };
    let mut script = Script::with(&config);
    assert_eq!(script.peers.interval(false), Duration::from_secs(1));
    for number in 1..400_u32 {
        script.alive_from(number.into(), &format!("n{number}@h"), Some(1), "").unwrap();
    }
    assert_eq!(script.peers.interval(false), Duration::from_secs(4));
    let node = Node::try_new("slow@h").unwrap();
    script.handle(HOST, &node, Some(1), Some(Sender { interval_ms: 10_000, ..Sender::default() })).unwrap();
    let changes = script.peers.poll_changes(script.now, true).unwrap();
    assert_eq!(changes.ttl.map(|ttl| ttl.as_secs()), Some(120));
    let slow = changes.upserts.iter().last().unwrap().to_node().unwrap();
    assert_eq!(slow.to_pairs()[".ttl"], "300000");
    assert_eq!(script.at(100_000).alive("n1@h", Some(1), ""), Ok(PeerUpdate::New));
    assert_eq!(script.alive("slow@h", Some(1), ""), Ok(PeerUpdate::Renewed));
}

#[test]
fn silent_nodes_are_removed_from_memory() {
    let mut script = Script::new();
    script.alive("a@h", Some(9), "").unwrap();
    script.report();
    script.at(30_000).alive("b@h", None, "").unwrap();
    script.report();
    assert!(script.knows("a@h"));
    script.at(31_000).alive("b@h", None, "").unwrap();
    script.report();
    assert!(!script.knows("a@h") && script.knows("b@h"));
}

proptest! {
    /// This applies to messages in any order within 10 s. After a leave message, that incarnation cannot
    /// return.
    #[test]
    fn last_report_is_the_highest_incarnation(
        steps in prop::collection::vec((any::<bool>(), 0_u64..6, 0_u64..100), 1..25),
    ) {
        let mut script = Script::new();
        let (mut ms, mut last) = (0, String::new());
        let mut left = None;
        for (leaves, incarnation, wait) in &steps {
            ms += wait;
            script.at(ms);
            if *leaves {
                _ = script.leaving("a@h", *incarnation);
                left = left.max(Some(*incarnation));
            } else {
                _ = script.alive("a@h", Some(*incarnation), "");
            }
            ms += 300;
            let report = script.at(ms).report();
            if !report.is_empty() {
                last = report;
            }
        }
        let highest = steps.iter().map(|(_, incarnation, _)| *incarnation).max().unwrap();
        let node = format!("[Ok(a@h{{\".incarnation\": \"{highest}\"}})]");
        let expected =
            if left == Some(highest) { format!("+[] -{node}") } else { format!("+{node} -[]") };
        prop_assert_eq!(last, expected);
    }
}
