//! Plugin files: the commands `plugins` and `strategies`, and `[plugins]` in a running host.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt as _,
    path::Path,
};

use clap::Parser as _;
use cluster_loader::{ContentHash, PluginRegistry};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    cli::{plugins::PluginsArgs, strategies::StrategiesArgs},
    config::Config,
    host::Host,
};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Returns a directory with the file of `plugin-faulty`, which Cargo puts next to the test executable because
/// it is a dev-dependency.
fn plugin_directory() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    fs::set_permissions(directory.path(), Permissions::from_mode(0o755)).unwrap();
    let built = std::env::current_exe().unwrap().with_file_name("libplugin_faulty.so");
    write(&directory.path().join("good.so"), &fs::read(built).unwrap());
    directory
}

fn write(path: &Path, bytes: &[u8]) {
    fs::write(path, bytes).unwrap();
    fs::set_permissions(path, Permissions::from_mode(0o644)).unwrap();
}

#[derive(clap::Parser)]
struct Plugins {
    #[command(flatten)]
    args: PluginsArgs,
}

#[derive(clap::Parser)]
struct Strategies {
    #[command(flatten)]
    args: StrategiesArgs,
}

fn plugins(arguments: &[&str]) -> String {
    let mut out = Vec::new();
    let arguments = Plugins::parse_from([&["plugins"], arguments].concat());
    crate::cli::plugins::plugins(&arguments.args, &mut out).unwrap();
    String::from_utf8(out).unwrap()
}

fn strategies(arguments: &[&str]) -> String {
    let mut out = Vec::new();
    let arguments = Strategies::parse_from([&["strategies"], arguments].concat());
    crate::cli::strategies::strategies(&arguments.args, &mut out).unwrap();
    String::from_utf8(out).unwrap()
}

#[test]
fn plugins_lists_each_file_without_loading_it() {
    let directory = plugin_directory();
    write(&directory.path().join("bad.so"), b"text");
    let root = directory.path().to_str().unwrap();
    let list = plugins(&["--plugins", root]).replace(root, "DIR");
    let [builtin, bad, good] = *list.lines().collect::<Vec<_>>() else { panic!("{list}") };
    assert_eq!(builtin, format!("(built in): cluster-loader {VERSION}: connectors tcp, exec, stdio"));
    assert_eq!(
        bad,
        "DIR/bad.so: rejected: not a shared library: it starts with \"text\"; remove it from the plugin directory"
    );
    assert!(good.starts_with(&format!("DIR/good.so: plugin-faulty {VERSION}: strategies ")), "{good}");

    let json: Value = serde_json::from_str(&plugins(&["--json", "--plugins", root])).unwrap();
    let [builtin, bad, good] = json["plugins"].as_array().unwrap().as_slice() else { panic!("{json}") };
    assert_eq!((&builtin["file"], &builtin["connectors"][0]), (&Value::Null, &json!("tcp")));
    assert_eq!(bad["plugin"], Value::Null);
    assert_eq!(good["plugin"], "plugin-faulty");
    let maps = fs::read_to_string("/proc/self/maps").unwrap();
    assert!(!maps.contains(root));
}

#[test]
fn strategies_lists_names_and_describes_options() {
    let directory = plugin_directory();
    let root = directory.path().to_str().unwrap();
    let list = strategies(&["--plugins", root]);
    let tcp = ["connector", "tcp", "cluster-loader", VERSION, "(built", "in)"];
    assert!(list.lines().any(|line| line.split_whitespace().eq(tcp)), "{list}");
    assert!(list.lines().any(|line| line.starts_with("strategy ") && line.ends_with("/good.so")), "{list}");
    let tcp = strategies(&["--plugins", root, "tcp"]);
    assert!(
        tcp.starts_with(&format!("connector tcp, plugin cluster-loader {VERSION} (built in)\n")),
        "{tcp}"
    );
    for option in ["dead_after ", "port "] {
        assert!(tcp.lines().any(|line| line.starts_with(option)), "{tcp}");
    }
    let json: Value = serde_json::from_str(&strategies(&["--plugins", root, "tcp", "--json"])).unwrap();
    assert_eq!(json[0]["name"], "tcp");
}

#[test]
fn a_program_without_any_strategy_suggests_the_complete_one() {
    let arguments = Strategies::parse_from(["strategies", "--plugins", "/nonexistent"]);
    let error = crate::cli::strategies::strategies(&arguments.args, &mut Vec::new()).unwrap_err();
    assert!(error.to_string().contains(", or install cluster-host with Cargo, "), "{error}");
}

#[tokio::test]
async fn a_host_applies_the_pins_of_its_configuration() {
    let directory = plugin_directory();
    let file = directory.path().join("host.toml");
    let topology = "[topologies.t]\nstrategy = 'fixed'\nconnect = 'none'\nconfig = { nodes = [] }";
    write(&file, topology.as_bytes());
    let config = Config::load(&file, &|_| None).unwrap().config;
    let hash = ContentHash::of_bytes(&fs::read(directory.path().join("good.so")).unwrap());
    let host =
        Host::builder(config, PluginRegistry::scan(directory.path())).reload_from(&file).start().unwrap();

    // Neither pinning the running version nor a pin whose version is missing restarts the strategy.
    for (hash, warnings) in [(hash, 0), (ContentHash::of_bytes(b"another version"), 1)] {
        write(&file, format!("{topology}\n[plugins.fixed]\nsha256 = '{hash}'").as_bytes());
        let reloaded = host.handle().reload().await.unwrap();
        assert_eq!((reloaded.changes.restarted.len(), reloaded.warnings.len()), (0, warnings));
    }
    host.stop().await;
}
