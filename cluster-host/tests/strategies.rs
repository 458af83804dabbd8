//! The program works without any plugin file, and a file replaces its built-in strategies.
#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too, but clippy does not know it")]

use std::{
    env::{self, consts::DLL_SUFFIX},
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt as _,
    path::Path,
    process::Command,
};

use tempfile::TempDir;
use test_support::Process;

const CONFIG: &str = r#"
state.enabled = false
reload.watch = false
[topologies.t]
strategy = "exec"
config = { command = ["echo", "a@127.0.0.1"] }
connect = "none"
"#;
const REPLACES: &str = "plugins/basic.so replaces the strategy ";

#[test]
fn has_the_strategies_of_all_plugins_without_a_plugin_directory() {
    let directory = tempfile::tempdir().unwrap();
    let text = run(directory.path(), "strategies");
    for name in ["dns", "epmd", "exec", "gossip", "kubernetes", "postgres", "stdio"] {
        assert!(text.lines().any(|line| line.split_whitespace().nth(1) == Some(name)), "{name}\n{text}");
    }
    let output = command(directory.path(), "strategies --plugins missing").output().unwrap();
    assert_eq!(output.status.code(), Some(2), "a directory that the user names must exist");
}

#[test]
fn a_file_replaces_a_builtin_strategy_while_it_exists() {
    let directory = directory_with_plugin();
    let root = directory.path();
    let daemon = Process::start(&mut command(root, "run --config cluster.toml --listen unix:api"));
    assert!(daemon.wait_line(REPLACES).contains("of the built-in strategy-basic"));
    daemon.wait_line("cluster-host started");
    let uses_file = || {
        run(root, "wait --members 1 --api unix:api");
        run(root, "topologies --json --api unix:api").contains("plugins/basic.so")
    };
    let reload = || run(root, "reload --api unix:api");
    assert!(uses_file());
    reload();

    fs::rename(root.join("plugins/basic.so"), root.join("basic.so")).unwrap();
    reload();
    assert!(!uses_file());

    fs::rename(root.join("basic.so"), root.join("plugins/basic.so")).unwrap();
    reload();
    assert!(uses_file());
}

#[test]
fn a_rejected_file_is_a_warning_of_check() {
    let directory = directory_with_plugin();
    fs::write(directory.path().join("plugins/basic.so"), "").unwrap();
    let output = command(directory.path(), "check --config cluster.toml").output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    let warning = "plugins/basic.so: empty, so it isn't used; copy or build it again";
    assert!(output.status.success() && text.contains(warning), "{text}");
}

/// Returns a directory with a configuration, and with the file of a plugin that is also built in.
fn directory_with_plugin() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let (plugins, file) = (directory.path().join("plugins"), directory.path().join("plugins/basic.so"));
    fs::write(directory.path().join("cluster.toml"), CONFIG).unwrap();
    fs::create_dir(&plugins).unwrap();
    let built = env::current_exe().unwrap().with_file_name(format!("libstrategy_basic{DLL_SUFFIX}"));
    fs::copy(built, &file).unwrap();
    for (path, mode) in [(directory.path(), 0o755), (&plugins, 0o755), (&file, 0o644)] {
        fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    }
    directory
}

fn command(directory: &Path, arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cluster-host"));
    command.args(arguments.split(' ')).current_dir(directory).env_remove("CLUSTER_HOST_PLUGINS");
    command
}

/// Returns the output of a command that must succeed.
#[track_caller]
fn run(directory: &Path, arguments: &str) -> String {
    let output = command(directory, arguments).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}
