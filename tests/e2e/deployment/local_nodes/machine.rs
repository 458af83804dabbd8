//! Carries out the steps on real files and a real daemon.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, DirBuilder},
    os::unix::fs::DirBuilderExt as _,
    path::PathBuf,
    sync::{Arc, Mutex},
};

use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;
use test_support::{
    DEADLINE, Process, free_port,
    http::{Client, Request},
    now, pause,
    server::{Reply, Server},
    tied, wait_until, write_file,
};

use super::model::{Apply, BASE, File, Model, NAMES, Options, SITE, Step};
use crate::harness::host::private_directory;

/// The daemon's members by their basenames.
pub(super) type Observed = BTreeMap<&'static str, Member>;

#[derive(Debug)]
pub(super) struct Member {
    pub(super) is_up: bool,
    pub(super) addresses: Vec<String>,
    version: Option<u32>,
    pub(super) incarnation: Value,
    pub(super) since: Value,
}

pub(super) struct Machine {
    home: TempDir,
    /// What the config file has before its nodes.
    settings: String,
    release: usize,
    daemon: Option<Process>,
    /// Answers all checks, like a proxy in front of the applications. So no application ever seems to restart.
    applications: Server,
    failing: Arc<Mutex<BTreeSet<String>>>,
}

impl Machine {
    pub(super) fn start(model: &Model, has_seeds: bool) -> Self {
        let failing = Arc::<Mutex<BTreeSet<String>>>::default();
        let shared = Arc::clone(&failing);
        let applications = Server::http(move |request| {
            let is_failing = shared.lock().unwrap().iter().any(|address| request.line.contains(address));
            Reply::new(if is_failing { 503 } else { 200 }, "")
        });

        let port = free_port();
        let seeds = if has_seeds { format!("seeds = ['127.0.0.1:{port}']\n") } else { String::new() };
        let settings = format!(
            "cluster = 'shop'\nsecret = 'the secret of the tests'\n{seeds}failure_detector.port = {port}\n\
             reload.watch = false\n"
        );
        let mut machine =
            Self { home: private_directory(), settings, release: 0, daemon: None, applications, failing };
        machine.write_files(model);
        machine.start_daemon();
        machine
    }

    /// Takes a step that has led to `model`.
    pub(super) fn take(&mut self, step: &Step, apply: Apply, model: &Model) {
        match apply {
            Apply::Restart => self.stop_daemon(Signal::TERM),
            Apply::Reboot => self.shut_down(),
            Apply::Now | Apply::Crash => {}
        }

        match *step {
            Step::SetFailing(..) => {
                *self.failing.lock().unwrap() = model.failing.iter().map(ToString::to_string).collect();
            }
            Step::Drain(name, is_drained) => self.update(name, &json!({ "draining": is_drained })),
            Step::Hold(name, is_held) => {
                self.update(name, &json!({ "hold": is_held.then_some("maintenance") }));
            }
            Step::SetVersion(name, version) => {
                self.update(name, &json!({ "attributes": { "version": version.to_string() } }));
            }
            Step::HoldMachine(true) => self.send("PUT", "/v1/holds/machine", r#"{"reason": "a new disk"}"#),
            Step::HoldMachine(false) => self.send("DELETE", "/v1/holds/machine", ""),
            _ => {
                self.release += usize::from(matches!(step, Step::MoveConfig));
                self.write_files(model);
                if apply == Apply::Now {
                    self.send("POST", "/v1/reload", "");
                }
            }
        }

        if apply == Apply::Crash {
            self.stop_daemon(Signal::KILL);
        }
        if self.daemon.is_none() {
            self.start_daemon();
        }
    }

    pub(super) fn observe(&self) -> Observed {
        let daemon = self.daemon.as_ref().unwrap();
        let response = daemon.wait_for("the members", || self.client().get("/v1/members").ok());
        let mut list: Value = serde_json::from_str(response.body()).unwrap();

        let mut observed = Observed::new();
        for member in list["members"].as_array_mut().unwrap() {
            let basename = member["name"].as_str().unwrap().split('@').next().unwrap();
            let Some(name) = NAMES.into_iter().find(|name| *name == basename) else { continue };
            observed.insert(
                name,
                Member {
                    is_up: member["state"] == "up",
                    addresses: serde_json::from_value(member["addresses"].take()).unwrap(),
                    version: member["attributes"]["version"].as_str().map(|version| version.parse().unwrap()),
                    incarnation: member["incarnation"].take(),
                    since: member["since"].take(),
                },
            );
        }
        observed
    }

    /// Waits until the members agree with the model, which only the checks can delay.
    pub(super) fn wait_for(&self, model: &Model) -> Observed {
        let expected = model.running.iter().map(|(name, instance)| {
            (*name, (model.serves(name), vec![instance.options.address.to_string()], instance.version))
        });
        let expected = BTreeMap::from_iter(expected);

        let deadline = now() + DEADLINE;
        loop {
            let observed = self.observe();
            assert!(
                observed.keys().eq(expected.keys()),
                "expected {:?}, but these run: {:?}",
                expected.keys(),
                observed.keys()
            );
            let found =
                observed.iter().map(|(name, it)| (*name, (it.is_up, it.addresses.clone(), it.version)));
            let found = BTreeMap::from_iter(found);
            if found == expected {
                self.wait_for_checks(model);
                return observed;
            }
            assert!(
                now() < deadline,
                "whether they serve, where, and their versions:\n{found:?} instead of\n{expected:?}"
            );
            pause();
        }
    }

    /// Waits until each check's result is current. A held or drained instance doesn't show that in its state.
    fn wait_for_checks(&self, model: &Model) {
        let earlier = self.applications.requests().len();
        for (name, instance) in model.running.iter().filter(|(_, instance)| instance.options.is_checked) {
            let path = format!("/{name}/{}", instance.options.address);
            // A check has reported its result by the time that it asks again.
            wait_until("two more checks", || {
                let requests = self.applications.requests();
                requests.iter().skip(earlier).filter(|request| request.line.contains(&path)).count() >= 2
            });
        }
    }

    fn config_file(&self) -> PathBuf {
        self.home.path().join(format!("release-{}/cluster.toml", self.release))
    }

    fn write_files(&self, model: &Model) {
        let directory = self.config_file().with_extension("services");
        drop(fs::remove_dir_all(&directory));
        DirBuilder::new().recursive(true).mode(0o700).create(&directory).unwrap();
        for (name, file) in &model.files {
            let text = match file {
                File::Good(options) => self.options(name, *options),
                File::Broken => "prot = 8001".to_owned(),
            };
            write_file(&directory.join(format!("{name}.toml")), &text);
        }

        let mut config =
            format!("{}[services.{BASE}]\n{}", self.settings, self.options(BASE, Options::of_table(BASE)));
        if model.running.contains_key(SITE) {
            config = format!("{config}[node]\n{}", self.options(SITE, Options::of_table(SITE)));
        }
        write_file(&self.config_file(), &config);
    }

    fn options(&self, name: &str, Options { service, address, is_checked }: Options) -> String {
        let (host, port) = (address.ip(), address.port());
        let options = format!(
            "name = '{name}@127.0.0.1'\nservice = '{service}'\naddresses = ['{host}']\nport = {port}\n"
        );
        if !is_checked {
            return options;
        }
        let url = self.applications.url(&format!("/{name}/{address}"));
        format!(
            "{options}check = {{ http = '{url}', interval = '100ms', timeout = '20s', failure_threshold = 1 }}\n"
        )
    }

    fn start_daemon(&mut self) {
        let home = self.home.path();
        let mut command = tied(env!("CARGO_BIN_EXE_cluster-host-bare"));
        command.args(["run", "--config"]).arg(self.config_file()).arg("--plugins").arg(home);
        command.arg("--listen").arg(format!("unix:{}", home.join("api.sock").display()));
        self.daemon = Some(Process::start(command.env("XDG_STATE_HOME", home)));
    }

    fn stop_daemon(&mut self, signal: Signal) {
        let daemon = self.daemon.take().unwrap();
        daemon.signal(signal);
        daemon.wait();
    }

    /// Stops the daemon as systemd would, and makes its journals look as if they were from an earlier boot.
    fn shut_down(&mut self) {
        self.stop_daemon(Signal::QUIT);

        let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap();
        for directory in fs::read_dir(self.home.path().join("cluster-host")).unwrap() {
            let journal = directory.unwrap().path().join("journal");
            let Ok(text) = fs::read_to_string(&journal) else { continue };
            let modified = journal.metadata().unwrap().modified().unwrap();
            let lines = text.lines().map(|line| {
                let json = line.split_once(' ').unwrap().1.replace(boot_id.trim(), "an earlier boot");
                format!("{:08x} {json}\n", crc32fast::hash(json.as_bytes()))
            });
            fs::write(&journal, String::from_iter(lines)).unwrap();
            fs::File::open(&journal).unwrap().set_modified(modified).unwrap();
        }
    }

    fn update(&self, instance: &str, update: &Value) {
        self.send("PATCH", &format!("/v1/node?instance={instance}"), &update.to_string());
    }

    fn send(&self, method: &str, path: &str, body: &str) {
        let request = Request::builder().method(method).uri(path).body(body.to_owned()).unwrap();
        let response = self.client().send(request).unwrap();
        assert!(response.status().is_success(), "{method} {path}: {}", response.body());
    }

    fn client(&self) -> Client {
        Client::socket(self.home.path().join("api.sock"))
    }
}
