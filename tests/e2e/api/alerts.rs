//! Every alert in `deploy/prometheus/cluster-host.rules.yml` fires when a real daemon has the fault that it
//! describes. Each fault has its own cluster, so they can all happen at the same time.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use test_support::{
    DEADLINE, now, pause,
    server::{Reply, Server},
    write_file,
};

use super::prometheus::{Prometheus, deploy, rules_with_delay};
use crate::harness::{
    clients::metric,
    host::{BASIC, GOSSIP, Host, Launch, Plugins, children, cluster_host, outcome},
    lab::{self, GOSSIP_PORT, Lab, tool},
};

const MACHINES: usize = 28;
const PROBE_PORT: u16 = 4445;
const SECRET: &str = "secret = \"the secret of the tests\"";
const WRONG_SECRET: &str = "secret = \"the secret of another cluster\"";
const NO_MULTICAST: &str = "ip daddr 224.0.0.0/4 drop";

/// The labels that the rules use. A target can have each of them too.
const OUR_LABELS: [&str; 13] = [
    "cluster", "health", "hook", "kind", "name", "node", "reason", "result", "role", "service", "source",
    "state", "topology",
];
/// Every alert's delay.
const DELAY: Duration = Duration::from_secs(10);

/// Parts of the rules that would take too long, and their replacements.
const SHORTCUTS: [(&str, &str); 8] = [
    ("[5m]", "[15s]"),
    ("[10m]", "[5s]"),
    ("> 900", "> 5"),
    ("\"running\",exported_health=\"\"}[15m]", "\"running\",exported_health=\"\"}[5s]"),
    ("\"running\"}[15m]", "\"running\"}[5s]"),
    ("[15m:30s])[1h:30s]) >= 30", "[10s:1s])[3m:1s]) >= 10"),
    ("[3h:1m]) >= 10", "[3m:1s]) >= 5"),
    ("> 8000", "> 500"),
];

/// The name of an alert, and the daemon or the cluster that it's about.
type Alert = (String, String);

/// Running daemons that are healthy until `inject` is called.
struct Fault<'a> {
    alerts: Vec<Alert>,
    inject: Box<dyn FnMut() + 'a>,
}

/// Hands out the lab's machines, and remembers them for Prometheus.
struct Site<'a> {
    lab: &'a Lab,
    plugins: Plugins,
    /// The daemons' names, in the order of their machines. Prometheus uses them as the label `instance`.
    daemons: Vec<String>,
}

#[test]
#[ignore = "make test-long"]
fn long_every_alert_fires_for_its_fault_and_none_for_a_healthy_cluster() {
    lab::run(MACHINES, |lab| {
        let mut site = Site::new(lab);
        let mut faults = [
            maintenance(&mut site),
            two_workloads(&mut site),
            killed_daemon(&mut site),
            partition(&mut site),
            partition_of_nodes_that_list_each_other(&mut site),
            dead_application(&mut site),
            wrong_roles(&mut site),
            vanished_service(&mut site),
            wrong_secret_by_multicast(&mut site),
            wrong_secret_with_seeds(&mut site),
            deleted_secret(&mut site),
            broken_sources(&mut site),
            crashing_plugin(&mut site),
            damaged_plugin_file(&mut site),
            invalid_config(&mut site),
            invalid_service(&mut site),
            lost_source_of_services(&mut site),
            stuck_consumers(&mut site),
            full_disk(&mut site),
        ];
        let expected: BTreeSet<Alert> = faults.iter().flat_map(|fault| fault.alerts.clone()).collect();

        let rules = quick_rules();
        for name in rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
            assert!(
                expected.iter().any(|(covered, _)| covered == name),
                "no fault in this test causes {name}"
            );
        }

        // Some alerts compare with earlier samples, so Prometheus has to see the healthy daemons first.
        let servers =
            [&[][..], &OUR_LABELS].map(|labels| Prometheus::with_rules(&site.scrape_config(labels), &rules));
        for prometheus in &servers {
            prometheus.wait("all daemons to be ready, without any alert", |server| {
                let are_ready = server.query("cluster_ready")? == vec![1.0; site.daemons.len()];
                (are_ready && server.query("ALERTS")?.is_empty() && has_history(server)).then_some(())
            });
        }

        for fault in &mut faults {
            (fault.inject)();
        }
        for prometheus in &servers {
            wait_fired(prometheus, &expected);
        }
    });
}

#[test]
#[ignore = "make test-long"]
fn long_no_alert_fires_for_planned_work() {
    lab::run(2, |lab| {
        let mut site = Site::new(lab);
        let seed = lab.address(1);
        let daemons = [1, 2].map(|number| {
            write_file(&source(&format!("jobs-{number}")), "[]");
            let config = format!(
                "cluster = 'healthy'\n{SECRET}\nseeds = ['{seed}']\n\
                 [services.web]\nport = 80\ncheck.exec = ['test', '!', '-e', '/run/stopped-{number}']\n\
                 [services.db]\nport = 5432\nroles.primary.exec = ['test', '-e', '/run/primary-{number}']\n\
                 [services.jobs]\nstrategy = 'file'\nconfig.path = '/run/jobs-{number}.json'\n"
            );
            site.start(&format!("healthy-{number}"), &config)
        });
        let wait_up =
            |count| daemons.iter().for_each(|it| it.wait("the change", |view| view.up().len() == count));
        fs::write("/run/primary-2", "").unwrap();
        wait_up(6);
        let rules = quick_rules();
        let servers =
            [&[][..], &OUR_LABELS].map(|labels| Prometheus::with_rules(&site.scrape_config(labels), &rules));
        let wait_value = |query: &str, value: f64| {
            servers
                .iter()
                .for_each(|it| it.wait(query, |server| (server.query(query)? == [value]).then_some(())));
        };
        servers.iter().for_each(|it| it.wait("some history", |server| has_history(server).then_some(())));

        // A rolling deploy.
        for (number, daemon) in (1..).zip(&daemons) {
            let stopped = format!("/run/stopped-{number}");
            run(daemon, "drain --instance web");
            fs::write(&stopped, "").unwrap();
            wait_value("service:cluster_service_instances:max_up{service='web'}", 1.0);
            fs::remove_file(&stopped).unwrap();
            run(daemon, "drain --instance web --cancel");
            wait_value("service:cluster_service_instances:max_up{service='web'}", 2.0);
        }

        // A failover.
        fs::remove_file("/run/primary-2").unwrap();
        wait_value("role:cluster_service_role_holders:max", 0.0);
        fs::write("/run/primary-1", "").unwrap();
        wait_value("role:cluster_service_role_holders:max", 1.0);

        // A held machine, on which one service is stopped, and another one is installed but not started.
        run(&daemons[1], "hold --reason upgrade");
        fs::write("/run/stopped-2", "").unwrap();
        let config = fs::read_to_string(daemons[1].config_file()).unwrap();
        write_file(
            &daemons[1].config_file(),
            &format!("{config}[services.new]\nport = 81\ncheck.tcp = true"),
        );
        wait_value("count(cluster_service_withheld == 1)", 2.0);

        // Short jobs, for longer than any alert's delay.
        let _application = lab.within(1, || Server::at(([0, 0, 0, 0], 9000).into(), |_| Reply::ok("")));
        let until = now() + 2 * DELAY;
        for name in (0..).take_while(|_| now() < until).map(|number| format!("job-{number}")) {
            write_file(&source("jobs-1"), &json!([format!("{name}@localhost:9000")]).to_string());
            daemons[1].wait("the job", |view| view.state(&format!("{name}@{seed}")) == Some("up"));
        }
        write_file(&source("jobs-1"), "[]");

        let until = now() + 2 * DELAY;
        while now() < until {
            assert_eq!(servers.each_ref().map(Prometheus::fired), [const { Some(BTreeSet::new()) }; 2]);
            pause();
        }
        wait_value(
            "sgn(count(last_over_time(service:cluster_service_instances:max_up{service=~'job-.*'}[5m])) > 2)",
            1.0,
        );
    });
}

#[test]
fn each_summary_prefers_our_label_to_the_targets() {
    let rules = rules_with_delay("1m");
    // The recording rules have already resolved these two.
    for label in OUR_LABELS.iter().filter(|label| !["service", "role"].contains(label)) {
        assert!(!rules.contains(&format!("{{{{ $labels.{label} ")), "{label}");
    }
}

fn quick_rules() -> String {
    let mut rules = rules_with_delay(&format!("{}s", DELAY.as_secs()));
    for (slow, quick) in SHORTCUTS {
        assert!(rules.contains(slow), "the rules no longer contain {slow}");
        rules = rules.replace(slow, quick);
    }
    rules
}

/// Whether Prometheus has seen the services for long enough to take them for more than short jobs.
fn has_history(server: &Prometheus) -> bool {
    let query = "min(count_over_time(service:cluster_service_instances:max_up[1m])) > 12";
    server.query(query).is_some_and(|values| !values.is_empty())
}

/// Waits until each of these alerts has fired. None may have fired for a healthy cluster.
fn wait_fired(prometheus: &Prometheus, expected: &BTreeSet<Alert>) {
    let deadline = now() + DEADLINE;
    loop {
        let fired = prometheus.fired().unwrap_or_default();
        let false_alarms: Vec<_> = fired.iter().filter(|(_, about)| about.starts_with("healthy")).collect();
        assert!(false_alarms.is_empty(), "alerts for a healthy cluster: {false_alarms:?}");
        let missing: Vec<_> = expected.difference(&fired).collect();
        if missing.is_empty() {
            return;
        }

        assert!(now() < deadline, "these alerts don't fire: {missing:?}\nthese do: {fired:?}");
        pause();
    }
}

/// Planned maintenance is no fault, so this cluster must stay quiet. It has the services guide's hosted database.
fn maintenance<'a>(site: &mut Site<'a>) -> Fault<'a> {
    let database = json!([{ "name": "db@shop.rds.example:5432", "attributes": { "service": "db" } }]);
    let hosted = file_topology("hosted", &database, "connect = \"none\"\nfailure_detector = false");
    let [serving, held] = site.start_pair_with("healthy", &hosted, 3);

    let seed = site.address("healthy-1");
    let config = format!("cluster = \"healthy\"\n{SECRET}\nseeds = [{seed:?}]\n{hosted}");
    let watcher = site.start("healthy-watcher", &config);

    Fault::new(&[], move || {
        run(&held, "hold --reason upgrade");
        for daemon in [&serving, &watcher] {
            daemon.wait("the drain", |view| view.up().len() == 2);
        }
    })
}

/// Two workloads share a namespace, and each sees only its own pods. A file takes the place of the API server.
fn two_workloads<'a>(site: &mut Site<'a>) -> Fault<'a> {
    fs::create_dir_all("/run/secrets/cluster-host").unwrap();
    assert!(cluster_host(&["keygen", "/run/secrets/cluster-host/secret"]).status.success());
    let shipped = fs::read_to_string(deploy("kubernetes/sidecar/cluster.toml")).unwrap();
    let (shipped, _source) = shipped.split_once("strategy = \"kubernetes\"").unwrap();
    let config = format!("{shipped}strategy = 'file'\nconfig.path = '/run/${{WORKLOAD}}.json'\n");

    let daemons = ["web-blue", "web-green"].map(|workload| {
        let name = format!("healthy-{workload}");
        let launch = site.prepare(&name, &config);
        write_file(&source(workload), &json!([format!("web@{}", site.address(&name))]).to_string());

        let env =
            [("POD_NAMESPACE", "healthy-store"), ("WORKLOAD", workload), ("SERVICE", "web"), ("PORT", "80")];
        let env = env.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        Host::start(Launch { env, ..launch })
    });
    Fault::new(&[], move || {
        for daemon in &daemons {
            daemon.wait("only its own pod", |view| view.up().len() == 1);
        }
    })
}

fn killed_daemon<'a>(site: &mut Site<'a>) -> Fault<'a> {
    let daemons = site.start_pair("killed");

    let alerts = [("ClusterMembersDown", "killed-1"), ("ClusterHostDown", "killed-2")];
    Fault::new(&alerts, move || daemons.last().unwrap().kill())
}

fn partition<'a>(site: &mut Site<'a>) -> Fault<'a> {
    let daemons = site.start_pair("split");
    cut_off(site, "split", daemons)
}

/// Neither list has the node itself, just like a list of databases.
fn partition_of_nodes_that_list_each_other<'a>(site: &mut Site<'a>) -> Fault<'a> {
    let first = site.daemons.len() + 1;
    let daemons = [(1, first + 1), (2, first)].map(|(number, other)| {
        let name = format!("mutual-{number}");
        let path = source(&name);
        write_file(&path, &json!([format!("web@{}", site.lab.address(other))]).to_string());

        let topology = format!("[topologies.others]\nstrategy = 'file'\nconfig.path = {path:?}");
        site.start(&name, &format!("cluster = 'mutual'\n{SECRET}\nnode.service = 'web'\n{topology}"))
    });
    for daemon in &daemons {
        daemon.wait("both members", |view| view.up().len() == 2);
    }
    cut_off(site, "mutual", daemons)
}

/// Separates the daemons `CLUSTER-1` and `CLUSTER-2`.
fn cut_off<'a>(site: &Site<'a>, cluster: &str, daemons: [Host; 2]) -> Fault<'a> {
    let lab = site.lab;
    let machine = site.machine(&format!("{cluster}-2"));

    Fault::new(&[("ClusterSplit", cluster)], move || {
        lab.filter(machine, &format!("tcp dport {PROBE_PORT} accept\ndrop"));
        for daemon in &daemons {
            daemon.wait("the partition", |view| view.up().len() == 1);
        }
    })
}

fn dead_application<'a>(site: &mut Site<'a>) -> Fault<'a> {
    let config = "cluster = \"shop\"\nnode = { service = \"web\", port = 8080, check.http = \"/health\" }";
    let daemon = site.start("web", config);

    let address = SocketAddr::from(([0, 0, 0, 0], 8080));
    let mut application =
        Some(site.lab.within(site.machine("web"), || Server::at(address, |_| Reply::ok(""))));

    let alerts =
        [("ClusterServiceDown", "shop"), ("ClusterLocalNodeDown", "web"), ("ClusterHostNotReady", "web")];
    Fault::new(&alerts, move || {
        drop(application.take());
        daemon.wait("the failed check", |view| view.up().is_empty());
    })
}

/// One service loses its primary, and another gets a second one.
fn wrong_roles<'a>(site: &mut Site<'a>) -> Fault<'a> {
    let service = |name: &str, port: u16, test: &str| {
        format!(
            "[services.{name}-{port}]\nservice = '{name}'\nport = {port}\nroles.primary.exec = ['test', {test}]\n"
        )
    };
    let services = [
        service("db", 1, "'!', '-e', '/run/confused'"),
        service("cache", 2, "'always'"),
        service("cache", 3, "'-e', '/run/confused'"),
    ];
    let daemon = site.start("roles", &format!("cluster = 'roles'\n{SECRET}\n{}", services.concat()));

    Fault::new(&[("ClusterRoleVacant", "roles"), ("ClusterRoleContested", "roles")], move || {
        daemon.members();
        fs::write("/run/confused", "").unwrap();
    })
}

/// A service's only instance leaves, as a container does when it crashes.
fn vanished_service<'a>(site: &mut Site<'a>) -> Fault<'a> {
    let config = format!("cluster = 'vanished'\n{SECRET}\nnode.service = 'api'\n");
    let daemon = site.start("vanished", &format!("{config}[services.web]\nport = 80"));

    Fault::new(&[("ClusterServiceDown", "vanished")], move || {
        let config = fs::read_to_string(daemon.config_file()).unwrap();
        write_file(&daemon.config_file(), config.split_once("[services").unwrap().0);
    })
}

fn wrong_secret_by_multicast<'a>(site: &mut Site<'a>) -> Fault<'a> {
    // On their own port, these daemons don't hear the other clusters' heartbeats.
    let topology = gossip_topology(&format!("port = {}", GOSSIP_PORT + 1));
    let config = format!("cluster = \"multicast\"\n{SECRET}\nnode.service = \"web\"\n{topology}");

    let daemons = ["multicast-1", "multicast-2"].map(|name| {
        let daemon = site.start(name, &config);
        site.lab.filter(site.machine(name), "");
        daemon
    });
    wrong_secret(daemons, "multicast-1")
}

fn wrong_secret_with_seeds<'a>(site: &mut Site<'a>) -> Fault<'a> {
    wrong_secret(site.start_pair("seeds"), "seeds-1")
}

/// The second daemon is reinstalled with the wrong secret, and the first one must report it.
fn wrong_secret<'a>(daemons: [Host; 2], first_name: &str) -> Fault<'a> {
    let [first, mut second] = daemons;

    Fault::new(&[("ClusterDatagramsRejected", first_name)], move || {
        first.wait("both members", |view| view.up().len() == 2);
        second.terminate();

        let config = fs::read_to_string(second.config_file()).unwrap();
        write_file(&second.config_file(), &config.replace(SECRET, WRONG_SECRET));
        second.restart();
    })
}

fn deleted_secret<'a>(site: &mut Site<'a>) -> Fault<'a> {
    let file = "/run/secret";
    assert!(cluster_host(&["keygen", file]).status.success());
    let daemon =
        site.start("no-secret", &format!("secret = {{ file = {file:?} }}\nnode.name = \"app@host\""));

    Fault::new(&[("ClusterRestartAtRisk", "no-secret")], move || {
        fs::remove_file(file).unwrap();

        // Without a request, the daemon would take up to 30 s to look.
        daemon.client().get("/v1/status").unwrap();
    })
}

/// One source disappears, one becomes empty, and one lists a node that accepts no connections.
fn broken_sources<'a>(site: &mut Site<'a>) -> Fault<'a> {
    let config = [
        file_topology("deleted", &json!(["a@127.0.0.1"]), "connect = \"none\""),
        file_topology("emptied", &json!(["b@127.0.0.1"]), "connect = \"none\""),
        file_topology("refusing", &json!([]), "connect = { tcp = { port = 1 } }"),
    ];
    let daemon = site.start("sources", &config.concat());

    let alerts = [
        ("ClusterTopologyUnhealthy", "sources"),
        ("ClusterDiscoveryOutdated", "sources"),
        ("ClusterMembersMissing", "sources"),
        ("ClusterMembersNeverUp", "sources"),
    ];
    Fault::new(&alerts, move || {
        fs::remove_file(source("deleted")).unwrap();
        write_file(&source("emptied"), "[]");
        write_file(&source("refusing"), r#"["c@127.0.0.1"]"#);
        daemon.wait_health("deleted", "degraded", &[]);
    })
}

fn crashing_plugin<'a>(site: &mut Site<'a>) -> Fault<'a> {
    let options = r#"
        connect = "none"
        opts = { isolation = "process", restart_delay = "50ms", max_restarts = 100 }"#;
    let daemon = site.start("crashing", &file_topology("crashing", &json!([]), options));

    Fault::new(&[("ClusterRestarts", "crashing")], move || {
        let mut killed = Vec::new();
        while killed.len() < 5 {
            let plugin = daemon.wait_for("a new plugin process", || {
                children(&daemon).into_iter().find(|child| !killed.contains(child))
            });

            kill_process(Pid::from_raw(plugin.try_into().unwrap()).unwrap(), Signal::KILL).unwrap();
            killed.push(plugin);
        }
    })
}

fn damaged_plugin_file<'a>(site: &mut Site<'a>) -> Fault<'a> {
    let plugins = Plugins::with(&[]);
    let launch = site.prepare("damaged", "node.name = \"app@host\"");
    let daemon = Host::start(Launch { plugins: plugins.path().to_owned(), ..launch });

    Fault::new(&[("ClusterPluginRejected", "damaged")], move || {
        write_file(&plugins.path().join(BASIC), "half a download");
        daemon.cli("reload");
    })
}

fn invalid_config<'a>(site: &mut Site<'a>) -> Fault<'a> {
    let daemon = site.start("invalid", "node.name = \"app@host\"");

    Fault::new(&[("ClusterReloadRejected", "invalid")], move || {
        write_file(&daemon.config_file(), "[node");
        assert!(!daemon.cli("reload").status.success());
    })
}

fn invalid_service<'a>(site: &mut Site<'a>) -> Fault<'a> {
    let daemon = site.start("typo", &format!("{SECRET}\nnode.name = \"app@host\""));

    Fault::new(&[("ClusterServiceConfigError", "typo")], move || {
        let directory = daemon.config_file().with_extension("services");
        fs::create_dir(&directory).unwrap();
        write_file(&directory.join("web.toml"), "prot = 8080");
        assert!(!daemon.cli("reload").status.success());
    })
}

fn lost_source_of_services<'a>(site: &mut Site<'a>) -> Fault<'a> {
    let path = source("containers");
    write_file(&path, "[]");
    let table = format!("strategy = 'file'\nconfig = {{ path = {path:?}, interval = '100ms' }}");
    let daemon = site.start("finder", &format!("{SECRET}\n[services.containers]\n{table}"));

    Fault::new(&[("ClusterServiceSourceDown", "finder")], move || {
        daemon.members();
        fs::remove_file(&path).unwrap();
    })
}

/// Two hooks fail and a subscriber stops reading, while many members change.
fn stuck_consumers<'a>(site: &mut Site<'a>) -> Fault<'a> {
    let hooks = r#"
        [[on_event]]
        name = "persistent"
        command = ["false"]
        nodes = ["app@*"]

        [[on_event]]
        name = "impatient"
        command = ["false"]
        nodes = ["app@*"]
        give_up_after = "1s""#;
    let topology = file_topology("busy", &json!([]), "connect = \"none\"");
    let daemon = site.start("consumers", &format!("{topology}{hooks}"));
    let mut subscribers = Vec::new();

    let alerts = [
        ("ClusterHookLagging", "consumers"),
        ("ClusterHookGaveUp", "consumers"),
        ("ClusterSubscriberLagging", "consumers"),
    ];
    Fault::new(&alerts, move || {
        subscribers.push(daemon.client().stream("/v1/events").unwrap());

        // The subscriber only falls behind once its socket's buffers are full.
        let mut version = 0;
        while metric(&daemon, "cluster_subscriber_lag_events") < 1_000 {
            version += 1;
            change_all_nodes(&daemon, "busy", version);
        }
    })
}

fn full_disk<'a>(site: &mut Site<'a>) -> Fault<'a> {
    let disk = "/run/disk";
    fs::create_dir(disk).unwrap();
    tool("mount", &["-t", "tmpfs", "-o", "size=8m,mode=700", "tmpfs", disk], "");

    let topology = file_topology("growing", &json!([]), "connect = \"none\"");
    let daemon = site.start("full", &format!("state.directory = {disk:?}\n{topology}"));

    Fault::new(&[("ClusterStateNotSaved", "full")], move || {
        let mut filler = File::create(Path::new(disk).join("filler")).unwrap();
        io::copy(&mut io::repeat(1), &mut filler).unwrap_err();
        change_all_nodes(&daemon, "growing", 1);
    })
}

impl<'a> Fault<'a> {
    /// `inject` owns the daemons, so they run for as long as the fault exists.
    fn new(alerts: &[(&str, &str)], inject: impl FnMut() + 'a) -> Self {
        let alerts = alerts.iter().map(|&(name, about)| (name.to_owned(), about.to_owned())).collect();
        Self { alerts, inject: Box::new(inject) }
    }
}

impl<'a> Site<'a> {
    fn new(lab: &'a Lab) -> Self {
        // Prometheus runs on the switch.
        tool("ip", &["address", "add", "10.77.0.254/16", "dev", "left"], "");

        Self { lab, plugins: Plugins::with(&[GOSSIP, BASIC]), daemons: Vec::new() }
    }

    /// Starts the daemons `CLUSTER-1` and `CLUSTER-2`, and waits until they have met. The first is the seed.
    fn start_pair(&mut self, cluster: &str) -> [Host; 2] {
        self.start_pair_with(cluster, "", 2)
    }

    /// Starts a pair that has these additional topologies, and waits until it sees this many members.
    fn start_pair_with(&mut self, cluster: &str, topologies: &str, members: usize) -> [Host; 2] {
        let seed = self.lab.address(self.daemons.len() + 1);
        let config = format!("cluster = {cluster:?}\n{SECRET}\nseeds = [\"{seed}\"]\nnode.service = \"web\"");
        let config = format!("{config}\n{topologies}");

        let daemons = [1, 2].map(|number| self.start(&format!("{cluster}-{number}"), &config));
        for daemon in &daemons {
            daemon.wait("all members", |view| view.up().len() == members);
        }
        daemons
    }

    fn start(&mut self, name: &str, config: &str) -> Host {
        Host::start(self.prepare(name, config))
    }

    /// Takes the next machine for a daemon. It receives no multicast.
    fn prepare(&mut self, name: &str, config: &str) -> Launch {
        self.daemons.push(name.to_owned());
        let machine = self.machine(name);
        self.lab.filter(machine, NO_MULTICAST);

        Launch {
            config: format!("api.probe_listen = \"0.0.0.0:{PROBE_PORT}\"\n{config}"),
            plugins: self.plugins.path().to_owned(),
            starter: self.lab.starter(machine),
            ..Launch::default()
        }
    }

    /// Returns a configuration in which each target has these labels of its own.
    fn scrape_config(&self, own_labels: &[&str]) -> String {
        let target = |name: &String| {
            let address = format!("{}:{PROBE_PORT}", self.address(name));
            let mut labels = Value::from_iter(own_labels.iter().map(|label| (*label, "up")));
            labels["instance"] = json!(name);
            json!({ "targets": [address], "labels": labels })
        };
        let targets: Value = self.daemons.iter().map(target).collect();

        format!("scrape_configs:\n- job_name: cluster-host\n  static_configs: {targets}\n")
    }

    fn address(&self, name: &str) -> String {
        self.lab.address(self.machine(name)).to_string()
    }

    fn machine(&self, name: &str) -> usize {
        1 + self.daemons.iter().position(|daemon| daemon == name).unwrap()
    }
}

fn gossip_topology(options: &str) -> String {
    format!(
        "[topologies.lan]\nstrategy = \"authenticated_gossip\"\nconnect = \"none\"\nconfig = {{ {options} }}\n"
    )
}

/// Writes a list of nodes, and returns a topology that reads it and has these additional lines.
fn file_topology(name: &str, nodes: &Value, lines: &str) -> String {
    let path = source(name);
    write_file(&path, &nodes.to_string());

    format!(
        "[topologies.{name}]\nstrategy = \"file\"\nconfig = {{ path = {path:?}, interval = \"100ms\" }}\n{lines}\n"
    )
}

fn source(topology: &str) -> PathBuf {
    PathBuf::from(format!("/run/{topology}.json"))
}

/// Lists 200 nodes with a new version in a topology's file, and waits until the daemon has read it.
fn change_all_nodes(daemon: &Host, topology: &str, version: u32) {
    let version = version.to_string();
    let node =
        |number| json!({ "name": format!("app@10.78.0.{number}"), "attributes": { "version": version } });
    let nodes: Value = (1..=200).map(node).collect();
    write_file(&source(topology), &nodes.to_string());

    daemon.wait("the new version", |view| {
        view.members.values().any(|member| member["attributes"]["version"] == *version)
    });
}

fn run(daemon: &Host, command: &str) {
    let (code, out, errors) = outcome(&daemon.cli(command));
    assert_eq!(code, Some(0), "{command}: {out}{errors}");
}
