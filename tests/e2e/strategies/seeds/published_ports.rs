//! A container on each of two hosts, which publish its ports. Both hosts' bridges have the same subnet, as they do by default.

use test_support::server::{Reply, Server};

use super::wait_status;
use crate::harness::{
    host::{Host, Launch, outcome},
    lab::{self, Lab, ip},
};

/// The lab's machines 1 and 2 are the hosts, and the next two their containers.
const HOSTS: [usize; 2] = [1, 2];

struct Container {
    daemon: Host,
    machine: usize,
    _application: Server,
}

impl Container {
    /// Starts the container of a host at 10.88.0.2. Its application answers with the host's number.
    fn start(lab: &Lab, host: usize, config: &str) -> Self {
        let machine = host + HOSTS.len();
        ip(machine, "link delete eth0");
        lab.add_link((host, "inside"), (machine, "eth0"));
        ip(host, "address add 10.88.0.1/16 dev inside");
        ip(machine, "address add 10.88.0.2/16 dev eth0\nroute add default via 10.88.0.1");

        // As with Docker and Podman, a container can use its own published ports too.
        let nat = "table ip nat {
            chain in { type nat hook prerouting priority -100; fib daddr type local meta l4proto { tcp, udp } th dport { 7950, 8080 } dnat to 10.88.0.2; }
            chain out { type nat hook postrouting priority 100; ip saddr 10.88.0.0/16 masquerade; }
        }";
        lab.within(host, || {
            std::fs::write("/proc/sys/net/ipv4/ip_forward", "1").unwrap();
            lab::tool("nft", &["-f", "-"], nat);
        });

        let serve = move |_: &_| Reply::ok(host.to_string());
        let application = lab.within(machine, || Server::at(([0, 0, 0, 0], 8080).into(), serve));

        // `doctor` reads the file too, so fill in its variables here.
        let config = config
            .replace("10.0.0.", "10.77.0.")
            .replace("${HOST_IP}", &lab.address(host).to_string())
            .replace(r#"{ env = "CLUSTER_SECRET" }"#, "'the secret of the tests'");
        let daemon = Host::start(Launch {
            config,
            plugins: lab.plugins().into(),
            starter: lab.starter(machine),
            ..Launch::default()
        });
        Self { daemon, machine, _application: application }
    }

    /// Returns the exit code of `doctor`, and what it prints.
    fn doctor(&self, lab: &Lab) -> (Option<i32>, String) {
        let command = format!("doctor --config {}", self.daemon.config_file().display());
        let (code, printed, _) = outcome(&lab.within(self.machine, || self.daemon.cli(&command)));
        (code, printed)
    }
}

fn recipe() -> &'static str {
    let (_, section) = include_str!("../../../../docs/operations/failure-detector.md")
        .split_once("## Docker and NAT")
        .unwrap();
    let (_, rest) = section.split_once("```toml\n").unwrap();
    rest.split_once("```").unwrap().0
}

fn start_both(lab: &Lab, config: &str) -> [Container; 2] {
    let containers = HOSTS.map(|host| Container::start(lab, host, config));
    for container in &containers {
        container.daemon.wait_up(&["web@10.77.0.1", "web@10.77.0.2"]);
    }
    containers
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_with_the_recipe_an_endpoint_leads_to_its_own_container() {
    lab::run(4, |lab| {
        let [first, _second] = start_both(lab, recipe());

        let list = first.daemon.wait_for("the endpoints", || first.daemon.try_get("/v1/endpoints/web").ok());
        let other = list["endpoints"][1]["address"].as_str().unwrap();
        assert_eq!(other, "10.77.0.2:8080");
        let answer =
            lab.within(first.machine, || lab::tool("curl", &["--silent", "--noproxy", "*", other], ""));
        assert_eq!(answer, "2");

        wait_status(&first.daemon, &["no warnings"]);
        let (code, printed) = first.doctor(lab);
        assert_eq!(code, Some(0), "{printed}");
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_an_endpoint_that_leads_to_a_container_on_this_host_is_reported() {
    lab::run(4, |lab| {
        let [first, _second] = start_both(lab, &format!("{}interface = '*'", recipe()));

        wait_status(&first.daemon, &["announce an address of ours", "web@10.77.0.2", "Docker and NAT"]);
        let (_, printed) = first.doctor(lab);
        assert!(printed.contains("announce an address of ours"), "{printed}");
    });
}
