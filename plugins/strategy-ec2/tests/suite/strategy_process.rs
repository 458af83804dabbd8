//! Runs the strategy in a separate process, with its own environment.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    fs,
    io::{BufRead as _, BufReader, Read as _},
    path::PathBuf,
    process::{Child, ChildStdin, Command, Stdio},
    sync::mpsc::{self, Receiver},
    thread,
    time::{Duration, Instant},
};

use serde_json::Value;
use tempfile::TempDir;

/// Time limit of each wait, also on a busy machine.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

/// Process of the strategy. It ends when this value is dropped.
///
/// The metadata service is disabled, unless the environment names a mock of it.
pub(crate) struct StrategyProcess {
    child: Child,
    /// The process ends when its standard input ends.
    _input: Option<ChildStdin>,
    lines: Receiver<Value>,
    others: RefCell<Vec<Value>>,
    _home: TempDir,
}

/// Reported list of nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct View {
    pub(crate) is_complete: bool,
    pub(crate) nodes: BTreeMap<String, Value>,
}

/// Credentials that moto accepts without authentication.
pub(crate) const KEYS: [(&str, &str); 2] =
    [("AWS_ACCESS_KEY_ID", "AKIATEST"), ("AWS_SECRET_ACCESS_KEY", "secret")];

/// Disables the metadata service, which is the last source of credentials and of the region.
pub(crate) const NO_METADATA: (&str, &str) = ("AWS_EC2_METADATA_DISABLED", "true");

impl StrategyProcess {
    /// Starts `ec2` with an empty home directory and only these environment variables.
    pub(crate) fn start(config: &Value, environment: &[(&str, &str)]) -> Self {
        Self::with_home(tempfile::tempdir().unwrap(), config, environment)
    }

    /// Starts `ec2` with this home directory.
    pub(crate) fn with_home(home: TempDir, config: &Value, environment: &[(&str, &str)]) -> Self {
        Self::spawn("ec2", home, config, environment)
    }

    /// Starts `ecs` with an empty home directory and only these environment variables.
    pub(crate) fn start_ecs(config: &Value, environment: &[(&str, &str)]) -> Self {
        Self::spawn("ecs", tempfile::tempdir().unwrap(), config, environment)
    }

    fn spawn(strategy: &str, home: TempDir, config: &Value, environment: &[(&str, &str)]) -> Self {
        assert_isolated();
        let mocks_metadata = environment.iter().any(|(name, _)| *name == "AWS_EC2_METADATA_SERVICE_ENDPOINT");
        let mut child = Command::new(built("examples/run_strategy"))
            .arg(strategy)
            .arg(config.to_string())
            .env_clear()
            .env("HOME", home.path())
            .envs((!mocks_metadata).then_some(NO_METADATA))
            .envs(environment.iter().copied())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let (output, input) = (child.stdout.take().unwrap(), child.stdin.take());
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                let line = serde_json::from_str(&line).unwrap_or_else(|err| panic!("{line}: {err}"));
                if sender.send(line).is_err() {
                    break;
                }
            }
        });
        Self { child, _input: input, lines, others: RefCell::default(), _home: home }
    }

    /// Waits for the next list of nodes.
    pub(crate) fn view(&self) -> View {
        self.next(|line| {
            let nodes = line.get("nodes")?.as_object()?.clone().into_iter().collect();
            Some(View { is_complete: line["is_complete"].as_bool()?, nodes })
        })
    }

    /// Waits for a list with a condition.
    pub(crate) fn wait_for_view(&self, is_expected: impl Fn(&View) -> bool) -> View {
        // Several lookups may be needed.
        let end = Instant::now() + 5 * DEADLINE;
        loop {
            let view = self.view();
            assert!(Instant::now() < end, "the last list is {view:#?}");
            if is_expected(&view) {
                return view;
            }
        }
    }

    /// Waits for this health, and returns its reason.
    pub(crate) fn wait_for_health(&self, health: &str) -> String {
        self.next(|line| {
            (line.get("health")? == health).then(|| line["reason"].as_str().unwrap_or("").to_owned())
        })
    }

    /// Returns the first line that matches and was not returned yet. Other lines are kept for later calls,
    /// because a health can be printed before its report.
    fn next<T>(&self, matches: impl Fn(&Value) -> Option<T>) -> T {
        let mut others = self.others.borrow_mut();
        if let Some((at, found)) = others.iter().enumerate().find_map(|(at, line)| Some((at, matches(line)?)))
        {
            others.remove(at);
            return found;
        }
        let end = Instant::now() + DEADLINE;
        loop {
            let line = self.lines.recv_timeout(end.saturating_duration_since(Instant::now()));
            let line = line.unwrap_or_else(|err| panic!("{err}; other lines: {others:#?}"));
            match matches(&line) {
                Some(found) => return found,
                None => others.push(line),
            }
        }
    }
}

impl Drop for StrategyProcess {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

impl View {
    pub(crate) fn names(&self) -> Vec<&str> {
        self.nodes.keys().map(String::as_str).collect()
    }
}

/// Starts `ec2` with an invalid config, and returns the errors.
pub(crate) fn config_errors(config: &Value) -> String {
    let mut child = Command::new(built("examples/run_strategy"))
        .arg("ec2")
        .arg(config.to_string())
        .envs([NO_METADATA])
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut errors = String::new();
    child.stderr.take().unwrap().read_to_string(&mut errors).unwrap();
    assert!(!child.wait().unwrap().success());
    errors
}

/// Returns the path of a file that Cargo built together with the tests.
pub(crate) fn built(file: &str) -> PathBuf {
    let tests = std::env::current_exe().unwrap();
    let path = tests.ancestors().nth(2).unwrap().join(file);
    assert!(path.exists(), "{} is missing: run the tests with `cargo test`", path.display());
    path
}

/// Checks that there is no network, so that no test can reach Amazon or the metadata service of this machine.
#[track_caller]
pub(crate) fn assert_isolated() {
    let devices = fs::read_to_string("/proc/self/net/dev").unwrap();
    let others = devices.lines().skip(2).filter(|line| !line.trim_start().starts_with("lo:")).count();
    let routes = fs::read_to_string("/proc/self/net/route").unwrap().lines().count();
    assert!(
        routes <= 1,
        "there are other networks than loopback ({others} devices): run the tests with `make lab SUITE=ec2`"
    );
}
