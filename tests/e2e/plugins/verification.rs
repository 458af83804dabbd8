//! `[plugins]`: a lock file and signatures decide which plugin files are loaded. Each error suggests the
//! command that fixes it.

use std::{
    fs::{self, Permissions},
    os::unix::fs::{PermissionsExt as _, symlink},
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{
    host::{FAULTY, GOSSIP, Host, Launch, Plugins, built, cluster_host, outcome, private_directory},
    lan::Lan,
};

const VERSION: &str = env!("CARGO_PKG_VERSION");

const ALICE: &str = "alice@127.0.0.1";
const BOB: &str = "bob@127.0.0.1";

/// A configuration, its plugin directory, and a directory for other files such as the lock file.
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
    fn configure(&self, plugins: &str, options: &str) {
        let text = format!(
            "[plugins]\n{plugins}\n[topologies.t]\nstrategy = \"fixed\"\nconnect = \"none\"\nconfig = {{ nodes = []{options} }}\n"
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

    fn lock(&self, options: &[&str]) -> (Option<i32>, String) {
        self.run(&[&["plugins", "lock"], options].concat())
    }

    /// Returns the rows of `plugins --json` that have a file.
    fn listed(&self) -> Vec<Value> {
        let (code, out) = self.run(&["plugins", "--json"]);
        assert_eq!(code, Some(0), "{out}");
        let listing: Value = serde_json::from_str(&out).unwrap();
        let rows = listing["plugins"].as_array().unwrap();
        rows.iter().filter(|row| !row["file"].is_null()).cloned().collect()
    }

    /// Runs the command that an error suggests after "run ".
    #[track_caller]
    fn run_suggested_fix(&self, error: &str) {
        let (_, command) =
            error.split_once("run ").unwrap_or_else(|| panic!("no suggested command: {error}"));
        let command = command.trim().replace("PLUGINS", self.plugins.path().to_str().unwrap());
        let command = command.replace("DIR/", self.path("").to_str().unwrap());
        let programs = Path::new(env!("CARGO_BIN_EXE_cluster-host")).parent().unwrap();
        let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
        let home = self.path("home");
        let output =
            Command::new("sh").args(["-ec", &command]).env("PATH", path).env("HOME", home).output().unwrap();
        assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Locks the plugins, and starts a daemon with a topology `lan` that uses `GOSSIP`.
    fn start_locked(&self, lan: &Lan) -> Host {
        let lock = self.path("plugins.lock");
        let config = lan.config(ALICE, &format!("[plugins]\nlock = \"{}\"", lock.display()));
        fs::write(self.path("host.toml"), &config).unwrap();
        assert_eq!(self.lock(&[]).0, Some(0));
        Host::start(Launch { config, plugins: self.plugins.path().to_owned(), ..Launch::default() })
    }

    /// Checks that `check` and `run` fail for this reason, and returns the output of `check`.
    #[track_caller]
    fn check_refused(&self, reason: &str) -> String {
        let (code, out) = self.run(&["check"]);
        assert_eq!(code, Some(1), "{out}");
        assert!(out.contains(reason), "{reason}: {out}");
        let (code, host) = self.run(&["run", "--listen", "unix:/nowhere/to/listen"]);
        assert!(code == Some(2) && host.contains(reason), "`run` must fail for the same reason: {host}");
        out
    }

    #[track_caller]
    fn check_good(&self) {
        let (code, out) = self.run(&["check"]);
        assert_eq!((code, out.as_str()), (Some(0), "ok: 1 topology, strategies: fixed\n"));
    }
}

/// Replaces a plugin file with a copy whose handshake has another version.
fn replace(file: &Path, version: &str) {
    let mut bytes = fs::read(built(file.file_name().unwrap().to_str().unwrap())).unwrap();
    let (name, from) = (b"strategy-gossip\0", version_field());
    let at = bytes.windows(name.len()).position(|window| window == name).expect("a handshake");
    bytes[at + from..at + from + version.len()].copy_from_slice(version.as_bytes());
    let new = file.with_extension("new");
    fs::write(&new, bytes).unwrap();
    fs::set_permissions(&new, Permissions::from_mode(0o644)).unwrap();
    fs::rename(new, file).unwrap();
}

/// Returns the distance in bytes between the name and the version in a handshake.
fn version_field() -> usize {
    use cluster_sdk::abi::handshake::Handshake;
    std::mem::offset_of!(Handshake, version) - std::mem::offset_of!(Handshake, plugin)
}

/// If a plugin file or the lock file is refused, the error suggests a command, and after this command the
/// file is accepted.
#[test]
fn suggested_commands_fix_refused_files() {
    let fixture = Fixture::with(&[FAULTY]);
    let file = fixture.file(FAULTY);
    fixture.configure("lock = \"plugins.lock\"", "");
    fs::write(fixture.path("plugins.lock"), "format = 1\n").unwrap();
    fs::set_permissions(fixture.path("plugins.lock"), Permissions::from_mode(0o644)).unwrap();
    fixture.run_suggested_fix(
        &fixture.check_refused(": not approved yet: its content is not in the lock file; if you trust it, "),
    );
    fixture.check_good();

    fixture.configure("", "");
    fs::set_permissions(&file, Permissions::from_mode(0o664)).unwrap();
    fixture.run_suggested_fix(&fixture.check_refused(": group-writable (mode 0664); "));
    fixture.check_good();

    fs::rename(&file, fixture.path("real.so")).unwrap();
    symlink(fixture.path("real.so"), &file).unwrap();
    fixture.run_suggested_fix(&fixture.check_refused(": a symbolic link to DIR/real.so; "));
    fixture.check_good();

    fixture.configure("lock = \"plugins.lock\"", "");
    let mut bytes = fs::read(&file).unwrap();
    bytes.push(0);
    fs::write(&file, bytes).unwrap();
    fixture.run_suggested_fix(
        &fixture.check_refused(": not approved yet: its content is not in the lock file; "),
    );
    fixture.check_good();

    fs::set_permissions(fixture.path("plugins.lock"), Permissions::from_mode(0o666)).unwrap();
    fixture.run_suggested_fix(
        &fixture.check_refused("host.toml:2: plugins.lock: the lock file DIR/plugins.lock: world-writable "),
    );
    fixture.check_good();
}

/// The lock file has all plugins of the directory, and is always the same for the same files. It is written
/// only if all of them can be loaded. With `--add`, earlier entries stay.
#[test]
fn plugins_lock_writes_the_lock_file() {
    let fixture = Fixture::with(&[GOSSIP, FAULTY]);
    fixture.configure("lock = \"plugins.lock\"", "");
    // The configuration names a lock file that does not exist yet.
    let (code, out) = fixture.lock(&[]);
    assert_eq!(code, Some(0), "{out}");
    let lines: Vec<&str> = out.lines().collect();
    assert!(
        lines[0].starts_with(&format!("plugin-faulty {VERSION} "))
            && lines[1].starts_with(&format!("strategy-gossip {VERSION} ")),
        "{out}"
    );
    assert_eq!(lines[2..], ["DIR/plugins.lock is written"]);
    let first = fs::read_to_string(fixture.path("plugins.lock")).unwrap();
    assert_eq!(fixture.lock(&[]).1.lines().last(), Some("DIR/plugins.lock is up to date"));
    assert_eq!(fixture.lock(&["--add"]).1.lines().last(), Some("DIR/plugins.lock is up to date"));
    let parsed: toml::Table = first.parse().unwrap();
    let gossip = &parsed["plugin"][1];
    assert_eq!(
        gossip["exports"].as_array().unwrap(),
        &["strategy gossip".into(), "strategy authenticated_gossip".into()]
    );
    assert!(gossip["glibc"].as_str().unwrap().starts_with("2."), "{gossip}");
    assert!(gossip["target"].as_str().unwrap().contains("linux"), "{gossip}");
    fixture.check_good();
    let rows = fixture.listed();
    assert!(rows.iter().all(|row| row["trust"] == "locked"), "{rows:?}");
    assert_eq!(rows[1]["sha256"], gossip["sha256"].as_str().unwrap());
    let (_, text) = fixture.run(&["plugins"]);
    assert!(
        text.ends_with(&format!(
            "PLUGINS/{GOSSIP}: strategy-gossip {VERSION}: strategies gossip, authenticated_gossip; locked\n"
        )),
        "{text}"
    );

    replace(&fixture.file(GOSSIP), "99.99.99");
    fs::write(fixture.path("plugins.lock.minisig"), "of before").unwrap();
    let (_, out) = fixture.lock(&["--add"]);
    let lines: Vec<&str> = out.lines().collect();
    assert!(lines[1].starts_with("strategy-gossip 99.99.99 ") && !lines[1].ends_with(", of before"), "{out}");
    assert!(
        lines[2].starts_with(&format!("strategy-gossip {VERSION} ")) && lines[2].ends_with(", of before"),
        "{out}"
    );
    assert_eq!(lines[4], "the lock file needs a new signature; run minisign -S -m DIR/plugins.lock");
    for version in ["99.99.99", VERSION] {
        replace(&fixture.file(GOSSIP), version);
        assert_eq!(fixture.listed()[1]["trust"], "locked", "{version}");
    }
    assert_eq!(fixture.lock(&[]).0, Some(0));
    assert_eq!(fs::read_to_string(fixture.path("plugins.lock")).unwrap(), first);

    fs::write(fixture.file("text.so"), "text").unwrap();
    let (code, out) = fixture.lock(&[]);
    assert_eq!(code, Some(1), "{out}");
    assert!(out.contains("PLUGINS/text.so: not a shared library"), "{out}");
    for file in [GOSSIP, FAULTY, "text.so"] {
        fs::remove_file(fixture.file(file)).unwrap();
    }
    assert_eq!(fixture.lock(&[]), (Some(1), "cluster-host: there is no plugin file in PLUGINS\n".to_owned()));
    assert_eq!(
        fs::read_to_string(fixture.path("plugins.lock")).unwrap(),
        first,
        "the lock file must not change"
    );
}

/// With a configuration, `plugins inspect` also prints whether the plugin is trusted or why it is rejected.
#[test]
fn plugins_inspect_describes_a_plugin_file() {
    let fixture = Fixture::with(&[FAULTY]);
    let file = fixture.file(FAULTY);
    let inspect = |config: bool| {
        let config_file = fixture.path("host.toml");
        let options = if config { vec!["--config", config_file.to_str().unwrap()] } else { vec![] };
        outcome(&cluster_host(
            &[&["plugins", "inspect", file.to_str().unwrap()], options.as_slice()].concat(),
        ))
    };
    let (code, out, errors) = inspect(false);
    assert_eq!((code, errors.as_str()), (Some(0), ""));
    let fields: Vec<&str> = out.lines().map(|line| line.split(' ').next().unwrap()).collect();
    assert_eq!(fields, ["plugin", "exports", "target", "glibc", "needs", "built", "sha256"], "{out}");
    let lock = fixture.path("plugins.lock");
    fs::write(&lock, "format = 1\n").unwrap();
    fs::set_permissions(&lock, Permissions::from_mode(0o644)).unwrap();
    fixture.configure("lock = \"plugins.lock\"", "");
    let (code, out, _) = inspect(true);
    assert_eq!(code, Some(1));
    assert!(out.lines().last().unwrap().starts_with("rejected  not approved yet: "), "{out}");
    fixture.configure("", "");
    assert!(inspect(true).1.ends_with("\ntrust     unverified\n"));
    fs::set_permissions(&file, Permissions::from_mode(0o666)).unwrap();
    let (code, out, _) = inspect(true);
    assert!(code == Some(1) && out.contains("world-writable"), "{out}");
}

/// After an upgrade of the plugin file, but not of the lock file, the running daemon keeps the old version
/// and logs the command that approves the new one. That command makes the daemon use it, and no node is
/// disconnected.
#[test]
fn a_running_daemon_waits_for_the_lock() {
    let fixture = Fixture::with(&[GOSSIP]);
    let lan = Lan::with(Plugins::with(&[GOSSIP]));
    let alice = fixture.start_locked(&lan);
    let bob = lan.start(BOB, "");
    alice.wait_up(&[ALICE, BOB]);
    let logs = |text: &str| alice.wait_for(text, || alice.log().contains(text).then_some(()));
    replace(&fixture.file(GOSSIP), "9.9.9");
    logs("the current configuration stays in use");
    logs("not approved yet");
    let log = alice.log();
    fixture.run_suggested_fix(log.lines().find(|line| line.contains("not approved yet")).unwrap());
    logs("restarted lan");
    bob.wait_up(&[ALICE, BOB]);
    for host in [&alice, &bob] {
        let view = host.view();
        assert_eq!((view.count("node_down"), view.count("node_left")), (0, 0), "{view}");
        host.check_members_match_events();
    }
}

/// Without approval, the daemon does not start with a new plugin file. It prints the command that approves
/// the file.
#[test]
fn a_restarted_daemon_needs_the_lock() {
    let fixture = Fixture::with(&[GOSSIP]);
    let mut alice = fixture.start_locked(&Lan::new());
    alice.wait_up(&[ALICE]);
    alice.terminate();
    replace(&fixture.file(GOSSIP), "9.9.9");
    fixture.run_suggested_fix(
        &fixture.check_refused(": not approved yet: its content is not in the lock file; "),
    );
    alice.restart();
    alice.wait_up(&[ALICE]);
    assert_eq!(fixture.listed()[0]["version"], "9.9.9");
}

mod lab {
    use super::*;

    /// Pinned plugins are loaded even if the kernel forbids to execute memory files (`vm.memfd_noexec = 2`,
    /// set for a process namespace).
    #[test]
    #[ignore = "needs namespaces, root"]
    fn as_root_loads_plugins_if_memory_files_are_not_executable() {
        let fixture = Fixture::with(&[FAULTY]);
        fixture.configure("lock = \"plugins.lock\"", "");
        fixture.lock(&[]);
        let command = format!(
            "echo 2 >/proc/sys/vm/memfd_noexec; grep -x 2 /proc/sys/vm/memfd_noexec; exec '{}' check --config '{}' --plugins '{}'",
            env!("CARGO_BIN_EXE_cluster-host"),
            fixture.path("host.toml").display(),
            fixture.plugins.path().display()
        );
        let namespaces =
            ["--user", "--map-root-user", "--pid", "--fork", "--mount-proc", "sh", "-ec", &command];
        let (code, out, errors) = outcome(&Command::new("unshare").args(namespaces).output().unwrap());
        assert_eq!((code, out.as_str()), (Some(0), "2\nok: 1 topology, strategies: fixed\n"), "{errors}");
    }
}

/// A signed lock file for many machines. Their configuration has the public key.
mod minisign {
    use super::*;

    fn minisign(fixture: &Fixture, arguments: &[&str]) {
        let output = Command::new("minisign").args(arguments).env("HOME", fixture.path("home")).output();
        let output =
            output.unwrap_or_else(|error| panic!("minisign (package minisign) cannot be run: {error}"));
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// With `trusted_keys`, the lock file or each plugin needs a valid signature.
    #[test]
    #[ignore = "needs minisign"]
    fn requires_a_signed_lock_file_or_signed_plugins() {
        let fixture = Fixture::with(&[FAULTY]);
        fs::create_dir_all(fixture.path("home/.minisign")).unwrap();
        let public = fixture.path("public");
        minisign(&fixture, &["-G", "-W", "-p", public.to_str().unwrap()]);
        let public = fs::read_to_string(public).unwrap();
        let key = public.lines().nth(1).unwrap();
        fixture.configure(&format!("lock = \"plugins.lock\"\ntrusted_keys = [\"{key}\"]"), "");
        fixture.lock(&[]);
        fixture.run_suggested_fix(
            &fixture.check_refused("plugins.lock: the lock file DIR/plugins.lock: not signed: there is no "),
        );
        fixture.check_good();
        let row = &fixture.listed()[0];
        assert_eq!((&row["trust"], &row["signed_by"]), (&"locked".into(), &key.into()), "{row}");

        let mut text = fs::read_to_string(fixture.path("plugins.lock")).unwrap();
        text.push('\n');
        fs::write(fixture.path("plugins.lock"), text).unwrap();
        fixture.run_suggested_fix(&fixture.check_refused("changed after it was signed; "));
        fixture.check_good();

        // A signed plugin needs no lock file.
        fixture.configure(&format!("trusted_keys = [\"{key}\"]"), "");
        let error = fixture.check_refused(": not signed: there is no PLUGINS/libplugin_faulty.so.minisig; ");
        fixture.run_suggested_fix(&error);
        fixture.check_good();
        assert_eq!(fixture.listed()[0]["trust"], "signed");
    }
}
