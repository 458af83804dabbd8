//! Holds and drains. One test runs random commands on a machine with a real daemon, and compares who serves with a model of
//! three flags.

use std::{
    collections::BTreeSet,
    fmt::Write as _,
    fs::{self, DirBuilder},
    os::unix::fs::DirBuilderExt as _,
};

use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;
use test_support::{
    Process,
    http::{Client, Request},
    random, read_released, tied, write_file,
};

use crate::harness::{
    dns::ask,
    host::{Host, Launch, cluster_host, outcome, private_directory},
    kind::Kind,
    lab::{self, Lab},
};

const STEPS: usize = 120;
const COMMON: &str = "cluster = 'holds'\nsecret = 'the secret of the tests'\nseeds = ['10.77.0.2']\n";
const CONFIG: &str = "/run/cluster.toml";
const SOCKET: &str = "/run/cluster-host.sock";
const BOOT_ID: &str = "/run/boot-id";
/// The first is in `[node]`. The others get their tables during the test.
const SERVICES: [&str; 5] = ["web", "api", "exporter", "logs", "jobs"];

struct Machine<'a> {
    lab: &'a Lab,
    daemon: Option<Process>,
    is_held: bool,
    services: Vec<Service>,
    boots: usize,
    /// Part of every node's name, as the machine's address usually is.
    place: usize,
}

#[derive(Default)]
struct Service {
    is_held: bool,
    is_drained: bool,
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_service_serves_unless_it_is_held_or_drained_or_its_machine_is_held() {
    lab::run(2, |lab| {
        fs::write(BOOT_ID, "first").unwrap();
        lab::tool("mount", &["--bind", BOOT_ID, "/proc/sys/kernel/random/boot_id"], "");
        let watcher = Host::start(Launch {
            config: format!("{COMMON}dns.listen = '127.0.0.1:8600'"),
            plugins: lab.plugins().to_owned(),
            starter: lab.starter(2),
            ..Launch::default()
        });

        let services = vec![Service::default()];
        let mut machine = Machine { lab, daemon: None, is_held: false, services, boots: 0, place: 0 };
        machine.write_config();
        machine.start();
        let mut random = random();
        for _ in 0..STEPS {
            machine.take_step(&mut random);
            machine.check(&watcher);
        }
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_held_service_stays_held_when_its_daemon_restarts_on_a_read_only_disk() {
    lab::run_each_kind(1, "web", |lab, kind| {
        const DISK: &str = "/run/disk";
        fs::create_dir(DISK).unwrap();
        lab::tool("mount", &["-t", "tmpfs", "-o", "mode=700", "tmpfs", DISK], "");
        let mut host = Host::start(Launch {
            config: format!("{COMMON}{} = {{ service = 'web', port = 80 }}", kind.table()),
            plugins: lab.plugins().to_owned(),
            starter: lab.starter(1),
            env: vec![("STATE_DIRECTORY".to_owned(), DISK.to_owned())],
            ..Launch::default()
        });
        kind.wait_up(&host, &["web@10.77.0.1"]);
        host.client()
            .send(Request::patch(kind.path("/v1/node")).body(r#"{"hold": "disk"}"#.to_owned()).unwrap())
            .unwrap();
        host.terminate();

        lab::tool("mount", &["-o", "remount,bind,ro", DISK], "");
        host.restart_with_state();
        let member = host.get("/v1/members/web@10.77.0.1")["member"].take();
        assert_eq!(member["attributes"]["maintenance"], "disk");
        assert_eq!(member["state"], "leaving");
        host.wait_for("the warning", || {
            outcome(&host.cli("status")).1.contains("the state directory can't be written").then_some(())
        });
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_hold_does_not_hide_the_drain_of_a_remote_member_with_a_loopback_address() {
    lab::run_each_kind(2, "db", |lab, kind| {
        let start = |machine, table: &str, node: &str| {
            Host::start(Launch {
                config: format!("{COMMON}{table} = {{ {node} }}"),
                plugins: lab.plugins().to_owned(),
                starter: lab.starter(machine),
                ..Launch::default()
            })
        };
        let held_kind = if kind == Kind::Node { kind } else { Kind::Service("web") };
        let held = start(1, &held_kind.table(), "service = 'web'");
        let remote =
            start(2, &kind.table(), "service = 'db', addresses = ['10.77.0.2:5432', '127.0.0.1:5432']");
        kind.wait_up(&held, &["db@10.77.0.2", "web@10.77.0.1"]);

        assert!(held.cli("hold --reason disk").status.success());
        assert!(kind.cli(&remote, "drain").status.success());
        held.wait_for("both warnings", || {
            let checks = held.get("/v1/status")["checks"].to_string();
            (checks.contains("this machine is held") && checks.contains("not up: db@10.77.0.2")).then_some(())
        });
    });
}

/// Returns the config of a `db` with this name, which saves its state in `home` unless `more` says otherwise.
fn db(kind: Kind, name: &str, more: &str, home: &TempDir) -> Launch {
    Launch {
        config: kind.config(&format!("{more}\n[node]\nname = '{name}'\nservice = 'db'")),
        plugins: home.path().to_owned(),
        env: vec![("XDG_STATE_HOME".to_owned(), home.path().display().to_string())],
        ..Launch::default()
    }
}

/// Starts a daemon, and returns its node's hold.
fn hold_at_start(kind: Kind, name: &str, more: &str, home: &TempDir) -> Value {
    let host = Host::start(db(kind, name, more, home));
    let hold = host.get(&kind.path("/v1/holds"))["service"].take();
    let state = host.get(&format!("/v1/members/{name}"))["member"]["state"].take();
    assert_eq!(state, if hold.is_null() { "up" } else { "leaving" });
    host.terminate();
    hold
}

fn set_hold(kind: Kind, name: &str, more: &str, home: &TempDir, reason: Option<&str>) {
    let host = Host::start(db(kind, name, more, home));
    host.members();
    let response = host
        .client()
        .send(Request::patch(kind.path("/v1/node")).body(json!({ "hold": reason }).to_string()).unwrap());
    let updated: Value = serde_json::from_str(response.unwrap().body()).unwrap();
    assert!(updated["member"].is_object() && updated["save_error"].is_null(), "{updated}");
    host.kill();
}

#[test]
fn a_services_hold_lasts_until_it_is_cancelled_whatever_its_name_and_journal() {
    Kind::each("db", |kind| {
        let home = private_directory();
        set_hold(kind, "db@127.0.0.1", "", &home, Some("backup"));
        assert_eq!(hold_at_start(kind, "db@127.0.0.1", "", &home), "backup");

        let directories = fs::read_dir(home.path().join("cluster-host")).unwrap();
        for journal in directories.map(|it| it.unwrap().path().join("journal")).filter(|it| it.exists()) {
            fs::write(journal, "damaged").unwrap();
        }
        for (name, more) in [
            ("db@127.0.0.1", ""),
            ("db@127.0.0.7", ""),
            ("new@localhost", ""),
            ("db@localhost", "state.enabled = false"),
        ] {
            assert_eq!(hold_at_start(kind, name, more, &home), "backup", "{name}");
        }
        assert_eq!(hold_at_start(kind, "db@127.0.0.1", "cluster = 'staging'", &home), "backup");

        // The journals under the other names still show the node as held.
        set_hold(kind, "new@localhost", "", &home, None);
        assert_eq!(hold_at_start(kind, "db@127.0.0.7", "", &home), Value::Null);
    });
}

#[test]
fn a_services_hold_is_in_its_configured_state_directory() {
    Kind::each("db", |kind| {
        let [volume, first_home, second_home] = [(); 3].map(|()| private_directory());
        let more = format!("state.directory = {:?}", volume.path());
        set_hold(kind, "db@127.0.0.1", &more, &first_home, Some("backup"));
        assert_eq!(hold_at_start(kind, "db@127.0.0.7", &more, &second_home), "backup");
    });
}

#[test]
fn a_services_hold_outlasts_a_state_directory_that_is_configured_later() {
    Kind::each("db", |kind| {
        let [volume, home] = [(); 2].map(|()| private_directory());
        let more = format!("state.directory = {:?}", volume.path());
        set_hold(kind, "db@127.0.0.1", "", &home, Some("backup"));
        for _ in 0..2 {
            assert_eq!(hold_at_start(kind, "db@127.0.0.1", &more, &home), "backup");
        }
        set_hold(kind, "db@127.0.0.1", &more, &home, None);
        assert_eq!(hold_at_start(kind, "db@127.0.0.1", "", &home), Value::Null);
    });
}

#[test]
fn a_hold_file_of_an_earlier_release_carries_over_once() {
    for is_in_configured_directory in [false, true] {
        let [volume, home] = [(); 2].map(|()| private_directory());
        let more = format!("state.directory = {:?}", volume.path());
        let machine = home.path().join("cluster-host");
        DirBuilder::new().mode(0o700).create(&machine).unwrap();
        let directory = if is_in_configured_directory { volume.path() } else { &machine };
        fs::write(directory.join("db@default.hold"), "backup\n").unwrap();

        for _ in 0..2 {
            assert_eq!(hold_at_start(Kind::Node, "db@10.0.0.1", &more, &home), "backup");
        }
        set_hold(Kind::Node, "db@10.0.0.1", &more, &home, None);
        assert_eq!(hold_at_start(Kind::Node, "db@10.0.0.1", &more, &home), Value::Null);
    }
}

#[test]
fn a_hold_in_the_journal_of_the_first_release_carries_over() {
    let home = private_directory();
    let directory = home.path().join("cluster-host/default-db@10.0.0.1");
    DirBuilder::new().recursive(true).mode(0o700).create(&directory).unwrap();
    fs::write(directory.join("journal"), read_released("state/f78d3c8e/held-node/journal")).unwrap();

    for name in ["db@10.0.0.1", "db@10.0.0.7"] {
        assert_eq!(hold_at_start(Kind::Node, name, "", &home), "restoring a backup", "{name}");
    }
    set_hold(Kind::Node, "db@10.0.0.7", "", &home, None);
    assert_eq!(hold_at_start(Kind::Node, "db@10.0.0.1", "", &home), Value::Null);
}

impl Machine<'_> {
    fn take_step(&mut self, random: &mut fastrand::Rng) {
        let index = random.usize(..self.services.len());
        let name = SERVICES[index];
        let is_set = random.bool();

        match random.u8(..18) {
            0..4 => {
                self.is_held = is_set;
                self.change("hold", is_set, None);
            }
            4..7 => {
                self.services[index].is_held = is_set;
                // The reason is the same as the machine's, so it can't be what tells the two apart.
                self.change(&format!("hold --instance {name}"), is_set, Some(index));
            }
            7..10 => {
                self.services[index].is_drained = is_set;
                self.change(&format!("drain --instance {name}"), is_set, Some(index));
            }
            10..12 => self.restart(Signal::TERM),
            12 => self.reboot(),
            13 => self.move_elsewhere(),
            14..16 if self.services.len() < SERVICES.len() => self.add_table(),
            _ => self.restart(Signal::KILL),
        }
    }

    /// Runs a command or cancels it. A cancellation has to name what is left, of one service or else of all.
    fn change(&self, command: &str, is_set: bool, only: Option<usize>) {
        if is_set {
            run(command);
            return;
        }

        let printed = run(&format!("{command} --cancel"));
        assert_eq!(printed.contains("hold --cancel"), self.is_held, "{printed}");
        for index in (0..self.services.len()).filter(|index| only.is_none_or(|only| only == *index)) {
            let names =
                |command| printed.contains(&format!("{command} --instance {} --cancel", SERVICES[index]));
            assert_eq!(names("hold"), self.services[index].is_held, "{printed}");
            assert_eq!(names("drain"), self.services[index].is_drained, "{printed}");
        }
    }

    fn add_table(&mut self) {
        self.services.push(Service::default());
        self.write_config();
        run("reload");
    }

    fn write_config(&self) {
        let mut config = COMMON.to_owned();
        for (index, name) in SERVICES.iter().enumerate().take(self.services.len()) {
            let table = if index == 0 { "node".to_owned() } else { format!("services.{name}") };
            let node = format!("{name}-{}@10.77.0.1", self.place);
            writeln!(config, "{table} = {{ name = '{node}', service = '{name}', port = 800{index} }}")
                .unwrap();
        }
        write_file(CONFIG.as_ref(), &config);
    }

    /// Reboots with new node names.
    fn move_elsewhere(&mut self) {
        self.place += 1;
        self.reboot();
    }

    fn reboot(&mut self) {
        println!("rebooting at place {}", self.place);
        self.stop(Signal::QUIT);

        self.boots += 1;
        fs::write(BOOT_ID, self.boots.to_string()).unwrap();
        self.write_config();
        for service in &mut self.services {
            service.is_drained = false;
        }
        self.start();
    }

    fn restart(&mut self, signal: Signal) {
        self.stop(signal);
        self.start();
    }

    fn start(&mut self) {
        let starter = self.lab.starter(1);
        let mut command = tied(&starter[0]);
        command.args(&starter[1..]).arg(env!("CARGO_BIN_EXE_cluster-host-bare"));
        command.args(["run", "--config", CONFIG, "--listen", &format!("unix:{SOCKET}")]);
        // This is what the systemd unit gets.
        command.env("STATE_DIRECTORY", "/run/lib/cluster-host-machine:/run/lib/cluster-host");

        let daemon = Process::start(&mut command);
        let at_start = daemon.wait_for("its first answer", up_services);
        self.daemon = Some(daemon);
        assert_eq!(at_start, self.serving(), "at the start");
    }

    fn stop(&mut self, signal: Signal) {
        println!("stopping with {signal:?}");
        let daemon = self.daemon.take().unwrap();
        daemon.signal(signal);
        daemon.wait();
    }

    fn serving(&self) -> BTreeSet<String> {
        let indexes = (0..self.services.len()).filter(|index| self.serves(*index));
        indexes.map(|index| SERVICES[index].to_owned()).collect()
    }

    /// The model.
    fn serves(&self, index: usize) -> bool {
        let service = &self.services[index];
        !(self.is_held || service.is_held || service.is_drained)
    }

    fn check(&self, watcher: &Host) {
        assert_eq!(up_services(), Some(self.serving()));
        for (index, name) in SERVICES.iter().enumerate().take(self.services.len()) {
            watcher.wait_for(&format!("DNS to follow {name}"), || {
                let is_listed = self.lab.within(2, || ask(8600, name)).contains(&format!("800{index}"));
                (is_listed == self.serves(index)).then_some(())
            });
        }
    }
}

/// Returns the services that are up according to their daemon, if that answers.
fn up_services() -> Option<BTreeSet<String>> {
    let list: Value = serde_json::from_str(Client::socket(SOCKET).get("/v1/members").ok()?.body()).ok()?;
    let up = list["members"].as_array()?.iter().filter(|member| member["state"] == "up");
    up.map(|member| Some(member["attributes"]["service"].as_str()?.to_owned())).collect()
}

/// Runs a command that must succeed, and returns its output.
fn run(command: &str) -> String {
    println!("cluster-host {command}");
    let (code, printed, errors) = outcome(&cluster_host(&Vec::from_iter(command.split(' '))));
    assert_eq!(code, Some(0), "{printed}{errors}");
    printed
}
