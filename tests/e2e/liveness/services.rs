//! Services in other languages, with real HTTP servers next to the daemons. `docs/guides/services.md`
//! describes them.

use std::{
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
};

use rustix::process::{Pid, Signal, kill_process_group};
use test_support::{Process, free_port, tied};

use crate::harness::{
    host::{DNS, GOSSIP, Host, Launch, POSTGRES, Plugins},
    knot::Knot,
    postgres::Postgres,
};

/// Debian's Python, which has Debian's packages.
const PYTHON: &str = "/usr/bin/python3";
/// Nodes with gunicorn, uvicorn and Node. The fourth node has no application.
const SERVICES: [usize; 3] = [1, 2, 3];

/// An HTTP server with its workers.
struct Server(Process);

impl Server {
    /// Starts the server of a node. Its kind depends on the number.
    fn start(number: usize, port: u16) -> Self {
        let ip = format!("127.0.0.{number}");
        let (program, arguments) = match number {
            1 => (PYTHON, format!("-B -m gunicorn --threads 2 --bind {ip}:{port} app:wsgi")),
            2 => (
                PYTHON,
                format!("-B -m uvicorn --lifespan off --no-access-log --host {ip} --port {port} app:asgi"),
            ),
            _ => (
                "node",
                format!("-e http.createServer((_,response)=>response.end('ok')).listen({port},'{ip}')"),
            ),
        };
        let mut command = tied(program);
        command
            .args(arguments.split(' '))
            .current_dir(source("tests/e2e/liveness/services"))
            .process_group(0);
        Self(Process::start(&mut command))
    }

    fn signal(&self, signal: Signal) {
        kill_process_group(Pid::from_raw(self.0.id().try_into().unwrap()).unwrap(), signal).unwrap();
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
    }
}

fn source(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

fn name(number: usize) -> String {
    format!("app@127.0.0.{number}")
}

fn gossip() -> String {
    format!("strategy = \"gossip\"\nconfig = {{ port = {}, multicast_if = \"127.0.0.1\" }}", free_port())
}

/// Starts four daemons. `{ip}` in the rest of the topology stands for the address of each.
fn start_daemons(plugins: &Plugins, topology: &str, port: u16) -> [Host; 4] {
    [1, 2, 3, 4].map(|number| {
        let ip = format!("127.0.0.{number}");
        let service = format!(
            "addresses = [\"{ip}:{port}\"]\n\
             check = {{ http = \"http://{ip}:{port}/health\", interval = \"200ms\", timeout = \"3s\" }}"
        );
        let (node, topology) = (name(number), topology.replace("{ip}", &ip));
        let service = if SERVICES.contains(&number) { &service } else { "" };
        let config =
            format!("[node]\nname = \"{node}\"\n{service}\n[topologies.t]\nconnect = \"none\"\n{topology}\n");
        Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() })
    })
}

/// Waits until all daemons show each service as up, or as not up for this reason.
#[track_caller]
fn wait_services(hosts: &[Host], failure: Option<&str>) {
    for (host, node) in hosts.iter().flat_map(|host| SERVICES.map(|number| (host, name(number)))) {
        host.wait(&format!("{node}: {failure:?}"), |view| match (view.members.get(&node), failure) {
            (Some(member), None) => member["state"] == "up",
            (Some(member), Some(part)) => {
                member["state"] != "up"
                    && member["reason"].as_str().is_some_and(|reason| reason.contains(part))
            }
            (None, _) => false,
        });
    }
    if failure.is_some() {
        assert_eq!(hosts[0].client().get("/ready").unwrap().status(), 503);
    }
}

fn check_states_of_services(plugin: &str, topology: &str) {
    let (plugins, port) = (Plugins::with(&[plugin]), free_port());
    let mut hosts = start_daemons(&plugins, topology, port);
    wait_services(&hosts, Some("Connection refused"));
    let servers = SERVICES.map(|number| Server::start(number, port));
    wait_services(&hosts, None);

    let losses = |host: &Host| host.view().count("node_down") + host.view().count("node_left");
    let before = losses(&hosts[3]);
    for signal in [Signal::TERM, Signal::KILL] {
        for host in &mut hosts[..3] {
            host.wait_saved();
            host.signal(signal);
            host.wait_end();
            host.restart_with_state();
            host.members();
        }
        // A new attribute shows that the observer has received the new start.
        let value = format!("{}", signal.as_raw());
        for (host, number) in hosts.iter().zip(SERVICES) {
            assert!(host.cli(&format!("attributes signal={value}")).status.success());
            hosts[3]
                .wait("the attribute", |view| view.members[&name(number)]["attributes"]["signal"] == *value);
        }
    }
    assert_eq!(losses(&hosts[3]), before, "{}", hosts[3].view());

    for server in &servers {
        server.signal(Signal::STOP);
    }
    wait_services(&hosts, Some("no answer within 3s"));
    for server in &servers {
        server.signal(Signal::CONT);
    }
    wait_services(&hosts, None);
    drop(servers);
    wait_services(&hosts, Some("its check fails"));
    assert_eq!(losses(&hosts[3]), before + 2 * SERVICES.len(), "no member flaps: {}", hosts[3].view());
}

#[test]
#[ignore = "make test-long"]
fn long_up_means_that_the_application_works_with_gossip() {
    check_states_of_services(GOSSIP, &gossip());
}

#[test]
#[ignore = "make test-long"]
fn long_up_means_that_the_application_works_with_postgres() {
    let database = Postgres::start();
    check_states_of_services(
        POSTGRES,
        &format!("strategy = \"postgres\"\nconfig = {{ url = \"{}\" }}", database.url()),
    );
}

#[test]
#[ignore = "make test-long"]
fn long_up_means_that_the_application_works_with_dns() {
    let records = [1, 2, 3, 4].map(|number| format!("app 60 A 127.0.0.{number}")).join("\n");
    let knot = Knot::start(&[("example.", &records)]);
    let (server, port) = (knot.address(), free_port());
    let topology = format!(
        "strategy = \"dns\"\nconfig = {{ query = \"app.example\", nameservers = [\"{server}\"] }}\n\
         [failure_detector]\nsecret = \"s\"\ntimeout = \"10s\"\nport = {port}\nbind = \"{{ip}}\""
    );
    check_states_of_services(DNS, &topology);
}

#[test]
#[ignore = "make test-long"]
fn long_the_example_programs_follow_the_endpoints_through_idle_times_and_restarts() {
    let (plugins, port) = (Plugins::with(&[GOSSIP]), free_port());
    let [_first, _, _, mut observer] = start_daemons(&plugins, &gossip(), port);
    observer.members();
    let followers = [(PYTHON, "endpoints.py"), ("node", "endpoints.mjs")].map(|(program, file)| {
        Process::start(
            tied(program).arg(source("examples/follow").join(file)).arg(observer.socket()).arg("t"),
        )
    });
    let wait_last = |addresses: &str| {
        let expected = format!("endpoints: {addresses}\n");
        for it in &followers {
            it.wait_for(&expected, || it.log().ends_with(&expected).then_some(()));
        }
    };
    wait_last("127.0.0.4");
    // Three comments of the daemon take longer than the time-out of httpx, 5 s.
    let lines = std::io::BufRead::lines(observer.client().stream("/v1/events").unwrap());
    assert_eq!(lines.map(Result::unwrap).filter(|line| line.starts_with(':')).take(3).count(), 3);
    for it in &followers {
        assert!(!it.log().contains("reconnecting"), "{}", it.log());
    }
    observer.kill_once_saved();
    observer.restart_with_state();
    let _server = Server::start(1, port);
    wait_last(&format!("127.0.0.1:{port} 127.0.0.4"));
}
