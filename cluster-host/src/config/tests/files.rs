//! The rules that only apply in a config file: paths, bare durations and variables.

use std::fs;

use super::super::services::NothingRuns;
use super::*;
use crate::{check::Checker, resolved::ResolvedConfig};

fn registry() -> PluginRegistry {
    let plugins = [strategy_basic::plugin(), strategy_gossip::plugin(), cluster_loader::connectors::plugin()];
    plugins.into_iter().try_fold(PluginRegistry::new(), PluginRegistry::with_builtin).unwrap()
}

/// Returns the errors of a file in `directory`, including those that need its plugins.
fn errors_in(directory: &Path, text: &str) -> String {
    let file = directory.join("host.toml");
    fs::write(&file, text).unwrap();
    let errors = load_file(&file, &NothingRuns, &|_| None, Some(&mut registry())).err().unwrap_or_default();
    lines(&errors).replace(&format!("{}/", directory.display()), "")
}

fn errors(text: &str) -> String {
    errors_in(tempfile::tempdir().unwrap().path(), text)
}

fn resolve(file: &str, text: &str) -> ResolvedConfig {
    let config = Config::parse(Path::new(file), text, &|_| None).unwrap().config;
    ResolvedConfig::new(config, &mut registry(), Checker::start().unwrap()).unwrap()
}

const RELATIVE: &str = r#"
    failure_detector.secret = { file = "key" }
    [node]
    name = "web@127.0.0.1"
    service = "web"
    check = { http = "https://127.0.0.1/", ca_file = "ca.pem", headers.authorization = { file = "key" } }
    roles.primary.exec = ["./is-primary", "./argument"]
    [topologies.web]
    strategy = "http"
    config = { url = "https://127.0.0.1/", bearer = { file = "key" }, ca_file = "ca.pem" }
    connect.exec = { connect = ["bin/up"], disconnect = ["down"] }
    [[on_event]]
    name = "pager"
    post = "https://127.0.0.1/"
    bearer = { exact = { file = "key" } }
"#;

#[test]
fn relative_paths_start_at_the_config_file() {
    let ResolvedConfig { config, desired, .. } = resolve("/etc/shop/host.toml", RELATIVE);

    let (node, key) = (config.node.unwrap(), Some(Path::new("/etc/shop/key")));
    let check = node.check.unwrap();
    assert_eq!(config.failure_detector.unwrap().secret[0].path(), key);
    assert_eq!(config.on_event[0].bearer.as_ref().unwrap().path(), key);
    assert_eq!(check.headers["authorization"].path(), key);
    assert_eq!(check.ca_file.unwrap(), Path::new("/etc/shop/ca.pem"));
    assert_eq!(
        node.roles.values().next().unwrap().exec.as_ref().unwrap(),
        &["/etc/shop/./is-primary", "./argument"]
    );

    let strategy = &desired.topologies.values().next().unwrap().strategy.as_ref().unwrap().config;
    assert_eq!([&strategy["bearer"]["file"], &strategy["ca_file"]], ["/etc/shop/key", "/etc/shop/ca.pem"]);
    let connector = &desired.connectors[0].plugin.config;
    assert_eq!([&connector["connect"][0], &connector["disconnect"][0]], ["/etc/shop/bin/up", "down"]);
}

/// Another fingerprint would make a restart drop the saved members.
#[test]
fn a_source_is_the_same_wherever_its_paths_lead() {
    let [here, there] =
        ["host.toml", "/etc/shop/host.toml"].map(|file| resolve(file, RELATIVE).desired.sources());
    assert_eq!(here, there);
}

/// Tests run in the directory of `Cargo.toml`.
#[test]
fn a_file_that_is_only_in_the_working_directory_is_an_error() {
    let text = "[topologies.web]\nstrategy = 'file'\nconfig.path = 'Cargo.toml'\n";
    let directory = tempfile::tempdir().unwrap();

    expect![[r"
        host.toml:3: topologies.web.config.path: the file is in the working directory, but a relative path starts at the config file; move it there, or write its absolute path
    "]]
    .assert_eq(&errors_in(directory.path(), text));

    fs::write(directory.path().join("Cargo.toml"), "").unwrap();
    assert_eq!(errors_in(directory.path(), text), "");
}

#[test]
fn the_files_of_the_api_are_checked() {
    let error = errors("[api]\nlisten = '127.0.0.1:4444'\ntoken_file = 'token'\n");
    assert!(error.starts_with("host.toml:3: api.token_file: cannot read the file"), "{error}");
}

#[test]
fn a_number_that_may_be_meant_as_seconds_needs_a_unit() {
    let http = "[topologies.web]\nstrategy = 'http'\nconfig.url = 'http://127.0.0.1/'\n";
    let hook = "[[on_event]]\nname = 'pager'\ncommand = ['true']\n";
    let node = "[node]\nname = 'web@127.0.0.1'\nservice = 'web'\ncheck.tcp = '127.0.0.1:80'\n";
    for (table, key, largest) in [
        (http, "config.timeout", 99),
        (http, "opts.deadline", 99),
        (http, "prune.after", 999),
        (node, "check.interval", 99),
        (hook, "timeout", 99),
        (hook, "give_up_after", 999),
    ] {
        let errors = |value: &str| errors(&format!("{table}{key} = {value}\n"));
        for ambiguous in [largest.to_string(), format!("'{largest}'")] {
            let error = errors(&ambiguous);
            let expected = format!(
                "{key}: {largest} has no unit; write \"{largest}s\" for seconds, or \"{largest}ms\" for milliseconds\n"
            );
            assert!(error.ends_with(&expected) && error.lines().count() == 1, "{error}");
        }
        assert_eq!(
            [errors(&(largest + 1).to_string()), errors(&format!("'{largest}ms'"))],
            ["", ""],
            "{key}"
        );
    }
}

#[test]
fn json_from_a_parent_process_may_have_any_number_of_milliseconds() {
    let config = serde_json::json!({ "url": "http://127.0.0.1/", "timeout": 50 });
    let topology = serde_json::json!({ "strategy": "http", "config": config, "prune": { "after": 60 } });
    check_json(serde_json::json!({ "topologies": { "web": topology } }), &mut registry()).unwrap();
}

#[test]
fn a_hooks_own_variables_are_not_expanded_early() {
    let hook = |word: &str| {
        format!("[[on_event]]\nname = 'pager'\nenv.TEAM = 'web'\ncommand = ['echo', '{word}']\n")
    };
    for (word, name) in
        [("${CLUSTER_NODE}", "CLUSTER_NODE"), ("${CLUSTER_NODE:-x}", "CLUSTER_NODE"), ("${TEAM:-x}", "TEAM")]
    {
        let error = errors(&hook(word));
        assert!(error.ends_with(&format!("write `${name}` inside [\"sh\", \"-c\", \"…\"]\n")), "{error}");
    }
    for word in ["$CLUSTER_NODE", "$${CLUSTER_NODE}", "${OTHER:-x}"] {
        assert_eq!(errors(&hook(word)), "");
    }

    let loaded =
        Config::parse(Path::new("host.toml"), &hook("${CLUSTER_NAME}"), &|_| Some("shop".to_owned()));
    assert_eq!(loaded.unwrap().config.on_event[0].command.as_ref().unwrap(), &["echo", "shop"]);
}

#[test]
fn no_error_quotes_a_header_name_or_a_part_of_a_secret() {
    let http = "[topologies.web]\nstrategy = 'http'\nconfig.url = 'http://127.0.0.1/'\n";
    let hook = "[[on_event]]\nname = 'pager'\npost = 'http://127.0.0.1/'\n";
    let node = "[node]\nname = 'web@127.0.0.1'\ncheck.http = 'http://127.0.0.1/'\n";
    for text in [
        format!("{http}config.headers = {{ 'Authorization: Bearer hunter2' = 'x' }}"),
        format!("{hook}headers = {{ 'Authorization: Bearer hunter2' = '' }}"),
        format!("{node}check.headers = {{ 'Authorization: Bearer hunter2' = 'x' }}"),
        format!("{http}config.bearer = 'x${{hunter2}}y'"),
        "secret = ['a-long-enough-secret', 'x${hunter2}y']".to_owned(),
    ] {
        let error = errors(&text);
        assert!(!error.is_empty() && !error.contains("hunter2"), "{text}\n{error}");
    }
}

#[test]
fn a_cluster_secret_with_crlf_inside_is_refused_unless_it_is_exact() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("key"), "the first line\r\nthe second line\r\n").unwrap();
    let gossip = |name| {
        format!("[node]\nname = 'a@h'\nservice = 'a'\n[topologies.t]\nstrategy = '{name}'\nconfig.secret")
    };
    let errors = |key: &str, secret| errors_in(directory.path(), &format!("{key} = {secret}"));

    for key in ["secret", "failure_detector.secret", &gossip("authenticated_gossip")] {
        let error = errors(key, "{ file = 'key' }");
        assert!(error.contains("CRLF") && error.contains("{ exact = { file = "), "{key}\n{error}");
        assert_eq!(errors(key, "{ exact = { file = 'key' } }"), "");
    }
    assert_eq!(errors(&gossip("gossip"), "{ file = 'key' }"), "");
}
