//! A cluster that is set up as in `docs/guides/services.md`: four instances, of which two are seeds, and a
//! watcher. Two of the machines also run an exporter from the same file. Its network has no multicast.

use std::{
    collections::BTreeMap,
    fs,
    net::SocketAddr,
    os::unix::fs::symlink,
    process::{Command, Output},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use rustix::process::Signal;
use serde_json::{Value, json};
use test_support::{
    server::{Reply, Server},
    write_file,
};

use crate::harness::{
    host::{Host, Launch, outcome},
    lab::{Lab, ip},
    recipe,
};

/// The machines of a cluster are numbered from 0, wherever they are in the lab.
pub(super) const MACHINES: usize = 5;
pub(super) const WATCHER: usize = 4;
const SEEDS: [usize; 2] = [0, 1];
const WITH_EXPORTER: [usize; 2] = [1, 2];
/// The first tag is in the config file, so the others override it.
pub(super) const TAGS: [&str; 3] = ["stable", "canary", "blue"];
const NO_MULTICAST: &str = "ip daddr 224.0.0.0/4 drop";

/// How a daemon or a machine stops.
#[derive(Debug, Clone, Copy)]
pub(super) enum Stop {
    Clean,
    Abrupt,
}

pub(super) struct Fleet<'a> {
    site: Site<'a>,
    machines: Vec<Machine>,
}

/// What the daemons of a cluster show, in a form that can be compared with another cluster.
#[derive(Default)]
pub(super) struct Picture {
    pub(super) answers: BTreeMap<String, String>,
    /// Signs that an answer isn't final yet.
    pub(super) doubts: Vec<String>,
}

/// The part of the lab that belongs to one cluster.
struct Site<'a> {
    lab: &'a Lab,
    name: &'static str,
    /// The lab's number for machine 0.
    first_host: usize,
}

struct Machine {
    daemon: Host,
    has_exporter: bool,
    application: Option<Server>,
    is_healthy: Arc<AtomicBool>,
    is_drained: bool,
    /// The reason for which all of its services are held.
    hold: Option<String>,
    /// The attributes that were set or removed at run time.
    attributes: BTreeMap<&'static str, Option<String>>,
    has_vpn: bool,
    fate: Fate,
    boots: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Living,
    Destroyed,
    Forgotten,
}

impl<'a> Fleet<'a> {
    pub(super) fn start(lab: &'a Lab, name: &'static str, first_host: usize) -> Self {
        let site = Site { lab, name, first_host };
        let machines = (0..MACHINES).map(|machine| site.install(machine)).collect();
        Self { site, machines }
    }

    pub(super) fn wait_formed(&self) {
        let mut nodes = Vec::from_iter(self.instances().into_iter().map(|machine| self.site.node(machine)));
        nodes.extend(WITH_EXPORTER.map(|machine| self.site.exporter(machine)));
        for machine in &self.machines {
            machine.daemon.wait_up(&nodes);
        }
    }

    /// Returns the machines that haven't been destroyed.
    pub(super) fn living(&self) -> Vec<usize> {
        (0..MACHINES).filter(|&machine| self.machines[machine].fate == Fate::Living).collect()
    }

    /// Returns the living machines that have an application.
    pub(super) fn instances(&self) -> Vec<usize> {
        self.living().into_iter().filter(|&machine| machine != WATCHER).collect()
    }

    pub(super) fn has_vpn(&self, machine: usize) -> bool {
        self.machines[machine].has_vpn
    }

    /// Runs a command that must succeed.
    fn run(&self, machine: usize, command: &str) {
        let (code, out, errors) = outcome(&self.site.command_line(machine, command));
        assert_eq!(
            code,
            Some(0),
            "`{command}` on machine {machine} of the {}: {out}{errors}",
            self.site.name
        );
    }

    pub(super) fn drain(&mut self, machine: usize) {
        self.run(machine, "drain");
        self.machines[machine].is_drained = true;
    }

    pub(super) fn hold(&mut self, machine: usize, reason: &str) {
        self.run(machine, &format!("hold --reason {reason}"));
        self.machines[machine].hold = Some(reason.to_owned());
    }

    /// Releases the machine's hold if it has one, and otherwise ends the drain.
    pub(super) fn cancel(&mut self, machine: usize) {
        if self.machines[machine].hold.take().is_some() {
            self.run(machine, "hold --cancel");
        } else {
            self.run(machine, "drain --cancel");
            self.machines[machine].is_drained = false;
        }
    }

    pub(super) fn set_attribute(&mut self, machine: usize, key: &'static str, value: &str) {
        self.run(machine, &format!("attributes {key}={value}"));
        self.machines[machine].attributes.insert(key, Some(value.to_owned()));
    }

    pub(super) fn remove_attribute(&mut self, machine: usize, key: &'static str) {
        self.run(machine, &format!("attributes --remove {key}"));
        self.machines[machine].attributes.insert(key, None);
    }

    pub(super) fn reload(&self, machine: usize, zone: &str) {
        write_file(&self.machines[machine].daemon.config_file(), &self.site.instance_config(machine, zone));
        self.run(machine, "reload");
    }

    pub(super) fn set_health(&self, machine: usize, is_healthy: bool) {
        self.machines[machine].is_healthy.store(is_healthy, Ordering::Relaxed);
    }

    pub(super) fn stop_application(&mut self, machine: usize) {
        self.machines[machine].application = None;
    }

    /// Replaces the application with a healthy one.
    pub(super) fn restart_application(&mut self, machine: usize) {
        self.stop_application(machine);
        self.set_health(machine, true);
        self.start_application(machine);
    }

    fn start_application(&mut self, number: usize) {
        let machine = &mut self.machines[number];
        machine.application = self.site.serve(number, &machine.is_healthy);
        machine.is_drained = false;
    }

    pub(super) fn add_vpn(&mut self, machine: usize) {
        let host = self.site.host(machine);
        self.site.lab.add_link((host, "tailscale0"), (host, "tunnel"));
        ip(host, &format!("address add 100.64.0.{host}/32 dev tailscale0"));
        self.machines[machine].has_vpn = true;
    }

    pub(super) fn destroy(&mut self, machine: usize) {
        self.power_off(machine, Stop::Abrupt);
        self.machines[machine].fate = Fate::Destroyed;
    }

    /// Runs `forget` on the machine `operator`, as soon as its daemon shows that `machine` is dead.
    pub(super) fn forget(&mut self, machine: usize, operator: usize) {
        let address = self.site.address(machine);
        self.machines[operator].daemon.wait(&format!("{address} to be dead"), |view| {
            view.members
                .iter()
                .filter(|(name, _)| name.ends_with(&format!("@{address}")))
                .all(|(_, it)| is_dead(it))
        });

        self.run(operator, &format!("forget {address}"));
        self.machines[machine].fate = Fate::Forgotten;
    }

    pub(super) fn stop_daemon(&self, machine: usize, stop: Stop) {
        let daemon = &self.machines[machine].daemon;
        match stop {
            Stop::Clean => assert!(daemon.terminate().success()),
            Stop::Abrupt => daemon.kill_once_saved(),
        }
    }

    pub(super) fn start_daemon(&mut self, machine: usize) {
        self.machines[machine].daemon.restart_with_state();
    }

    pub(super) fn power_off(&mut self, machine: usize, stop: Stop) {
        if matches!(stop, Stop::Clean) {
            // The systemd unit sends this signal when the system shuts down.
            let daemon = &self.machines[machine].daemon;
            daemon.signal(Signal::QUIT);
            assert!(daemon.wait_end().success());
        }

        self.site.lab.filter(self.site.host(machine), "drop");
        if matches!(stop, Stop::Abrupt) {
            self.stop_daemon(machine, stop);
        }
        self.stop_application(machine);
    }

    /// Boots a machine. An application that failed its check before still does.
    pub(super) fn boot(&mut self, machine: usize) {
        self.machines[machine].attributes.clear();
        self.machines[machine].boots += 1;
        self.site.write_boot_id(machine, self.machines[machine].boots);
        self.site.lab.filter(self.site.host(machine), NO_MULTICAST);

        self.start_daemon(machine);
        self.start_application(machine);
    }

    /// Gives a running machine the documented effects of a reboot.
    pub(super) fn end_what_a_reboot_ends(&mut self, machine: usize) {
        if machine == WATCHER {
            return;
        }

        if std::mem::take(&mut self.machines[machine].is_drained) {
            self.run(machine, "drain --cancel --instance web");
        }
        self.set_attribute(machine, "tags", TAGS[0]);
        self.remove_attribute(machine, "version");
    }

    pub(super) fn wait_not_up(&self, machine: usize) {
        let node = self.site.node(machine);
        let watcher = &self.machines[WATCHER].daemon;
        watcher.wait(&format!("{node} not to be up"), |view| view.state(&node) != Some("up"));
    }

    /// Waits until every daemon shows the state that the actions so far have given a machine.
    pub(super) fn wait_noticed(&self, number: usize) {
        if number == WATCHER {
            return;
        }

        let node = self.site.node(number);
        let machine = &self.machines[number];
        let what = format!(
            "the {} to show {node} as {:?}, with the drain and hold {:?}, the attributes {:?}, healthy: {:?}",
            self.site.name,
            machine.fate,
            (machine.is_drained, &machine.hold),
            machine.attributes,
            machine.is_healthy
        );
        for observer in self.living() {
            self.machines[observer].daemon.wait(&what, |view| {
                let exporter = view.members.get(&self.site.exporter(number));
                machine.is_shown_by(view.members.get(&node)) && machine.shows_exporter(exporter)
            });
        }
    }

    pub(super) fn picture(&self) -> Picture {
        let mut picture = Picture::default();
        for observer in self.living() {
            self.add_members(&mut picture, observer);

            self.add_endpoints(&mut picture, observer, "/v1/endpoints/web");
            for tag in TAGS {
                self.add_endpoints(&mut picture, observer, &format!("/v1/endpoints/web?tag={tag}"));
            }
        }
        picture
    }

    fn add_members(&self, picture: &mut Picture, observer: usize) {
        let list = self.get(observer, "/v1/members");
        let has_unconfirmed = list["unconfirmed"].as_array().is_some_and(|names| !names.is_empty());
        if list["complete"] != true || list["isolated"] == true || has_unconfirmed {
            picture.doubts.push(format!("daemon {observer} of the {} isn't sure: {list}", self.site.name));
        }

        let destroyed: Vec<String> = (0..MACHINES)
            .filter(|&machine| self.machines[machine].fate == Fate::Destroyed)
            .flat_map(|machine| [self.site.node(machine), self.site.exporter(machine)])
            .collect();

        for member in list["members"].as_array().into_iter().flatten() {
            let name = member["name"].as_str().unwrap();
            if destroyed.iter().any(|node| node == name) && is_dead(member) {
                continue;
            }

            let summary = json!({
                "state": state(member),
                "reason_code": member["reason_code"],
                "addresses": member["addresses"],
                "attributes": member["attributes"],
            });
            let question = format!("daemon {observer}: member {}", self.site.anonymize(name));
            picture.answers.insert(question, self.site.anonymize(&summary.to_string()));
        }
    }

    fn add_endpoints(&self, picture: &mut Picture, observer: usize, path: &str) {
        let answer = self.get(observer, path);
        if answer["stale"] != false {
            picture.doubts.push(format!("daemon {observer} of the {}: {path} is {answer}", self.site.name));
        }

        let endpoints = self.site.anonymize(&answer["endpoints"].to_string());
        picture.answers.insert(format!("daemon {observer}: {path}"), endpoints);
    }

    /// Returns the body of a response, whatever its status. Fails if the daemon has exited.
    fn get(&self, machine: usize, path: &str) -> Value {
        let daemon = &self.machines[machine].daemon;
        let what = format!("daemon {machine} of the {}", self.site.name);
        let response = daemon.wait_for(&what, || daemon.client().get(path).ok());
        serde_json::from_str(response.body()).unwrap()
    }
}

impl Site<'_> {
    /// Sets up a machine, and boots it for the first time.
    fn install(&self, machine: usize) -> Machine {
        self.lab.filter(self.host(machine), NO_MULTICAST);
        self.write_boot_id(machine, 0);

        let is_healthy = Arc::new(AtomicBool::new(true));
        let application = self.serve(machine, &is_healthy);

        let config =
            if machine == WATCHER { self.watcher_config() } else { self.instance_config(machine, "first") };
        fs::create_dir(self.run_directory(machine)).unwrap();
        let daemon = Host::start(Launch {
            config,
            plugins: self.lab.plugins().to_owned(),
            starter: self.starter(machine),
            ..Launch::default()
        });
        symlink(daemon.socket(), format!("{}/cluster-host.sock", self.run_directory(machine))).unwrap();

        Machine {
            daemon,
            has_exporter: WITH_EXPORTER.contains(&machine),
            application,
            is_healthy,
            is_drained: false,
            hold: None,
            attributes: BTreeMap::new(),
            has_vpn: false,
            fate: Fate::Living,
            boots: 0,
        }
    }

    fn instance_config(&self, machine: usize, zone: &str) -> String {
        let attributes = format!("[node]\nattributes = {{ zone = {zone:?}, tags = {:?} }}\n", TAGS[0]);
        let exporter =
            if WITH_EXPORTER.contains(&machine) { "[services.exporter]\nport = 9100\n" } else { "" };
        self.config_from("../guides/services.md").replace("[node]\n", &attributes) + exporter
    }

    fn watcher_config(&self) -> String {
        self.config_from("../guides/proxies.md")
    }

    /// Returns the first config file of a guide, with this cluster's seeds.
    fn config_from(&self, page: &str) -> String {
        let seeds = SEEDS.map(|machine| self.address(machine));
        let config = recipe::blocks(page, "toml").remove(0);

        let line = config.lines().find(|line| line.starts_with("seeds = ")).expect("the guide lists seeds");
        config.replace(line, &format!("seeds = {seeds:?}"))
    }

    /// Returns the command that runs a program on a machine, where it reads that machine's boot ID.
    fn starter(&self, machine: usize) -> Vec<String> {
        let script = r#"mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@""#;

        let mut command = self.lab.starter(self.host(machine));
        command.extend(["unshare", "--mount", "sh", "-c", script].map(str::to_owned));
        command.push(self.boot_id_file(machine));
        command
    }

    /// Runs `cluster-host` as an operator does, so that it has to find the machine's daemons itself.
    fn command_line(&self, machine: usize, arguments: &str) -> Output {
        let script = format!(r#"mount --bind "$0" /run && exec "$1" {arguments}"#);
        let mut command = Command::new("unshare");
        command.args([
            "--mount",
            "sh",
            "-c",
            &script,
            &self.run_directory(machine),
            env!("CARGO_BIN_EXE_cluster-host-bare"),
        ]);
        command.output().unwrap()
    }

    /// Returns what that command sees as `/run`.
    fn run_directory(&self, machine: usize) -> String {
        format!("/run/machine-{}", self.host(machine))
    }

    fn write_boot_id(&self, machine: usize, boots: usize) {
        let id = format!("{:08x}-0000-4000-8000-{boots:012x}\n", self.host(machine));
        fs::write(self.boot_id_file(machine), id).unwrap();
    }

    fn boot_id_file(&self, machine: usize) -> String {
        format!("/run/boot-id-{}", self.host(machine))
    }

    /// Starts a machine's application. The watcher has none.
    fn serve(&self, machine: usize, is_healthy: &Arc<AtomicBool>) -> Option<Server> {
        if machine == WATCHER {
            return None;
        }

        let is_healthy = Arc::clone(is_healthy);
        let server = self.lab.within(self.host(machine), || {
            Server::at(SocketAddr::from(([0, 0, 0, 0], 8080)), move |_| {
                let status = if is_healthy.load(Ordering::Relaxed) { 200 } else { 503 };
                Reply::new(status, "")
            })
        });
        Some(server)
    }

    /// Replaces the instances' addresses, which differ between the clusters, with their numbers.
    fn anonymize(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for machine in 0..WATCHER {
            text = text.replace(&self.address(machine), &format!("machine-{machine}"));
        }
        text
    }

    fn node(&self, machine: usize) -> String {
        format!("web@{}", self.address(machine))
    }

    fn exporter(&self, machine: usize) -> String {
        format!("exporter@{}", self.address(machine))
    }

    fn address(&self, machine: usize) -> String {
        self.lab.address(self.host(machine)).to_string()
    }

    fn host(&self, machine: usize) -> usize {
        self.first_host + machine
    }
}

impl Machine {
    /// Whether the exporter follows the machine's hold, and nothing else.
    fn shows_exporter(&self, member: Option<&Value>) -> bool {
        match (self.fate, member) {
            (Fate::Living, Some(member)) => {
                self.has_hold(member) && state(member) == if self.hold.is_some() { "leaving" } else { "up" }
            }
            (Fate::Living, None) => !self.has_exporter,
            (Fate::Destroyed, _) => member.is_none_or(is_dead),
            (Fate::Forgotten, _) => member.is_none(),
        }
    }

    /// Whether a daemon's entry for this machine, or the lack of one, matches what has happened to it.
    fn is_shown_by(&self, member: Option<&Value>) -> bool {
        let Some(member) = member else {
            return self.fate != Fate::Living;
        };

        match self.fate {
            Fate::Living => {
                self.has_state(state(member)) && self.has_hold(member) && self.has_attributes(member)
            }
            Fate::Destroyed => is_dead(member),
            Fate::Forgotten => false,
        }
    }

    fn has_state(&self, state: &str) -> bool {
        let is_draining = self.is_drained || self.hold.is_some();
        let is_healthy = self.is_healthy.load(Ordering::Relaxed);

        match state {
            "up" => is_healthy && !is_draining,
            "leaving" => is_draining,
            _ => !is_healthy,
        }
    }

    fn has_attributes(&self, member: &Value) -> bool {
        self.attributes.iter().all(|(key, value)| member["attributes"][key].as_str() == value.as_deref())
    }

    fn has_hold(&self, member: &Value) -> bool {
        member["attributes"]["maintenance"].as_str() == self.hold.as_deref()
    }
}

/// Returns a member's state. `discovered` only differs from `down` in the member's past.
fn state(member: &Value) -> &str {
    match member["state"].as_str().unwrap() {
        "discovered" => "down",
        state => state,
    }
}

/// Whether a member is down because its daemon doesn't answer, and not just because it fails its check.
fn is_dead(member: &Value) -> bool {
    let reason = member["reason_code"].as_str();
    state(member) == "down" && matches!(reason, Some("unreachable" | "stopped" | "unanswered" | "silent"))
}
