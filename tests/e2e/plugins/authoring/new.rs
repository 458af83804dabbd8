//! Crates of `plugins new` build without warnings, pass their tests, and work in a daemon.

use std::{
    fs,
    io::Write,
    net::TcpListener,
    path::{Path, PathBuf},
};

use serde_json::Value;
use tempfile::TempDir;

use super::{command, host, run};
use crate::harness::host::{FAULTY, Host, Launch, Plugins, copy, outcome, private_directory};

/// Compiler of the Debian package `rustc-web`. The daemon is built with another one.
const DEBIAN_RUSTC: &str = "/usr/bin/rustc";

/// New crate that is tested and built, and a plugin directory with its plugin.
struct Crate {
    directory: TempDir,
    path: PathBuf,
    plugins: Plugins,
}

impl Crate {
    fn new(arguments: &[&str], crate_name: &str) -> Self {
        let directory = private_directory();
        let printed = run(directory.path(), "cluster-host", &[&["plugins", "new"], arguments].concat());
        let path = directory.path().join(crate_name);
        assert!(printed.contains(&format!("cd {crate_name} && cargo test && cargo build\n")), "{printed}");
        run(&path, "cargo", &["test"]);
        run(&path, "cargo", &["clippy", "--all-targets", "--", "--deny", "warnings"]);
        run(&path, "cargo", &["fmt", "--check"]);
        let (code, _, errors) = outcome(&command(&path, "cargo").arg("build").output().unwrap());
        assert!(code == Some(0) && !errors.contains("warning"), "{errors}");
        let test = printed.lines().find(|line| line.contains("plugins test")).unwrap();
        let registry = TcpListener::bind("127.0.0.1:0").unwrap();
        let test = test.replace("127.0.0.1:7000", &registry.local_addr().unwrap().to_string());
        // The watching strategy needs a source, which lists no node.
        std::thread::spawn(move || {
            let streams = registry.incoming().map_while(Result::ok);
            streams.filter(|mut stream| Write::write_all(&mut stream, b"=\n").is_ok()).collect::<Vec<_>>()
        });
        run(&path, "sh", &["-c", &test]);
        let name = path.file_name().unwrap().to_str().unwrap();
        let file = format!("lib{}.so", name.replace('-', "_"));
        let plugins = Plugins::with(&[FAULTY]);
        copy(&path.join("target/debug").join(&file), &plugins.path().join(&file));
        Self { directory, path, plugins }
    }

    fn host(&self, arguments: &[&str]) -> (Option<i32>, String, String) {
        let plugins = ["--plugins", self.plugins.path().to_str().unwrap()];
        outcome(&host(self.directory.path(), &[arguments, &plugins].concat()))
    }

    /// Returns the JSON output of `discover`.
    fn discover(&self, name: &str, config: &str) -> Value {
        let (code, out, errors) = self.host(&["discover", name, "--json", "--config", config]);
        assert_eq!(code, Some(0), "{errors}");
        serde_json::from_str(&out).unwrap()
    }
}

/// The daemon runs with the `cluster.toml` of the new crate.
#[test]
#[ignore = "make test-long"]
fn long_a_new_polling_strategy_finds_nodes() {
    let new = Crate::new(&["pods"], "strategy-pods");
    let view = new.discover("pods", r#"{ host = "127.0.0.1", name = "web@{ip}" }"#);
    assert_eq!(
        (&view["completeness"], &view["nodes"][0]["name"]),
        (&"complete".into(), &"web@127.0.0.1".into())
    );

    let config = fs::read_to_string(new.path.join("cluster.toml")).unwrap();
    let plugins = new.plugins.path().to_owned();
    let host = Host::start(Launch { config, plugins, ..Launch::default() });
    host.wait("app@127.0.0.1 to be up", |view| view.up().contains("app@127.0.0.1"));
}

/// The strategy of the template reports an error if its registry sends an invalid line.
#[test]
#[ignore = "make test-long"]
fn long_a_new_watching_strategy_finds_nodes() {
    let new = Crate::new(&["--watch", "row-s", "--path", "deep/strategy-row-s"], "deep/strategy-row-s");
    let registry = TcpListener::bind("127.0.0.1:0").unwrap();
    let config = format!(r#"{{"registry": "{}"}}"#, registry.local_addr().unwrap());
    let registry = std::thread::spawn(move || {
        ["+ b@h\n+ a@h\n=\n", "hello\n"].map(|lines| {
            let mut stream = registry.accept().unwrap().0;
            stream.write_all(lines.as_bytes()).unwrap();
            stream
        })
    });
    let view = new.discover("row-s", &config);
    let names: Vec<_> = view["nodes"].as_array().unwrap().iter().map(|node| &node["name"]).collect();
    assert_eq!(names, ["a@h", "b@h"]);
    let (code, out, errors) = new.host(&["discover", "row-s", "--config", &config]);
    assert_eq!((code, out.as_str()), (Some(1), ""));
    assert!(
        errors.contains("the strategy failed: registry") && errors.contains("sent \"hello\""),
        "{errors}"
    );
    drop(registry.join().unwrap());
}

/// A daemon with the `cluster.toml` of the new crate announces its node, and another daemon finds it.
#[test]
#[ignore = "make test-long"]
fn long_a_new_registry_strategy_finds_nodes() {
    let new = Crate::new(&["--registry", "store"], "strategy-store");
    let config = fs::read_to_string(new.path.join("cluster.toml")).unwrap();
    let config = config.replace("/tmp", new.directory.path().to_str().unwrap());
    let start = |name| {
        let (config, plugins) = (config.replace("one@", name), new.plugins.path().to_owned());
        Host::start(Launch { config, plugins, ..Launch::default() })
    };
    for host in &[start("one@"), start("two@")] {
        host.wait_up(&["one@127.0.0.1", "two@127.0.0.1"]);
    }
}

#[test]
#[ignore = "make test-long"]
fn long_a_new_connector_connects_nodes() {
    let new = Crate::new(&["--connector", "tunnel"], "connector-tunnel");
    let (code, described, _) = new.host(&["strategies", "tunnel"]);
    assert!(code == Some(0) && described.contains("TCP connections that stay open."), "{described}");
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let config = format!(
        "[topologies.t]\nstrategy = \"fixed\"\nconfig = {{ nodes = [\"app@127.0.0.1\"] }}\nconnect = {{ tunnel = {{ port = {port} }} }}\n"
    );
    let plugins = new.plugins.path().to_owned();
    let host = Host::start(Launch { config, plugins, ..Launch::default() });
    let connection = listener.accept().unwrap();
    host.wait("app@127.0.0.1 to be up", |view| view.up().contains("app@127.0.0.1"));
    drop((listener, connection));
    host.wait("the end of the connection", |view| !view.up().contains("app@127.0.0.1"));
}

/// Plugins of two Rust compilers run in the process of the same daemon.
#[test]
#[ignore = "make test-long"]
fn long_a_plugin_of_another_compiler_works() {
    let directory = private_directory();
    run(directory.path(), "cluster-host", &["plugins", "new", "rows"]);
    let path = directory.path().join("strategy-rows");
    let built = command(&path, "cargo").arg("build").env("RUSTC", DEBIAN_RUSTC).output().unwrap();
    assert!(built.status.success(), "{DEBIAN_RUSTC} (package rustc-web): {built:?}");
    let plugins = Plugins::with(&[FAULTY]);
    copy(&path.join("target/debug/libstrategy_rows.so"), &plugins.path().join("libstrategy_rows.so"));
    let listing = ["plugins", "--json", "--plugins", plugins.path().to_str().unwrap()];
    let listing: Value = serde_json::from_str(&run(directory.path(), "cluster-host", &listing)).unwrap();
    let mut rows = listing["plugins"].as_array().unwrap().iter();
    let row = rows.find(|row| row["plugin"] == "strategy-rows").unwrap_or_else(|| panic!("{listing}"));
    let debian = run(&path, DEBIAN_RUSTC, &["--version"]);
    assert!(debian.contains(row["rustc"].as_str().unwrap()), "built by {debian}: {row}");
    let config = "
[topologies.ours]
strategy = \"fixed\"
config = { nodes = [\"a@127.0.0.1\"] }
connect = \"none\"
opts = { isolation = \"in-process\" }
[topologies.theirs]
strategy = \"rows\"
config = { host = \"127.0.0.1\", name = \"b@{ip}\" }
connect = \"none\"
opts = { isolation = \"in-process\" }
";
    let plugins = plugins.path().to_owned();
    let host = Host::start(Launch { config: config.to_owned(), plugins, ..Launch::default() });
    host.wait_up(&["a@127.0.0.1", "b@127.0.0.1"]);
}

/// The checkout is in a directory whose name has the placeholders of the templates in it, and a space.
#[test]
#[ignore = "make test-long"]
fn long_builds_with_a_checkout_below_any_path() {
    let directory = private_directory();
    let checkout = directory.path().join("newcomer's Newcomer @SDK@ @CRATE@");
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap();
    fs::create_dir(&checkout).unwrap();
    for part in ["Cargo.toml", "Cargo.lock", "cluster-core", "crates"] {
        run(repository, "cp", &["-r", part, checkout.to_str().unwrap()]);
    }
    let arguments = ["plugins", "new", "rows", "--sdk", checkout.to_str().unwrap()];
    run(directory.path(), "cluster-host", &arguments);
    run(&directory.path().join("strategy-rows"), "cargo", &["build"]);
}

/// New crates contain the code that Cargo compiles and tests with this workspace, as examples of
/// `cluster-host`.
#[test]
fn new_crates_contain_the_tested_templates() {
    let templates = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../cluster-host/templates");
    for (kind, crate_name) in [
        ("poll", "strategy-newcomer"),
        ("watch", "strategy-newcomer"),
        ("registry", "strategy-newcomer"),
        ("connector", "connector-newcomer"),
    ] {
        let directory = private_directory();
        run(directory.path(), "cluster-host", &["plugins", "new", &format!("--{kind}"), "newcomer"]);
        for file in ["lib.rs", "tests.rs"] {
            let written = fs::read_to_string(directory.path().join(crate_name).join("src").join(file));
            let tested = fs::read_to_string(templates.join(kind).join(file));
            assert_eq!(written.unwrap(), tested.unwrap(), "{kind}/{file}");
        }
    }
}

#[test]
fn the_sdk_comes_from_the_checkout_around_the_project_or_else_must_be_named() {
    let directory = private_directory();
    let root = directory.path().canonicalize().unwrap();
    fs::create_dir_all(root.join("checkout/crates/cluster-sdk")).unwrap();
    fs::write(root.join("checkout/crates/cluster-sdk/Cargo.toml"), "[package]\nname = \"cluster-sdk\"\n")
        .unwrap();
    let new = |arguments: &[&str]| {
        let mut new = command(&root, "cluster-host");
        new.args(["plugins", "new", "a", "--path"]).args(arguments).env_remove("CLUSTER_HOST_SDK");
        outcome(&new.output().unwrap())
    };
    let manifest = |path: &str| -> toml::Table {
        fs::read_to_string(root.join(path).join("Cargo.toml")).unwrap().parse().unwrap()
    };

    let (code, _, errors) = new(&["outside"]);
    assert!(code == Some(2) && errors.contains("pass --sdk with the git URL"), "{code:?} {errors}");
    assert!(!root.join("outside").exists());

    let url = "https://example.org/newcomer/@CRATE@.git";
    assert_eq!(new(&["outside", "--sdk", url]).0, Some(0));
    let outside = manifest("outside");
    assert_eq!(outside["dependencies"]["cluster-sdk"], toml::toml! { git = url }.into());
    assert_eq!(outside["dev-dependencies"]["cluster-sdk"]["git"].as_str(), Some(url));
    assert!(!outside.contains_key("workspace"));
    assert!(!root.join("outside/Cargo.lock").exists());

    assert_eq!(new(&["checkout/mine/inside"]).0, Some(0));
    let inside = manifest("checkout/mine/inside");
    let path = inside["dependencies"]["cluster-sdk"]["path"].as_str();
    assert_eq!(path, root.join("checkout/crates/cluster-sdk").to_str());
    assert!(inside.contains_key("workspace"));
}

/// The workspace builds and tests the code of these crates, so that their dependencies are compiled only
/// once.
#[test]
fn examples_have_the_dependencies_with_which_they_are_tested() {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap();
    let dependencies = |directory: String| {
        let manifest = fs::read_to_string(repository.join(directory).join("Cargo.toml")).unwrap();
        let manifest: toml::Table = manifest.parse().unwrap();
        let all = &manifest["dependencies"];
        let names: Vec<_> = all.as_table().unwrap().keys().cloned().collect();
        (names, all["cluster-sdk"].get("features").cloned())
    };
    for name in ["etcd", "redis"] {
        let tested = dependencies(format!("tests/plugins/{name}"));
        assert_eq!(dependencies(format!("examples/strategy-{name}")), tested);
    }
}

#[test]
fn invalid_arguments_change_no_file() {
    let directory = private_directory();
    let new = |arguments: &[&str]| {
        let (code, out, errors) =
            outcome(&host(directory.path(), &[&["plugins", "new"], arguments].concat()));
        (code, out + &errors)
    };
    fs::create_dir(directory.path().join("strategy-a")).unwrap();
    assert_eq!(new(&["a"]).0, Some(0), "an empty directory is free");
    let before = contents(&directory.path().join("strategy-a"));
    assert!(before.len() >= 7, "{before:?}");
    for (arguments, part) in [
        (["a", "--poll"].as_slice(), "strategy-a is not empty; choose another directory with --path"),
        (
            &["a", "--path", "strategy-a/Cargo.toml"],
            "strategy-a/Cargo.toml; choose another directory with --path",
        ),
        (&["My Cloud"], "such as \"my-cloud\""),
        (&["strategy-b"], "the prefix strategy- is added automatically; write \"b\""),
        (&["b", "--sdk", "strategy-a"], "the directory does not contain cluster-sdk"),
        (&["b", "--sdk", "latest"], "the value is neither a directory nor a git URL such as"),
        (&["b", "--sdk", "0.1"], "cluster-sdk isn't on crates.io yet"),
    ] {
        let (code, text) = new(arguments);
        assert_eq!(code, Some(2), "{arguments:?}: {text}");
        assert!(text.contains(part), "{arguments:?}: {text}");
    }
    assert_eq!(contents(&directory.path().join("strategy-a")), before);
    assert!(!directory.path().join("strategy-b").exists());
}

/// Returns the files of a crate with their contents, sorted.
fn contents(directory: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut files: Vec<_> = ["", "src"]
        .iter()
        .flat_map(|part| fs::read_dir(directory.join(part)).unwrap())
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.is_file())
        .map(|path| (path.clone(), fs::read(path).unwrap()))
        .collect();
    files.sort();
    files
}
