//! A Rust program's node next to the rest of the project: the daemon, its command line, and plugins.

use std::{error::Error, fs};

use cluster_host::{ApiServer, Listener};
use cluster_loader::{ExportKind, connectors, from_file};
use libcluster::{Cluster, ClusterBuilder, Configured, Secret, Topology, TopologyConfig};
use serde_json::json;
use strategy_epmd::EpmdOptions;
use strategy_gossip::GossipOptions;
use test_support::{Process, free_port, tied, wait_for, write_file};

use crate::{
    harness::{
        host::{FAULTY, Host, Launch, Plugins, built, cluster_host, outcome, private_directory},
        knot::Knot,
        lab,
    },
    strategies::kubernetes::Site,
};

const SECRET: &str = "a secret for the tests";

fn node() -> ClusterBuilder {
    Cluster::builder("library", Secret::inline(SECRET))
        .ignore_hold(true)
        .service("cache", 8080)
        .bind(([127, 0, 0, 1], 0))
}

fn wait_up(cluster: &Cluster, count: usize) {
    wait_for("the members", || (cluster.members().up().count() == count).then_some(()));
}

/// The application's runtime has one thread, which this test never lets run.
#[tokio::test]
async fn a_daemon_and_its_commands_work_with_a_node_whose_application_blocks() {
    let cluster = node().start().unwrap();
    let directory = private_directory();
    let api = format!("unix:{}/api.sock", directory.path().display());
    let _server = ApiServer::start(cluster.engine(), Listener::bind(&api.parse().unwrap()).unwrap()).unwrap();

    let plugins = Plugins::with(&[]);
    let config = format!(
        "cluster = 'library'\nsecret = '{SECRET}'\nseeds = ['{}']\n\
         failure_detector = {{ bind = '127.0.0.1', port = {} }}\nnode = {{ service = 'web', name = 'web@127.0.0.1' }}",
        cluster.local_addr(),
        free_port()
    );
    let daemon = Host::start(Launch { config, plugins: plugins.path().into(), ..Launch::default() });
    daemon.wait_up(&[cluster.name().as_str(), "web@127.0.0.1"]);
    wait_up(&cluster, 2);

    wait_for("a healthy status", || {
        let (code, status, _) = outcome(&cluster_host(&["status", "--api", &api]));
        (code == Some(0) && status.contains("cache") && status.contains("web")).then_some(())
    });
    assert!(cluster_host(&["drain", "--api", &api]).status.success());
    daemon.wait("the drain", |view| view.members[cluster.name().as_str()]["state"] == "leaving");
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_an_offline_laptop_uses_loopback_unless_its_seeds_are_elsewhere() {
    lab::run(1, |lab| {
        lab::ip(1, "link delete eth0");

        lab.within(1, || {
            let with_seed =
                |seed| Cluster::builder("laptop", Secret::inline(SECRET)).ignore_hold(true).seeds([seed]);
            let first = with_seed("127.0.0.1").service("cache", 8001).start().unwrap();
            let _second = with_seed("127.0.0.1").service("cache", 8002).start().unwrap();
            wait_up(&first, 2);
            assert!(first.name().as_str().ends_with("@127.0.0.1"), "{}", first.name());

            let error = with_seed("192.0.2.1").service("cache", 8003).start().unwrap_err();
            assert!(error.to_string().contains(r#"`.interface("lo")`"#), "{error}");
        });
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_gossip_uses_the_network_of_the_given_address_although_a_vpn_has_the_routes() {
    lab::run(2, |lab| {
        let vpn = "link add vpn up type bridge\naddress add 100.64.0.1/24 dev vpn\nroute replace 224.0.0.0/4 dev vpn";
        let config: TopologyConfig = toml::from_str("strategy = 'authenticated_gossip'").unwrap();

        let nodes = [1, 2].map(|machine| {
            lab::ip(machine, vpn);
            let topology = config.clone().resolve(&[strategy_gossip::plugin()]).unwrap();
            let node = Cluster::builder("library", Secret::inline(SECRET))
                .ignore_hold(true)
                .address(lab.address(machine));
            lab.within(machine, || node.topology("default", topology).start().unwrap())
        });
        for node in &nodes {
            wait_up(node, 2);
        }
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_exec_disconnects_an_unreachable_member_unless_it_is_to_keep_it() {
    lab::run(4, |lab| {
        let start = |machine, keeps: bool| {
            let journal = |word| json!(["sh", "-c", format!("echo {word} $0 >> /run/journal-{machine}")]);
            let options = json!({ "connect": ["true"], "disconnect": journal("disconnect"), "keep_unreachable": keeps });
            let exec = Configured::linked(connectors::plugin(), ExportKind::Connector, "exec", options);
            let node =
                Cluster::builder("library", Secret::inline(SECRET)).ignore_hold(true).service("cache", 8080);
            lab.within(machine, || node.seeds([lab.address(1).to_string()]).connector(exec).start().unwrap())
        };
        let closing = start(1, false);
        let keeping = start(2, true);
        let _beyond_the_trunk = start(3, true);
        wait_up(&closing, 3);
        wait_up(&keeping, 3);

        lab.partition();
        wait_up(&keeping, 2);
        let expected = format!("disconnect cache@{}\n", lab.address(3));
        wait_for("the disconnect", || fs::read_to_string("/run/journal-1").ok().filter(|it| *it == expected));

        lab.heal();
        wait_up(&keeping, 3);
        assert!(!fs::exists("/run/journal-2").unwrap());
    });
}

#[test]
fn a_linked_strategy_and_a_plugin_file_find_members() {
    let plugins = Plugins::with(&[FAULTY]);
    let options = json!({ "nodes": ["b@127.0.0.3"] });
    let loaded = from_file(plugins.path().join(FAULTY), ExportKind::Strategy, "fixed", options).unwrap();
    let unwatched = Topology::new().failure_detector(false);

    let cluster = node()
        .topology("linked", unwatched.clone().strategy(EpmdOptions::new(["a@127.0.0.2"])))
        .topology("loaded", unwatched.strategy(loaded))
        .start()
        .unwrap();
    wait_up(&cluster, 3);
}

#[test]
#[ignore = "needs namespaces, ip, nft, knotd"]
fn long_one_binary_forms_a_cluster_with_whichever_strategy_its_config_file_names() {
    lab::run(0, |_| {
        lab::tool("ip", &["-batch", "-"], "link add lan up type bridge\naddress add 192.0.2.1/24 dev lan");
        let knot = Knot::start(&[("example.", "cache 60 A 192.0.2.1")]);
        let site = Site::new();
        site.publish(["app@192.0.2.1"]);
        let plugins = Plugins::with(&[FAULTY]);

        let topology = |strategy, config: &str| {
            format!("[cluster]\nstrategy = '{strategy}'\n[cluster.config]\n{config}")
        };
        let dns =
            format!("query = 'cache.example'\nnode_basename = 'any'\nnameservers = ['{}']", knot.address());
        let kubernetes = format!("kubernetes_selector = 'app=app'\n{}", site.access_options());
        let of_file = topology("fixed", "nodes = ['any@192.0.2.1']");
        for config in [
            topology("authenticated_gossip", "multicast_if = '192.0.2.1'"),
            topology("dns", &dns),
            topology("kubernetes", &kubernetes),
            format!("plugins = {:?}\n{of_file}", plugins.path()),
        ] {
            println!("{config}");
            let directory = private_directory();
            let file = directory.path().join("settings.toml");
            write_file(&file, &config);

            // The second node gets the next port, and with it a name that no source knows.
            let program = built(FAULTY).parent().unwrap().with_file_name("examples").join("by-name");
            let nodes =
                [(); 2].map(|()| Process::start(tied(&program).arg(&file).env("CLUSTER_SECRET", SECRET)));
            for node in &nodes {
                node.wait_line("instances: cache-7951@192.0.2.1 cache@192.0.2.1");
            }
        }
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_the_config_file_picks_the_network_of_a_machine_that_has_none_or_several() {
    lab::run(0, |_| {
        let program = built(FAULTY).parent().unwrap().with_file_name("examples").join("by-name");
        let directory = private_directory();
        let file = directory.path().join("settings.toml");
        let start = || Process::start(tied(&program).arg(&file).env("CLUSTER_SECRET", SECRET));

        let two_networks = "link add lan up type bridge\naddress add 192.0.2.1/24 dev lan\n\
                            link add vpn up type bridge\naddress add 100.64.0.5/32 dev vpn";
        for (networks, interface, address) in [("", "lo", "127.0.0.1"), (two_networks, "lan", "192.0.2.1")] {
            lab::tool("ip", &["-batch", "-"], networks);
            let topology = "[cluster]\nstrategy = 'authenticated_gossip'";

            // The example prints the error's `Debug` form, which escapes the quotes.
            write_file(&file, topology);
            start().wait_line(&format!(r#".interface(\"{interface}\")"#));

            write_file(&file, &format!("interface = '{interface}'\n{topology}"));
            for node in &[start(), start()] {
                node.wait_line(&format!("instances: cache-7951@{address} cache@{address}"));
            }
        }
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_node_that_starts_right_after_another_was_dropped_gets_the_same_default_port() {
    lab::run(0, |_| {
        let builder =
            Cluster::builder("library", Secret::inline(SECRET)).ignore_hold(true).seeds(["127.0.0.1"]);
        let _peer = builder.clone().start().unwrap();
        for _ in 0..3 {
            let node = builder.clone().start().unwrap();
            assert_eq!(node.name().as_str(), "node-7951@127.0.0.1");
            wait_up(&node, 2);
        }
    });
}

#[test]
fn a_node_without_a_service_follows_a_kubernetes_service() {
    let site = Site::new();
    site.publish(["app@127.0.0.1"]);
    let text = format!(
        "strategy = 'kubernetes'\n[config]\nkubernetes_selector = 'app=app'\n{}",
        site.access_options()
    );
    let topology =
        toml::from_str::<TopologyConfig>(&text).unwrap().resolve(&[strategy_k8s::plugin()]).unwrap();

    let balancer =
        Cluster::builder("library", Secret::inline(SECRET)).ignore_hold(true).bind(([127, 0, 0, 1], 0));
    let _balancer = balancer.topology("default", topology).start().unwrap();
    site.await_watch();
}

#[test]
fn a_mistake_in_a_topologys_config_is_an_error() {
    let start = |text| -> Result<Cluster, Box<dyn Error>> {
        let topology = toml::from_str::<TopologyConfig>(text)?.resolve(&[strategy_epmd::plugin()])?;
        Ok(node().topology("default", topology).start()?)
    };
    for (text, expected) in [
        ("stratgy = 'epmd'", "unknown field `stratgy`"),
        ("", "strategy: missing"),
        ("strategy = 'empd'", "no plugin has the strategy \"empd\"; did you mean `epmd`?"),
        ("strategy = 'epmd'\nconfig = { hosts = [], host = 1 }", "host: unknown key"),
        ("seeds = 'a'", "a list of addresses"),
    ] {
        let error = start(text).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_strategy_that_cannot_work_is_refused_at_the_start() {
    let list = || EpmdOptions::new(["a@127.0.0.2"]);
    for (builder, expected) in [
        (node().strategy(EpmdOptions::new(["no host"])), "strategy epmd: config is not valid: hosts"),
        (node().strategy(GossipOptions::new()), "the cluster secret does not protect this strategy"),
        (node().connector(list()), "epmd is a strategy, not a connector"),
        (node().strategy(list()).seeds(["127.0.0.1:1"]), "a list of seeds can't be combined"),
    ] {
        let error = builder.start().unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
