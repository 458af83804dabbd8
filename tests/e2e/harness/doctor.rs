//! Runs `cluster-host doctor`, and compares its report.

use std::{
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use expect_test::Expect;
use serde_json::Value;
use tempfile::TempDir;

use crate::harness::host::{outcome, private_directory};

/// A configuration, plugins and an environment for `doctor`.
pub(crate) struct Setup {
    scratch: TempDir,
    plugins: PathBuf,
    env: Vec<(String, String)>,
    network: Option<String>,
}

/// Report of `doctor`.
pub(crate) struct Report {
    pub(crate) code: Option<i32>,
    pub(crate) json: Value,
    /// Texts that differ between runs, and their replacements.
    hidden: Vec<(String, String)>,
}

impl Setup {
    pub(crate) fn new(config: &str, plugins: &Path) -> Self {
        let scratch = private_directory();
        fs::write(scratch.path().join("host.toml"), config).unwrap();
        Self { scratch, plugins: plugins.to_owned(), env: Vec::new(), network: None }
    }

    pub(crate) fn env(mut self, name: &str, value: &str) -> Self {
        self.env.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Runs `doctor` in a network namespace.
    pub(crate) fn network(mut self, name: &str) -> Self {
        self.network = Some(name.to_owned());
        self
    }

    pub(crate) fn file(&self) -> PathBuf {
        self.scratch.path().join("host.toml")
    }

    /// Returns the exit code, the standard output and the standard error.
    pub(crate) fn run(&self, more: &[&str]) -> (Option<i32>, String, String) {
        let mut arguments = vec!["--signal=KILL".to_owned(), "60".to_owned()];
        if let Some(network) = &self.network {
            arguments.extend(["nsenter".to_owned(), format!("--net=/run/netns/{network}"), "--".to_owned()]);
        }
        let mut command = Command::new("timeout");
        command.args(arguments).arg(env!("CARGO_BIN_EXE_cluster-host-bare")).args(["doctor", "--config"]);
        command
            .current_dir(self.scratch.path())
            .arg(self.file())
            .arg("--plugins")
            .arg(&self.plugins)
            .args(more);
        command.env_remove("CLUSTER_HOST_API").env_remove("ERL_EPMD_PORT").env("NO_COLOR", "1");
        command.envs(self.env.iter().map(|(name, value)| (name, value))).stdin(Stdio::null());
        outcome(&command.output().unwrap())
    }

    /// Runs `doctor` without the daemon.
    #[track_caller]
    pub(crate) fn diagnose(&self) -> Report {
        self.diagnose_with(&["--without-daemon"])
    }

    #[track_caller]
    pub(crate) fn diagnose_with(&self, more: &[&str]) -> Report {
        let (code, out, errors) = self.run(&[more, &["--json"]].concat());
        let json = serde_json::from_str(&out).unwrap_or_else(|error| panic!("{error}: {out}\n{errors}"));
        let hidden = [(self.scratch.path(), "DIR"), (&*self.plugins, "PLUGINS")];
        let hidden = hidden.map(|(path, placeholder)| (path.display().to_string(), placeholder.to_owned()));
        Report { code, json, hidden: hidden.into() }
    }
}

impl Report {
    /// Replaces a text that differs between runs.
    pub(crate) fn hide(mut self, text: &dyn std::fmt::Display, placeholder: &str) -> Self {
        self.hidden.push((text.to_string(), placeholder.to_owned()));
        self
    }

    /// Checks that `doctor` found a problem. `expected` has all failed checks and warnings with their fixes,
    /// and the summary.
    #[track_caller]
    pub(crate) fn check(&self, expected: &Expect) {
        expected.assert_eq(&self.text());
        assert_eq!((self.code, &self.json["healthy"]), (Some(1), &Value::Bool(false)), "{}", self.json);
    }

    /// Checks that no check failed, but that there are warnings.
    #[track_caller]
    pub(crate) fn check_warned(&self, expected: &Expect) {
        expected.assert_eq(&self.text());
        assert_eq!((self.code, &self.json["healthy"]), (Some(0), &Value::Bool(true)), "{}", self.json);
    }

    /// Checks that no check failed.
    #[track_caller]
    pub(crate) fn check_passed(&self) {
        let summary = self.json["summary"].as_str().unwrap();
        assert!(self.code == Some(0) && summary.starts_with("no check failed: "), "{:#}", self.json);
    }

    /// Returns the failed checks and the warnings with their fixes, and the summary.
    pub(crate) fn text(&self) -> String {
        let mut text = String::new();
        for check in self.json["checks"].as_array().unwrap() {
            let field = |key: &str| check[key].as_str().unwrap_or_default();
            let (result, name, details, fix) =
                (field("result"), field("check"), field("details"), field("fix"));
            if !matches!(result, "fail" | "warn") {
                continue;
            }
            let subject = [field("topology"), field("node")];
            let subject: Vec<&str> = subject.into_iter().filter(|part| !part.is_empty()).collect();
            writeln!(text, "{result} {name} [{}] {details}\n  fix: {fix}", subject.join(", ")).unwrap();
        }
        writeln!(text, "{}", self.json["summary"].as_str().unwrap()).unwrap();
        for (hidden, placeholder) in &self.hidden {
            text = text.replace(hidden, placeholder);
        }
        without_times(&text)
    }
}

/// Replaces the numbers in front of a unit of time: `in 12 ms` becomes `in N ms`.
fn without_times(text: &str) -> String {
    let units = ["ms", "s"];
    let words: Vec<&str> = text.split(' ').collect();
    let is_time = |at: usize| {
        let unit = words.get(at + 1).map(|unit| unit.trim_end_matches([',', '.', ':', ';']));
        unit.is_some_and(|unit| units.contains(&unit)) && words[at].bytes().all(|byte| byte.is_ascii_digit())
    };
    let words = words.iter().enumerate().map(|(at, word)| if is_time(at) { "N" } else { word });
    words.collect::<Vec<_>>().join(" ")
}
