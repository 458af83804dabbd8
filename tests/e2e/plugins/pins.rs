//! `[plugins.NAME]` fixes which file a plugin is.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use cluster_loader::ContentHash;
use tempfile::TempDir;

use crate::harness::{
    c_plugin,
    host::{
        EPMD, FAULTY, GOSSIP, Host, Launch, Plugins, cluster_host, outcome, private_directory, with_version,
    },
    lan::Lan,
};

const ALICE: &str = "alice@127.0.0.1";
const BOB: &str = "bob@127.0.0.1";

/// A configuration, its plugin directory, and a directory for other files.
struct Fixture {
    scratch: TempDir,
    plugins: Plugins,
}

impl Fixture {
    fn with(files: &[&str]) -> Self {
        Self { scratch: private_directory(), plugins: Plugins::with(files) }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.scratch.path().join(name)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.plugins.path().join(name)
    }

    /// Writes a configuration with a topology that uses the plugin `FAULTY`.
    fn configure(&self, pins: &str) {
        let text = format!(
            "{pins}\n[topologies.t]\nstrategy = \"fixed\"\nconnect = \"none\"\nconfig = {{ nodes = [] }}\n"
        );
        fs::write(self.path("host.toml"), text).unwrap();
    }

    /// Runs a command with this configuration. Returns the exit code and the output, in which PLUGINS and DIR
    /// stand for the directories.
    fn run(&self, command: &[&str]) -> (Option<i32>, String) {
        let config = self.path("host.toml");
        let plugins = self.plugins.path();
        let options = ["--config", config.to_str().unwrap(), "--plugins", plugins.to_str().unwrap()];
        let (code, out, errors) = outcome(&cluster_host(&[command, &options].concat()));
        (
            code,
            (out + &errors)
                .replace(plugins.to_str().unwrap(), "PLUGINS")
                .replace(self.path("").to_str().unwrap(), "DIR/"),
        )
    }

    #[track_caller]
    fn check_good(&self) {
        let (code, out) = self.run(&["check"]);
        assert_eq!((code, out.as_str()), (Some(0), "ok: 1 topology, strategies: fixed\n"));
    }
}

fn pin(name: &str, file: &Path) -> String {
    format!("[plugins.{name}]\nsha256 = '{}'", ContentHash::of_bytes(&fs::read(file).unwrap()))
}

#[test]
fn the_table_that_inspect_prints_chooses_among_several_versions() {
    let fixture = Fixture::with(&[FAULTY]);
    let other = pin("machines", &c_plugin::build(&fixture.plugins, &[]));
    fixture.configure(&other);
    fixture.check_good();
    fs::write(fixture.file("next.so"), with_version(FAULTY, "9.9.9")).unwrap();
    assert!(fixture.run(&["check"]).1.contains("several plugins"));

    let (code, out, errors) =
        outcome(&cluster_host(&["plugins", "inspect", fixture.file(FAULTY).to_str().unwrap()]));
    assert_eq!((code, errors.as_str()), (Some(0), ""));
    let (details, table) = out.split_once("\n\n").unwrap();
    let fields: Vec<&str> = details.lines().map(|line| line.split(' ').next().unwrap()).collect();
    assert_eq!(fields, ["plugin", "exports", "target", "glibc", "needs", "built"], "{out}");

    fixture.configure(&format!("{other}\n{table}"));
    fixture.check_good();
    assert_eq!(fixture.run(&["plugins"]).1.matches("; pinned\n").count(), 2);
}

#[test]
fn the_printed_pin_covers_every_name_even_after_the_file_is_gone() {
    let fixture = Fixture::with(&[FAULTY]);
    let file = fixture.file(FAULTY);
    fixture.configure(&pin("breaks", &file));
    assert!(fixture.run(&["check"]).1.contains("add [plugins.fixed]"));

    let (_, out, _) = outcome(&cluster_host(&["plugins", "inspect", file.to_str().unwrap()]));
    let (_, tables) = out.split_once("\n\n").unwrap();
    fs::remove_file(file).unwrap();

    for name in ["fixed", "noisy"] {
        c_plugin::build(&fixture.plugins, &[("s:machines", &format!("s:{name}"))]);
        fs::write(fixture.path("host.toml"), format!("{tables}\n[topologies.t]\nstrategy = '{name}'"))
            .unwrap();
        let (code, out) = fixture.run(&["check"]);
        assert!(code == Some(0) && out.contains("is not installed"), "{out}");
    }
}

#[test]
fn a_misspelled_pin_fails_the_check_and_is_a_warning_of_the_daemon() {
    const WARNING: &str = r#"the pin "fixd" matches nothing"#;
    let fixture = Fixture::with(&[FAULTY]);
    fixture.configure(&format!("[plugins.fixd]\nsha256 = '{}'", ContentHash::of_bytes(b"another version")));

    let (code, out) = fixture.run(&["check"]);
    assert!(
        code == Some(1) && out.contains(WARNING) && out.contains("did you mean [plugins.fixed]?"),
        "{out}"
    );

    let config = fs::read_to_string(fixture.path("host.toml")).unwrap();
    let host = Host::start(Launch { config, plugins: fixture.plugins.path().into(), ..Launch::default() });
    host.wait_health("t", "running", &[]);
    host.wait_line(WARNING);
    assert!(outcome(&host.cli("status")).1.contains(WARNING));
}

/// The strategy sends heartbeats, so its members would time out if the daemon expected more of them.
#[test]
fn a_pin_that_arrives_before_its_plugin_stops_nothing_until_the_daemon_restarts() {
    let lan = Lan::with(Plugins::with(&[GOSSIP]));
    let plugins = Plugins::with(&[GOSSIP, EPMD]);
    let next = Plugins::with(&[GOSSIP]);
    fs::write(next.path().join(GOSSIP), with_version(GOSSIP, "9.9.9")).unwrap();

    let list = "[topologies.list]\nstrategy = 'epmd'\nconnect = 'none'\nconfig.hosts = ['listed@127.0.0.1']";
    let config = lan.config(ALICE, list);
    let mut alice =
        Host::start(Launch { config: config.clone(), plugins: plugins.path().into(), ..Launch::default() });
    let _bob = lan.start(BOB, "");
    alice.wait_up(&[ALICE, BOB, "listed@127.0.0.1"]);

    test_support::write_file(
        &alice.config_file(),
        &format!("{config}\n{}", pin("gossip", &next.path().join(GOSSIP))),
    );
    alice.wait_for("the warning", || {
        outcome(&alice.cli("status")).1.contains("would start without it").then_some(())
    });
    let carol = lan.start("carol@127.0.0.1", "");
    carol.wait_up(&[ALICE, BOB, "carol@127.0.0.1"]);
    let members = [ALICE, BOB, "carol@127.0.0.1", "listed@127.0.0.1"];
    alice.wait_up(&members);
    alice.wait_health("lan", "running", &[]);

    // A daemon that starts never loads a version that isn't pinned.
    alice.kill_once_saved();
    alice.restart_with_state();
    alice.wait_health("lan", "degraded", &["is not installed", "copy its file"]);
    alice.wait_topology("lan", "another attempt", |topology| topology["restarts"].as_u64() > Some(0));
    alice.wait_health("list", "running", &[]);
    alice.wait_up(&members);
    assert_eq!(alice.view().count("node_down") + alice.view().count("node_left"), 0);

    fs::rename(next.path().join(GOSSIP), plugins.path().join("deployed.so")).unwrap();
    alice.wait_topology("lan", "the new version", |it| {
        it["plugin_version"] == "9.9.9" && it["health"] == "running"
    });
    alice.check_members_match_events();
}

mod lab {
    use super::*;

    /// Pinned plugins are loaded even if the kernel forbids to execute memory files (`vm.memfd_noexec = 2`,
    /// set for a process namespace).
    #[test]
    #[ignore = "needs namespaces, root"]
    fn as_root_loads_plugins_if_memory_files_are_not_executable() {
        let fixture = Fixture::with(&[FAULTY]);
        fixture.configure(&pin("fixed", &fixture.file(FAULTY)));
        let script =
            r#"echo 2 >/proc/sys/vm/memfd_noexec; grep -x 2 /proc/sys/vm/memfd_noexec; exec "$0" "$@""#;
        let mut command = Command::new("unshare");
        command.args(["--user", "--map-root-user", "--pid", "--fork", "--mount-proc", "sh", "-ec", script]);
        command
            .args([env!("CARGO_BIN_EXE_cluster-host-bare"), "check", "--config"])
            .arg(fixture.path("host.toml"));
        command.arg("--plugins").arg(fixture.plugins.path());

        let (code, out, errors) = outcome(&command.output().unwrap());
        assert_eq!((code, out.as_str()), (Some(0), "2\nok: 1 topology, strategies: fixed\n"), "{errors}");
    }
}
