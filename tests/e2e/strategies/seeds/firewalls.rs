//! New machines that a firewall only lets reach their seed. Each case also runs with a `file` list, as the control.

use std::{path::Path, thread};

use hickory_proto::rr::RecordType;
use test_support::write_file;

use super::{CLUSTER, wait_status};
use crate::harness::{
    dns::ask_for,
    host::{BASIC, Host, Launch, Plugins, outcome},
    lab::{self, Lab},
};

/// Machine 1 is the seed. A firewall separates 2 and 3 from 4 and 5.
const MACHINES: usize = 5;

/// One of the two clusters.
struct Site<'a> {
    lab: &'a Lab,
    plugins: &'a Plugins,
    has_seeds: bool,
    nodes: Vec<String>,
}

struct Daemon {
    host: Host,
    machine: usize,
    dns_port: u16,
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_blocked_machine_is_unready_and_harms_nobody_as_with_a_list() {
    lab::run(2 * MACHINES, |lab| {
        with_seeds_and_with_a_list(lab, |site| {
            let seed = site.start(1, None);
            let [web, db] = [(2, "web"), (3, "db")].map(|(machine, name)| site.start(machine, Some(name)));
            // Nobody asks before the blocked nodes appear, any of which might be another `db`.
            for (daemon, service) in [(&web, "web"), (&db, "db")] {
                let marker = format!("/run/state-{}-{service}/was-ready", site.host(daemon.machine));
                daemon.host.wait_for("readiness", || Path::new(&marker).exists().then_some(()));
            }
            seed.host.wait_up(&site.nodes);

            let mut blocked = Vec::new();
            for service in ["web", "exporter", "logs"] {
                blocked.push(site.start(4, Some(service)));
                for daemon in &blocked {
                    wait_status(&daemon.host, &["serving peers can be reached", "not up: db@"]);
                    site.expect(daemon, "unready, web: 4, db: ServFail, absent: ServFail");
                }
            }
            for daemon in [&web, &db] {
                site.expect(daemon, "ready, web: 2, db: 3, absent: ServFail");
                daemon.host.wait_health("default", "running", &[]);
            }

            // Two blocked machines satisfy each other.
            let second = site.start(5, Some("web"));
            for daemon in [&blocked[0], &second] {
                site.expect(daemon, "ready, web: 4 5, db: ServFail, absent: ServFail");
            }

            for machine in 2..=MACHINES {
                lab.filter(site.host(machine), "");
            }
            site.expect(&blocked[1], "ready, web: 2 4 5, db: 3, absent: NXDomain");
        });
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_status_warns_about_a_firewall_that_the_seed_hides_as_with_a_list() {
    lab::run(2 * MACHINES, |lab| {
        with_seeds_and_with_a_list(lab, |site| {
            let healthy = [(1, "web"), (2, "web"), (3, "db")].map(|(at, name)| site.start(at, Some(name)));
            healthy[0].host.wait_up(&site.nodes);

            for daemon in &[4, 5].map(|machine| site.start(machine, Some("web"))) {
                site.expect(daemon, "ready, web: 1 2 4 5, db: 3, absent: NXDomain");
                wait_status(&daemon.host, &["only reachable through other members: db@"]);
            }
            wait_status(&healthy[0].host, &["no warnings"]);
        });
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_status_warns_about_a_firewall_before_the_daemon_of_a_requested_service() {
    lab::run(3, |lab| {
        let plugins = Plugins::with(&[]);
        let mut site = Site { lab, plugins: &plugins, has_seeds: true, nodes: Vec::new() };
        for (machine, other) in [(2, 3), (3, 2)] {
            lab.filter(machine, &format!("ip saddr {} drop", site.address(other)));
        }

        let _seed = site.start(1, Some("web"));
        let _database = site.launch(2, vec!["services.db.port = 5432".to_owned()]);
        let client = site.start(3, Some("web"));
        site.expect(&client, "ready, web: 1 3, db: 2, absent: NXDomain");
        wait_status(&client.host, &["only reachable through other members: cluster-host@"]);
    });
}

fn with_seeds_and_with_a_list(lab: &Lab, case: impl Fn(&mut Site<'_>) + Sync) {
    let plugins = Plugins::with(&[BASIC]);
    let case = &case;
    thread::scope(|scope| {
        for has_seeds in [true, false] {
            let mut site = Site { lab, plugins: &plugins, has_seeds, nodes: Vec::new() };
            for (machine, others) in [(2, [4, 5]), (3, [4, 5]), (4, [2, 3]), (5, [2, 3])] {
                let addresses = others.map(|other| site.address(other)).join(", ");
                lab.filter(site.host(machine), &format!("ip saddr {{ {addresses} }} drop"));
            }
            scope.spawn(move || case(&mut site));
        }
    });
}

impl Site<'_> {
    /// Starts a service's daemon, or a watcher.
    fn start(&mut self, machine: usize, service: Option<&str>) -> Daemon {
        let mut lines = Vec::new();
        if let Some(service) = service {
            self.nodes.push(format!("{service}@{}", self.address(machine)));
            lines.push(format!("node.service = '{service}'"));
            lines.push(format!("state.directory = '/run/state-{}-{service}'", self.host(machine)));
        }
        self.launch(machine, lines)
    }

    /// Starts a daemon that has these lines in its config, besides the common ones.
    fn launch(&self, machine: usize, mut lines: Vec<String>) -> Daemon {
        lines.push(CLUSTER.to_owned());
        lines.push("secret = 'the secret of the tests'".to_owned());
        lines.push("ready.require_peer = true".to_owned());
        if self.has_seeds {
            lines.push(format!("seeds = ['{}']", self.address(1)));
        } else {
            write_file("/run/list".as_ref(), &self.nodes.join("\n"));
            lines.push("topologies.default = { strategy = 'file', config.path = '/run/list' }".to_owned());
        }

        let dns_port = 8600 + u16::try_from(self.nodes.len()).unwrap();
        lines.push(format!("dns.listen = '127.0.0.1:{dns_port}'"));
        let host = Host::start(Launch {
            config: lines.join("\n"),
            plugins: self.plugins.path().into(),
            starter: self.lab.starter(self.host(machine)),
            ..Launch::default()
        });
        Daemon { host, machine, dns_port }
    }

    /// Waits for a daemon's readiness and DNS answers, in which machines have their numbers.
    #[track_caller]
    fn expect(&self, daemon: &Daemon, expected: &str) {
        let what = format!("{expected:?} on machine {}, with seeds: {}", daemon.machine, self.has_seeds);
        daemon.host.wait_for(&what, || {
            let is_ready = outcome(&daemon.host.cli("ready")).0 == Some(0);
            let mut parts = vec![if is_ready { "ready" } else { "unready" }.to_owned()];
            for service in ["web", "db", "absent"] {
                parts.push(format!("{service}: {}", self.look_up(daemon, service)));
            }
            (parts.join(", ") == expected).then_some(())
        });
    }

    fn look_up(&self, daemon: &Daemon, service: &str) -> String {
        let port = daemon.dns_port;
        let answer = self.lab.within(self.host(daemon.machine), || ask_for(port, service, RecordType::A));
        let listed =
            (1..=MACHINES).filter(|machine| answer.split(' ').any(|it| it == self.address(*machine)));
        let numbers = Vec::from_iter(listed.map(|machine| machine.to_string()));
        if numbers.is_empty() { answer } else { numbers.join(" ") }
    }

    /// Returns the lab's number for a machine.
    fn host(&self, machine: usize) -> usize {
        if self.has_seeds { machine } else { MACHINES + machine }
    }

    fn address(&self, machine: usize) -> String {
        self.lab.address(self.host(machine)).to_string()
    }
}
