//! `status`, `services` and the other commands that an operator looks at first.

use std::fs;

use serde_json::{Value, json};
use test_support::write_file;

use crate::harness::host::{BASIC, Host, Launch, Plugins, outcome, private_directory};

#[test]
fn status_shows_the_node_the_services_and_each_warning_while_it_lasts() {
    let plugins = Plugins::with(&[BASIC]);
    let directory = private_directory();
    let path = directory.path().join("nodes");
    let list_db = |is_ready: bool| {
        let db = json!({ "name": "db@10.0.0.2", "ready": is_ready, "attributes": { "service": "DB" } });
        write_file(&path, &json!([db]).to_string());
    };
    list_db(true);
    let config = format!(
        "node = {{ name = 'web@10.0.0.1', service = 'web', addresses = ['10.0.0.1:80'] }}\n\
         topologies.t = {{ strategy = 'file', config = {{ path = {path:?}, ready.ready = true }} }}"
    );
    let host = Host::start(Launch { config, plugins: plugins.path().into(), ..Launch::default() });
    let wait_status = |code: i32, part: &str| {
        host.wait_for(part, || {
            let (exit, printed, _) = outcome(&host.cli("status"));
            (exit == Some(code) && printed.contains(part)).then_some(printed)
        })
    };

    host.wait_up(&["db@10.0.0.2", "web@10.0.0.1"]);
    assert_eq!(
        wait_status(0, "no warnings"),
        "this node: web@10.0.0.1 is up\n\
         cluster:   2 members: 2 up\n\n\
         SERVICE  STATE  UP      ENDPOINTS  NOT UP\n\
         db       up     1 of 1  1          -\n\
         web      up     1 of 1  1          -\n\n\
         no warnings\n"
    );
    let (code, endpoints, _) = outcome(&host.cli("services web"));
    assert_eq!(code, Some(0));
    assert_eq!(endpoints, "ENDPOINT     NODE          ATTRIBUTES\n10.0.0.1:80  web@10.0.0.1  service=web\n");
    let instances = outcome(&host.cli("members --service db")).1;
    assert!(instances.contains("db@10.0.0.2") && !instances.contains("web@"), "{instances}");

    list_db(false);
    let printed = wait_status(1, "fail  service: no instance of db is up; proxies receive 0 endpoints");
    assert!(printed.contains("warn  members: not up: db@10.0.0.2"), "{printed}");
    assert_eq!(outcome(&host.cli("services db")).0, Some(1));
    let (code, report, _) = outcome(&host.cli("doctor"));
    assert!(code == Some(1) && report.contains("no instance of db is up"), "{report}");

    list_db(true);
    wait_status(0, "no warnings");
    fs::remove_file(&path).unwrap();
    wait_status(1, "fail  topology t: the daemon reports degraded");
    list_db(true);
    wait_status(0, "no warnings");

    write_file(&plugins.path().join("libjunk.so"), "not a library");
    wait_status(0, "libjunk.so was rejected");
    write_file(&host.config_file(), "not TOML");
    wait_status(1, "fail  restart: the daemon would not start");

    let status: Value = serde_json::from_str(&outcome(&host.cli("status --json")).1).unwrap();
    assert_eq!(status["self"]["name"], "web@10.0.0.1");
    assert_eq!(status["services"][1]["endpoints"], 1);
    assert_eq!(status["warnings"][0]["name"], "restart");
}

#[test]
fn node_updated_says_what_changed() {
    let plugins = Plugins::with(&[]);
    let config = "node = { name = 'a@h', attributes = { zone = 'a', rack = '1', kept = 'x' } }".to_owned();
    let host = Host::start(Launch { config, plugins: plugins.path().into(), ..Launch::default() });
    host.wait_up(&["a@h"]);

    assert_eq!(outcome(&host.cli("attributes zone=b role=api --remove rack")).0, Some(0));

    let expected = "node_updated      a@h  up  changed=attributes.rack,attributes.role,attributes.zone ";
    host.wait_for(expected, || outcome(&host.cli("events --since 0")).1.contains(expected).then_some(()));
}

#[test]
fn a_command_line_in_one_item_is_not_printed() {
    let plugins = Plugins::with(&[]);
    let config = "node = { name = 'a@h', check.exec = ['ping -phunter2'] }\n\
                  on_event = [{ name = 'h', command = ['curl -u me:hunter2'] }]";
    let host =
        Host::start(Launch { config: config.into(), plugins: plugins.path().into(), ..Launch::default() });

    let printed = host.wait_for("both commands to fail", || {
        let printed = outcome(&host.cli("status")).1;
        (printed.contains("\"ping …\" cannot be started") && printed.contains("\"curl …\" cannot"))
            .then_some(printed)
    });

    let all = [printed, outcome(&host.cli("hooks")).1, host.log()].concat();
    assert!(!all.contains("hunter2"), "{all}");
}

#[test]
fn status_says_why_each_member_is_not_up_starting_with_the_earliest() {
    let plugins = Plugins::with(&[BASIC]);
    let directory = private_directory();
    let path = directory.path().join("nodes");
    let config =
        format!("topologies.t = {{ strategy = 'file', config = {{ path = {path:?}, ready.ready = true }} }}");
    let list = |names: &[&str], not_ready: &[&str]| {
        let nodes = names.iter().map(|name| json!({ "name": name, "ready": !not_ready.contains(name) }));
        write_file(&path, &Value::from_iter(nodes).to_string());
    };
    list(&["a@h", "b@h", "c@h", "z@h"], &[]);
    let host = Host::start(Launch { config, plugins: plugins.path().into(), ..Launch::default() });
    host.wait_up(&["a@h", "b@h", "c@h", "z@h"]);
    let wait_down = |name: &str| {
        host.wait_for(name, || outcome(&host.cli("members --state down")).1.contains(name).then_some(()));
    };

    list(&["a@h", "b@h", "c@h", "z@h"], &["z@h"]);
    wait_down("z@h");
    list(&["a@h", "b@h", "c@h", "new@h", "z@h"], &["a@h", "new@h", "z@h"]);
    wait_down("a@h");

    let reason = "its source reports it as not ready";
    let printed = outcome(&host.cli("status")).1;
    let lines =
        Vec::from_iter(printed.lines().filter_map(|line| line.strip_prefix("warn  members: not up: ")));
    assert_eq!(lines, [format!("z@h, a@h (down: {reason})"), format!("new@h (discovered: {reason})")]);
}
