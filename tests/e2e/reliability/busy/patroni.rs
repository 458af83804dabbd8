//! The role `primary` with real Patroni, PostgreSQL and etcd: DNS doesn't return two primaries in these failovers.

use std::{
    fs,
    path::PathBuf,
    sync::mpsc::{self, Receiver},
    thread,
    time::Duration,
};

use hickory_proto::rr::RecordType;
use serde_json::json;
use test_support::{
    Process,
    http::{Client, Request},
    tied, wait_until,
};

use crate::harness::{
    dns::ask_for,
    host::{Host, Launch},
    lab::{self, Lab},
    postgres,
    tools::need,
};

/// The machine with the watcher and etcd. The databases are on machines 1 and 2.
const WATCHER: usize = 3;
const DNS_PORT: u16 = 8600;
const PATRONI_PORT: u16 = 8008;
const QUERY_INTERVAL: Duration = Duration::from_millis(2);

/// There's no health check, so nothing but its role takes a former primary out of DNS.
const DATABASE_CONFIG: &str = r#"
[node]
service = "db"
port = 5432
roles.primary = "http://127.0.0.1:8008/primary"
roles.replica = "http://127.0.0.1:8008/replica"
"#;

/// A machine with Patroni, the PostgreSQL server that it manages, and a daemon.
struct Database<'a> {
    lab: &'a Lab,
    machine: usize,
    patroni: Process,
    daemon: Host,
}

/// Each change of the watcher's answer for `primary.db`.
struct Answers {
    changes: Receiver<String>,
}

#[test]
#[ignore = "make lab SUITE=faults"]
fn dns_never_has_two_primaries() {
    lab::run(3, |lab| {
        need("etcd", "etcd-server");
        need("patroni", "patroni");

        let _etcd = start_etcd(lab);
        let _watcher = start_daemon(lab, WATCHER, &format!("dns.listen = \"127.0.0.1:{DNS_PORT}\""));
        let answers = Answers::record(lab);

        let first = Database::start(lab, 1);
        first.wait_role("primary");
        let mut second = Database::start(lab, 2);
        wait_dns(lab, "primary.db", &first);
        wait_dns(lab, "replica.db", &second);
        answers.check_move("the start", &first);

        first.switch_over_to(&second);
        wait_dns(lab, "primary.db", &second);
        wait_dns(lab, "replica.db", &first);
        answers.check_move("a switchover", &second);

        // This daemon last saw its node as the primary, and misses the demotion.
        second.daemon.kill();
        second.switch_over_to(&first);
        wait_dns(lab, "primary.db", &first);
        second.daemon.restart_with_state();
        wait_dns(lab, "replica.db", &second);
        answers.check_move("a switchover without the old primary's daemon", &first);

        first.power_off();
        second.wait_role("primary");
        wait_dns(lab, "primary.db", &second);
        answers.check_move("a failover", &second);
    });
}

fn start_etcd(lab: &Lab) -> Process {
    let url = format!("http://{}:2379", lab.address(WATCHER));
    let starter = lab.starter(WATCHER);

    let mut command = tied(&starter[0]);
    command.args(&starter[1..]).args(["etcd", "--data-dir", "/run/etcd"]);
    command.args(["--listen-client-urls", &url, "--advertise-client-urls", &url]);

    let etcd = Process::start(&mut command);
    etcd.wait_line("ready to serve client requests");
    etcd
}

/// Starts a daemon that has these lines in its config file, and the watcher as its seed.
fn start_daemon(lab: &Lab, machine: usize, lines: &str) -> Host {
    let seed = lab.address(WATCHER);
    let config = format!(
        r#"
cluster = "test"
secret = "the secret of the tests"
{lines}

[topologies.default]
seeds = ["{seed}"]
connect = "none"
"#
    );

    let plugins = lab.plugins().to_owned();
    Host::start(Launch { config, plugins, starter: lab.starter(machine), ..Launch::default() })
}

/// Waits until the watcher resolves a name to this database alone.
#[track_caller]
fn wait_dns(lab: &Lab, name: &str, database: &Database<'_>) {
    let address = database.address();
    database.daemon.wait_for(&format!("{name} to be {address}"), || {
        let answer = lab.within(WATCHER, || ask_for(DNS_PORT, name, RecordType::A));
        (answer == address).then_some(())
    });
}

impl<'a> Database<'a> {
    fn start(lab: &'a Lab, machine: usize) -> Self {
        let config_file = write_patroni_config(lab, machine);
        let starter = lab.starter(machine);

        let mut command = tied(&starter[0]);
        command.args(&starter[1..]);
        // PostgreSQL refuses to run as root. Patroni detaches it, so it takes a PID namespace to end both.
        command.args(["unshare", "--map-user=65534", "--map-group=65534"]);
        command.args(["--ipc", "--pid", "--mount-proc", "--kill-child"]);
        command.arg("patroni").arg(config_file).current_dir("/");

        let patroni = Process::start(&mut command);
        let daemon = start_daemon(lab, machine, DATABASE_CONFIG);
        Self { lab, machine, patroni, daemon }
    }

    fn switch_over_to(&self, candidate: &Self) {
        let body =
            json!({ "leader": member_name(self.machine), "candidate": member_name(candidate.machine) });

        // Patroni refuses with 412 until etcd shows that the candidate is ready.
        self.patroni.wait_for("Patroni to accept the switchover", || {
            let request = Request::post("/switchover").body(body.to_string()).unwrap();
            let response = self.lab.within(self.machine, || Client::port(PATRONI_PORT).send(request)).ok()?;
            (response.status() != 412).then_some(())
        });

        candidate.wait_role("primary");
    }

    /// Waits until Patroni itself reports a role.
    #[track_caller]
    fn wait_role(&self, role: &str) {
        let path = format!("/{role}");
        self.patroni.wait_for(&format!("machine {} to be the {role}", self.machine), || {
            let response = self.lab.within(self.machine, || Client::port(PATRONI_PORT).get(&path)).ok()?;
            (response.status() == 200).then_some(())
        });
    }

    fn power_off(&self) {
        self.lab.filter(self.machine, "drop");
        self.daemon.kill();
        self.patroni.kill();
    }

    fn address(&self) -> String {
        self.lab.address(self.machine).to_string()
    }
}

fn write_patroni_config(lab: &Lab, machine: usize) -> PathBuf {
    let directory = PathBuf::from(format!("/run/patroni-{machine}"));
    fs::create_dir(&directory).unwrap();

    let address = lab.address(machine);
    let config = json!({
        "scope": "db",
        "name": member_name(machine),
        "etcd3": { "hosts": format!("{}:2379", lab.address(WATCHER)) },
        "restapi": {
            "listen": format!("0.0.0.0:{PATRONI_PORT}"),
            "connect_address": format!("{address}:{PATRONI_PORT}"),
        },
        "bootstrap": {
            // A failover takes `ttl` seconds, and Patroni allows no less than 20.
            "dcs": { "ttl": 20, "loop_wait": 1, "retry_timeout": 9 },
            "initdb": ["no-sync", { "locale": "C" }, { "encoding": "UTF8" }],
        },
        "postgresql": {
            "listen": "0.0.0.0:5432",
            "connect_address": format!("{address}:5432"),
            "bin_dir": postgres::program("initdb").parent(),
            "data_dir": directory.join("data"),
            "pgpass": directory.join("pgpass"),
            "pg_hba": ["host all all all trust", "host replication all all trust"],
            "authentication": {
                "superuser": { "username": "postgres" },
                "replication": { "username": "replicator" },
            },
            "basebackup": [{ "checkpoint": "fast" }],
            "parameters": {
                "shared_buffers": "16MB",
                "unix_socket_directories": directory,
                // With the default, a killed server leaves files in /dev/shm.
                "dynamic_shared_memory_type": "sysv",
            },
        },
    });

    // JSON is valid YAML.
    let file = directory.join("patroni.yml");
    fs::write(&file, config.to_string()).unwrap();
    file
}

fn member_name(machine: usize) -> String {
    format!("db{machine}")
}

impl Answers {
    /// Starts a thread that queries the watcher until the test ends.
    fn record(lab: &Lab) -> Self {
        let (sender, changes) = mpsc::channel();

        let poll = move || {
            let mut previous = String::new();
            loop {
                let answer = ask_for(DNS_PORT, "primary.db", RecordType::A);
                if answer != previous && sender.send(answer.clone()).is_err() {
                    return;
                }
                previous = answer;

                #[expect(clippy::disallowed_methods, reason = "`pause` is long enough to miss an overlap")]
                thread::sleep(QUERY_INTERVAL);
            }
        };

        // A thread inherits its parent's network namespace.
        lab.within(WATCHER, || drop(thread::spawn(poll)));
        Self { changes }
    }

    /// Checks the answers since the previous call. None has two addresses, the last one is the new primary, and
    /// the old primary never came back once the new one had appeared.
    #[track_caller]
    fn check_move(&self, during: &str, primary: &Database<'_>) {
        let address = primary.address();

        let mut answers = Vec::new();
        wait_until("the new primary among the recorded answers", || {
            answers.extend(self.changes.try_iter());
            answers.last() == Some(&address)
        });
        println!("{during}: {answers:?}");

        let has_two_addresses = answers.iter().any(|answer| answer.contains(' '));
        assert!(!has_two_addresses, "two primaries during {during}: {answers:?}");

        let mut later = answers.iter().skip_while(|answer| **answer != address);
        let has_moved_back = later.any(|answer| answer.starts_with("10.") && *answer != address);
        assert!(!has_moved_back, "the old primary came back during {during}: {answers:?}");
    }
}
