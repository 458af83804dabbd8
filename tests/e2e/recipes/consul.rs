//! The recipes of `docs/strategies/consul.md` with Consul 1.7.3: a server with ACLs, and the agent of a second
//! machine.

use std::{fs, net::TcpListener, path::Path, time::Duration};

use rustix::process::Signal;
use serde_json::{Value, json};
use test_support::{
    Process, free_port,
    http::{Client, Request},
    now, tied, wait_until,
};

use crate::harness::{
    host::{BASIC, Host, Launch, Plugins, private_directory},
    lab,
    recipe::{self, OBSERVER, SHOP, wait_state},
};

const ADMIN: &str = "root";
const SERVER: u16 = 8500;
const AGENT: u16 = 8501;
const STARTED: &str = "Synced node info";
const RESTARTS_MAX: usize = 3;
const STAYING: &str = "shop-1@127.0.0.1";

/// Instance of the service `shop` at a dynamic port.
struct Instance {
    name: String,
    id: String,
    _listener: TcpListener,
}

fn start_consul(arguments: &[&str], settings: &str) -> Process {
    let common = format!(
        "disable_update_check = true\nprimary_datacenter = \"dc1\"\n\
         acl {{ enabled = true, default_policy = \"deny\", tokens {{ master = \"{ADMIN}\", agent = \"{ADMIN}\" }} }}"
    );
    let start = || {
        Process::start(tied("consul").arg("agent").args(arguments).args(["-hcl", &common, "-hcl", settings]))
    };
    let mut consul = start();
    // In rare cases, Consul 1.7.3 crashes during its start.
    for _ in 0..RESTARTS_MAX {
        wait_until("the start of Consul", || consul.ended().is_some() || consul.log().contains(STARTED));
        if consul.log().contains("panic: runtime error") {
            consul = start();
        }
    }
    consul.wait_line(STARTED);
    consul
}

/// Starts the server, and writes a token with the policy of the guide.
fn start_server() -> Process {
    // These are the usual values. With those of `-dev`, an agent on a busy machine counts as failed.
    let gossip = r#"gossip_lan { probe_interval = "1s", probe_timeout = "500ms", suspicion_mult = 4 }"#;
    let server = start_consul(&["-dev", "-node", "server", "-log-level", "info"], gossip);
    let rules = &recipe::blocks("consul.md", "text figure")[0];
    put(SERVER, "/v1/acl/policy", &json!({ "Name": "shop", "Rules": rules }));
    let token = put(SERVER, "/v1/acl/token", &json!({ "Policies": [{ "Name": "shop" }] }));
    recipe::mount_run();
    fs::write("/run/secrets/consul", token["SecretID"].as_str().unwrap()).unwrap();
    server
}

fn start_agent(directory: &Path) -> Process {
    let arguments = ["-node", "agent", "-bind", "127.0.0.2", "-join", "127.0.0.1", "-data-dir"];
    let ports = format!("ports {{ http = {AGENT}, dns = -1 }}");
    start_consul(&[&arguments[..], &[directory.to_str().unwrap()]].concat(), &ports)
}

fn put(port: u16, path: &str, body: &Value) -> Value {
    let request = Request::put(path).header("x-consul-token", ADMIN).body(body.to_string()).unwrap();
    let response = Client::port(port).send(request).unwrap();
    assert_eq!(response.status(), 200, "{path}: {}", response.body());
    serde_json::from_str(response.body()).unwrap_or_default()
}

impl Instance {
    /// Registers an instance with a check that the test sets. `own` is its address, if not that of its
    /// machine.
    fn register(agent: u16, own: &str, status: &str) -> Self {
        let machine = if agent == SERVER { "127.0.0.1" } else { "127.0.0.2" };
        let address = if own.is_empty() { machine } else { own };
        let listener = TcpListener::bind((address, 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        let id = format!("shop-{port}");
        let check = json!({ "TTL": "1h", "Status": status });
        let service = json!({ "Name": "shop", "ID": id, "Address": own, "Port": port, "Check": check });
        put(agent, "/v1/agent/service/register", &service);
        Self { name: format!("{id}@{address}"), id, _listener: listener }
    }

    /// Sets the check to `pass`, `warn` or `fail`.
    fn set_check(&self, agent: u16, result: &str) {
        put(agent, &format!("/v1/agent/check/{result}/service:{}", self.id), &Value::Null);
    }

    /// Waits until the strategy reports the instance as ready, or as not ready.
    #[track_caller]
    fn wait_ready(&self, host: &Host, is_ready: bool) {
        host.wait_for(&format!("ready = {is_ready}"), || {
            let explanation = host.try_get(&format!("/v1/members/{}", self.name)).ok()?;
            let report = &explanation["reported_by"][0];
            (report["node"]["ready"] == is_ready && report["missing"].is_null()).then_some(())
        });
    }
}

/// Starts a daemon with the recipe for instances without a daemon.
fn start_host(plugins: &Plugins) -> Host {
    let config = recipe::blocks("consul.md", "toml").remove(1);
    Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() })
}

#[test]
#[ignore = "make lab SUITE=recipes"]
fn each_instance_is_a_member_and_an_outage_changes_none() {
    lab::run(0, |_| {
        let (server, plugins) = (start_server(), Plugins::with(&[BASIC]));
        let instances = ["", "", "", "127.0.0.9"].map(|own| Instance::register(SERVER, own, "passing"));
        let mut names: Vec<_> = instances.iter().map(|instance| &instance.name).collect();
        let host = start_host(&plugins);
        host.wait_up(&names);
        assert_eq!(host.topology("shop")["reason"], Value::Null);

        let starting = Instance::register(SERVER, "", "critical");
        starting.wait_ready(&host, false);
        assert_eq!(host.view().state(&starting.name), Some("discovered"));
        starting.set_check(SERVER, "warn");
        names.push(&starting.name);
        host.wait_up(&names);

        server.kill();
        host.wait_health("shop", "degraded", &["cannot connect"]);
        host.wait_up(&names);
        assert_eq!(host.view().count("node_down"), 0);
    });
}

/// An agent that crashes has a critical check. An agent that stops leaves the catalog with its instances.
#[test]
#[ignore = "make lab SUITE=recipes"]
fn a_restart_of_an_agent_removes_no_node() {
    lab::run(0, |_| {
        let (_server, plugins, directory) = (start_server(), Plugins::with(&[BASIC]), private_directory());
        let agent = start_agent(directory.path());
        let [other, instance] = [SERVER, AGENT].map(|agent| Instance::register(agent, "", "passing"));
        let host = start_host(&plugins);
        host.wait_up(&[&other.name, &instance.name]);

        agent.kill();
        instance.wait_ready(&host, false);
        let agent = start_agent(directory.path());
        instance.set_check(AGENT, "pass");
        instance.wait_ready(&host, true);

        agent.signal(Signal::TERM);
        host.wait_topology("shop", "a missing node", |topology| {
            topology["missing"][0]["name"] == *instance.name
        });
        // By default, the node would be removed after 10 s. This is also how long a blocking query waits.
        let (begin, rounds) = (now(), host.counter("shop", "rounds"));
        host.wait_for("a response without a change", || {
            (begin.elapsed() > Duration::from_secs(11) && host.counter("shop", "rounds") > rounds)
                .then_some(())
        });
        agent.wait();
        let _agent = start_agent(directory.path());
        instance.wait_ready(&host, true);
        assert_eq!(["node_down", "node_left"].map(|kind| host.view().count(kind)), [0, 0]);
        assert_eq!(host.counter("shop", "failed_rounds"), 0);

        put(AGENT, &format!("/v1/agent/service/deregister/{}", instance.id), &Value::Null);
        drop(instance);
        host.wait_up(&[&other.name]);
    });
}

/// Instance with the first recipe.
struct Shop {
    name: String,
    id: String,
    daemon: Host,
    application: Process,
}

impl Shop {
    fn start(observer: &Host, plugins: &Plugins, agent: u16) -> Self {
        let (config, port) = (recipe::blocks("consul.md", "toml").remove(0), free_port());
        let env = vec![("ADDRESS".into(), "127.0.0.1".into()), ("PORT".into(), port.to_string())];
        let daemon =
            Host::start(Launch { config, plugins: plugins.path().to_owned(), env, ..Launch::default() });
        let application = Process::start(tied("sh").args(["-c", SHOP, "shop", &port.to_string()]));
        let id = format!("shop-{port}");
        let service = json!({ "Name": "shop", "ID": id, "Address": "127.0.0.1", "Port": port });
        put(agent, "/v1/agent/service/register", &service);
        let name = format!("{id}@127.0.0.1");
        recipe::finish_start(observer, &name, port);
        wait_state(&daemon, STAYING, Some("up"));
        Self { name, id, daemon, application }
    }
}

/// Deploy one instance at a time. Register the new one and wait until it's `up`, and then drain and deregister the old
/// one.
///
/// This recipe ignores Consul's checks, so `consul maint` only takes an instance out of service if you add the `ready`
/// line of the other recipe.
#[test]
#[ignore = "make lab SUITE=recipes"]
fn a_rollout_and_a_crash_of_an_agent_make_no_instance_down() {
    lab::run(0, |_| {
        let (_server, plugins, directory) = (start_server(), Plugins::with(&[BASIC]), private_directory());
        let agent = start_agent(directory.path());
        // The observer is one more instance, which stays.
        let config = recipe::for_observer(&recipe::blocks("consul.md", "toml")[0]).replace(OBSERVER, STAYING);
        put(SERVER, "/v1/agent/service/register", &json!({ "Name": "shop", "ID": "staying", "Port": 1 }));
        let observer =
            Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() });
        let old = [SERVER; 3].map(|agent| Shop::start(&observer, &plugins, agent));
        let _new = old.map(|old| {
            let new = Shop::start(&observer, &plugins, AGENT);
            assert!(old.daemon.cli("drain").status.success());
            wait_state(&observer, &old.name, Some("leaving"));
            put(SERVER, &format!("/v1/agent/service/deregister/{}", old.id), &Value::Null);
            observer.wait_topology("shop", "a missing node", |topology| {
                topology["missing"][0]["name"] == *old.name
            });
            old.daemon.terminate();
            old.application.kill();
            wait_state(&observer, &old.name, None);
            new
        });

        agent.kill();
        let request =
            || Request::get("/v1/health/state/critical").header("x-consul-token", ADMIN).body(String::new());
        observer.wait_for("a critical check", || {
            Client::port(SERVER).send(request().unwrap()).ok()?.body().find("serf")
        });
        // The answer that has this instance also has the critical check.
        put(SERVER, "/v1/agent/service/register", &json!({ "Name": "shop", "ID": "late", "Port": 9 }));
        wait_state(&observer, "shop-9@127.0.0.1", Some("discovered"));
        recipe::check_rollout(&observer, 3);
    });
}
