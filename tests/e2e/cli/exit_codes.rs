//! Exit codes, and errors in the configuration file.

use std::fs;

use serde_json::{Value, json};

use crate::harness::host::{FAULTY, GOSSIP, Plugins, cluster_host, outcome, private_directory};

/// Runs a command with this configuration. Returns the exit code and the output, in which FILE stands for the
/// configuration file and DIR for its directory.
fn with_config(command: &str, config: &str) -> (Option<i32>, String) {
    let plugins = Plugins::with(&[GOSSIP, FAULTY]);
    let file = plugins.path().join("host.toml");
    fs::write(&file, config).unwrap();
    let (file, plugins) = (file.to_str().unwrap(), plugins.path().to_str().unwrap());
    let listen = format!("unix:{plugins}/api.sock");
    let mut arguments: Vec<&str> = command.split(' ').collect();
    arguments.extend(["--config", file, "--plugins", plugins]);
    if command == "run" {
        arguments.extend(["--listen", &listen]);
    }
    let (code, out, errors) = outcome(&cluster_host(&arguments));
    (code, (out + &errors).replace(file, "FILE").replace(plugins, "DIR"))
}

const GOOD: &str = r#"
[node]
name = "app@127.0.0.1"
[topologies.lan]
strategy = "gossip"
connect = "none"
"#;

/// A topology without `connect` is an error if no plugin has the default connector. The error suggests
/// `connect = "none"`.
#[test]
fn check_requires_a_connector() {
    let (code, text) = with_config("check", &GOOD.replace("connect = \"none\"\n", ""));
    assert_eq!(code, Some(1), "{text}");
    assert!(text.starts_with("FILE:4: ") && text.contains("connect = \"none\""), "{text}");
}

/// Without a secret, any host on the network could make the node connect to an address of its choice.
#[test]
fn check_warns_about_connections_without_a_secret() {
    assert_eq!(with_config("check", GOOD).0, Some(0));
    let tcp = GOOD.replace("\"none\"", "{ tcp = { port = 9000 } }");
    let (code, text) = with_config("check", &tcp);
    assert_eq!(code, Some(0), "{text}");
    assert!(text.contains("FILE:") && text.contains("warning") && text.contains("secret"), "{text}");
    let (code, text) =
        with_config("check", &format!("{tcp}config = {{ secret = \"the secret of the tests\" }}\n"));
    assert_eq!(code, Some(0), "{text}");
    assert!(!text.contains("warning"), "{text}");
}

/// With `--json`, even a warning is part of the one JSON object that `check` prints.
#[test]
fn check_prints_json() {
    let (code, text) = with_config("check --json", &GOOD.replace("\"none\"", "{ tcp = { port = 9000 } }"));
    let result: Value = serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"));
    assert_eq!(
        (code, &result["valid"], &result["summary"]["topologies"]),
        (Some(0), &true.into(), &json!(["lan"]))
    );
    assert_eq!((&result["warnings"][0]["line"], &result["warnings"][0]["file"]), (&6.into(), &"FILE".into()));
}

#[test]
fn check_prints_no_secrets() {
    for option in [
        "secret = \"hunter2\", prot = 1",
        "secret = \"hunter2\", port = \"hunter\"",
        "secret = [[\"hunter2\"]]",
    ] {
        let (code, text) = with_config("check", &format!("{GOOD}config = {{ {option} }}\n"));
        assert_eq!(code, Some(1), "{text}");
        assert!(!text.contains("hunter2"), "{text}");
        let (code, text) = with_config("check --json", &format!("{GOOD}config = {{ {option} }}\n"));
        assert_eq!(code, Some(1), "{text}");
        assert!(!text.contains("hunter2"), "{text}");
    }
}

#[test]
fn run_refuses_an_invalid_configuration() {
    for (config, part) in [
        ("nonsense", "FILE:1: "),
        (&GOOD.replace("gossip", "gosip"), "FILE:5: "),
        (&GOOD.replace("app@127.0.0.1", "app@"), "FILE:3: "),
    ] {
        let (code, text) = with_config("run", config);
        assert_eq!(code, Some(2), "{text}");
        assert!(text.contains(part), "{text}");
    }
}

#[test]
fn commands_use_the_documented_exit_codes() {
    let scratch = private_directory();
    let nowhere = format!("unix:{}/none.sock", scratch.path().display());
    let plugins = scratch.path().to_str().unwrap();
    for (arguments, expected) in [
        (&["--help"][..], 0),
        (&["--version"], 0),
        (&["plugins", "--plugins", plugins], 0),
        (&[], 2),
        (&["fly"], 2),
        (&["members", "--fast"], 2),
        (&["members", "--api", "gopher://x"], 2),
        (&["run", "--config", "/nonexistent.toml"], 2),
        (&["members", "--api", &nowhere], 3),
        (&["events", "--api", &nowhere], 3),
        (&["explain", "a@h", "--api", &nowhere], 3),
    ] {
        let (code, out, errors) = outcome(&cluster_host(arguments));
        assert_eq!(code, Some(expected), "{arguments:?}: {out}{errors}");
        assert!(expected == 0 || !errors.is_empty(), "{arguments:?} prints no error");
    }
}
