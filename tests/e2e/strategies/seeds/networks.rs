//! Machines with more than one network. `make lab SUITE=docker` has the same layouts on a real container
//! engine.

use std::time::Duration;

use hickory_proto::rr::RecordType;
use libcluster::{Cluster, Secret};
use serde_json::json;
use test_support::server::{Reply, Server};

use super::{CLUSTER, wait_status};
use crate::harness::{
    dns::ask_for,
    host::{Host, Launch, outcome},
    lab::{self, Lab, ip},
};

const SECRET: &str = "the secret of the tests";
const WORKER: usize = 3;

/// Adds the network 10.88.0.0/24, which is the worker's only one.
fn add_second_network(lab: &Lab) {
    ip(WORKER, "address flush dev eth0");
    for machine in lab.all() {
        ip(machine, &format!("address add 10.88.0.{machine}/24 dev eth0"));
    }
}

fn start(lab: &Lab, machine: usize, seed: &str, rest: &str) -> Host {
    let config = format!(
        "{CLUSTER}\nsecret = '{SECRET}'\nfailure_detector.timeout = '5s'\nseeds = ['{seed}']\n{rest}"
    );
    let (plugins, starter) = (lab.plugins().into(), lab.starter(machine));
    Host::start(Launch { config, plugins, starter, ..Launch::default() })
}

fn start_worker(lab: &Lab) -> Host {
    start(lab, WORKER, "10.88.0.1", "dns.listen = '127.0.0.1:8600'\nnode.service = 'worker'")
}

fn endpoints(host: &Host) -> Vec<String> {
    let list = host.try_get("/v1/endpoints/web").unwrap_or_default();
    let endpoints = list["endpoints"].as_array().into_iter().flatten();
    endpoints.map(|endpoint| endpoint["address"].as_str().unwrap().to_owned()).collect()
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_each_daemon_hands_out_an_address_that_it_can_reach() {
    lab::run(3, |lab| {
        add_second_network(lab);
        let node = "node = { service = 'web', port = 80, interface = '*' }";
        let seed = start(lab, 1, "10.77.0.1", node);
        let builder =
            Cluster::builder("production", Secret::inline(SECRET)).ignore_hold(true).service("web", 80);
        let builder = builder.interface("*").seeds(["10.77.0.1"]).timeout(Duration::from_secs(5));
        let _library = lab.within(2, || builder.start().unwrap());
        seed.wait_up(&["web@10.77.0.1", "web@10.77.0.2"]);

        // The seed knows the library's node at an address that the worker has no route to.
        let worker = start_worker(lab);
        worker.wait_up(&["web@10.77.0.1", "web@10.77.0.2", "worker@10.88.0.3"]);
        let shared = ["10.88.0.1:80", "10.88.0.2:80"];
        worker.wait_for("the shared network", || (endpoints(&worker) == shared).then_some(()));
        assert_eq!(lab.within(WORKER, || ask_for(8600, "web", RecordType::A)), "10.88.0.1 10.88.0.2");
        wait_status(&worker, &["no warnings"]);
        seed.wait_for("the first network", || {
            (endpoints(&seed) == ["10.77.0.1:80", "10.77.0.2:80"]).then_some(())
        });

        // Another network comes, and the name stays.
        ip(1, "address add 10.66.0.1/24 dev eth0");
        worker.wait_for("the third address", || {
            let members = worker.members();
            let first = &members["members"][0];
            (first["name"] == "web@10.77.0.1" && first["addresses"][2] == "10.66.0.1:80").then_some(())
        });
        wait_status(&seed, &["no warnings"]);

        // Without its own address, the node can't pass a check, so the daemon exits for a restart under a new name.
        ip(1, "address delete 10.77.0.1/16 dev eth0");
        assert_eq!(seed.wait_end().code(), Some(1));
    });
}

/// Podman orders a container's interfaces at random, and gives it a new address at each restart.
#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_node_that_is_named_after_its_host_outlives_its_addresses() {
    lab::run(3, |lab| {
        add_second_network(lab);
        let _application = lab.within(1, || Server::at(([0, 0, 0, 0], 80).into(), |_| Reply::new(200, "")));
        let worker = start(lab, 2, "10.77.0.2", "node = { service = 'worker', interface = '*' }");
        let node =
            "node = { name = 'web@one', service = 'web', port = 80, interface = '*', check.http = '/' }";
        let mut web = start(lab, 1, "10.77.0.2", node);
        let wait_addresses = |addresses: &[&str]| {
            worker.wait(&format!("web@one at {addresses:?}"), |view| {
                let member = view.members.get("web@one");
                member.is_some_and(|it| it["state"] == "up" && it["addresses"] == json!(addresses))
            });
        };
        wait_addresses(&["10.77.0.1:80", "10.88.0.1:80"]);

        // It loses the address that its check uses.
        ip(1, "address delete 10.77.0.1/16 dev eth0");
        wait_addresses(&["10.88.0.1:80"]);
        assert_eq!(web.ended(), None);

        web.kill();
        ip(1, "address flush dev eth0\naddress add 10.77.0.21/16 dev eth0");
        web.restart_with_state();
        wait_addresses(&["10.77.0.21:80"]);
        wait_status(&worker, &["no warnings"]);
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_member_that_answers_at_none_of_its_addresses_is_reported() {
    lab::run(3, |lab| {
        add_second_network(lab);
        let _wrong = start(lab, 1, "10.77.0.1", "node = { service = 'web', port = 80 }");
        let worker = start_worker(lab);

        wait_status(&worker, &["at none of their announced addresses: web@10.77.0.1", "`interface`"]);
        let doctor = format!("doctor --config {}", worker.config_file().display());
        let (code, printed, _) = outcome(&lab.within(WORKER, || worker.cli(&doctor)));
        let has_failed = printed.lines().any(|line| line.starts_with("addresses") && line.contains("fail"));
        assert!(code == Some(1) && has_failed, "{printed}");

        // Now the address works, although the detector still uses the other one, as it would behind NAT.
        ip(WORKER, "route add 10.77.0.0/24 via 10.88.0.1");
        wait_status(&worker, &["no warnings"]);
    });
}

/// Containers on different hosts get the same addresses on their local bridges.
#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_an_address_that_leads_to_another_machine_is_never_handed_out() {
    lab::run(3, |lab| {
        add_second_network(lab);
        for machine in [1, WORKER] {
            ip(machine, "link add local up type bridge\naddress add 172.18.0.2/16 dev local");
        }
        let node = "node = { name = 'web@one', service = 'web', port = 80, addresses = ['172.18.0.2', '10.88.0.1'] }";
        let _web = start(lab, 1, "10.88.0.1", node);
        let worker = start_worker(lab);

        worker.wait_for("the test of the addresses", || {
            let is_tested = worker.log().contains("address of a node is unreachable");
            let listed = endpoints(&worker);
            assert!(listed.iter().all(|address| address == "10.88.0.1:80"), "{listed:?}");
            (is_tested && !listed.is_empty()).then_some(())
        });
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_an_instance_that_only_answers_through_a_witness_is_reported() {
    lab::run(3, |lab| {
        add_second_network(lab);
        let node = "node = { service = 'web', port = 80, interface = '*' }";
        let _webs = [1, 2].map(|machine| start(lab, machine, "10.77.0.1", node));
        let worker = start_worker(lab);
        worker.wait_for("both instances", || {
            (endpoints(&worker) == ["10.88.0.1:80", "10.88.0.2:80"]).then_some(())
        });

        lab.filter(2, "ip saddr 10.88.0.3 drop");
        lab.filter(WORKER, "ip saddr 10.88.0.2 drop");
        wait_status(&worker, &["at none of their announced addresses: web@10.77.0.2"]);
    });
}

/// The layout of a proxy: `web` is on both networks, while the watcher and the worker have one each.
#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_warnings_only_cover_the_services_that_were_asked_for() {
    lab::run(3, |lab| {
        add_second_network(lab);
        ip(2, "address delete 10.88.0.2/24 dev eth0");
        let node = |service| format!("node = {{ service = '{service}', port = 80, interface = '*' }}");
        let _web = start(lab, 1, "10.77.0.1", &node("web"));
        let _worker = start(lab, WORKER, "10.88.0.1", &node("worker"));
        let watcher = start(lab, 2, "10.77.0.1", "");
        let doctor = || {
            let command = format!("doctor --config {}", watcher.config_file().display());
            outcome(&lab.within(2, || watcher.cli(&command)))
        };

        let warnings = ["through other members: worker@", "announced addresses: worker@"];
        watcher.get("/v1/endpoints/misspelled");
        wait_status(&watcher, &warnings);
        let (code, printed, _) = doctor();
        assert!(code == Some(1) && !printed.contains("`interface`"), "{printed}");

        assert_eq!(endpoints(&watcher), ["10.77.0.1:80"]);
        wait_status(&watcher, &["no warnings"]);
        let (code, printed, _) = doctor();
        assert_eq!(code, Some(0), "{printed}");

        watcher.get("/v1/endpoints/worker");
        wait_status(&watcher, &warnings);
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_more_addresses_than_a_node_can_announce_are_an_error() {
    lab::run(2, |lab| {
        for number in 1..=16 {
            ip(1, &format!("address add 10.{number}.0.1/24 dev eth0"));
        }
        for number in 1..=15 {
            ip(2, &format!("address add fd00:1111:2222:3333:4444:5555:6666:77{number:02}/64 dev eth0 nodad"));
        }

        for (machine, problem) in [(1, "selects 17 addresses, but the limit is 16"), (2, "at most 700")] {
            let host =
                start(lab, machine, "10.77.0.1", "node = { service = 'web', port = 8080, interface = '*' }");
            assert!(!host.wait_end().success());
            let log = host.log();
            assert!(
                ["node.interface", problem, "select one interface"].iter().all(|it| log.contains(it)),
                "{log}"
            );
        }
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_laptop_with_a_vpn_runs_a_cluster_on_loopback() {
    lab::run(1, |lab| {
        ip(1, "address add 100.101.102.103/32 dev eth0");
        let daemon = start(lab, 1, "127.0.0.1", "node.service = 'one'");
        daemon.wait_up(&["one@127.0.0.1"]);

        let builder = Cluster::builder("production", Secret::inline(SECRET))
            .ignore_hold(true)
            .name("two")
            .seeds(["localhost"]);
        let _library = lab.within(1, || builder.start().unwrap());
        daemon.wait_up(&["one@127.0.0.1", "two@127.0.0.1"]);
    });
}
