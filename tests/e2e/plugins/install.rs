//! `plugins install`, `rollback` and `remove`. `authoring/release.rs` goes the complete way with a running cluster.

mod daemons;

use std::{
    collections::BTreeMap,
    fs::{self, Permissions},
    io::{Read as _, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
};

use cluster_loader::ContentHash;
use cluster_sdk::abi::handshake::TARGET;
use serde_json::Value;
use tempfile::TempDir;
use test_support::{
    Process,
    server::{Authority, Reply, Server},
    tied,
};

use crate::harness::{
    c_plugin,
    host::{EPMD, Plugins, built, copy, outcome, private_directory},
    lab, recipe,
};

const PROGRAM: &str = env!("CARGO_BIN_EXE_cluster-host");

/// A directory with `cluster.toml`, and the versions `one.so` and `two.so` of a plugin.
struct Machine(TempDir);

impl Machine {
    fn new() -> Self {
        let (machine, built) = (Self(private_directory()), Plugins::with(&[]));
        c_plugin::build(&built, &[]);
        let (_, plugin) =
            files(built.path()).into_iter().find(|(path, _)| path.extension().unwrap() == "so").unwrap();
        for version in ["one", "two"] {
            machine.write(&format!("{version}.so"), [&plugin, version.as_bytes()].concat());
        }
        machine.configure("");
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

    fn configure(&self, tables: &str) {
        self.write("cluster.toml", format!("{}\n{tables}", c_plugin::config("/dev/null")));
    }

    /// Builds another version of the plugin, with replacements in its source code.
    fn build(&self, name: &str, changes: &[(&str, &str)]) {
        let built = Plugins::with(&[]);
        self.write(name, fs::read(c_plugin::build(&built, changes)).unwrap());
    }

    fn hash(&self, name: &str) -> ContentHash {
        ContentHash::of_bytes(&self.read(name))
    }

    /// Writes `VERSION.toml`, the manifest of a release with `VERSION.so`.
    fn release(&self, version: &str) {
        let hash = self.hash(&format!("{version}.so"));
        let entry = format!("{{ file = '{version}.so', sha256 = '{hash}' }}");
        self.write(
            &format!("{version}.toml"),
            format!("targets.{TARGET} = {entry}\ntargets.another-target = {entry}"),
        );
    }

    /// Returns the hash of the file that a daemon with `cluster.toml` would load.
    fn selected(&self) -> String {
        let (_, listed) = self.shell("cluster-host plugins --json >&2");
        let listed: Value = serde_json::from_str(&listed).unwrap();
        let plugin = listed["plugins"].as_array().unwrap().iter().find(|it| it["trust"] == "pinned");
        plugin.map_or("none", |it| it["sha256"].as_str().unwrap()).to_owned()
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
            code == Some(1)
                && errors.contains(expected)
                && errors.matches("cluster-host:").count() == errors.matches("warning:").count() + 1,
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

/// Replacements after which the plugin requires the option `path` in place of `file`.
const NEEDS_PATH: [(&str, &str); 2] =
    [(r#"strstr(text, "\"file\"")"#, r#"strstr(text, "\"path\"")"#), ("0.1.0", "3.0.0")];

#[test]
fn installs_upgrades_rolls_back_and_removes() {
    let machine = Machine::new();
    machine.check_installs("install one.so", "one");
    machine.check_refuses("rollback strategy-c", "has no previous version");
    machine.check_installs("install two.so --plugins ./plugins", "two");
    machine.check_installs("install two.so", "two");
    machine.check_installs("rollback strategy-c", "one");

    machine.write("plugins/libstrategy_c.so", "damaged");
    machine.check_installs("rollback strategy-c", "two");

    machine.check_refuses("remove strategy-c", "topologies.hall.strategy: no plugin has the strategy");
    machine.configure("opts.deadline = '${ONLY_THE_DAEMON_HAS_THIS}'\n[node]\nname = '${AND_THIS}'");
    machine.check_refuses("remove strategy-c", "topologies.hall.strategy: no plugin has the strategy");

    machine.write("cluster.toml", "");
    assert_eq!(machine.shell("cluster-host plugins remove ''").0, Some(2));
    assert_eq!(machine.shell("cluster-host plugins remove strategy-c"), (Some(0), String::new()));
    assert!(files(&machine.path("plugins")).is_empty());
}

#[test]
fn the_name_in_the_config_file_means_the_plugin_with_its_links_and_copies() {
    let machine = Machine::new();
    machine.configure(&format!("[plugins.unrelated]\nsha256 = '{}'", "0".repeat(64)));
    machine.check_installs("install one.so", "one");
    machine.shell("ln -s libstrategy_c.so plugins/a_link.so");
    machine.write("plugins/a_copy.so", machine.read("one.so"));
    machine.check_installs("install two.so", "two");
    machine.check_installs("rollback machines", "one");

    machine.write("cluster.toml", "");
    machine.write("plugins/a_copy.so", machine.read("two.so"));
    machine.check_refuses("remove machines", "pass the name of one of these files");

    machine.write("plugins/a_copy.so", machine.read("one.so"));
    assert_eq!(machine.shell("cluster-host plugins remove machines"), (Some(0), String::new()));
    assert!(files(&machine.path("plugins")).is_empty());
}

#[test]
fn a_version_that_rejects_the_options_needs_the_future_config_file() {
    let machine = Machine::new();
    machine.build("three.so", &NEEDS_PATH);
    machine.check_installs("install one.so", "one");
    machine.check_refuses("install three.so", "cluster.toml:4: topologies.hall.config.file: is missing");
    machine.check_refuses("install three.so --config cluster.toml", "is missing");

    machine.write("next.toml", c_plugin::config("/dev/null").replace("file =", "path ="));
    let (code, errors) = machine.shell("cluster-host plugins install three.so --config next.toml");
    assert!(
        code == Some(0) && errors.contains("warning: cluster.toml doesn't work after this change"),
        "{errors}"
    );

    machine.shell("mv cluster.toml old.toml; mv next.toml cluster.toml");
    machine.check_refuses("rollback strategy-c", "is missing");
    assert_eq!(machine.shell("cluster-host plugins rollback strategy-c --config old.toml").0, Some(0));
}

#[test]
fn the_printed_table_pins_a_release_and_the_old_pin_rolls_back() {
    let machine = Machine::new();
    let root = machine.0.path().to_owned();
    let server = Server::http(move |request| {
        Reply::ok(fs::read(root.join(request.line.trim_start_matches("GET /"))).unwrap())
    });
    let install = |version: &str| {
        machine.release(version);
        let manifest = format!("{version}.toml");
        let url = server.url(&format!("/{manifest}"));
        let (_, out) = machine
            .shell(&format!("cluster-host plugins install {url} --sha256 {} >&2", machine.hash(&manifest)));
        out.split_once("\n\n").unwrap_or_else(|| panic!("{out}")).1.to_owned()
    };

    let first = install("one");
    assert!(first.starts_with("[plugins.machines]\nsource = \"http://"), "{first}");
    machine.configure(&first);
    let second = install("two");
    assert_eq!(machine.selected(), machine.hash("one.so").to_string(), "installing doesn't move the pin");
    let (_, listed) = machine.shell("cluster-host plugins list >&2");
    for table in [&first, &second] {
        assert!(
            listed.contains(table.lines().last().unwrap()),
            "each version is listed with its pin: {listed}"
        );
    }

    for (table, version) in [(&second, "two.so"), (&first, "one.so")] {
        machine.configure(table);
        assert_eq!(machine.selected(), machine.hash(version).to_string());
    }
    machine.check_refuses("rollback strategy-c", "restore the previous `sha256`");
    machine.check_refuses("remove strategy-c", "is not installed");

    // On another machine, the config file is all that's needed, and the second run downloads nothing.
    fs::remove_dir_all(machine.path("plugins")).unwrap();
    let before = server.requests().len();
    assert_eq!(
        machine.shell("cluster-host plugins install; cluster-host plugins install"),
        (Some(0), String::new())
    );
    assert_eq!(machine.selected(), machine.hash("one.so").to_string());
    assert_eq!(server.requests().len(), before + 2);
}

#[test]
fn a_pinned_version_that_rejects_the_options_is_not_installed() {
    let machine = Machine::new();
    machine.build("three.so", &NEEDS_PATH);
    let pin = format!("[plugins.machines]\nsha256 = '{}'", machine.hash("three.so"));

    machine.configure(&pin);
    machine.check_refuses(
        "install",
        "plugins.machines: the plugin is not installed; deploy its file, or set `source`",
    );
    machine.configure(&format!("{pin}\nsource = 'three.so'"));
    machine.check_refuses("install", "is missing");
}

#[test]
fn old_versions_are_deleted_unless_they_are_pinned() {
    let machine = Machine::new();
    fs::create_dir(machine.path("plugins")).unwrap();
    machine.shell("chmod 755 plugins");
    machine.write("plugins/by-hand.so", machine.read("one.so"));
    machine.configure(&format!("[plugins.machines]\nsha256 = '{}'", machine.hash("one.so")));

    for version in 0..12 {
        machine.write("next.so", [machine.read("one.so"), vec![version]].concat());
        assert_eq!(machine.shell("cluster-host plugins install next.so").0, Some(0));
    }
    assert_eq!(machine.selected(), machine.hash("one.so").to_string());
    assert_eq!(files(&machine.path("plugins")).len(), 8 + ["by-hand.so"].len());
}

/// The second address behaves as GitHub's documentation describes it for a private repository.
#[test]
fn a_token_fetches_a_private_release_and_stays_with_its_server() {
    for directory in ["/private", "/acme/desks/releases/download/v1"] {
        let machine = Machine::new();
        machine.release("one");
        let root = machine.0.path().to_owned();
        let storage = Server::http(move |request| {
            Reply::ok(fs::read(root.join(request.line.trim_start_matches("GET /"))).unwrap())
        });

        let storage_url = storage.url("/");
        let server = Server::http(move |request| {
            let redirect =
                |file: &str| Reply::new(302, "").header("location", &format!("{storage_url}{file}"));
            let header = |name: &str| request.headers.get(name).map(String::as_str);
            let wants_file = header("accept") == Some("application/octet-stream");
            match request
                .line
                .trim_start_matches("GET ")
                .trim_start_matches("/api/v3/repos/acme/desks/releases")
            {
                _ if header("authorization") != Some("Bearer hunter2") => Reply::new(401, ""),
                "/tags/v1" => Reply::ok(
                    r#"{ "assets": [{ "id": 7, "name": "one.so" }, { "id": 8, "name": "one.toml" }] }"#,
                ),
                "/assets/7" if wants_file => redirect("one.so"),
                "/assets/8" if wants_file => redirect("one.toml"),
                path => path.strip_prefix("/private/").map_or_else(|| Reply::new(404, ""), redirect),
            }
        });

        let source = server.url(&format!("{directory}/one.toml"));
        let table =
            format!("[plugins.machines]\nsource = '{source}'\nsha256 = '{}'", machine.hash("one.toml"));
        machine.configure(&table);
        machine.check_refuses("install", "401 Unauthorized; set `source` and a valid `token`");

        machine.configure(&format!("{table}\ntoken = {{ env = 'TOKEN' }}"));
        machine.check_refuses("install", "TOKEN");
        assert_eq!(machine.shell("TOKEN=hunter2 cluster-host plugins install"), (Some(0), String::new()));
        assert_eq!(machine.selected(), machine.hash("one.so").to_string());
        assert!(storage.requests().iter().all(|request| !request.headers.contains_key("authorization")));
    }
}

#[test]
fn an_unknown_ca_and_a_dead_proxy_have_their_own_advice() {
    let machine = Machine::new();
    let authority = Authority::generate();
    let bytes = machine.read("one.so");
    let server = Server::https(authority.server("127.0.0.1"), move |_| Reply::ok(bytes.clone()));
    let install =
        format!("cluster-host plugins install {} --sha256 {}", server.url("/a.so"), machine.hash("one.so"));
    machine.write("other.pem", Authority::generate().pem());
    machine.write("ca.pem", authority.pem());

    for (variables, advice) in [
        ("SSL_CERT_FILE=other.pem", "name its file in SSL_CERT_FILE"),
        (
            "SSL_CERT_FILE=ca.pem NO_PROXY= no_proxy= HTTPS_PROXY=http://127.0.0.1:1",
            "check the proxy in HTTPS_PROXY",
        ),
    ] {
        let (code, errors) = machine.shell(&format!("{variables} {install}"));
        assert!(code == Some(1) && errors.contains(advice), "{errors}");
    }
    assert_eq!(machine.shell(&format!("SSL_CERT_FILE=ca.pem {install}")), (Some(0), String::new()));
}

#[test]
fn a_plugin_keeps_a_name_that_we_ship_later_but_cannot_newly_take_one() {
    let machine = Machine::new();
    let as_epmd = [("s:machines", "s:epmd"), (r#"\"machines\""#, r#"\"epmd\""#)];
    machine.build("theirs.so", &as_epmd);
    machine.write("next.so", [machine.read("theirs.so"), b"next".to_vec()].concat());
    machine.write("cluster.toml", c_plugin::config("/dev/null").replace("machines", "epmd"));
    assert_eq!(machine.shell("cluster-host plugins install theirs.so").0, Some(0));

    // This is the release that ships the name.
    copy(&built(EPMD), &machine.path("plugins").join(EPMD));
    let (code, errors) = machine.shell("cluster-host check --config cluster.toml");
    assert!(
        code == Some(0) && errors.contains("libstrategy_c.so replaces the strategy epmd of plugins/"),
        "{errors}"
    );
    machine.check_installs("install next.so", "next");

    machine.write("cluster.toml", "");
    assert_eq!(machine.shell("cluster-host plugins remove epmd").0, Some(0));
    machine.check_refuses("install theirs.so", "already has the strategy epmd");
    machine.write("cluster.toml", format!("[plugins.epmd]\nsha256 = '{}'", machine.hash("theirs.so")));
    assert_eq!(machine.shell("cluster-host plugins install theirs.so").0, Some(0));
    assert!(
        machine.shell("cluster-host plugins new epmd").1.contains("warning: cluster-host already has epmd")
    );
}

#[test]
fn a_bad_source_gives_one_error_and_changes_nothing() {
    let machine = Machine::new();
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
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn a_full_disk_changes_nothing() {
    lab::run(0, |_| {
        let machine = Machine::new();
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
fn a_key_verifies_a_release() {
    let machine = Machine::new();
    assert_eq!(
        machine.shell("mkdir .minisign; minisign -G -W -p key; minisign -S -m one.so two.so").0,
        Some(0)
    );
    let key = String::from_utf8(machine.read("key")).unwrap().lines().nth(1).unwrap().to_owned();
    let other = "RWQf6LRCGA9i53mlYecO4IzT51TGPpvWucNSCh1CBM0QTaLn73Y7GFO3";
    machine.check_refuses(&format!("install one.so --key {other}"), "no valid signature");
    machine.check_installs(&format!("install one.so --key {key}"), "one");

    machine.write("two.so.minisig", machine.read("one.so.minisig"));
    machine.check_refuses(&format!("install two.so --key {key}"), "no valid signature");
}

/// The commands of both containers run as printed, with the modes of a default `emptyDir`.
#[test]
fn the_recipe_with_an_init_container_adds_a_plugin_to_the_shipped_ones() {
    let (machine, shipped) = (Machine::new(), Plugins::with(&[EPMD]));
    let (server, hash) =
        (serve(machine.read("one.so")), ContentHash::of_bytes(&machine.read("one.so")).to_string());
    machine.configure(&format!(
        "[plugins.machines]\nsource = '{}'\nsha256 = '{hash}'\n\
         [topologies.list]\nstrategy = 'epmd'\nconnect = 'none'\nconfig.hosts = ['a@h']",
        server.url("/a.so")
    ));
    assert_eq!(machine.shell("mkdir -m 2777 volume").0, Some(0));
    let pod: Value = serde_saphyr::from_str(&recipe::blocks("../plugins/plugins.md", "yaml")[0]).unwrap();
    let arguments = |list: &Value| {
        Vec::from_iter(list.as_array().unwrap().iter().map(|word| match word.as_str().unwrap() {
            "/plugins" => "volume".to_owned(),
            "/usr/lib/cluster-host/plugins" => shipped.path().display().to_string(),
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
}

#[test]
fn a_missing_library_is_named_even_if_the_shell_of_the_author_finds_it() {
    let machine = Machine::new();
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
    let build = format!(
        "cc -shared -xc /dev/null -o libextra.so
        cc -shared -fPIC -pthread -I '{root}/crates/cluster-sdk/include' '{root}'/examples/strategy-c/*.c -L. -Wl,--no-as-needed -lextra -o needy.so"
    );
    assert_eq!(machine.shell(&build).0, Some(0));
    for (command, expected) in [
        ("cluster-host plugins inspect needy.so", "needs     libextra.so"),
        ("LD_LIBRARY_PATH=. cluster-host plugins test needy.so", "libextra.so: cannot open"),
        ("cluster-host plugins install needy.so", "libextra.so: cannot open"),
    ] {
        let (_, text) = machine.shell(&format!("{command} >&2"));
        assert!(text.contains(expected), "{command}: {text}");
    }
    machine.check_installs("install one.so", "one");
    machine.check_refuses("install needy.so", "libextra.so: cannot open");
}
