//! One daemon runs a machine's services, which come from tables and from the files next to its config.

use std::{
    fs::{self, DirBuilder, Permissions},
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use hickory_proto::rr::RecordType;
use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;
use test_support::{free_port, read_released, write_file};

use crate::harness::{
    dns::ask_name,
    host::{Host, Launch, outcome, private_directory},
    released::{RELEASES, copy_state},
};

pub(super) const DAEMON: &str = "cluster-host@127.0.0.1";
const WEB: &str = "web@127.0.0.1";
const SECOND: &str = "web-2@127.0.0.1";
const WEB_TABLE: &str = "[services.web]\ninterface = 'lo'\nport = 8080\nports.metrics = 9100\n";
const SECOND_FILE: &str = "interface = 'lo'\nservice = 'web'\nport = 8081\nports.metrics = 9101\n";

/// Starts a daemon that is its own seed, and keeps its state in `home`.
fn start(home: &TempDir, tables: &str) -> Host {
    Host::start(launch(home, tables))
}

pub(super) fn launch(home: &TempDir, tables: &str) -> Launch {
    let port = free_port();
    let common = format!(
        "cluster = 'shop'\nsecret = 'the secret of the tests'\nseeds = ['127.0.0.1:{port}']\n\
         failure_detector.port = {port}\n"
    );
    Launch {
        config: common + tables,
        plugins: home.path().to_owned(),
        env: vec![("XDG_STATE_HOME".to_owned(), home.path().display().to_string())],
        ..Launch::default()
    }
}

fn drop_in_directory(host: &Host) -> PathBuf {
    let directory = host.config_file().with_extension("services");
    DirBuilder::new().recursive(true).mode(0o700).create(&directory).unwrap();
    directory
}

pub(super) fn save(host: &Host, name: &str, text: &str) {
    write_file(&drop_in_directory(host).join(name), text);
}

/// Starts a daemon with two instances of `web`, one from a table and one from a file.
fn start_two(home: &TempDir, more: &str) -> Host {
    let host = start(home, &format!("{more}\n{WEB_TABLE}"));
    host.wait_up(&[DAEMON, WEB]);
    save(&host, "web-2.toml", SECOND_FILE);
    host.wait_up(&[DAEMON, SECOND, WEB]);
    host
}

pub(super) fn endpoints(host: &Host, query: &str) -> Vec<String> {
    let answer = host.get(&format!("/v1/endpoints/{query}"));
    let endpoints = answer["endpoints"].as_array().unwrap().iter();
    let mut addresses = Vec::from_iter(endpoints.map(|it| it["address"].as_str().unwrap().to_owned()));
    addresses.sort();
    addresses
}

pub(super) fn member(host: &Host, name: &str) -> Value {
    host.get(&format!("/v1/members/{name}"))["member"].take()
}

#[track_caller]
pub(super) fn run(host: &Host, command: &str, expected_code: i32) -> String {
    let (code, out, errors) = outcome(&host.cli(command));
    assert_eq!(code, Some(expected_code), "{command}: {out}{errors}");
    out + &errors
}

#[test]
fn saving_editing_and_deleting_a_file_needs_no_restart() {
    let home = private_directory();
    let host = start_two(&home, "");
    assert_eq!(endpoints(&host, "web"), ["127.0.0.1:8080", "127.0.0.1:8081"]);
    assert_eq!(member(&host, SECOND)["attributes"]["daemon_node"], DAEMON);

    save(&host, "web-2.toml", &SECOND_FILE.replace("8081", "8082"));
    host.wait_for("the new port", || {
        endpoints(&host, "web").contains(&"127.0.0.1:8082".to_owned()).then_some(())
    });

    fs::remove_dir_all(drop_in_directory(&host)).unwrap();
    host.wait_up(&[DAEMON, WEB]);
    host.check_members_match_events();
}

#[test]
fn a_change_that_the_system_does_not_report_is_applied_too() {
    let home = private_directory();
    let host = start_two(&home, "");

    // A directory's watch misses a write through a hard link in another one.
    let other_name = host.config_file().with_file_name("elsewhere");
    fs::hard_link(drop_in_directory(&host).join("web-2.toml"), &other_name).unwrap();
    run(&host, "reload", 0);
    for port in ["8082", "8083"] {
        fs::write(&other_name, SECOND_FILE.replace("8081", port)).unwrap();
        host.wait_for("the new port", || {
            endpoints(&host, "web").contains(&format!("127.0.0.1:{port}")).then_some(())
        });
    }
}

#[test]
fn status_and_the_metrics_count_a_roles_holders_and_warn_if_a_primary_is_missing() {
    let home = private_directory();
    let roles =
        "roles.primary.exec = ['false']\nroles.replica.exec = ['true']\nroles.backup.exec = ['false']\n";
    let host = start(&home, &format!("{WEB_TABLE}{roles}"));

    let status = host
        .wait_for("the warning", || Some(outcome(&host.cli("status")).1).filter(|it| it.contains("role:")));
    assert!(status.contains("backup=0, primary=0, replica=1\n"), "{status}");
    assert!(status.contains("warn  role: no instance holds the role: primary of web\n"), "{status}");
    let metrics = host.client().get("/metrics").unwrap();
    for (role, holders) in [("primary", 0), ("replica", 1)] {
        let line = format!(
            "cluster_service_role_holders{{cluster=\"shop\",service=\"web\",role=\"{role}\"}} {holders}\n"
        );
        assert!(metrics.body().contains(&line), "{}", metrics.body());
    }

    let config = fs::read_to_string(host.config_file()).unwrap();
    write_file(&host.config_file(), &config.replace("primary.exec = ['false']", "primary.exec = ['true']"));
    host.wait_for("no warning", || outcome(&host.cli("status")).1.contains("no warnings").then_some(()));
}

#[test]
fn a_bad_file_costs_only_its_own_node_and_changes_no_running_one() {
    let home = private_directory();
    let host = start_two(&home, "");
    for (name, text) in [
        ("web-2.toml", "port = 8083\ncheck.http = \"/hea"),
        ("typo.toml", "prot = 8097\n"),
        ("empty.toml", ""),
        ("clash.toml", "interface = 'lo'\nservice = 'web'\nport = 8080\n"),
        ("a-thief.toml", "interface = 'lo'\nservice = 'web'\nport = 8081\n"),
        (".hidden.toml", "interface = 'lo'\nport = 8098\n"),
        ("backup.toml~", "interface = 'lo'\nport = 8099\n"),
        ("api.toml", "\u{feff}interface = 'lo'\r\nport = 8090\r\n"),
    ] {
        save(&host, name, text);
    }

    let printed = run(&host, "reload", 1);
    for name in ["web-2.toml", "typo.toml", "empty.toml", "clash.toml", "a-thief.toml"] {
        assert!(printed.contains(name), "{name}: {printed}");
    }
    assert!(run(&host, "status", 1).contains("typo.toml"));
    host.wait_up(&["api@127.0.0.1", DAEMON, SECOND, WEB]);
    assert_eq!(endpoints(&host, "web"), ["127.0.0.1:8080", "127.0.0.1:8081"]);
}

#[test]
fn a_bad_file_keeps_its_service_and_its_alarm_through_a_restart_unless_others_can_change_the_saved_options() {
    let home = private_directory();
    let mut host = start_two(&home, "");
    save(&host, "web-2.toml", "prot = 8081");
    run(&host, "reload", 1);
    host.terminate();
    host.restart_with_state();
    assert_eq!(endpoints(&host, "web"), ["127.0.0.1:8080", "127.0.0.1:8081"]);
    assert!(run(&host, "status", 1).contains("web-2.toml:1"));
    assert!(!host.client().get("/metrics").unwrap().body().contains("cluster_service_errors 0"));

    host.terminate();
    let file = saved_options(&home);
    assert_eq!(file.metadata().unwrap().mode() & 0o777, 0o600);
    fs::set_permissions(&file, Permissions::from_mode(0o666)).unwrap();
    host.restart_with_state();
    assert_eq!(endpoints(&host, "web"), ["127.0.0.1:8080"]);
}

#[test]
#[ignore = "needs root"]
fn as_root_saved_options_of_another_user_are_ignored() {
    let home = private_directory();
    let mut host = start_two(&home, "");
    host.terminate();
    save(&host, "web-2.toml", "prot = 8081");
    std::os::unix::fs::chown(saved_options(&home), Some(65_534), None).unwrap();

    host.restart_with_state();
    assert_eq!(endpoints(&host, "web"), ["127.0.0.1:8080"]);
}

fn saved_options(home: &TempDir) -> PathBuf {
    state_files(home).into_iter().find(|file| file.ends_with("services.json")).unwrap()
}

fn state_files(home: &TempDir) -> Vec<PathBuf> {
    let list =
        |directory: PathBuf| fs::read_dir(directory).into_iter().flatten().map(|it| it.unwrap().path());
    let entries = list(home.path().join("cluster-host"));
    entries.flat_map(|entry| list(entry.clone()).chain([entry])).filter(|path| path.is_file()).collect()
}

#[test]
fn no_value_of_a_variable_or_of_a_secrets_file_reaches_the_state_directory() {
    let (home, closed_port) = (private_directory(), free_port());
    let token = home.path().join("token");
    write_file(&token, "hunter2-in-a-file");
    let checks = [
        format!(
            "{{ http = 'http://127.0.0.1:{closed_port}/?key=${{KEY}}', headers.x-token.file = {token:?} }}"
        ),
        format!("{{ http = 'http://127.0.0.1:{closed_port}/', headers.x-token = 'key ${{KEY}}' }}"),
        "{ exec = ['false', '${KEY}'] }".to_owned(),
        "{ exec = ['/opt/${KEY}/check'] }".to_owned(),
        "{ exec = ['sh', '-c', 'echo \"wrong password $0\" >&2; exit 1', '${KEY}'] }".to_owned(),
    ];
    let tables = checks.iter().enumerate().map(|(index, check)| {
        format!("services.s{index} = {{ interface = 'lo', port = 808{index}, check = {check} }}\n")
    });
    let mut launch = launch(&home, &String::from_iter(tables));
    launch.env.push(("KEY".to_owned(), "hunter2-in-a-variable".to_owned()));
    let host = Host::start(launch);
    host.wait("all checks to fail", |view| {
        view.members.values().filter(|it| it["reason_code"] == "check_failed").count() == checks.len()
    });
    host.terminate();

    assert!(fs::read_to_string(saved_options(&home)).unwrap().contains("${KEY}"));
    for file in state_files(&home) {
        let text = fs::read_to_string(&file).unwrap();
        assert!(!text.contains("hunter2"), "{}: {text}", file.display());
    }
}

#[test]
fn a_service_that_does_not_fit_beside_its_runtime_attributes_only_holds_back_itself() {
    let home = private_directory();
    let mut host = start_two(&home, "");
    let long = "x".repeat(400);
    run(&host, &format!("attributes --instance web-2 note={long}"), 0);
    save(
        &host,
        "web-2.toml",
        &format!("{}attributes.routes = '{long}'", SECOND_FILE.replace("8081", "8082")),
    );
    save(&host, "api.toml", "interface = 'lo'\nport = 8090");
    assert!(run(&host, "reload", 1).contains("attributes --instance web-2 --remove note"));

    for _ in ["the reload", "the restart"] {
        assert_eq!(endpoints(&host, "api"), ["127.0.0.1:8090"]);
        assert_eq!(endpoints(&host, "web"), ["127.0.0.1:8080", "127.0.0.1:8081"]);
        assert_eq!(member(&host, SECOND)["attributes"]["note"], *long);
        host.terminate();
        host.restart_with_state();
    }
}

#[test]
fn a_reload_is_refused_if_the_node_table_would_take_a_running_services_port() {
    let home = private_directory();
    let host = start(
        &home,
        &format!("node = {{ name = 'own@127.0.0.1', service = 'api', port = 8080 }}\n{WEB_TABLE}"),
    );
    host.wait_up(&["own@127.0.0.1", WEB]);
    let config = fs::read_to_string(host.config_file()).unwrap();
    write_file(&host.config_file(), &config.replace("service = 'api'", "service = 'WEB'"));

    assert!(run(&host, "reload", 2).contains("[node] has the same port"));
    host.wait_up(&["own@127.0.0.1", WEB]);
}

#[test]
fn a_drain_only_goes_to_a_node_with_the_same_name_and_stays_ended_in_an_earlier_directory() {
    let home = private_directory();
    let worker = |name: &str| format!("node = {{ name = '{name}@127.0.0.1', service = 'worker' }}\n");
    let state_after = |config: &str, command: &str, name: &str| {
        let host = start(&home, config);
        let state = member(&host, name)["state"].take();
        run(&host, command, 0);
        host.terminate();
        state
    };

    // Two daemons of one user have the same service, and no ports.
    assert_eq!(state_after(&worker("one"), "drain", "one@127.0.0.1"), "up");
    assert_eq!(state_after(&worker("two"), "members", "two@127.0.0.1"), "up");

    // A service is drained in one directory, and returns to it after the drain was cancelled in another.
    let [first, second] = ["three", "four"].map(|name| worker(name) + WEB_TABLE);
    assert_eq!(state_after(&first, "drain --instance web", WEB), "up");
    assert_eq!(state_after(&second, "drain --instance web --cancel", WEB), "leaving");
    assert_eq!(state_after(&first, "members", WEB), "up");
}

#[test]
fn a_second_daemon_without_a_node_table_takes_neither_the_hold_nor_the_drain_of_the_first() {
    let home = private_directory();
    let mut first = start_two(&home, "");
    run(&first, "hold --instance web", 0);
    run(&first, "drain --instance web-2", 0);
    first.terminate();

    let table = "services.web = { name = 'other@127.0.0.1', port = 9080 }";
    let second = Host::start(Launch { config_name: Some("second.toml"), ..launch(&home, table) });
    assert_eq!(member(&second, "other@127.0.0.1")["state"], "up");
    second.terminate();

    first.restart_with_state();
    assert_eq!([WEB, SECOND].map(|name| member(&first, name)["state"].take()), ["leaving", "leaving"]);
}

#[test]
fn a_drain_does_not_return_once_the_daemon_has_run_without_any_node() {
    let home = private_directory();
    let node = "node = { service = 'web', port = 8080, interface = 'lo' }";
    let mut host = start(&home, node);
    host.wait_up(&[WEB]);
    run(&host, "drain", 0);

    let config = fs::read_to_string(host.config_file()).unwrap();
    for config in [config.replace(node, ""), config] {
        host.terminate();
        write_file(&host.config_file(), &config);
        host.restart_with_state();
        host.members();
    }
    assert_eq!(member(&host, WEB)["state"], "up");
}

#[test]
fn a_link_to_a_directory_that_has_gone_removes_no_service() {
    let home = private_directory();
    let host = start_two(&home, "");
    let directory = drop_in_directory(&host);
    std::os::unix::fs::symlink("gone", directory.with_extension("link")).unwrap();
    host.signal(Signal::STOP);
    fs::remove_dir_all(&directory).unwrap();
    fs::rename(directory.with_extension("link"), &directory).unwrap();
    host.signal(Signal::CONT);

    assert!(run(&host, "reload", 1).contains("cannot read the directory"));
    host.wait_up(&[DAEMON, SECOND, WEB]);
}

#[test]
fn a_named_port_selects_the_instances_that_have_it() {
    let (home, port) = (private_directory(), free_port());
    let host = start_two(&home, &format!("dns.listen = '127.0.0.1:{port}'"));
    save(&host, "web-3.toml", "interface = 'lo'\nservice = 'web'\nport = 8082\n");
    run(&host, "reload", 0);

    assert_eq!(endpoints(&host, "web").len(), 3);
    assert_eq!(endpoints(&host, "web?port=metrics"), ["127.0.0.1:9100", "127.0.0.1:9101"]);
    let targets = host.get("/v1/prometheus/targets?service=web&port=metrics").to_string();
    assert!(
        targets.contains(":9100") && targets.contains(":9101") && !targets.contains("web-3"),
        "{targets}"
    );

    let ask = |name| ask_name(port, &format!("_web._tcp.service.{name}.port"), RecordType::SRV);
    let records = ask("metrics");
    assert!(records.contains("9100") && records.contains("9101") && !records.contains("8082"), "{records}");
    assert!(ask("grpc").starts_with("NXDomain"), "{}", ask("grpc"));
}

#[test]
fn each_instance_has_its_own_drain_and_attributes_which_outlast_a_crash() {
    let home = private_directory();
    let mut host = start_two(&home, "");
    assert!(run(&host, "drain", 2).contains("web-2"), "the daemon's own node gets no requests");
    run(&host, "drain --instance web-2", 0);
    run(&host, "attributes --instance web version=2", 0);

    host.kill();
    host.restart_with_state();
    assert_eq!(endpoints(&host, "web"), ["127.0.0.1:8080"]);
    assert_eq!(member(&host, WEB)["attributes"]["version"], "2");
    run(&host, "ready --instance web", 0);
    run(&host, "ready --instance web-2", 1);
}

#[test]
fn a_plain_drain_only_covers_the_node_table_and_all_covers_every_application() {
    let home = private_directory();
    let host = start_two(&home, "");
    run(&host, "drain --all", 0);
    assert_eq!(
        [WEB, SECOND, DAEMON].map(|name| member(&host, name)["state"].take()),
        ["leaving", "leaving", "up"]
    );
    run(&host, "hold --instance web-2", 0);
    assert!(run(&host, "drain --all --cancel", 0).contains("hold --instance web-2 --cancel"));
    assert_eq!(endpoints(&host, "web"), ["127.0.0.1:8080"]);

    let home = private_directory();
    let host =
        start(&home, &format!("node = {{ service = 'api', port = 8090, interface = 'lo' }}\n{WEB_TABLE}"));
    host.wait_up(&["api@127.0.0.1", WEB]);
    run(&host, "drain", 0);
    assert_eq!(["api@127.0.0.1", WEB].map(|name| member(&host, name)["state"].take()), ["leaving", "up"]);
    run(&host, "drain --all", 0);
    assert_eq!(member(&host, WEB)["state"], "leaving");
    run(&host, "drain --all --cancel", 0);
    host.wait_up(&["api@127.0.0.1", WEB]);
}

#[test]
fn holding_the_machine_succeeds_while_a_service_fails_its_check() {
    let home = private_directory();
    let host = start(&home, &format!("{WEB_TABLE}check.tcp = '127.0.0.1:{}'", free_port()));
    host.wait("the failure", |view| {
        view.members.get(WEB).is_some_and(|it| it["reason_code"] == "check_failed")
    });

    assert!(run(&host, "hold", 0).starts_with("this machine is held"));
}

#[test]
fn a_hold_covers_one_instance_and_follows_it_to_a_new_name_or_port() {
    let home = private_directory();
    let host = start_two(&home, "");
    run(&host, "hold --instance web-2 --reason profiling", 0);

    let directory = drop_in_directory(&host);
    fs::rename(directory.join("web-2.toml"), directory.join("web-b.toml")).unwrap();
    for port in ["8081", "8085"] {
        save(&host, "web-b.toml", &SECOND_FILE.replace("8081", port));
        run(&host, "reload", 0);
        assert_eq!(member(&host, "web-b@127.0.0.1")["attributes"]["maintenance"], "profiling");
        assert_eq!(endpoints(&host, "web"), ["127.0.0.1:8080"]);
    }

    run(&host, "hold --instance web-b --cancel", 0);
    assert_eq!(endpoints(&host, "web"), ["127.0.0.1:8080", "127.0.0.1:8085"]);
}

#[test]
fn a_hold_stays_with_its_instance_when_two_swap_their_ports() {
    let home = private_directory();
    let host = start_two(&home, "");
    run(&host, "hold --instance web-2", 0);

    let swapped = fs::read_to_string(host.config_file()).unwrap().replace("8080", "8081");
    save(&host, "web-2.toml", &SECOND_FILE.replace("8081", "8080"));
    write_file(&host.config_file(), &swapped);
    run(&host, "reload", 0);
    host.wait_for("web to serve alone", || (endpoints(&host, "web") == ["127.0.0.1:8081"]).then_some(()));
    assert_eq!(member(&host, SECOND)["state"], "leaving");
}

#[test]
fn a_table_takes_over_what_its_own_daemon_has_saved() {
    // In 0.1 and 0.2, each table had its own daemon.
    for release in &RELEASES[1..3] {
        check_recorded_services(release);
    }
}

#[test]
fn services_keep_the_drains_holds_and_attributes_that_a_release_has_saved() {
    // Since 0.3, one daemon runs them all.
    for release in &RELEASES[3..] {
        check_recorded_services(release);
    }
}

/// Expects what `tests/released/record.sh` has done to the services.
fn check_recorded_services(release: &str) {
    let home = private_directory();
    let mut host = start_from_recording(&home, release, "services");
    host.wait("only api to serve", |view| view.up() == ["api@127.0.0.1", DAEMON].into());
    assert_eq!(member(&host, WEB)["state"], "leaving", "{release}");
    assert_eq!(member(&host, "api@127.0.0.1")["attributes"]["version"], "2", "{release}");
    assert_eq!(member(&host, "jobs@127.0.0.1")["attributes"]["maintenance"], "backup", "{release}");
    assert_eq!(member(&host, "db@127.0.0.1")["attributes"]["maintenance"], "restore", "{release}");

    // The release's files must not bring back what has been cancelled since.
    run(&host, "drain --instance web --cancel", 0);
    run(&host, "hold --instance jobs --cancel", 0);
    host.terminate();
    host.restart_with_state();
    host.wait("all but db to serve", |view| {
        view.up() == ["api@127.0.0.1", DAEMON, "jobs@127.0.0.1", WEB].into()
    });
    assert_eq!(member(&host, "db@127.0.0.1")["attributes"]["maintenance"], "restore", "{release}");
}

#[test]
fn a_machine_that_a_release_has_held_stays_held() {
    // The first release has no such recording.
    for release in &RELEASES[1..] {
        let home = private_directory();
        let host = start_from_recording(&home, release, "held-machine");
        for service in ["api", "db", "jobs", "web"] {
            let member = member(&host, &format!("{service}@127.0.0.1"));
            assert_eq!(member["state"], "leaving", "{release}");
            assert_eq!(member["attributes"]["maintenance"], "kernel", "{release}");
        }
    }
}

/// Starts a daemon with the recorded services, and with nothing but a release's recording in its state home.
fn start_from_recording(home: &TempDir, release: &str, recording: &str) -> Host {
    // This first start only tells us the config file's path.
    let mut host = start(home, &read_released("services.toml"));
    host.wait("its own node", |view| view.members.contains_key(DAEMON));
    host.terminate();
    let state_home = home.path().join("cluster-host");
    fs::remove_dir_all(&state_home).unwrap();
    copy_state(release, recording, &state_home);

    // The releases name a daemon without `[node]` after that path, which was another in the recording.
    let directory = |file: &Path| {
        state_home.join(format!("shop-watcher-{:08x}", crc32fast::hash(file.as_os_str().as_encoded_bytes())))
    };
    let recorded_file = PathBuf::from(format!("/run/recording/{recording}.toml"));
    fs::rename(directory(&recorded_file), directory(&host.config_file())).unwrap();

    host.restart_with_state();
    host
}

#[test]
fn a_daemon_runs_256_services_and_refuses_the_next() {
    let home = private_directory();
    let table =
        |index: u16| format!("services.s{index} = {{ port = {}, interface = 'lo' }}\n", 20_000 + index);
    let host = start(&home, &String::from_iter((0..256).map(table)));
    host.wait("all services", |view| view.members.len() == 257);

    save(&host, "more.toml", "interface = 'lo'\nport = 8080\n");
    assert!(run(&host, "reload", 1).contains("256"));
    assert_eq!(host.members()["members"].as_array().unwrap().len(), 257);
}
