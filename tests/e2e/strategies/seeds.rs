//! Daemons learn their members from seeds: a list of addresses, or the nodes of any strategy with `seeds = true`.

mod dual_stack;
mod firewalls;
mod loopback;
mod networks;
mod published_ports;
mod warnings;

use std::{fs, path::Path};

use serde_json::json;
use test_support::write_file;

use crate::harness::{
    c_plugin::compile,
    clients::metric,
    host::{BASIC, DNS, Host, Launch, Plugins, cluster_host, outcome, private_directory},
    knot::Knot,
    lab::{self, Lab},
};

/// The timeout is long enough that no living node is `down` on a busy machine.
const DETECTOR: &str = "failure_detector = { secret = 'the secret of the tests', timeout = '5s' }";
const CLUSTER: &str = "cluster = 'production'";
const SEEDS_ANSWERING: &str = "cluster_topology_seeds_answering{topology=\"lan\"}";

/// Starts a daemon with a failure detector. Without a node, it is a watcher.
fn start_with(lab: &Lab, machine: usize, plugins: &Path, node: Option<&str>, rest: &str) -> Host {
    let node = node.map(|name| format!("node.name = '{name}'")).unwrap_or_default();
    let config = format!("{CLUSTER}\n{DETECTOR}\n{node}\n{rest}\n");
    Host::start(Launch {
        config,
        plugins: plugins.into(),
        starter: lab.starter(machine),
        ..Launch::default()
    })
}

/// Starts the daemon of a machine's own node.
fn start(lab: &Lab, machine: usize, rest: &str) -> Host {
    start_with(lab, machine, lab.plugins(), Some(&lab.node(machine)), rest)
}

/// Returns a topology `lan` whose seeds are these machines.
fn listed(lab: &Lab, seeds: &[usize]) -> String {
    let seeds: Vec<_> = seeds.iter().map(|seed| lab.address(*seed).to_string()).collect();
    format!("[topologies.lan]\nconnect = 'none'\nseeds = {seeds:?}")
}

/// Returns the same topology with gossip next to its seeds.
fn gossip(lab: &Lab, seeds: &[usize]) -> String {
    format!(
        "{}\nstrategy = 'authenticated_gossip'\nconfig.secret = 'the secret of gossip'",
        listed(lab, seeds)
    )
}

/// Returns a topology `lan` whose strategy supplies the seeds.
fn seeds_from(strategy: &str, config: &str) -> String {
    format!(
        "[topologies.lan]\nstrategy = '{strategy}'\nseeds = true\nconnect = 'none'\nconfig = {{ {config} }}"
    )
}

#[track_caller]
fn edit_config(host: &Host, old: &str, new: &str) {
    let config = fs::read_to_string(host.config_file()).unwrap();
    assert!(config.contains(old), "{config}");
    write_file(&host.config_file(), &config.replace(old, new));
}

#[track_caller]
fn wait_all_up(hosts: &[Host], nodes: &[String]) {
    for host in hosts {
        host.wait_up(nodes);
    }
}

/// Waits until the output of `status` contains all these parts.
#[track_caller]
fn wait_status(host: &Host, parts: &[&str]) {
    let mut last = String::new();
    host.wait_for(&format!("a status with {parts:?}"), || {
        let (_, printed, _) = outcome(&host.cli("status"));
        if printed != last {
            println!("{printed}");
            last = printed;
        }
        parts.iter().all(|part| last.contains(part)).then_some(())
    });
}

#[track_caller]
fn wait_seeds_answer(host: &Host) {
    host.wait_topology("lan", "an answer of a seed", |topology| topology["seeds_answer"] == true);
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_one_line_of_seeds_forms_a_cluster_without_any_plugin() {
    lab::run(3, |lab| {
        const WATCHER: &str =
            "cluster = 'production'\nsecret = { file = '/run/secret' }\nseeds = ['10.77.0.2']\n";
        let instance = format!("{WATCHER}[node]\nservice = 'web'\nport = 8080\n");
        assert!(cluster_host(&["keygen", "/run/secret"]).status.success());
        let plugins = Plugins::with(&[]);

        let hosts =
            [(1, instance.as_str()), (2, instance.as_str()), (3, WATCHER)].map(|(machine, config)| {
                let (plugins, starter) = (plugins.path().into(), lab.starter(machine));
                Host::start(Launch { config: config.into(), plugins, starter, ..Launch::default() })
            });
        for host in &hosts {
            host.wait_up(&["web@10.77.0.1", "web@10.77.0.2"]);
            wait_status(host, &["no warnings"]);
            let topology = host.topology("default");
            assert_eq!(json!([topology["strategy"], topology["connector"]]), json!(["seeds", "none"]));
        }
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_cluster_without_living_seeds_forms_again_from_its_saved_peers() {
    lab::run(4, |lab| {
        let mut hosts: Vec<_> = lab.all().map(|machine| start(lab, machine, &listed(lab, &[1, 2]))).collect();
        wait_all_up(&hosts, &lab.nodes(lab.all()));
        wait_seeds_answer(&hosts[2]);
        assert_eq!(metric(&hosts[2], SEEDS_ANSWERING), 1);

        let check_warnings = |host: &Host| {
            host.wait_health("lan", "degraded", &["no seed answers", "new nodes can't join"]);
            assert_eq!(metric(host, SEEDS_ANSWERING), 0);
            for command in ["topologies", "doctor"] {
                let (_, text, _) = outcome(&lab.within(3, || host.cli(command)));
                assert!(text.contains("no seed answers"), "{text}");
            }
        };
        for seed in hosts.drain(..2) {
            assert!(seed.terminate().success());
        }
        wait_all_up(&hosts, &lab.nodes([3, 4]));
        check_warnings(&hosts[0]);

        // The last daemon has seen all the others leave, so it has no saved members.
        assert!(hosts[1].terminate().success());
        hosts[0].wait_up(&lab.nodes([3]));
        assert!(hosts[0].terminate().success());
        hosts[0].restart_with_state();
        // This one has lost its state, so only the saved peers of the first can bring them together.
        hosts[1].restart();
        wait_all_up(&hosts, &lab.nodes([3, 4]));
        check_warnings(&hosts[0]);

        let _seed = start(lab, 1, &listed(lab, &[1, 2]));
        wait_all_up(&hosts, &lab.nodes([1, 3, 4]));
        hosts[0].wait_health("lan", "running", &[]);
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_rolling_restart_with_another_seed_never_splits_the_cluster() {
    lab::run(3, |lab| {
        let mut hosts: Vec<_> = lab.all().map(|machine| start(lab, machine, &listed(lab, &[1]))).collect();
        let nodes = lab.nodes(lab.all());
        wait_all_up(&hosts, &nodes);

        // The new seed goes first, while no other daemon lists it.
        for host in (0..hosts.len()).rev() {
            hosts[host].terminate();
            edit_config(&hosts[host], &listed(lab, &[1]), &listed(lab, &[3]));
            hosts[host].restart_with_state();
            wait_all_up(&hosts, &nodes);
        }
        hosts.iter().for_each(wait_seeds_answer);
    });
}

/// The machine keeps its secret, its state directory and even its old seed.
#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_machine_that_returns_with_another_cluster_name_merges_nothing() {
    lab::run(3, |lab| {
        const STAGING: &str = "cluster = 'staging'";
        let topology = listed(lab, &[1, 3]);
        let [production, mut moved] = [1, 2].map(|machine| start(lab, machine, &topology));
        production.wait_up(&lab.nodes([1, 2]));
        moved.wait_up(&lab.nodes([1, 2]));

        moved.kill();
        production.wait("the crash", |view| view.state(&lab.node(2)) == Some("down"));
        edit_config(&moved, CLUSTER, STAGING);
        moved.restart_with_state();
        moved.wait_health("lan", "degraded", &["no seed answers"]);

        let config = format!("{STAGING}\n{DETECTOR}\nnode.name = '{}'\n{topology}", lab.node(3));
        let (plugins, starter) = (lab.plugins().into(), lab.starter(3));
        let staging = Host::start(Launch { config, plugins, starter, ..Launch::default() });
        staging.wait_up(&lab.nodes([2, 3]));
        moved.wait_up(&lab.nodes([2, 3]));

        let view = production.view();
        assert_eq!([2, 3].map(|machine| view.state(&lab.node(machine))), [Some("down"), None]);
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_daemons_on_one_machine_do_not_depend_on_each_other() {
    lab::run(2, |lab| {
        let topology = listed(lab, &[1]);
        let start = |machine, name: &str, rest: &str| {
            let node = format!("{name}@{}", lab.address(machine));
            let host = start_with(lab, machine, lab.plugins(), Some(&node), rest);
            // The API responds once the daemon has taken its port.
            host.members();
            (host, node)
        };
        // A daemon of another cluster has the first port on the seed's machine.
        let (mut stranger, stranger_node) = start(1, "other", &topology);
        stranger.terminate();
        edit_config(&stranger, CLUSTER, "cluster = 'other'");
        stranger.restart();
        stranger.members();

        let (mut hosts, mut nodes): (Vec<_>, Vec<_>) = [(1, "seed"), (2, "first")]
            .map(|(machine, name)| start(machine, name, &topology))
            .into_iter()
            .unzip();
        wait_all_up(&hosts, &nodes);

        for machine in lab.all() {
            let (host, node) = start(machine, "late", &topology);
            hosts.push(host);
            nodes.push(node);
            wait_all_up(&hosts, &nodes);
        }
        stranger.wait_up(&[stranger_node]);

        // The late daemons are all that's left, and the one on the seed's machine takes over.
        drop(stranger);
        for host in hosts.drain(..2) {
            host.terminate();
        }
        let (host, node) = start(2, "last", &topology);
        hosts.push(host);
        nodes.push(node);
        wait_all_up(&hosts, &nodes[2..]);
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_source_that_lists_only_some_nodes_makes_no_member_leave() {
    lab::run(4, |lab| {
        let (plugins, directory) = (Plugins::with(&[BASIC]), private_directory());
        let file = directory.path().join("nodes");
        write_file(&file, &lab.nodes([1, 2]).join("\n"));
        let topology = seeds_from("file", &format!("path = {file:?}"));
        let start = |machine| start_with(lab, machine, plugins.path(), Some(&lab.node(machine)), &topology);
        let hosts: Vec<_> = lab.all().map(start).collect();
        let nodes = lab.nodes(lab.all());
        wait_all_up(&hosts, &nodes);

        // The health shows that a daemon has read each list. The first has no running daemon.
        for machine in [3, 4] {
            write_file(&file, "retired@10.77.0.99");
            hosts[0].wait_health("lan", "degraded", &["no seed answers"]);
            write_file(&file, &format!("any-name@{}", lab.address(machine)));
            hosts[0].wait_health("lan", "running", &[]);
        }
        fs::remove_file(&file).unwrap();
        for host in &hosts {
            host.wait_health("lan", "degraded", &["the file does not exist"]);
            host.wait_up(&nodes);
            let view = host.view();
            assert_eq!((view.count("node_left"), view.count("node_down")), (0, 0), "{view}");
        }

        // The failed source doesn't hide real changes either.
        hosts[3].terminate();
        wait_all_up(&hosts[..3], &nodes[..3]);
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft, knotd"]
fn long_dns_supplies_seeds() {
    lab::run(0, |_| {
        let knot = Knot::start(&[("example.", "seed 60 A 127.0.0.1")]);
        let plugins = Plugins::with(&[DNS]);
        let options =
            format!("query = 'seed.example', node_basename = 'any', nameservers = ['{}']", knot.address());
        let nodes = ["a", "b", "c"].map(|name| format!("{name}@127.0.0.1"));
        let hosts = nodes.each_ref().map(|node| {
            let config =
                format!("{CLUSTER}\n{DETECTOR}\nnode.name = '{node}'\n{}", seeds_from("dns", &options));
            Host::start(Launch { config, plugins: plugins.path().into(), ..Launch::default() })
        });
        wait_all_up(&hosts, &nodes);
        for host in &hosts {
            host.wait_health("lan", "running", &[]);
        }
    });
}

/// The plugin was written before seeds existed. All its nodes are on the host `h`.
#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_the_frozen_c_plugin_supplies_seeds() {
    lab::run(3, |lab| {
        let plugins = Plugins::with(&[]);
        let frozen = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/frozen");
        compile(&frozen.join("witness.c"), &frozen, &plugins.path().join("libwitness.so"));
        fs::write("/run/hosts", format!("{} h\n", lab.address(1))).unwrap();
        lab::tool("mount", &["--bind", "/run/hosts", "/etc/hosts"], "");

        let topology = seeds_from("witness", "");
        let start = |machine| start_with(lab, machine, plugins.path(), Some(&lab.node(machine)), &topology);
        let hosts: Vec<_> = lab.all().map(start).collect();
        wait_all_up(&hosts, &lab.nodes(lab.all()));
        wait_seeds_answer(&hosts[2]);
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_topologies_with_different_names_stay_apart() {
    lab::run(4, |lab| {
        let named = |name: &str| listed(lab, &[1]).replace(".lan]", &format!(".{name}]"));
        let seed = start(lab, 1, &format!("{}\n{}", named("blue"), named("green")));
        let [blue, green, red] =
            [(2, "blue"), (3, "green"), (4, "red")].map(|(machine, name)| start(lab, machine, &named(name)));

        seed.wait_up(&lab.nodes(1..=3));
        red.wait_health("red", "degraded", &["has no topology named red"]);
        red.wait_up(&lab.nodes([4]));
        blue.wait_up(&lab.nodes([1, 2]));
        green.wait_up(&lab.nodes([1, 3]));
        assert_eq!(
            json!([seed.topology("blue")["members"], seed.topology("green")["members"]]),
            json!([1, 1])
        );
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_topologies_with_different_names_stay_apart_although_they_hear_each_other() {
    lab::run(4, |lab| {
        let start = |machine, seed, name: &str| {
            start(lab, machine, &gossip(lab, &[seed]).replace(".lan]", &format!(".{name}]")))
        };
        let seeds =
            [(1, "blue"), (2, "green")].map(|(machine, name)| (machine, name, start(machine, machine, name)));
        for (_, name, seed) in &seeds {
            seed.wait_for("a heartbeat of the other cluster", || {
                (seed.counter(name, "datagrams_accepted") > 0).then_some(())
            });
        }

        for (machine, name, seed) in &seeds {
            let newcomer = start(machine + 2, *machine, name);
            let nodes = lab.nodes([*machine, machine + 2]);
            newcomer.wait_up(&nodes);
            seed.wait_up(&nodes);
        }
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_daemon_that_drops_the_topology_is_removed_although_it_still_answers() {
    lab::run(3, |lab| {
        let topology = listed(lab, &[1]);
        let [seed, dropping] = [1, 2].map(|machine| start(lab, machine, &topology));
        let watcher = start_with(lab, 3, lab.plugins(), None, &topology);
        for host in [&seed, &watcher] {
            host.wait_up(&lab.nodes([1, 2]));
        }

        write_file(&dropping.config_file(), &format!("{CLUSTER}\n{DETECTOR}\nnode.name = '{}'", lab.node(2)));
        for host in [&seed, &watcher] {
            host.wait("the removal", |view| view.state(&lab.node(2)).is_none());
        }
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_gossip_keeps_its_members_during_a_rollout_of_the_failure_detector() {
    lab::run(3, |lab| {
        let start = |machine| {
            let config = format!("{CLUSTER}\nnode.name = '{}'\n{}", lab.node(machine), gossip(lab, &[]));
            let (plugins, starter) = (lab.plugins().into(), lab.starter(machine));
            Host::start(Launch { config, plugins, starter, ..Launch::default() })
        };
        let mut hosts: Vec<_> = lab.all().map(start).collect();
        let nodes = lab.nodes(lab.all());
        wait_all_up(&hosts, &nodes);

        // Each daemon gets its seeds together with the detector, while the seed itself is the last to get one.
        for machine in lab.all().rev() {
            let host = &mut hosts[machine - 1];
            host.terminate();
            let config =
                format!("{CLUSTER}\n{DETECTOR}\nnode.name = '{}'\n{}", lab.node(machine), gossip(lab, &[1]));
            write_file(&host.config_file(), &config);
            host.restart_with_state();
            wait_all_up(&hosts, &nodes);
        }
        hosts.iter().for_each(wait_seeds_answer);
    });
}
