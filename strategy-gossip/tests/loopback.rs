//! Tests of the strategies with real sockets on the loopback interface. They run through the same interface
//! as in the daemon.
//!
//! Heartbeats are sent once per minute, so no test can pass only because of the next heartbeat. Each test has
//! its own port and group.
#![expect(clippy::unwrap_used, reason = "test helpers, which the setting for tests does not reach")]

use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr, UdpSocket},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use cbc::cipher::{BlockModeEncrypt as _, KeyIvInit as _, block_padding::NoPadding};
use cluster_sdk::{
    Changes, LocalNode, NodeName, Report, StopReason,
    serde_json::{Value, json},
    testing::{TestHost, TestOptions},
};
use sha2::{Digest as _, Sha256};
use strategy_gossip::{AuthenticatedGossip, Gossip};
use test_support::{free_port, pause, write_file};

#[path = "libcluster/wire_format.rs"]
mod libcluster;

/// Options of the nodes of a test.
#[derive(Clone)]
struct Net {
    config: BTreeMap<&'static str, Value>,
    port: u16,
    group: Ipv4Addr,
}

impl Net {
    /// Each test uses a different `number`.
    fn new(number: u8) -> Self {
        let group = Ipv4Addr::new(239, 7, 7, number);
        let port = free_port();
        let config = BTreeMap::from([
            ("port", json!(port)),
            ("multicast_if", json!("127.0.0.1")),
            ("multicast_addr", json!(group)),
            ("heartbeat_interval", json!("60s")),
            ("heartbeat_timeout", json!("120s")),
        ]);
        Self { config, port, group }
    }

    fn with(&self, key: &'static str, value: Value) -> Self {
        let mut net = self.clone();
        net.config.insert(key, value);
        net
    }

    /// Sends heartbeats often, so that they reach a node that opens its socket later and sends nothing
    /// itself.
    fn frequent(&self) -> Self {
        self.with("heartbeat_interval", json!("100ms"))
    }

    fn start(&self, local: LocalNode) -> TestHost {
        let options = TestOptions::default().with_local(local);
        options.strategy::<Gossip>(json!(self.config)).unwrap()
    }

    fn start_authenticated(&self, local: LocalNode) -> TestHost {
        let options = TestOptions::default().with_local(local);
        options.strategy::<AuthenticatedGossip>(json!(self.config)).unwrap()
    }

    /// Returns a socket that receives all datagrams of the group.
    fn receiver(&self) -> UdpSocket {
        let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::DGRAM, None).unwrap();
        socket.set_reuse_address(true).unwrap();
        socket.bind(&SocketAddr::from((Ipv4Addr::UNSPECIFIED, self.port)).into()).unwrap();
        socket.join_multicast_v4(&self.group, &Ipv4Addr::LOCALHOST).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        socket.into()
    }

    /// Sends a datagram to the group.
    fn send(&self, datagram: &[u8]) {
        let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::DGRAM, None).unwrap();
        socket.set_multicast_if_v4(&Ipv4Addr::LOCALHOST).unwrap();
        UdpSocket::from(socket).send_to(datagram, (self.group, self.port)).unwrap();
    }
}

fn node(name: &str, incarnation: u64) -> LocalNode {
    LocalNode::default()
        .with_cluster("blue".to_owned())
        .with_name(Some(name.parse().unwrap()))
        .with_incarnation(incarnation)
        .with_addresses(vec!["127.0.0.1:9000".to_owned()])
        .with_attributes(BTreeMap::from([("zone".to_owned(), "eu-1".to_owned())]))
}

fn changes(report: &Report) -> Changes {
    match report {
        Report::Apply(changes) => changes.clone(),
        Report::Reset(_) => Changes::default(),
    }
}

fn upserted(report: &Report, name: &str) -> Option<cluster_sdk::Node> {
    let name: NodeName = name.parse().unwrap();
    changes(report).upserts.iter().map(|record| record.to_node().unwrap()).find(|node| *node.name() == name)
}

/// Waits until a daemon reports a node, and returns the node.
#[track_caller]
fn wait_for_node(host: &TestHost, name: &str) -> cluster_sdk::Node {
    let report = host.wait_for_report(|report| upserted(report, name).is_some()).unwrap();
    upserted(&report, name).unwrap()
}

#[track_caller]
fn counts(host: &TestHost, counter: &str, at_least: u64) {
    host.wait_for_status(|status| status.counters.get(counter).is_some_and(|count| *count >= at_least))
        .unwrap();
}

fn fixture(path: &str) -> Vec<u8> {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fixtures/libcluster/");
    std::fs::read(format!("{root}{path}")).unwrap()
}

/// Returns the next datagram for which `is_expected` is true.
fn next_datagram(receiver: &UdpSocket, is_expected: impl Fn(&[u8]) -> bool) -> Vec<u8> {
    let mut buffer = [0; 2_000];
    loop {
        let length = receiver.recv(&mut buffer).unwrap();
        let datagram = buffer.get(..length).unwrap();
        if is_expected(datagram) {
            return datagram.to_vec();
        }
    }
}

/// Encrypts complete blocks as libcluster does, but without adding a padding.
fn seal_blocks(secret: &str, blocks: &[u8]) -> Vec<u8> {
    let (key, iv) = (Sha256::digest(secret), [7; 16]);
    let encryptor = cbc::Encryptor::<aes::Aes256>::new(&key, &iv.into());
    [&iv, &*encryptor.encrypt_padded_vec::<NoPadding>(blocks)].concat()
}

/// Every version of libcluster reads the first heartbeat of a node, and the immediate answer to a new node.
#[test]
fn libcluster_reads_heartbeats_and_answers() {
    let net = Net::new(14).with("heartbeat_interval", json!("1h")).with("heartbeat_timeout", json!("2h"));
    let receiver = net.receiver();
    let _host = net.start(node("a@127.0.0.1", 1));
    let is_read = |datagram: &[u8]| libcluster::node_in(datagram).as_deref() == Some("a@127.0.0.1");
    next_datagram(&receiver, is_read);
    net.send(&fixture("gossip/real-plain-a@b.c.bin"));
    next_datagram(&receiver, is_read);
}

/// A leave message, and what follows it, makes no version of libcluster connect to the node.
#[test]
fn libcluster_does_not_connect_to_a_leaving_node() {
    let net = Net::new(15).frequent();
    let receiver = net.receiver();
    let host = net.start(node("a@127.0.0.1", 1));
    counts(&host, "datagrams_own", 1);
    host.stop().unwrap();
    net.send(b"end");
    let contains = |datagram: &[u8], text: &[u8]| datagram.windows(text.len()).any(|part| part == text);
    // A CBOR map whose first field is the kind of a leave message.
    next_datagram(&receiver, |datagram| {
        datagram.strip_prefix(b"cluster-host::").is_some_and(|map| map.get(1..3) == Some(&[0, 1]))
    });
    // The key for which every version of libcluster looks.
    next_datagram(&receiver, |datagram| {
        assert!(!contains(datagram, b"\x04node"), "{}", datagram.escape_ascii());
        datagram == b"end"
    });
}

/// With a secret, two counters would be a padding oracle.
#[test]
fn all_unreadable_datagrams_have_the_same_counter() {
    let secret = "somepassword";
    let net = Net::new(16).with("secret", json!(secret));
    let host = net.start(node("own@127.0.0.1", 1));
    counts(&host, "datagrams_own", 1);
    let heartbeat = fixture("gossip/derived-otp26-plain-a@127.0.0.1.bin");
    let missing = 16 - heartbeat.len() % 16;
    let padded = |fill: &dyn Fn(&mut [u8])| {
        let mut blocks = heartbeat.clone();
        blocks.resize(heartbeat.len() + missing, u8::try_from(missing).unwrap());
        fill(&mut blocks);
        seal_blocks(secret, &blocks)
    };
    let end = heartbeat.len();
    let bad = [
        ("wrong padding", padded(&|blocks| blocks[end] ^= 1)),
        (
            "a byte after the heartbeat",
            padded(&|blocks| blocks[end..].fill(u8::try_from(missing - 1).unwrap())),
        ),
        ("wrong prefix", padded(&|blocks| blocks[0] ^= 1)),
        ("another type", padded(&|blocks| blocks[12] = 104)),
        ("a name without a host", padded(&|blocks| blocks[26] = b'a')),
        ("another secret", fixture("gossip-negative/ignored-wrong-secret.bin")),
        ("a block is missing", fixture("gossip-negative/ignored-secret-truncated-by-16.bin")),
        ("a byte is missing", fixture("gossip-negative/ignored-secret-truncated-by-1.bin")),
        ("no secret", heartbeat.clone()),
        ("too large", vec![0; 1_408]),
        ("empty", Vec::new()),
    ];
    for (_, datagram) in &bad {
        net.send(datagram);
    }
    let own = ["datagrams_own", "datagrams_sent", "datagrams_for_libcluster"];
    let of_bad = |counters: &BTreeMap<String, u64>| -> Vec<u64> {
        counters.iter().filter(|(name, _)| !own.contains(&&***name)).map(|(_, count)| *count).collect()
    };
    let is_complete = |counters: &_| of_bad(counters).iter().sum::<u64>() == bad.len() as u64;
    let status = host.wait_for_status(|status| is_complete(&status.counters)).unwrap();
    assert_eq!(of_bad(&status.counters).len(), 1, "{:?}", status.counters);

    net.send(&padded(&|_blocks| {}));
    wait_for_node(&host, "a@127.0.0.1");
}

/// They do not wait for the next heartbeat. The first report of each node is an empty partial list.
#[test]
fn new_nodes_and_old_ones_find_each_other_immediately() {
    let net = Net::new(1);
    let hosts = ["a@127.0.0.1", "b@127.0.0.1", "c@127.0.0.1"].map(|name| (name, net.start(node(name, 7))));
    for (own, host) in &hosts {
        match host.next_report().unwrap() {
            Report::Reset(view) => {
                assert!(view.nodes.is_empty() && view.ttl == Some(Duration::from_secs(120)));
            }
            Report::Apply(_) => panic!("{own} did not begin with a list"),
        }
        let others: Vec<_> = hosts.iter().filter(|(name, _)| name != own).collect();
        let mut missing: Vec<_> = others.iter().map(|(name, _)| *name).collect();
        while !missing.is_empty() {
            let report = host.next_report().unwrap();
            assert_eq!(changes(&report).ttl, Some(Duration::from_secs(120)));
            assert!(upserted(&report, own).is_none());
            missing.retain(|name| upserted(&report, name).is_none());
            for (name, _) in &others {
                let Some(node) = upserted(&report, name) else {
                    continue;
                };
                assert_eq!(node.incarnation(), Some(7));
                assert_eq!(node.addresses().collect::<Vec<_>>(), ["127.0.0.1:9000"]);
                assert_eq!(node.attributes().collect::<Vec<_>>(), [("zone", "eu-1")]);
            }
        }
    }
}

/// A node that is restarted sends no leave message, and returns with its next incarnation.
#[test]
fn a_leave_message_removes_a_node_immediately() {
    let net = Net::new(2);
    let stays = net.start(node("stays@127.0.0.1", 1));
    let leaves = net.start(node("leaves@127.0.0.1", 5));
    wait_for_node(&stays, "leaves@127.0.0.1");
    leaves.stop().unwrap();
    let report = stays.wait_for_report(|report| !changes(report).removals.is_empty()).unwrap();
    let removed: Vec<_> = changes(&report).removals.iter().map(|record| record.to_node().unwrap()).collect();
    assert_eq!(removed.len(), 1);
    assert_eq!((removed[0].name().as_str(), removed[0].incarnation()), ("leaves@127.0.0.1", Some(5)));

    let restarts = net.start(node("leaves@127.0.0.1", 6));
    assert_eq!(wait_for_node(&stays, "leaves@127.0.0.1").incarnation(), Some(6));
    restarts.request_stop(StopReason::Restart, Duration::from_secs(2));
    restarts.exit().unwrap();
    let _again = net.start(node("leaves@127.0.0.1", 7));
    let report = stays
        .wait_for_report(|report| {
            assert!(changes(report).removals.is_empty());
            upserted(report, "leaves@127.0.0.1").is_some_and(|node| node.incarnation() == Some(7))
        })
        .unwrap();
    assert!(changes(&report).removals.is_empty());
}

#[test]
fn a_changed_attribute_is_sent_immediately() {
    let net = Net::new(3);
    let [a, b] = ["a@127.0.0.1", "b@127.0.0.1"].map(|name| net.start(node(name, 1)));
    wait_for_node(&a, "b@127.0.0.1");
    let mut local = node("b@127.0.0.1", 1);
    local.attributes.insert("zone".to_owned(), "eu-2".to_owned());
    b.update(&local);
    a.wait_for_report(|report| {
        upserted(report, "b@127.0.0.1").is_some_and(|node| node.attribute_map()["zone"] == "eu-2")
    })
    .unwrap();
}

/// Other clusters are named in the log.
#[test]
fn nodes_with_another_secret_or_cluster_are_counted_and_ignored() {
    let net = Net::new(4).with("secret", json!("somepassword"));
    let own = net.start(node("own@127.0.0.1", 1));
    counts(&own, "datagrams_own", 1);
    let _other_secret = net.with("secret", json!("other")).start(node("secret@127.0.0.1", 1));
    let _other_cluster = net.start(node("green@127.0.0.1", 1).with_cluster("green".to_owned()));
    net.send(&fixture("gossip/real-secret-somepassword-1.bin"));
    wait_for_node(&own, "a@127.0.0.1");
    counts(&own, "datagrams_unreadable", 1);
    counts(&own, "datagrams_other_cluster", 1);
    own.wait_for_log(r#"heartbeats of another cluster are ignored other_cluster="green" own_cluster="blue""#)
        .unwrap();
    let _friend = net.start(node("friend@127.0.0.1", 1));
    own.wait_for_report(|report| {
        let is_other =
            ["secret@127.0.0.1", "green@127.0.0.1"].iter().any(|name| upserted(report, name).is_some());
        assert!(!is_other, "{report:?}");
        upserted(report, "friend@127.0.0.1").is_some()
    })
    .unwrap();
}

#[test]
fn a_node_that_a_changed_secret_cuts_off_is_named_and_one_that_has_it_is_not() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("secret");
    write_file(&file, "old");
    let net = Net::new(40).frequent();
    let start = |name, secret| net.with("secret", secret).start_authenticated(node(name, 1));

    let changing = start("a@127.0.0.1", json!({ "file": file }));
    let _ahead = start("ahead@127.0.0.1", json!(["new", "old"]));
    let _stranger = start("stranger@127.0.0.1", json!("other"));
    let _behind = start("behind@127.0.0.1", json!("old"));
    wait_for_node(&changing, "behind@127.0.0.1");

    write_file(&file, "new");
    changing.wait_for_log("secret changed").unwrap();
    let status = changing.wait_for_status(|status| status.reason.is_some()).unwrap();
    let reason = status.reason.unwrap();
    assert!(reason.message().contains("secret has changed, but behind@127.0.0.1 still"), "{reason}");
}

#[test]
fn nodes_find_each_other_during_a_flood_of_junk() {
    // The receive buffers are often full, so any single heartbeat can be lost.
    let net = Net::new(6).with("heartbeat_interval", json!("20ms"));
    let flooded = net.start(node("flooded@127.0.0.1", 1));
    let is_over = Arc::new(AtomicBool::new(false));
    let flood = std::thread::spawn({
        let (net, is_over) = (net.clone(), Arc::clone(&is_over));
        move || {
            let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::DGRAM, None).unwrap();
            socket.set_multicast_if_v4(&Ipv4Addr::LOCALHOST).unwrap();
            let socket = UdpSocket::from(socket);
            while !is_over.load(Ordering::Relaxed) {
                // Send more than the receive buffer can hold. The pause lets the receiver run on a busy
                // machine.
                for _datagram in 0..2_000 {
                    socket.send_to(b"heartbeat::\x83\x74junk", (net.group, net.port)).unwrap_or_default();
                }
                pause();
            }
        }
    });
    counts(&flooded, "datagrams_unreadable", 10_000);
    let new_node = net.start(node("newcomer@127.0.0.1", 1));
    wait_for_node(&flooded, "newcomer@127.0.0.1");
    wait_for_node(&new_node, "flooded@127.0.0.1");
    flooded.stop().unwrap();
    is_over.store(true, Ordering::Relaxed);
    flood.join().unwrap();
}

#[test]
fn a_daemon_without_a_name_watches_until_it_has_one() {
    let net = Net::new(7);
    let observer = net.start(node("late@127.0.0.1", 1).with_name(None));
    let other = net.frequent().start(node("other@127.0.0.1", 1));
    wait_for_node(&observer, "other@127.0.0.1");
    counts(&other, "datagrams_own", 1);
    assert!(other.reports().iter().all(|report| changes(report).upserts.is_empty()));
    observer.update(&node("late@127.0.0.1", 1));
    wait_for_node(&other, "late@127.0.0.1");
}

/// It sends no leave message. When it is part of the cluster again, it sends a heartbeat immediately.
#[test]
fn a_node_that_is_not_present_only_receives() {
    let net = Net::new(13);
    let away = || node("a@127.0.0.1", 1).with_present(false);
    let host = net.start(away());
    host.wait_for_log("gossip only receives until the local node is part of the cluster").unwrap();
    let other = net.frequent().start(node("other@127.0.0.1", 1));
    wait_for_node(&host, "other@127.0.0.1");
    assert!(other.reports().iter().all(|report| changes(report).upserts.is_empty()));

    host.update(&node("a@127.0.0.1", 1));
    wait_for_node(&other, "a@127.0.0.1");

    host.update(&away());
    host.update(&node("a@127.0.0.1", 1));
    let back = wait_for_node(&other, "a@127.0.0.1");
    assert_eq!(back.incarnation(), Some(1), "the incarnation must not change");

    host.update(&away());
    let _last = net.start(node("last@127.0.0.1", 1));
    let mut report = other.next_report().unwrap();
    while upserted(&report, "last@127.0.0.1").is_none() {
        assert!(changes(&report).removals.is_empty(), "no node has left");
        report = other.next_report().unwrap();
    }

    // The application and its daemon often end together, so a node leaves when it is no longer present.
    host.stop().unwrap();
    while changes(&other.next_report().unwrap()).removals.is_empty() {}
}

#[test]
fn problems_with_the_socket_are_reported_with_a_fix_and_end() {
    let holder = UdpSocket::bind("0.0.0.0:0").unwrap();
    let net = Net::new(8).frequent().with("port", json!(holder.local_addr().unwrap().port()));
    let host = net.start(node("a@127.0.0.1", 1));
    let wait_for_reason = |host: &TestHost, text: &str| {
        host.wait_for_status(|status| {
            let texts = status.reason.iter().flat_map(|reason| [Some(reason.message()), reason.help()]);
            texts.flatten().any(|part| part.contains(text))
        })
        .unwrap();
    };
    wait_for_reason(
        &host,
        "another program uses the port and does not share it: stop that program, or set another port",
    );
    drop(holder);
    host.wait_for_status(|status| status.reason.is_none()).unwrap();
    counts(&host, "datagrams_own", 1);

    let host = Net::new(9).with("multicast_if", json!("192.0.2.1")).start(node("a@127.0.0.1", 1));
    wait_for_reason(&host, "on 192.0.2.1: ");
    wait_for_reason(&host, "set multicast_if to the address of an interface that carries multicast");

    let quick = Net::new(10).with("heartbeat_interval", json!("20ms")).with("if_addr", json!("127.0.0.1"));
    let host = quick.start(node("a@127.0.0.1", 1));
    wait_for_reason(&host, "a socket bound to 127.0.0.1 receives no multicast on Linux");

    let host =
        Net::new(11).with("secret", json!({ "file": "/nonexistent/key" })).start(node("a@127.0.0.1", 1));
    wait_for_reason(&host, "the secret's file cannot be read");
}

/// Invalid datagrams are ignored.
#[test]
fn recorded_heartbeats_of_libcluster_are_accepted() {
    let net = Net::new(12);
    let host = net.start(node("own@127.0.0.1", 1));
    counts(&host, "datagrams_own", 1);
    for name in
        ["ignored-prefix-partial", "ignored-string-key", "ignored-tuple-payload", "ignored-wrong-secret"]
    {
        net.send(&fixture(&format!("gossip-negative/{name}.bin")));
    }
    net.send(&fixture("gossip/real-plain-a@b.c.bin"));
    wait_for_node(&host, "a@b.c");
    net.send(&fixture("gossip/derived-otp26-plain-a@127.0.0.1.bin"));
    let found = wait_for_node(&host, "a@127.0.0.1");
    assert_eq!((found.incarnation(), found.addresses().count()), (None, 0));
    counts(&host, "datagrams_unreadable", 4);
}

/// A datagram of libcluster's `AuthenticatedGossip` is accepted once. Recorded datagrams are counted and
/// ignored.
#[test]
fn authenticated_heartbeats_are_accepted_once() {
    let net = Net::new(17).with("secret", json!(["new secret", "secret"]));
    let receiver = net.receiver();
    let host = net.start_authenticated(node("a@127.0.0.1", 1));
    let other = net.with("secret", json!("new secret")).start_authenticated(node("b@127.0.0.1", 1));
    wait_for_node(&host, "b@127.0.0.1");
    wait_for_node(&other, "a@127.0.0.1");

    let heartbeat = libcluster::authenticated_heartbeat("c@127.0.0.1", "secret");
    net.send(&heartbeat);
    assert_eq!(wait_for_node(&host, "c@127.0.0.1").incarnation(), None);
    let answer = next_datagram(&receiver, |datagram| {
        libcluster::authenticated_node_in(datagram, "new secret").is_some_and(|name| name != "b@127.0.0.1")
    });
    assert_eq!(libcluster::authenticated_node_in(&answer, "new secret").as_deref(), Some("a@127.0.0.1"));
    net.send(&heartbeat);
    counts(&host, "datagrams_duplicate", 1);
    counts(&other, "datagrams_unreadable", 2);
}

#[test]
fn a_wrong_clock_is_reported_with_a_fix() {
    let net = Net::new(5).with("secret", json!("secret"));
    let host = net.start_authenticated(node("a@127.0.0.1", 1));
    counts(&host, "datagrams_own", 1);
    net.send(&libcluster::authenticated_heartbeat_at("c@127.0.0.1", "secret", 1_000));
    let reason = host.wait_for_status(|status| status.reason.is_some()).unwrap().reason.unwrap();
    assert_eq!(reason.message(), "heartbeats from 127.0.0.1 are ignored: its clock differs by more than 30s");
    assert_eq!(
        reason.help(),
        Some("synchronize the clocks with NTP, or run the failure detector on both nodes")
    );
    assert!(host.reports().iter().all(|report| changes(report).upserts.is_empty()));
}

#[test]
fn a_node_says_that_others_have_another_cookie_until_it_finds_its_own_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let cookie = directory.path().join("cookie");
    write_file(&cookie, "our cookie");
    let net = Net::new(18).frequent().with("cookie_file", json!(cookie));
    let host = net.start_authenticated(node("a@127.0.0.1", 1));
    counts(&host, "datagrams_own", 1);

    let stranger = libcluster::authenticated_heartbeat("b@127.0.0.1", "their cookie");
    net.send(&stranger);
    let reason = host.wait_for_status(|status| status.reason.is_some()).unwrap().reason.unwrap();
    assert_eq!(reason.message(), "heartbeats of another node are protected with another cookie");

    net.send(&libcluster::authenticated_heartbeat("c@127.0.0.1", "our cookie"));
    wait_for_node(&host, "c@127.0.0.1");
    net.send(&stranger);
    let has_both = |counters: &BTreeMap<String, u64>| counters.get("datagrams_unreadable") == Some(&2);
    host.wait_for_status(|status| has_both(&status.counters) && status.reason.is_none()).unwrap();
}
