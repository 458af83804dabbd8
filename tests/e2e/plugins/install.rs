//! `plugins install`, `rollback` and `remove`. `authoring/release.rs` goes the complete way with a running cluster.

use std::{
    collections::BTreeMap,
    fs::{self, Permissions},
    io::{Read as _, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
};

use cluster_plugin::ContentHash;
use cluster_sdk::abi::handshake::TARGET;
use serde_json::Value;
use tempfile::TempDir;
use test_support::{
    Process,
    server::{Reply, Server},
    tied,
};

use crate::harness::{
    c_plugin,
    host::{EPMD, Plugins, list_shipped, outcome, private_directory},
    lab, recipe,
};

const PROGRAM: &str = env!("CARGO_BIN_EXE_cluster-host");
const LOCK: &str = "lock = 'plugins.lock'";

/// A directory with `cluster.toml`, and the versions `one.so` and `two.so` of a plugin.
struct Machine(TempDir);

impl Machine {
    fn new(section: &str) -> Self {
        let (machine, built) = (Self(private_directory()), Plugins::with(&[]));
        c_plugin::build(&built, &[]);
        let (_, plugin) =
            files(built.path()).into_iter().find(|(path, _)| path.extension().unwrap() == "so").unwrap();
        for version in ["one", "two"] {
            machine.write(&format!("{version}.so"), [&plugin, version.as_bytes()].concat());
        }
        machine.write("plugins.lock", "format = 1");
        machine.configure(section);
        machine
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.path(name)).unwrap()
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.path(name), content).unwrap();
        fs::set_permissions(self.path(name), Permissions::from_mode(0o644)).unwrap();
    }

    fn configure(&self, section: &str) {
        self.write("cluster.toml", format!("{}\n[plugins]\n{section}", c_plugin::config("/dev/null")));
    }

    /// Runs lines of a shell. Returns the exit code, and the errors without the progress.
    fn shell(&self, script: &str) -> (Option<i32>, String) {
        let mut command = Command::new("sh");
        command
            .args(["-ec", &script.replace("cluster-host ", &format!("'{PROGRAM}' "))])
            .current_dir(self.0.path());
        command.env("HOME", self.0.path()).env("CLUSTER_HOST_API", "unix:none").env("NO_PROXY", "127.0.0.1");
        let (code, _, errors) = outcome(&command.output().unwrap());
        let lines = errors.lines().filter(|line| {
            !line.starts_with("downloading") && !line.starts_with("configuration:") && !line.ends_with("KiB")
        });
        (code, Vec::from_iter(lines).join("\n"))
    }

    /// Runs a command of `plugins`. Afterwards, the daemon must accept this version.
    #[track_caller]
    fn check_installs(&self, command: &str, version: &str) {
        let (code, errors) = self
            .shell(&format!("cluster-host plugins {command}; cluster-host check --config cluster.toml >&2"));
        assert_eq!(code, Some(0), "{errors}");
        assert!(self.read("plugins/libstrategy_c.so").ends_with(version.as_bytes()));
    }

    /// Runs a command of `plugins`, which must change nothing. Returns its error.
    #[track_caller]
    fn check_refuses(&self, command: &str, expected: &str) -> String {
        let before = files(self.0.path());
        let (code, errors) = self.shell(&format!("cluster-host plugins {command}"));
        assert!(
            code == Some(1) && errors.contains(expected) && errors.matches("cluster-host:").count() == 1,
            "{errors}"
        );
        assert!(files(self.0.path()) == before, "{command}");
        errors
    }
}

fn files(path: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| files(&entry.unwrap().path())).collect(),
        Err(_file) => [(path.to_owned(), fs::read(path).unwrap())].into(),
    }
}

fn serve(bytes: Vec<u8>) -> Server {
    Server::http(move |_| Reply::ok(bytes.clone()))
}

#[test]
fn installs_upgrades_rolls_back_and_removes_with_or_without_a_lock_file() {
    for section in ["", LOCK] {
        let machine = Machine::new(section);
        machine.check_installs("install one.so", "one");
        machine.check_refuses("rollback strategy-c", "has no previous version");
        machine.check_installs("install two.so --plugins ./plugins", "two");
        machine.check_installs("install two.so", "two");
        machine.check_installs("rollback strategy-c", "one");
        // This is the state after an interruption before the last rename.
        machine.shell("cd plugins; mv libstrategy_c.so.previous libstrategy_c.so.replaced");
        machine.shell("ln -s ../cluster.toml plugins/libstrategy_c.so.previous.minisig");
        machine.check_installs("rollback strategy-c", "two");
        assert!(!machine.path("plugins/libstrategy_c.so.minisig").exists(), "a link is not followed");
        machine.check_refuses("remove strategy-c", "topology hall would lose the strategy");
        machine.write("cluster.toml", "node.name = '${ONLY_THE_DAEMON_HAS_THIS}'");
        assert_eq!(machine.shell("cluster-host plugins remove strategy-c"), (Some(0), String::new()));
        assert!(files(&machine.path("plugins")).is_empty());
    }
}

#[test]
fn a_bad_source_gives_one_error_and_changes_nothing() {
    let machine = Machine::new(LOCK);
    machine.check_installs("install one.so", "one");
    let hash = ContentHash::of_bytes(&machine.read("two.so"));
    let [truncated, endless] =
        [("content-length: 99999\r\n", 1), ("", usize::MAX)].map(|(header, chunks)| {
            Server::raw(move |mut stream| {
                let _request = stream.read(&mut [0; 1024])?;
                write!(stream, "HTTP/1.1 200 OK\r\n{header}\r\n")?;
                (0..chunks).try_for_each(|_| stream.write_all(&[0; 16_384]))
            })
        });
    let (other, missing) = (serve(machine.read("one.so")), Server::http(|_| Reply::new(404, "")));
    machine.check_refuses(&format!("install {}", other.url("/a.so")), "pass --sha256 or --key");
    for (server, error) in [
        (other, "has the SHA-256"),
        (missing, "404"),
        (truncated, "cannot download"),
        (endless, "has more than"),
    ] {
        machine.check_refuses(&format!("install {} --sha256 {hash}", server.url("/a.so")), error);
    }
    for (target, file, error) in [
        (TARGET, "../two.so", "not a plain file name"),
        (TARGET, "plugins/two.so", "not a plain file name"),
        (TARGET, "one.so", "has the SHA-256"),
        ("another-target", "two.so", "has no file for"),
    ] {
        machine.write("release.toml", format!("targets.{target} = {{ file = '{file}', sha256 = '{hash}' }}"));
        machine.check_refuses("install release.toml", error);
    }
    machine.write("half.so", &machine.read("two.so")[..4_000]);
    machine.check_refuses("install half.so", "cannot use half.so");
    machine.configure(&format!("sha256 = ['{}']", ContentHash::of_bytes(&machine.read("one.so"))));
    machine.check_refuses("install two.so", &format!("add \"{hash}\" to `sha256`"));
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn a_full_disk_changes_nothing() {
    lab::run(0, |_| {
        let machine = Machine::new(LOCK);
        assert_eq!(
            machine.shell("mkdir plugins; mount -t tmpfs -o size=1m,mode=755 tmpfs plugins").0,
            Some(0)
        );
        machine.check_installs("install one.so", "one");
        assert!(fs::write(machine.path("plugins/filler"), vec![0; 1 << 20]).is_err());
        machine.check_refuses("install two.so", "free some space");
        machine.shell("umount plugins");
    });
}

#[test]
#[ignore = "needs minisign"]
fn a_key_verifies_a_release_and_the_printed_steps_approve_it_in_a_signed_lock_file() {
    let machine = Machine::new("");
    assert_eq!(
        machine.shell("mkdir .minisign; minisign -G -W -p key; minisign -S -m one.so two.so").0,
        Some(0)
    );
    let key = String::from_utf8(machine.read("key")).unwrap().lines().nth(1).unwrap().to_owned();
    let other = "RWQf6LRCGA9i53mlYecO4IzT51TGPpvWucNSCh1CBM0QTaLn73Y7GFO3";
    machine.check_refuses(&format!("install one.so --key {other}"), "no valid signature");
    machine.configure(&format!("trusted_keys = ['{other}']"));
    machine.check_refuses(&format!("install one.so --key {key}"), "add the key of its author");
    machine.configure(&format!("trusted_keys = ['{key}']"));
    machine.check_installs(&format!("install one.so --key {key}"), "one");
    machine.check_installs("install two.so", "two");
    // This is the state after an interruption between the two renames.
    machine.write("plugins/libstrategy_c.so", machine.read("one.so"));
    machine.write("plugins/libstrategy_c.so.pending.minisig", machine.read("one.so.minisig"));
    machine.check_installs("list", "one");
    machine.check_installs("install two.so", "two");
    machine.check_installs("rollback strategy-c", "one");

    assert_eq!(machine.shell("cluster-host plugins lock; minisign -S -m plugins.lock").0, Some(0));
    machine.configure(&format!("{LOCK}\ntrusted_keys = ['{key}']"));
    let error = machine.check_refuses("install two.so", "the signed lock file");
    assert_eq!(machine.shell(error.split_once('\n').unwrap().1).0, Some(0), "{error}");
    machine.check_installs("install two.so", "two");
}

/// The commands of both containers run as printed, with the modes of a default `emptyDir`.
#[test]
fn the_recipe_with_an_init_container_adds_a_plugin_to_the_shipped_ones() {
    list_shipped();
    let (machine, shipped) = (Machine::new(""), Plugins::with(&[EPMD]));
    let (server, hash) =
        (serve(machine.read("one.so")), ContentHash::of_bytes(&machine.read("one.so")).to_string());
    machine.configure(&format!(
        "sha256 = ['{hash}']\n[topologies.list]\nstrategy = 'epmd'\nconnect = 'none'\nconfig.hosts = ['a@h']"
    ));
    assert_eq!(machine.shell("mkdir -m 2777 volume").0, Some(0));
    let pod: Value = serde_saphyr::from_str(&recipe::blocks("../plugins/plugins.md", "yaml")[0]).unwrap();
    let arguments = |list: &Value| {
        Vec::from_iter(list.as_array().unwrap().iter().map(|word| match word.as_str().unwrap() {
            "/plugins" => "volume".to_owned(),
            "/usr/lib/cluster-host/plugins" => shipped.path().display().to_string(),
            "HASH" => hash.clone(),
            url if url.starts_with("https:") => server.url("/a.so"),
            word => word.replace("/etc/cluster-host/", "").replace("/usr/bin/", ""),
        }))
    };
    for _restart_of_the_pod in 0..2 {
        assert_eq!(
            machine.shell(&arguments(&pod["initContainers"][0]["command"]).join(" ")),
            (Some(0), String::new())
        );
    }
    let mut daemon = tied(PROGRAM);
    daemon
        .args(["run", "--config", "cluster.toml", "--listen", "unix:api"])
        .env("STATE_DIRECTORY", machine.0.path());
    let daemon = Process::start(
        daemon.args(arguments(&pod["initContainers"][1]["args"])).current_dir(machine.0.path()),
    );
    daemon.wait_line("topology healthy topology=hall");
    daemon.wait_line("topology healthy topology=list");
    let (_, error) = machine
        .shell(&format!("cluster-host plugins remove strategy-epmd --plugins {}", shipped.path().display()));
    assert!(error.contains("belongs to cluster-host"), "{error}");
}

#[test]
fn a_missing_library_is_named_even_if_the_shell_of_the_author_finds_it() {
    let machine = Machine::new("");
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
    let build = format!(
        "cc -shared -xc /dev/null -o libextra.so
        cc -shared -fPIC -pthread -I '{root}/cluster-sdk/include' '{root}'/examples/strategy-c/*.c -L. -Wl,--no-as-needed -lextra -o needy.so"
    );
    assert_eq!(machine.shell(&build).0, Some(0));
    for (command, expected) in [
        ("cluster-host plugins inspect needy.so", "needs     libextra.so"),
        ("LD_LIBRARY_PATH=. cluster-host plugins test needy.so", "libextra.so: cannot open"),
        ("cluster-host plugins install needy.so", "needs libextra.so"),
        ("cluster-host check --config cluster.toml", "libextra.so: cannot open"),
    ] {
        let (_, text) = machine.shell(&format!("{command} >&2"));
        assert!(text.contains(expected), "{command}: {text}");
    }
    machine.check_installs("install one.so", "one");
    machine.check_refuses("install needy.so", "needs libextra.so");
}
