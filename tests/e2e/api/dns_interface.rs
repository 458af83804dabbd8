//! The DNS interface of a running daemon, watchers, and lists that are unknown. `proxies` has the real clients.

use std::{
    io::{Read as _, Write as _},
    net::{TcpStream, UdpSocket},
};

use hickory_proto::rr::RecordType;
use serde_json::{Value, json};
use test_support::{DEADLINE, free_port, wait_until, write_file};

use crate::harness::{
    clients::metric,
    dns::{ask, query, summary},
    host::{BASIC, Host, Launch, Plugins, outcome, private_directory},
    lab,
};

fn status(host: &Host, path: &str) -> u16 {
    host.client().get(path).unwrap().status().as_u16()
}

#[test]
fn unknown_members_are_never_an_empty_list() {
    let (plugins, directory, port) = (Plugins::with(&[BASIC]), private_directory(), free_port());
    let [web, db] = ["web", "db"].map(|name| directory.path().join(name));
    let topology = |name: &str, path| {
        format!(
            "[topologies.{name}]\nstrategy = \"file\"\nconnect = \"none\"\nconfig = {{ path = {path:?}, interval = \"100ms\" }}\n"
        )
    };
    let config = format!(
        "node = {{ name = \"me@127.0.0.1\", addresses = [\"127.0.0.1:1\"] }}\ndns.listen = \"127.0.0.1:{port}\"\n{}{}",
        topology("web", &web),
        topology("db", &db)
    );
    let host = Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() });
    host.members();
    assert_eq!([ask(port, "web"), ask(port, "db")], ["ServFail"; 2]);
    assert_eq!(status(&host, "/v1/prometheus/targets"), 503);
    let (code, list, warnings) = outcome(&host.cli("members"));
    assert!(
        code == Some(0) && list.contains("me@127.0.0.1") && warnings.contains("topology db has not answered"),
        "{warnings}"
    );

    let named = json!({ "name": "named@h", "addresses": ["localhost:2"], "attributes": { "zone": "a" } });
    write_file(&web, &json!(["me@127.0.0.1", named]).to_string());
    host.wait_for("the listed nodes", || (ask(port, "web") == "1 2").then_some(()));
    assert_eq!(ask(port, "db"), "ServFail");
    assert_eq!(status(&host, "/v1/prometheus/targets?topology=db"), 503);
    assert_eq!(status(&host, "/v1/members?topology=db&attribute=zone=a&format=text"), 503);
    let targets = |query: &str| {
        let groups = host.get(&format!("/v1/prometheus/targets?{query}"));
        Value::from_iter(groups.as_array().unwrap().iter().map(|group| group["targets"][0].clone()))
    };
    assert_eq!(targets("topology=web"), json!(["127.0.0.1:1", "localhost:2"]));
    assert_eq!(targets("attribute=zone=a&state=up,leaving"), json!(["localhost:2"]));

    write_file(&db, "[]");
    host.wait_for("the empty list", || (ask(port, "db") == "NXDomain").then_some(()));
    assert_eq!(targets("topology=db"), json!([]));
    assert_eq!(outcome(&host.cli("members")).2, "");
}

#[test]
fn datagrams_without_the_secret_do_not_get_a_log_line_each() {
    let (plugins, dns_port, detector_port) = (Plugins::with(&[]), free_port(), free_port());
    let config = format!(
        "node.name = 'me@127.0.0.1'\ndns.listen = '127.0.0.1:{dns_port}'\n\
         failure_detector = {{ secret = 'the secret of the tests', bind = '127.0.0.1', port = {detector_port} }}"
    );
    let host = Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() });
    host.wait_up(&["me@127.0.0.1"]);

    // A question for the root, and an OPT record whose only option ends early.
    let odd_query = [
        &[0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 1][..],
        &[0, 0, 1, 0, 1],
        &[0, 0, 41, 2, 0, 0, 0, 0, 0, 0, 2, 0, 10],
    ];
    let sockets = Vec::from_iter((0..50).map(|_| UdpSocket::bind("127.0.0.1:0").unwrap()));
    for socket in &sockets {
        socket.send_to(b"CHFD\x09\x01", ("127.0.0.1", detector_port)).unwrap();
        socket.send_to(&odd_query.concat(), ("127.0.0.1", dns_port)).unwrap();
    }

    host.wait_for("the warning", || host.log().find("unsupported version"));
    assert!(host.terminate().success());
    assert!(host.log().matches("WARN").count() < 25, "{}", host.log());
}

#[test]
fn malformed_queries_and_idle_connections_are_counted_and_keep_no_client_out() {
    let (plugins, port) = (Plugins::with(&[]), free_port());
    let node = "name = \"me@h\", addresses = [\"127.0.0.1:1\"], attributes.service = \"web\"";
    let config = format!("node = {{ {node} }}\ndns.listen = \"127.0.0.1:{port}\"");
    let launch = Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() };
    let host = Host::start(launch.clone());
    host.wait_up(&["me@h"]);
    assert_eq!(ask(port, "web"), "1");
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    wait_until("the counted queries", || {
        socket.send_to(&query("web", RecordType::SRV)[..20], ("127.0.0.1", port)).unwrap();
        metric(&host, "cluster_dns_queries_total{result=\"malformed\"}") > 0
    });
    let connect = |_| TcpStream::connect(("127.0.0.1", port)).unwrap();
    let (_idle, mut stream) = (Vec::from_iter((0..200).map(connect)), connect(0));
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    let framed = |query: Vec<u8>| [vec![0, u8::try_from(query.len()).unwrap()], query].concat();
    stream
        .write_all(&[framed(query("web", RecordType::SRV)), framed(query("other", RecordType::SRV))].concat())
        .unwrap();
    for expected in ["1", "NXDomain"] {
        let mut length = [0; 2];
        stream.read_exact(&mut length).unwrap();
        let mut response = vec![0; u16::from_be_bytes(length).into()];
        stream.read_exact(&mut response).unwrap();
        assert_eq!(summary(&response), expected);
    }
    assert!(metric(&host, "cluster_dns_queries_total{result=\"dropped\"}") > 0);

    let second = Host::start(launch);
    assert_eq!(second.wait_end().code(), Some(1));
    assert!(second.log().contains("set another `listen` in [dns]"), "{}", second.log());
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_watcher_of_two_clusters_does_not_merge_them() {
    lab::run(4, |lab| {
        let start = |machine: usize, table: &str, seeds: &[usize]| {
            let topology = |seed: &usize| {
                format!("[topologies.t{seed}]\nconnect = \"none\"\nseeds = [\"{}\"]\n", lab.address(*seed))
            };
            let topologies: String = seeds.iter().map(topology).collect();
            let config =
                format!("cluster = \"test\"\n{table}\nfailure_detector.secret = \"s\"\n{topologies}");
            let (plugins, starter) = (lab.plugins().to_owned(), lab.starter(machine));
            Host::start(Launch { config, plugins, starter, ..Launch::default() })
        };
        let member =
            |(machine, seed)| start(machine, &format!("node.name = \"{}\"", lab.node(machine)), &[seed]);
        let [mut alone, first, _second] = [(2, 2), (3, 3), (4, 3)].map(member);
        let watcher = start(1, "", &[2, 3]);
        watcher.wait_up(&lab.nodes(2..=4));

        // A seed that has lost its state takes the members that others offer, so this is when they could merge.
        alone.terminate();
        watcher.wait_up(&lab.nodes(3..=4));
        alone.restart();
        watcher.wait_up(&lab.nodes(2..=4));
        alone.wait_health("t2", "running", &[]);
        assert_eq!((alone.view().members.len(), first.view().members.len()), (1, 2));
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_watcher_follows_the_members_from_a_seed_and_is_no_member() {
    lab::run(4, |lab| {
        let plugins = Plugins::with(&[]);
        let start = |machine: usize, table: &str| {
            let config = format!(
                "cluster = \"test\"\n{table}\nfailure_detector = {{ secret = \"s\", timeout = \"3s\" }}\n\
                 [topologies.web]\nconnect = \"none\"\nseeds = [\"10.77.0.2\"]"
            );
            let (plugins, starter) = (plugins.path().to_owned(), lab.starter(machine));
            Host::start(Launch { config, plugins, starter, ..Launch::default() })
        };
        let member = |machine: usize| {
            let (name, address) = (lab.node(machine), lab.address(machine));
            start(machine, &format!("node = {{ name = \"{name}\", addresses = [\"{address}:{machine}\"] }}"))
        };
        let watcher = start(1, "dns.listen = \"127.0.0.1:8600\"");
        let wait = |expected: &str| {
            watcher.wait_for(expected, || (lab.within(1, || ask(8600, "web")) == expected).then_some(()));
        };
        watcher.wait_health("web", "degraded", &["no seed answers"]);
        assert_eq!(lab.within(1, || ask(8600, "web")), "ServFail");

        let [seed, second] = [2, 3].map(member);
        wait("2 3");
        let third = member(4);
        wait("2 3 4");
        for host in [&watcher, &seed, &second, &third] {
            host.wait_up(&lab.nodes(2..=4));
        }
        assert_eq!(outcome(&watcher.cli("wait --members 4 --timeout 100ms")).0, Some(1));
        assert!(second.cli("drain").status.success());
        wait("2 4");
        seed.kill();
        watcher.wait("the result of the detector", |view| {
            view.members[&lab.node(2)]["reason_code"] == "stopped"
        });
        third.terminate();
        wait("NXDomain");
        let is_member = |node: &String| lab.nodes(2..=4).contains(node);
        assert!(watcher.view().members.keys().chain(second.view().members.keys()).all(is_member));
    });
}

/// Resolvers drop an answer from any other address (RFC 2181, section 4.1).
#[test]
#[ignore = "needs namespaces, ip, nft"]
fn smoke_network_a_wildcard_listener_answers_from_the_address_that_was_asked() {
    lab::run(1, |lab| {
        lab::tool("ip", &["address", "add", "fd00::53/128", "dev", "lo", "nodad"], "");
        for (listen, client, server) in [
            ("0.0.0.0:8601", "127.0.0.1:0", "127.0.0.53:8601"),
            ("[::]:8602", "127.0.0.1:0", "127.0.0.53:8602"),
            ("[::]:8603", "[::1]:0", "[fd00::53]:8603"),
        ] {
            let host = Host::start(Launch {
                config: format!(
                    "node = {{ name = 'web@h', service = 'web', addresses = ['10.0.0.1:80'] }}\ndns.listen = '{listen}'"
                ),
                plugins: lab.plugins().to_owned(),
                ..Launch::default()
            });
            host.wait_up(&["web@h"]);

            let socket = UdpSocket::bind(client).unwrap();
            socket.set_read_timeout(Some(DEADLINE)).unwrap();
            socket.send_to(&query("web", RecordType::A), server).unwrap();
            let (_, source) = socket.recv_from(&mut [0; 512]).unwrap();
            assert_eq!(source.to_string(), server);
        }
    });
}
