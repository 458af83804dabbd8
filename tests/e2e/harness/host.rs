//! A `cluster-host` process under test.
//!
//! A thread receives all its events, applies them to a copy of the member list, and checks them. Tests wait
//! for a condition of this copy instead of sleeping.

use std::{
    collections::BTreeSet,
    fs::{self, Permissions},
    io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::{Command, ExitStatus, Output, Stdio},
    time::Duration,
};

use cluster_sdk::abi::handshake::{HANDSHAKE_BYTES, Handshake, MAGIC};
use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;
use test_support::{DEADLINE, Process, http::Client, now, pause, tied};

use super::{
    contract,
    feed::{Feed, Follower, View},
};

/// Settings of a daemon to start.
#[derive(Debug, Clone, Default)]
pub(crate) struct Launch {
    /// Content of the configuration file.
    pub(crate) config: String,
    /// Name of that file, instead of `host.toml`.
    pub(crate) config_name: Option<&'static str>,
    /// Plugin directory.
    pub(crate) plugins: PathBuf,
    /// Address of the API, instead of the Unix socket. With another address, the test receives no events.
    pub(crate) listen: Option<String>,
    /// Command in front of the daemon, such as `nsenter` with its arguments.
    pub(crate) starter: Vec<String>,
    /// Additional environment variables.
    pub(crate) env: Vec<(String, String)>,
}

impl Launch {
    fn config_file(&self, directory: &Path) -> PathBuf {
        directory.join(self.config_name.unwrap_or("host.toml"))
    }
}

/// A running `cluster-host`. It ends when this value is dropped or the thread of the test ends.
pub(crate) struct Host {
    launch: Launch,
    process: Process,
    follower: Follower,
    scratch: TempDir,
}

/// A temporary plugin directory with copies of plugin files that Cargo built.
pub(crate) struct Plugins(TempDir);

pub(crate) const BASIC: &str = "libstrategy_basic.so";
pub(crate) const DNS: &str = "libstrategy_dns.so";
pub(crate) const EPMD: &str = "libstrategy_epmd.so";
pub(crate) const GOSSIP: &str = "libstrategy_gossip.so";
pub(crate) const K8S: &str = "libstrategy_k8s.so";
pub(crate) const POSTGRES: &str = "libstrategy_postgres.so";
pub(crate) const ETCD: &str = "libplugin_etcd.so";
pub(crate) const REDIS: &str = "libplugin_redis.so";
pub(crate) const FAULTY: &str = "libplugin_faulty.so";
pub(crate) const TCP_CONNECTOR: &str = "libplugin_tcp_connector.so";

impl Plugins {
    pub(crate) fn with(files: &[&str]) -> Self {
        let directory = private_directory();
        for file in files {
            copy(&built(file), &directory.path().join(file));
        }
        Self(directory)
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }
}

/// Returns the path of a plugin file of this workspace. Cargo builds it next to the test program, because its
/// crate is a dev-dependency.
pub(crate) fn built(file: &str) -> PathBuf {
    let path = std::env::current_exe().unwrap().with_file_name(file);
    assert!(path.exists(), "{} is missing; run the tests with `cargo test`, which builds it", path.display());
    path
}

/// Returns a link to the daemon that has its installed name, `cluster-host`, in a directory that can go on the `PATH`.
pub(crate) fn linked_program() -> PathBuf {
    let directory = Path::new(env!("CARGO_BIN_EXE_cluster-host-bare")).with_file_name("bare");
    fs::create_dir_all(&directory).unwrap();

    let link = directory.join("cluster-host");
    // Another test may have been faster.
    if let Err(error) = std::os::unix::fs::symlink("../cluster-host-bare", &link) {
        assert!(link.is_symlink(), "{error}");
    }
    link
}

/// Returns the content of a plugin file of this workspace, with another version in its handshake.
pub(crate) fn with_version(file: &str, version: &str) -> Vec<u8> {
    let mut bytes = fs::read(built(file)).unwrap();

    // Code that compares magic numbers contains one too, but without the size behind it.
    let start = [MAGIC.as_slice(), &u32::try_from(HANDSHAKE_BYTES).unwrap().to_le_bytes()].concat();
    let handshake = (0..bytes.len()).step_by(8).find(|at| bytes[*at..].starts_with(&start)).unwrap();

    let field = handshake + std::mem::offset_of!(Handshake, version);
    bytes[field..field + version.len()].copy_from_slice(version.as_bytes());
    bytes
}

/// Copies a plugin file, so that only its owner can write to it whatever the umask, and `doctor` has no warning.
pub(crate) fn copy(from: &Path, to: &Path) {
    fs::copy(from, to).unwrap();
    fs::set_permissions(to, Permissions::from_mode(0o644)).unwrap();
}

/// Creates a temporary directory that only its owner can write to.
pub(crate) fn private_directory() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    fs::set_permissions(directory.path(), Permissions::from_mode(0o755)).unwrap();
    directory
}

impl Host {
    /// Starts a daemon, and does not wait until it is ready. The methods that use its API do.
    pub(crate) fn start(launch: Launch) -> Self {
        let scratch = private_directory();
        fs::write(launch.config_file(scratch.path()), &launch.config).unwrap();
        let process = spawn(&launch, scratch.path());
        let follower = Follower::start(scratch.path().join("api.sock"));
        Self { launch, process, follower, scratch }
    }

    /// Starts a daemon that has ended again, with the same configuration. Without a directory in the
    /// configuration, it has no saved state.
    pub(crate) fn restart(&mut self) {
        drop(fs::remove_dir_all(state_home(self.scratch.path())));
        self.restart_with_state();
    }

    /// Starts a daemon that has ended again, with its saved state.
    pub(crate) fn restart_with_state(&mut self) {
        assert!(self.ended().is_some(), "the daemon is still running");
        self.process = spawn(&self.launch, self.scratch.path());
        self.follower = Follower::start(self.socket());
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Returns the resident memory that the daemon has allocated, in KiB. The pages of its program don't count,
    /// because the kernel loads and drops them as it likes.
    pub(crate) fn memory_kib(&self) -> u64 {
        self.status_kib("RssAnon:") + self.status_kib("RssShmem:")
    }

    /// Returns the peak of the daemon's anonymous memory, in KiB. The kernel only records the peak of all resident pages,
    /// so this subtracts those of the program and its plugins.
    pub(crate) fn peak_memory_kib(&self) -> u64 {
        self.status_kib("VmHWM:") - self.status_kib("RssFile:") - self.status_kib("RssShmem:")
    }

    fn status_kib(&self, key: &str) -> u64 {
        let status = fs::read_to_string(self.proc("status")).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix(key)).unwrap();
        line.split_whitespace().next().unwrap().parse().unwrap()
    }

    /// Returns the number of open file descriptors. Only root may list them, but newer kernels report their
    /// number as the size of the directory.
    pub(crate) fn descriptors(&self) -> u64 {
        match fs::metadata(self.proc("fd")).unwrap().len() {
            0 => fs::read_dir(self.proc("fd")).unwrap().count() as u64,
            count => count,
        }
    }

    /// Returns the number of threads.
    pub(crate) fn threads(&self) -> usize {
        fs::read_dir(self.proc("task")).unwrap().count()
    }

    fn proc(&self, file: &str) -> PathBuf {
        Path::new("/proc").join(self.pid().to_string()).join(file)
    }

    pub(crate) fn socket(&self) -> PathBuf {
        self.scratch.path().join("api.sock")
    }

    /// Returns the address of the API, as a value for `--api`.
    pub(crate) fn api(&self) -> String {
        format!("unix:{}", self.socket().display())
    }

    pub(crate) fn config_file(&self) -> PathBuf {
        self.launch.config_file(self.scratch.path())
    }

    /// Waits for a log line that contains `part`. The daemon logs on its own thread, so a line can appear after the
    /// event that it's about.
    #[track_caller]
    pub(crate) fn wait_line(&self, part: &str) {
        self.process.wait_line(part);
    }

    /// Returns the log since the first start, which is only complete once the daemon has exited.
    pub(crate) fn log(&self) -> String {
        self.process.log()
    }

    /// Whether a file in the default state directory contains a text.
    pub(crate) fn has_saved(&self, text: &str) -> bool {
        let mut search = Command::new("grep");
        search.args(["-rqF", text]).arg(state_home(self.scratch.path()));
        search.status().unwrap().success()
    }

    /// Runs a `cluster-host` command with the API of this daemon. `command` is split at spaces.
    pub(crate) fn cli(&self, command: &str) -> Output {
        let mut arguments: Vec<&str> = command.split(' ').collect();
        let api = self.api();
        arguments.extend(["--api", &api]);
        cluster_host(&arguments)
    }

    /// Returns a client of the API.
    pub(crate) fn client(&self) -> Client {
        Client::socket(self.socket())
    }

    /// Returns the JSON at a path of the API. Waits until the API responds.
    pub(crate) fn get(&self, path: &str) -> Value {
        self.wait_for("a response of the API", || self.try_get(path).ok())
    }

    /// Returns the JSON at a path of the API, if the API responds now.
    pub(crate) fn try_get(&self, path: &str) -> io::Result<Value> {
        let response = self.client().get(path)?;
        if response.status() != 200 {
            return Err(io::Error::other(response.status().to_string()));
        }
        contract::check_answer("GET", path, 200, "application/json", response.body().as_bytes());
        Ok(serde_json::from_str(response.body())?)
    }

    pub(crate) fn members(&self) -> Value {
        self.get("/v1/members")
    }

    /// Returns the status of a topology.
    pub(crate) fn topology(&self, name: &str) -> Value {
        let answer = self.get("/v1/topologies");
        let topologies = answer["topologies"].as_array().expect("topologies");
        topologies
            .iter()
            .find(|topology| topology["name"] == name)
            .unwrap_or_else(|| panic!("no topology {name} in {answer}"))
            .clone()
    }

    /// Waits until the status of a topology meets a condition, and returns the status.
    #[track_caller]
    pub(crate) fn wait_topology(&self, name: &str, what: &str, is_met: impl Fn(&Value) -> bool) -> Value {
        self.wait_for(&format!("{name}: {what}"), || Some(self.topology(name)).filter(&is_met))
    }

    /// Waits until a topology has this health, and its reason and help contain all these parts.
    #[track_caller]
    pub(crate) fn wait_health(&self, name: &str, health: &str, parts: &[&str]) {
        self.wait_topology(name, &format!("{health} with {parts:?}"), |topology| {
            let text = ["reason", "help"].map(|key| topology[key].as_str().unwrap_or_default()).join("; ");
            topology["health"] == health && parts.iter().all(|part| text.contains(part))
        });
    }

    /// Returns a counter of a topology. The API omits counters that are 0.
    pub(crate) fn counter(&self, topology: &str, counter: &str) -> u64 {
        self.topology(topology)["counters"][counter].as_u64().unwrap_or_default()
    }

    /// Waits until the members and events that the test has received meet a condition.
    #[track_caller]
    pub(crate) fn wait(&self, what: &str, mut is_met: impl FnMut(&View) -> bool) {
        let deadline = now() + DEADLINE;
        let feed = self.feed();
        let mut view = feed.lock();
        while !is_met(&view) {
            let left = deadline.saturating_duration_since(now());
            let failure = match (&view.broken, self.ended()) {
                (Some(broken), _) => Some(broken.clone()),
                (None, Some(status)) => Some(format!("the daemon ended with {status}")),
                (None, None) => left.is_zero().then(|| format!("not within {DEADLINE:?}")),
            };
            if let Some(failure) = failure {
                panic!("waiting for {what}: {failure}\n{}", self.report(&view));
            }
            view = feed.wait(view, left.min(Duration::from_secs(1)));
        }
    }

    /// Calls a function until it returns a value. Use this for conditions that cause no event; otherwise use
    /// [`Host::wait`].
    #[track_caller]
    pub(crate) fn wait_for<T>(&self, what: &str, mut find: impl FnMut() -> Option<T>) -> T {
        let deadline = now() + DEADLINE;
        loop {
            // The condition may become true only with the end, so look at it last.
            let ended = self.ended();
            if let Some(found) = find() {
                return found;
            }
            if ended.is_some() || now() > deadline {
                let end = ended.map_or_else(
                    || "the daemon is running".to_owned(),
                    |status| format!("the daemon ended with {status}"),
                );
                panic!("waiting for {what}: {end}\n{}", self.report(&self.received_view()));
            }
            pause();
        }
    }

    /// Waits until exactly these nodes are members, and all of them are up.
    #[track_caller]
    pub(crate) fn wait_up<T: AsRef<str>>(&self, nodes: &[T]) {
        let nodes: BTreeSet<&str> = nodes.iter().map(AsRef::as_ref).collect();
        let what = format!("up: {nodes:?}");
        self.wait(&what, |view| view.members.len() == nodes.len() && view.up() == nodes);
    }

    /// Returns the members and events, including everything that the API has shown before this call. If the
    /// daemon does not respond, returns what was received so far.
    pub(crate) fn view(&self) -> View {
        let answer = self.try_get("/v1/members").ok();
        let shown = answer.and_then(|answer| answer["revision"].as_u64()).unwrap_or_default();
        let deadline = now() + DEADLINE;
        let mut view = self.feed().lock();
        while view.revision < shown && !view.ended && view.broken.is_none() && now() < deadline {
            view = self.feed().wait(view, Duration::from_secs(1));
        }
        view.clone()
    }

    /// Returns the members and events that were received so far.
    fn received_view(&self) -> View {
        self.feed().lock().clone()
    }

    /// Checks that the received events, applied in order, give the members that the API shows at the same
    /// revision.
    #[track_caller]
    pub(crate) fn check_members_match_events(&self) {
        self.wait_for("events and members of the same revision", || {
            let answer = self.members();
            let view = self.view();
            if answer["revision"] != view.revision || answer["epoch"] != *view.epoch {
                return None;
            }
            let members: Vec<&Value> = view.members.values().collect();
            let shown: Vec<&Value> = answer["members"].as_array().expect("members").iter().collect();
            assert_eq!(members, shown, "at revision {}", view.revision);
            Some(())
        });
    }

    /// Stops the daemon with SIGTERM, and waits for its end.
    pub(crate) fn terminate(&self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.wait_end()
    }

    /// Kills the daemon with SIGKILL, and waits for its end.
    pub(crate) fn kill(&self) {
        self.signal(Signal::KILL);
        self.wait_end();
    }

    /// Like [`Host::kill`], but first waits until the events so far are in the journal.
    pub(crate) fn kill_once_saved(&self) {
        self.wait_saved();
        self.kill();
    }

    /// Waits until the journal has the latest event. It must be in the default or the plugin directory.
    pub(crate) fn wait_saved(&self) {
        let event = format!(r#"{{"event":{{"revision":{},"#, self.members()["revision"]);
        let mut search = Command::new("grep");
        search
            .args(["-rqsF", "--include=journal", &event])
            .arg(self.scratch.path())
            .arg(&self.launch.plugins);
        self.wait_for("the events to be saved", || search.status().unwrap().success().then_some(()));
    }

    pub(crate) fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    #[track_caller]
    pub(crate) fn wait_end(&self) -> ExitStatus {
        let deadline = now() + DEADLINE;
        loop {
            if let Some(status) = self.ended() {
                return status;
            }
            assert!(now() < deadline, "the daemon does not end\n{}", self.report(&self.received_view()));
            pause();
        }
    }

    pub(crate) fn ended(&self) -> Option<ExitStatus> {
        self.process.ended()
    }

    fn feed(&self) -> &Feed {
        self.follower.feed()
    }

    /// Returns details for the message of a failed test. [`Process`] prints the log.
    fn report(&self, view: &View) -> String {
        format!("--- config ---\n{}\n--- received events ---\n{view}", self.launch.config)
    }
}

fn spawn(launch: &Launch, scratch: &Path) -> Process {
    let daemon = env!("CARGO_BIN_EXE_cluster-host-bare").to_owned();
    let mut program = launch.starter.iter().chain([&daemon]);
    let mut command = tied(program.next().unwrap());
    command.args(program);
    command
        .args(["run", "--config"])
        .arg(launch.config_file(scratch))
        .arg("--plugins")
        .arg(&launch.plugins)
        .arg("--listen")
        .arg(launch.listen.clone().unwrap_or_else(|| format!("unix:{}", scratch.join("api.sock").display())))
        .env("XDG_STATE_HOME", state_home(scratch))
        .envs(launch.env.iter().map(|(name, value)| (name, value)))
        .env("NO_COLOR", "1");
    Process::start_with_log(&mut command, scratch.join("host.log"))
}

/// Returns the directory where a daemon saves its state by default.
fn state_home(scratch: &Path) -> PathBuf {
    scratch.join("state")
}

/// Runs a `cluster-host` command, and waits for its end.
pub(crate) fn cluster_host(arguments: &[&str]) -> Output {
    let mut command = Command::new("timeout");
    command.args(["--signal=KILL", "60", env!("CARGO_BIN_EXE_cluster-host-bare")]).args(arguments);
    // In the user's own state directory, daemons of different tests would lock each other out.
    let state = tempfile::tempdir().unwrap();
    command.env("XDG_STATE_HOME", state.path());
    command.env_remove("CLUSTER_HOST_API").env("NO_COLOR", "1").stdin(Stdio::null()).output().unwrap()
}

/// Returns the exit code, the standard output and the standard error of a command.
pub(crate) fn outcome(output: &Output) -> (Option<i32>, String, String) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

/// Returns the child processes of a daemon.
pub(crate) fn children(host: &Host) -> Vec<u32> {
    let threads = fs::read_dir(format!("/proc/{}/task", host.pid())).into_iter().flatten().flatten();
    let lists = threads.map(|thread| fs::read_to_string(thread.path().join("children")).unwrap_or_default());
    let children = String::from_iter(lists);
    children.split_whitespace().map(|pid| pid.parse().unwrap()).collect()
}
