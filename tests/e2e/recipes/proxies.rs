//! The recipes of `docs/guides/proxies.md` as they are printed, with the real programs.
//!
//! The proxies run on the machine 1. Each instance answers with its own address.

use std::{
    collections::BTreeSet,
    fs,
    net::SocketAddr,
    path::Path,
    process::Command,
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread,
};

use hickory_proto::rr::RecordType;
use serde_json::{Value, json};
use test_support::{
    Process,
    http::Client,
    pause,
    server::{Reply, Server},
    tied, wait_until, write_file,
};

use crate::harness::{
    clients::metric,
    dns::ask_for,
    host::{BASIC, Host, Launch, built, copy, private_directory},
    lab::{self, Lab},
    recipe,
};

/// Ports of nginx and `HAProxy`.
const PORTS: [u16; 2] = [8000, 8001];
/// Smallest number of consecutive responses of a proxy that show its servers.
const RESPONSES_MIN: usize = 30;

struct Instance {
    address: SocketAddr,
    host: Host,
    server: Option<Server>,
}

/// Responses of each proxy: the address of an instance, or an error.
#[derive(Default)]
struct Load {
    responses: [Mutex<Vec<String>>; 2],
    is_over: AtomicBool,
}

/// Ends the load, also after a panic.
struct Running<'a>(&'a Load);

/// Returns the block of the page with this language and number. Each replacement must apply.
fn block(language: &str, number: usize, replacements: &[(&str, &str)]) -> String {
    let mut blocks = recipe::blocks("../guides/proxies.md", language).into_iter();
    replacements.iter().fold(blocks.nth(number).unwrap(), |text, (old, new)| {
        assert!(text.contains(old), "{old} is not in {text}");
        text.replace(old, new)
    })
}

fn start_daemon(lab: &Lab, machine: usize, config: &str) -> Host {
    // The default rides out no pause of a busy machine.
    let config = config.replace("\"10.0.0.", "\"10.77.0.") + "[failure_detector]\ntimeout = \"2s\"\n";
    Host::start(Launch {
        config,
        plugins: lab.plugins().to_owned(),
        starter: lab.starter(machine),
        ..Launch::default()
    })
}

impl Instance {
    fn start(lab: &Lab, machine: usize) -> Self {
        let address = SocketAddr::from((lab.address(machine), 8080));
        let config = recipe::blocks("../guides/services.md", "toml").remove(0);
        let host = start_daemon(lab, machine, &config.replace("[node]", "[node]\ncheck.timeout = \"30s\""));
        Self { address, host, server: Some(serve(lab, address)) }
    }
}

/// Starts an application on the machine with this address.
fn serve(lab: &Lab, address: SocketAddr) -> Server {
    let machine = lab.all().find(|machine| lab.address(*machine) == address.ip()).unwrap();
    lab.within(machine, || Server::at(address, move |_| Reply::ok(address.to_string())))
}

/// Starts a program on the machine 1, with a file in place of `FILE`.
fn start_program(lab: &Lab, file: &Path, config: &str, command: &str) -> Process {
    fs::write(file, config).unwrap();
    let command = command.replace("FILE", file.to_str().unwrap());
    let starter = lab.starter(1);
    let mut program = tied(&starter[0]);
    Process::start(program.args(&starter[1..]).args(command.split(' ')).current_dir(file.parent().unwrap()))
}

/// Starts both proxies, without retries.
fn start_proxies(lab: &Lab, directory: &Path) -> [Process; 2] {
    let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|kind| format!("{kind}_temp_path {kind};"))
        .concat();
    let recipe = block("nginx", 0, &[("proxy_pass", "proxy_next_upstream off; proxy_pass")]);
    let nginx = format!(
        "daemon off; master_process off; user root; pid nginx.pid; events {{}} http {{ access_log off; {paths}\n{recipe} }}"
    );
    let haproxy = format!(
        "global\n maxconn 100\n{}",
        block("haproxy", 0, &[("option redispatch 1", "retries 0"), (" check resolvers", " resolvers")])
    );
    [
        start_program(lab, &directory.join("nginx.conf"), &nginx, "nginx -e stderr -p . -c FILE"),
        start_program(lab, &directory.join("haproxy.cfg"), &haproxy, "haproxy -db -f FILE"),
    ]
}

impl Load {
    fn run(&self, lab: &Lab, proxy: usize) {
        lab.within(1, || {
            while !self.is_over.load(Relaxed) {
                let response = match Client::port(PORTS[proxy]).get("/") {
                    Ok(response) if response.status() == 200 => response.into_body(),
                    other => format!("error: {other:?}"),
                };
                self.responses[proxy].lock().unwrap().push(response);
                pause();
            }
        });
    }

    /// Waits until each proxy uses exactly these instances, from now on.
    #[track_caller]
    fn wait_servers<'a>(&self, instances: impl IntoIterator<Item = &'a Instance>) {
        self.wait_addresses(instances.into_iter().map(|it| it.address));
    }

    #[track_caller]
    fn wait_addresses(&self, addresses: impl Iterator<Item = SocketAddr>) {
        let expected: BTreeSet<_> = addresses.map(|it| it.to_string()).collect();
        let starts = self.responses.each_ref().map(|responses| responses.lock().unwrap().len());
        let count = RESPONSES_MIN.max(3 * expected.len());
        for (responses, start) in self.responses.iter().zip(starts) {
            wait_until(&format!("{expected:?}"), || {
                let responses = responses.lock().unwrap();
                responses.len() >= start + count
                    && BTreeSet::from_iter(responses.iter().rev().take(count).cloned()) == expected
            });
        }
    }

    /// Returns the errors since the last call.
    fn take_errors(&self) -> [Vec<String>; 2] {
        self.responses.each_ref().map(|responses| {
            std::mem::take(&mut *responses.lock().unwrap())
                .into_iter()
                .filter(|it| it.starts_with("error"))
                .collect()
        })
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Relaxed);
    }
}

fn restart_one_after_the_other(lab: &Lab, load: &Load, instances: &mut [Instance]) {
    for number in 0..instances.len() {
        assert!(instances[number].host.cli("drain").status.success());
        load.wait_servers(instances.iter().filter(|other| other.address != instances[number].address));
        let instance = &mut instances[number];
        instance.server = None;
        let is_down = |member: &Value| member["self"] == true && member["state"] == "down";
        instance.host.wait("the end of the application", |view| view.members.values().any(is_down));
        instance.server = Some(serve(lab, instance.address));
        load.wait_servers(&*instances);
    }
}

/// Restarts the daemon of the proxies. Then cuts it off, but not the proxies, and restarts it again.
fn restart_and_isolate(lab: &Lab, load: &Load, watcher: &mut Host, instances: &[Instance]) {
    let wait_failed_queries = |watcher: &Host| {
        let failed = || metric(watcher, "cluster_dns_queries_total{result=\"servfail\"}");
        let before = failed();
        // nginx sends one query in two seconds, so that's also how long it can take to follow a change.
        wait_until("failed queries of both proxies", || failed() > before + 15);
        load.wait_servers(instances);
    };
    watcher.kill();
    (0..4).for_each(|_| load.wait_servers(instances));
    watcher.restart();
    watcher.wait("the members", |view| view.up().len() == instances.len());
    load.wait_servers(instances);
    assert_eq!(load.take_errors(), [[""; 0]; 2]);

    lab.filter(1, "iif eth0 meta l4proto udp drop\niif eth0 tcp sport 7950 drop");
    watcher.wait_for("the isolation", || (watcher.members()["isolated"] == true).then_some(()));
    assert_eq!(watcher.client().get("/v1/prometheus/targets?state=up").unwrap().status(), 503);
    assert_eq!(watcher.get("/v1/prometheus/targets").as_array().unwrap().len(), instances.len());
    assert_eq!(watcher.get("/v1/endpoints/web")["stale"], true);
    load.wait_servers(instances);
    watcher.terminate();
    watcher.restart();
    wait_failed_queries(watcher);
    lab.filter(1, "");
    watcher.wait("the members", |view| view.up().len() == instances.len());
    load.wait_servers(instances);
}

/// Adds 57 instances without daemons, in a second topology. Two cores cannot run as many unoptimised daemons.
fn list_further_instances(lab: &Lab, watcher: &Host, directory: &Path) -> (Vec<Server>, Vec<SocketAddr>) {
    let addresses = Vec::from_iter((9000..9057).map(|port| SocketAddr::from((lab.address(5), port))));
    let servers = addresses.iter().map(|&address| serve(lab, address)).collect();
    let node = |at: &SocketAddr| json!({ "name": format!("web-{}@h", at.port()), "addresses": [at], "attributes": { "service": "web" } });
    let file = directory.join("nodes.json");
    fs::write(&file, Value::from_iter(addresses.iter().map(node)).to_string()).unwrap();
    let topology = format!(
        "[topologies.listed]\nstrategy = \"file\"\nconfig.path = {file:?}\nconnect = \"none\"\nfailure_detector = false\n"
    );
    write_file(&watcher.config_file(), &(fs::read_to_string(watcher.config_file()).unwrap() + &topology));
    (servers, addresses)
}

/// Returns the instances that answer curl, which resolves the name through dnsmasq.
fn answers_of_curl(lab: &Lab, directory: &Path, count: usize) -> BTreeSet<String> {
    let config = format!("{}no-resolv\nno-hosts\n", block("dnsmasq", 0, &[]));
    let _dnsmasq =
        start_program(lab, &directory.join("dnsmasq.conf"), &config, "dnsmasq --no-daemon --conf-file=FILE");
    fs::write(directory.join("resolv.conf"), "nameserver 127.0.0.1\n").unwrap();
    recipe::output(
        Command::new("mount").arg("--bind").arg(directory.join("resolv.conf")).arg("/etc/resolv.conf"),
    );
    let (mut answers, starter) = (BTreeSet::new(), lab.starter(1));
    wait_until("answers of several instances", || {
        let mut curl = Command::new(&starter[0]);
        let output = curl
            .args(&starter[1..])
            .args(["curl", "--noproxy", "*", "-sf", "http://web.service.cluster.internal:8080/"])
            .output()
            .unwrap();
        answers.extend(output.status.success().then(|| String::from_utf8(output.stdout).unwrap()));
        answers.len() >= count
    });
    answers
}

#[test]
#[ignore = "make lab SUITE=recipes"]
fn nginx_haproxy_and_curl_follow_three_instances_and_then_sixty_without_losing_a_request() {
    lab::run(5, |lab| {
        let directory = private_directory();
        copy(&built(BASIC), &lab.plugins().join(BASIC));
        let mut instances = Vec::from([2, 3, 4].map(|machine| Instance::start(lab, machine)));
        let mut watcher = start_daemon(lab, 1, &block("toml", 0, &[]));
        let (_proxies, load) = (start_proxies(lab, directory.path()), Load::default());
        thread::scope(|scope| {
            let running = Running(&load);
            let load = running.0;
            let _clients = [0, 0, 1, 1].map(|proxy| scope.spawn(move || load.run(lab, proxy)));
            load.wait_servers(&instances);
            load.take_errors();
            // glibc prefers the two addresses with the longest prefix of its own (RFC 6724, rule 9).
            // Clients that use the system's resolver therefore spread their load unevenly.
            let answers = answers_of_curl(lab, directory.path(), 2);
            assert!(answers.is_subset(&instances.iter().map(|it| it.address.to_string()).collect()));

            restart_one_after_the_other(lab, load, &mut instances);
            assert_eq!(load.take_errors(), [[""; 0]; 2]);
            restart_and_isolate(lab, load, &mut watcher, &instances);
            assert_eq!(load.take_errors(), [[""; 0]; 2]);

            let (_servers, listed) = list_further_instances(lab, &watcher, directory.path());
            load.wait_addresses(instances.iter().map(|it| it.address).chain(listed.iter().copied()));
            assert!(instances[0].host.cli("drain").status.success());
            load.wait_addresses(instances[1..].iter().map(|it| it.address).chain(listed));
            assert_eq!(load.take_errors(), [[""; 0]; 2]);
        });
    });
}

/// Starts a daemon on the machine 1 that lists nodes of the services `web` and `db`. The function sets their machines.
fn start_listing<'a>(lab: &'a Lab, directory: &Path) -> (Host, impl Fn(usize) + use<'a>) {
    copy(&built(BASIC), &lab.plugins().join(BASIC));
    let file = directory.join("nodes.json");
    let config = format!(
        "dns.listen = '127.0.0.1:8600'\ntopologies.t = {{ strategy = 'file', connect = 'none', config.path = {file:?} }}"
    );
    let set_active = move |active: usize| {
        let nodes = [2, 3].into_iter().flat_map(|machine| {
            let (ip, is_active) = (lab.address(machine), machine == active);
            let db = json!({ "service": "db", "tags": if is_active { "primary" } else { "replica" } });
            let web = json!({ "service": if is_active { "web" } else { "other" } });
            [
                json!({ "name": format!("db@{ip}"), "attributes": db }),
                json!({ "name": format!("web@{ip}"), "addresses": [format!("{ip}:8080")], "attributes": web }),
            ]
        });
        write_file(&file, &Value::from_iter(nodes).to_string());
    };
    let launch =
        Launch { config, plugins: lab.plugins().into(), starter: lab.starter(1), ..Launch::default() };
    (Host::start(launch), set_active)
}

#[test]
#[ignore = "make lab SUITE=recipes"]
fn caddy_unbound_and_coredns_follow_the_endpoints() {
    lab::run(3, |lab| {
        let directory = private_directory();
        let (_daemon, set_active) = start_listing(lab, directory.path());
        let _servers = [2, 3].map(|machine| serve(lab, (lab.address(machine), 8080).into()));
        let unbound = "server:\n port: 5301\n username: ''\n chroot: ''\n directory: .\n pidfile: ''\n use-syslog: no\n";
        // The Caddyfile sets `refresh`, because Caddy otherwise looks up the name only once a minute.
        let [caddy, unbound, coredns] = [
            ("Caddyfile", block("caddyfile", 0, &[]), "env HOME=. caddy run --config FILE"),
            ("unbound.conf", format!("{unbound}{}", block("unbound", 0, &[])), "unbound -d -c FILE"),
            ("Corefile", block("corefile", 0, &[]), "coredns -dns.port 5302 -conf FILE"),
        ]
        .map(|(file, config, command)| start_program(lab, &directory.path().join(file), &config, command));
        for machine in [2, 3, 2] {
            set_active(machine);
            let ip = lab.address(machine).to_string();
            let response = || lab.within(1, || Some(Client::port(8002).get("/").ok()?.into_body()));
            caddy.wait_for("the instance", || {
                (0..10).all(|_| response().is_some_and(|it| it.starts_with(&ip))).then_some(())
            });
            for (resolver, port) in [(&unbound, 5301), (&coredns, 5302)] {
                let answer = || lab.within(1, || ask_for(port, "primary.db", RecordType::A));
                resolver.wait_for("the primary", || (answer() == ip).then_some(()));
            }
        }
    });
}
