//! A service's table names a strategy, and each node that it reports becomes a service. The source here is a file.

use std::{fs, net::TcpListener, path::PathBuf};

use serde_json::{Value, json};
use tempfile::TempDir;
use test_support::{
    free_port,
    server::{Reply, Server},
    write_file,
};

use super::services::{DAEMON, endpoints, launch, member, run, save};
use crate::harness::host::{BASIC, GOSSIP, Host, Launch, Plugins, private_directory};

const ONE: &str = "web-1@127.0.0.1";
const TWO: &str = "web-2@127.0.0.1";
const HTTP: &str = "check = { http = '/health', timeout = '30s' }";

struct Machine {
    host: Host,
    list: PathBuf,
    _directories: (TempDir, Plugins),
}

impl Machine {
    /// Starts a daemon whose table `found` also has these `options`.
    fn start(options: &str) -> Self {
        let (home, plugins) = (private_directory(), Plugins::with(&[BASIC, GOSSIP]));
        let list = home.path().join("list.json");
        write_file(&list, "[]");
        let tables = format!(
            "attributes.zone = 'a'\n[services.found]\ninterface = 'lo'\nstrategy = 'file'\nconfig.path = {list:?}\n{options}\n"
        );
        let Launch { config, .. } = launch(&home, &tables);
        let host = Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() });
        host.wait_up(&[DAEMON]);
        Self { host, list, _directories: (home, plugins) }
    }

    fn report(&self, entries: &[Value]) {
        write_file(&self.list, &json!(entries).to_string());
    }

    fn wait_status(&self, part: &str) -> String {
        self.host.wait_for(part, || {
            let status = self.host.get("/v1/status")["checks"].to_string();
            status.contains(part).then_some(status)
        })
    }

    fn wait_state(&self, name: &str, state: Option<&str>) {
        self.host.wait(&format!("{name} to be {state:?}"), |view| view.state(name) == state);
    }
}

fn application(status: u16) -> (Server, u16) {
    let port = free_port();
    (Server::at(([127, 0, 0, 1], port).into(), move |_| Reply::new(status, "")), port)
}

fn entry(name: &str, port: u16) -> Value {
    json!({ "name": format!("{name}@localhost:{port}"), "attributes": { "service": "web" } })
}

fn with(mut entry: Value, attributes: &[(&str, &str)]) -> Value {
    for (key, value) in attributes {
        entry["attributes"][key] = (*value).into();
    }
    entry
}

#[test]
fn a_source_chooses_names_ports_and_attributes_and_nothing_else() {
    let machine = Machine::start(HTTP);
    let (_server, port) = application(200);
    let elsewhere = TcpListener::bind("127.0.0.2:0").unwrap();
    machine.report(&[
        with(
            entry("web-1", port),
            &[("zone", "b"), ("note", "${HOME}"), ("port.metrics", "9100"), ("weight", "all")],
        ),
        json!({ "name": format!("foreign@{}", elsewhere.local_addr().unwrap()) }),
        with(entry("boss", 1), &[("roles", "primary")]),
        with(entry("spy", 2), &[("failure_detector", "127.0.0.2:9")]),
        with(entry("large", 3), &[("note", &"x".repeat(900))]),
        with(entry("impostor", 4), &[("service", "Cluster-Host")]),
        with(entry("dotted", 5), &[("service", "a.b")]),
        entry("web-twin", port),
        json!({ "name": "portless@localhost" }),
    ]);

    machine.host.wait_up(&[DAEMON, ONE]);
    assert_eq!(machine.host.members()["members"].as_array().unwrap().len(), 2);
    assert_eq!(endpoints(&machine.host, "web?port=metrics&prefer=zone"), ["127.0.0.1:9100"]);
    let attributes = member(&machine.host, ONE)["attributes"].take();
    assert_eq!((&attributes["zone"], &attributes["note"]), (&json!("a"), &json!("${HOME}")));
    assert_eq!(member(&machine.host, DAEMON)["attributes"]["zone"], "a");

    let status = machine.wait_status("invalid weight");
    for name in ["foreign", "boss", "spy", "large", "impostor", "dotted", "web-twin", "portless"] {
        assert!(status.contains(&format!("found/{name} (")), "{name}: {status}");
    }
    elsewhere.set_nonblocking(true).unwrap();
    elsewhere.accept().unwrap_err();

    machine.report(&[]);
    machine.wait_state(ONE, None);
    assert!(!machine.host.get("/v1/status").to_string().contains("found/"));
}

#[test]
fn the_last_list_and_its_drains_outlast_a_failing_source_and_a_restart() {
    let mut machine = Machine::start(HTTP);
    let [(_one, first), (two, second)] = [200, 200].map(application);
    machine.report(&[entry("web-1", first), entry("web-2", second)]);
    machine.host.wait_up(&[DAEMON, ONE, TWO]);
    run(&machine.host, "drain --instance web-1", 0);
    let incarnation = member(&machine.host, TWO)["incarnation"].take();

    write_file(&machine.list, "{ broken");
    machine.wait_status("its last list stands: found");
    machine.host.kill_once_saved();
    machine.host.restart_with_state();
    machine.wait_status("its last list stands: found");
    assert_eq!(endpoints(&machine.host, "web"), [format!("127.0.0.1:{second}")]);
    assert_eq!(member(&machine.host, TWO)["incarnation"], incarnation);
    assert_eq!(member(&machine.host, ONE)["state"], "leaving");
    let metrics = machine.host.client().get("/metrics").unwrap().into_body();
    assert!(metrics.contains("cluster_service_source_up{source=\"found\"} 0"), "{metrics}");
    run(&machine.host, "ready", 0);

    drop(two);
    machine.wait_state(TWO, Some("down"));
}

#[test]
fn a_drain_outlasts_a_bad_entry_and_a_new_name_for_the_table() {
    let machine = Machine::start(HTTP);
    let (_server, port) = application(200);
    machine.report(&[entry("web-1", port)]);
    machine.host.wait_up(&[DAEMON, ONE]);
    run(&machine.host, "drain --instance web-1", 0);

    machine.report(&[with(entry("web-1", port), &[("roles", "primary")])]);
    machine.wait_status("it keeps its last good ones");
    machine.report(&[with(entry("web-1", port), &[("version", "2")])]);
    machine.host.wait_for("the repair", || {
        (member(&machine.host, ONE)["attributes"]["version"] == "2").then_some(())
    });

    let config = fs::read_to_string(machine.host.config_file()).unwrap();
    write_file(&machine.host.config_file(), &config.replace("services.found", "services.renamed"));
    run(&machine.host, "reload", 0);
    assert_eq!(machine.host.get("/v1/daemon")["found_by"]["web-1"], "renamed");
    assert_eq!(member(&machine.host, ONE)["state"], "leaving");
    assert_eq!(machine.host.view().events_of("node_left", ONE).count(), 0);
}

#[test]
fn another_port_is_a_new_instance_that_keeps_the_hold_but_not_the_drain() {
    let machine = Machine::start(HTTP);
    let servers = [200, 200, 200, 503].map(application);
    let port = |index: usize| servers[index].1;
    machine.report(&[entry("web-1", port(0)), entry("web-2", port(1))]);
    machine.host.wait_up(&[DAEMON, ONE, TWO]);
    run(&machine.host, "drain --instance web-1", 0);
    run(&machine.host, "hold --instance web-2", 0);

    // The first one takes over the held one's port.
    machine.report(&[entry("web-1", port(1))]);
    machine.host.wait_up(&[DAEMON, ONE]);
    machine.wait_state(TWO, None);
    machine.report(&[entry("web-1", port(3)), entry("web-2", port(2))]);
    machine.wait_state(TWO, Some("leaving"));
    assert_eq!(endpoints(&machine.host, "web"), [""; 0]);
    let metrics = || machine.host.client().get("/metrics").unwrap().into_body();
    assert!(metrics().contains("cluster_members_held{state=\"leaving\"} 1"), "{}", metrics());

    run(&machine.host, "hold --instance web-2 --cancel", 0);
    machine.wait_state(TWO, Some("up"));
    assert!(metrics().contains("cluster_members_held{state=\"leaving\"} 0"), "{}", metrics());
    machine.host.check_members_match_events();
}

#[test]
fn a_source_takes_a_service_out_and_a_file_wins_a_clash_until_it_is_removed() {
    let machine = Machine::start(HTTP);
    let (_server, port) = application(200);
    let mut unready = entry("web-1", port);
    unready["ready"] = false.into();
    machine.report(&[entry("web-1", port)]);
    machine.host.wait_up(&[DAEMON, ONE]);
    machine.report(&[unready]);
    machine.wait_state(ONE, Some("down"));

    machine.report(&[entry("web-1", port)]);
    save(&machine.host, "fixed.toml", &format!("interface = 'lo'\nservice = 'web'\nport = {port}\n"));
    machine.wait_status("the service fixed has the same port");
    machine.host.wait_up(&[DAEMON, "fixed@127.0.0.1"]);
    fs::remove_file(machine.host.config_file().with_extension("services").join("fixed.toml")).unwrap();
    machine.host.wait_up(&[DAEMON, ONE]);
}

#[test]
fn a_table_with_a_wrong_strategy_only_fails_itself() {
    let mut machine = Machine::start(HTTP);
    let (_server, port) = application(200);
    machine.report(&[entry("web-1", port)]);
    for (name, strategy) in
        [("missing", "podman"), ("daemons", "authenticated_gossip"), ("optionless", "exec")]
    {
        save(&machine.host, &format!("{name}.toml"), &format!("interface = 'lo'\nstrategy = '{strategy}'\n"));
    }
    let printed = run(&machine.host, "reload", 1);
    for part in [
        "missing.toml:2: strategy",
        "daemons.toml:2: strategy: authenticated_gossip finds other",
        "optionless.toml",
    ] {
        assert!(printed.contains(part), "{part}: {printed}");
    }

    machine.host.terminate();
    machine.host.restart_with_state();
    machine.host.wait_up(&[DAEMON, ONE]);
    machine.wait_status("its last list stands: daemons");
}

/// The server counts connections, as a database does before it blocks a host.
#[test]
#[cfg(target_os = "linux")]
fn without_a_check_each_run_of_an_application_gets_one_connection() {
    let machine = Machine::start("check.interval = '20ms'");
    let (port, clock_port) = (free_port(), free_port());
    let clock = Server::at(([127, 0, 0, 1], clock_port).into(), |_| Reply::ok(""));
    save(
        &machine.host,
        "clock.toml",
        &format!("interface = 'lo'\nport = {clock_port}\ncheck = {{ http = '/', interval = '20ms' }}"),
    );
    machine.report(&[entry("web-1", port)]);

    for _ in 0..2 {
        let listener = TcpListener::bind(("127.0.0.1", port)).unwrap();
        machine.wait_state(ONE, Some("up"));
        let ticks = clock.requests().len();
        machine.host.wait_for("many intervals", || (clock.requests().len() > ticks + 30).then_some(()));

        listener.set_nonblocking(true).unwrap();
        // The application may have started between a scan of the sockets and the connection.
        let connections = listener.incoming().map_while(Result::ok).count();
        assert!((1..=2).contains(&connections), "{connections}");
        drop(listener);
        machine.wait_state(ONE, Some("down"));
    }
}

#[test]
#[cfg(target_os = "linux")]
fn without_a_check_a_program_that_takes_the_port_is_no_endpoint_while_the_source_fails() {
    let mut machine = Machine::start("check.interval = '20ms'");
    let listeners = [free_port(), free_port()].map(|port| TcpListener::bind(("127.0.0.1", port)).unwrap());
    let [first, second] = listeners.each_ref().map(|listener| listener.local_addr().unwrap());
    let list = [entry("web-1", first.port()), entry("web-2", second.port())];
    machine.report(&list);
    machine.host.wait_up(&[DAEMON, ONE, TWO]);
    write_file(&machine.list, "{ broken");
    machine.wait_status("its last list stands: found");

    let [ended, _running] = listeners;
    drop(ended);
    let _stranger = TcpListener::bind(first).unwrap();
    let wait_for_refusal = |machine: &Machine| {
        let is_refused = || member(&machine.host, ONE).to_string().contains("can't say whose");
        machine.host.wait_for("the new socket's refusal", || is_refused().then_some(()));
        assert_eq!(endpoints(&machine.host, "web"), [second.to_string()]);
    };
    wait_for_refusal(&machine);
    machine.host.kill_once_saved();
    machine.host.restart_with_state();
    wait_for_refusal(&machine);

    // It was the same service after all.
    machine.report(&list);
    machine.host.wait_up(&[DAEMON, ONE, TWO]);
}
