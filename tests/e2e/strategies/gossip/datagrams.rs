//! Datagrams of the gossip protocol, sent to a running daemon: recorded heartbeats of libcluster, and invalid
//! datagrams that crash libcluster.

use std::{
    fs,
    net::{Ipv4Addr, UdpSocket},
    path::{Path, PathBuf},
};

use socket2::SockRef;

use crate::harness::{host::Host, lan::Lan};

const SELF: &str = "self@127.0.0.1";
const GROUP: Ipv4Addr = Ipv4Addr::new(230, 1, 1, 251);

/// Returns the names and contents of the recorded datagrams in a directory.
fn fixtures(directory: &str) -> Vec<(String, Vec<u8>)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/libcluster").join(directory);
    let entries = fs::read_dir(&root).unwrap_or_else(|error| panic!("{}: {error}", root.display()));
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "bin"));
    assert!(!paths.is_empty(), "{} is empty", root.display());
    let named =
        |path: &PathBuf| (path.file_stem().unwrap().to_str().unwrap().to_owned(), fs::read(path).unwrap());
    paths.iter().map(named).collect()
}

/// Sends datagrams to all daemons of a LAN. They receive them in the same order.
struct Sender {
    socket: UdpSocket,
    port: u16,
}

impl Sender {
    fn to(lan: &Lan) -> Self {
        let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
        SockRef::from(&socket).set_multicast_if_v4(&Ipv4Addr::LOCALHOST).unwrap();
        Self { socket, port: lan.port }
    }

    fn send(&self, datagram: &[u8]) {
        self.socket.send_to(datagram, (GROUP, self.port)).unwrap();
    }
}

/// Starts a daemon, and waits until it receives multicast datagrams.
fn listening(lan: &Lan, secret: Option<&str>) -> Host {
    let option = secret.map(|secret| format!("secret = \"{secret}\"")).unwrap_or_default();
    let host = lan.start(SELF, &option);
    // A daemon that receives its own heartbeats also receives those of others.
    host.wait_for("its own heartbeat", || (host.counter("lan", "datagrams_own") > 0).then_some(()));
    host
}

/// For each recorded heartbeat, the daemon has the member to which libcluster would connect. Encrypted
/// heartbeats need the right secret.
#[test]
fn accepts_recorded_heartbeats_of_libcluster() {
    let long = "n".repeat(200) + "@127.0.0.1";
    let longest = "n".repeat(245) + "@127.0.0.1";
    let cjk = "日".repeat(245) + "@127.0.0.1";
    let plain: [&str; 7] = ["a@127.0.0.1", "a@b.c", &long, &longest, "n1@höst.local", "n1@日本.local", &cjk];
    let files = fixtures("gossip");
    // Not accepted without a secret: encrypted heartbeats, one of an Erlang node without a name, and three that
    // no node sends.
    let ignored = ["secret", "nonode", "compressed", "extra-keys", "trailing-bytes"];
    let count = files.iter().filter(|(file, _)| !ignored.iter().any(|part| file.contains(part))).count();
    let expected: [(Option<&str>, &[&str], usize); 4] = [
        (None, &plain, count),
        (Some("somepassword"), &["a@127.0.0.1"], 3),
        (Some("pässwörd"), &["a@127.0.0.1"], 1),
        (Some("s"), &["a@b.c"], 1),
    ];
    for (secret, nodes, accepted) in expected {
        let lan = Lan::new();
        let host = listening(&lan, secret);
        let sender = Sender::to(&lan);
        for (_, datagram) in &files {
            sender.send(datagram);
        }
        let all: Vec<&str> = nodes.iter().copied().chain([SELF]).collect();
        host.wait_up(&all);
        let counted = (accepted as u64, files.len() as u64);
        host.wait_for("each file to be counted", || (counts(&host) == counted).then_some(()));
        host.wait_up(&all);
        host.check_members_match_events();
    }
}

/// Returns how many heartbeats of other senders the daemon has accepted, and how many datagrams of them it
/// has received.
fn counts(host: &Host) -> (u64, u64) {
    let topology = host.topology("lan");
    let own = ["datagrams_own", "datagrams_sent", "datagrams_for_libcluster"];
    let of_others = |name: &str| name.starts_with("datagrams_") && !own.contains(&name);
    let counters = topology["counters"].as_object().expect("counters").iter();
    let all = counters.filter(|(name, _)| of_others(name)).filter_map(|(_, count)| count.as_u64()).sum();
    (topology["counters"]["datagrams_accepted"].as_u64().unwrap_or_default(), all)
}

/// Datagrams that are not heartbeats only increment a counter.
#[test]
fn bad_datagrams_increment_one_counter() {
    for secret in [None, Some("somepassword")] {
        let lan = Lan::new();
        let host = listening(&lan, secret);
        let sender = Sender::to(&lan);
        let files = fixtures("gossip-negative");
        for (_, datagram) in &files {
            sender.send(datagram);
        }
        let counted = (0, files.len() as u64);
        host.wait_for("each datagram to be counted", || (counts(&host) == counted).then_some(()));
        assert_eq!(host.counter("lan", "datagrams_unreadable"), counted.1);
        host.wait_up(&[SELF]);
        let view = host.view();
        assert_eq!(view.count("node_discovered"), 1, "only the local node is a member: {view}");
        assert_eq!(host.topology("lan")["restarts"], 0);
    }
}

/// Without `secret`, `authenticated_gossip` uses the cookie of the connector, so their cookie options must be
/// equal.
#[test]
fn check_requires_one_cookie_for_strategy_and_connector() {
    let check = |config: &str| {
        let scratch = crate::harness::host::private_directory();
        let path = scratch.path().join("host.toml");
        let text = format!(
            "[node]\nname = 'a@127.0.0.1'\n[topologies.t]\nstrategy = 'authenticated_gossip'\nconfig = {{ {config} }}\n\
             connect = {{ erlang = {{ cookie_env = 'COOKIE' }} }}\n"
        );
        fs::write(&path, text).unwrap();
        let plugins =
            crate::harness::host::Plugins::with(&[crate::harness::host::GOSSIP, crate::harness::host::EPMD]);
        let output = std::process::Command::new(env!("CARGO_BIN_EXE_cluster-host-bare"))
            .args([
                "check".as_ref(),
                "--config".as_ref(),
                path.as_os_str(),
                "--plugins".as_ref(),
                plugins.path().as_os_str(),
            ])
            .output()
            .unwrap();
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    let error =
        "config.cookie_env: differs from the connector \"erlang\", but the strategy uses the same cookie";
    assert!(check("").contains(error), "{}", check(""));
    for valid in ["cookie_env = 'COOKIE'", "secret = 's'"] {
        assert!(!check(valid).contains("cookie"), "{}", check(valid));
    }
}
