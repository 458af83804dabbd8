//! The failure detector between real daemons. `tests/simulation` covers loss, delay and large clusters.

use std::{net::UdpSocket, process::Command, slice};

use rustix::process::Signal;

use crate::harness::{
    host::{EPMD, Host, Launch, Plugins, outcome},
    lab::{self, Lab},
};

const SECRET: &str = "[failure_detector]\nsecret = \"the secret of the tests\"";

/// Starts a daemon with a fixed list of nodes on a machine of a lab. `more` follows the keys of `[node]`.
fn start(lab: &Lab, machine: usize, plugins: &Plugins, (node, nodes): (&str, &[String]), more: &str) -> Host {
    let config = format!(
        "[topologies.t]\nstrategy = \"epmd\"\nconfig = {{ hosts = {nodes:?} }}\nconnect = \"none\"\n\
         [node]\nname = \"{node}\"\n{more}\n"
    );
    let (plugins, starter) = (plugins.path().to_owned(), lab.starter(machine));
    Host::start(Launch { config, plugins, starter, ..Launch::default() })
}

#[track_caller]
fn wait_liveness(hosts: &[Host], node: &str, liveness: &str) {
    for host in hosts {
        let get = || host.try_get(&format!("/v1/members/{node}")).ok();
        host.wait_for(liveness, || get().filter(|known| known["failure_detector"] == liveness));
    }
}

#[track_caller]
fn wait_state(hosts: &[Host], node: &str, state: &str, code: &str) {
    for host in hosts {
        host.wait(&format!("{node} {state}: {code}"), |view| {
            view.state(node) == Some(state)
                && view.members[node]["reason_code"].as_str().unwrap_or_default() == code
        });
    }
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn smoke_network_a_machine_without_power_is_down_until_it_answers_again() {
    lab::run(3, |lab| {
        let (plugins, nodes) = (Plugins::with(&[EPMD]), lab.nodes(lab.all()));
        let mut hosts: Vec<_> =
            lab.all().map(|n| start(lab, n, &plugins, (&lab.node(n), &nodes), SECRET)).collect();
        wait_liveness(&hosts[..2], &nodes[2], "alive");
        lab.filter(3, "drop");
        hosts[2].kill();
        wait_state(&hosts[..2], &nodes[2], "down", "unreachable");

        // The result survives a restart of an observer.
        hosts[0].kill_once_saved();
        hosts[0].restart_with_state();
        wait_liveness(&hosts[..1], &nodes[2], "unreachable");
        wait_liveness(&hosts[..1], &nodes[1], "alive");
        assert_eq!(hosts[0].view().events_of("node_up", &nodes[2]).count(), 1, "only the first start");

        lab.filter(3, "");
        hosts[2].restart();
        for host in &hosts {
            host.wait_up(&nodes);
        }
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_daemons_on_one_machine_find_each_other_and_report_each_kind_of_end() {
    lab::run(1, |lab| {
        let plugins = Plugins::with(&[EPMD]);
        let nodes = ["a@localhost", "b@localhost", "c@localhost", "d@localhost"].map(str::to_owned);
        let hosts = nodes.each_ref().map(|node| start(lab, 1, &plugins, (node, &nodes), SECRET));
        for host in &hosts {
            host.wait_up(&nodes);
        }
        hosts[3].signal(Signal::STOP);
        wait_state(&hosts[..3], &nodes[3], "down", "frozen");
        hosts[3].signal(Signal::CONT);
        wait_state(&hosts[..3], &nodes[3], "up", "");
        hosts[3].kill();
        wait_state(&hosts[..3], &nodes[3], "down", "stopped");
        hosts[2].terminate();
        wait_state(&hosts[..2], &nodes[2], "down", "left");
        let view = hosts[0].view();
        assert_eq!(
            view.events_of("node_down", &nodes[2]).last().unwrap()["member"]["state"],
            "leaving",
            "{view}"
        );
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_name_that_is_spelled_otherwise_gets_the_daemons_name_as_its_reason() {
    lab::run(2, |lab| {
        let (plugins, nodes) = (Plugins::with(&[EPMD]), lab.nodes(lab.all()));
        let listed = Vec::from_iter(nodes.iter().map(|node| node.replace('@', "@::ffff:")));
        let first = start(lab, 1, &plugins, (&nodes[0], &listed), SECRET);
        let _second = start(lab, 2, &plugins, (&nodes[1], &listed), SECRET);

        for (listed, real) in listed.iter().zip(&nodes) {
            let reason = format!("the daemon at its address belongs to {real}");
            first.wait(&reason, |view| view.members.get(listed).is_some_and(|it| it["reason"] == reason));
        }
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_node_with_another_secret_is_not_up_and_is_explained() {
    lab::run(2, |lab| {
        let (plugins, nodes) = (Plugins::with(&[EPMD]), lab.nodes(lab.all()));
        let first = start(lab, 1, &plugins, (&nodes[0], &nodes), SECRET);
        let second = start(lab, 2, &plugins, (&nodes[1], &nodes), "[failure_detector]\nsecret = \"other\"");
        wait_liveness(slice::from_ref(&first), &nodes[1], "unanswered");
        let sender = lab.within(2, || UdpSocket::bind("0.0.0.0:0").unwrap());
        sender.send_to(b"junk", (lab.address(1), 7950)).unwrap();
        let is_counted =
            |line: &str| line.contains(r#"datagrams_total{result="unreadable"}"#) && !line.ends_with(" 0");
        first.wait_for("the counter", || {
            first.client().get("/metrics").unwrap().body().lines().any(is_counted).then_some(())
        });
        let (_, text, _) = outcome(&first.cli(&format!("explain {}", nodes[1])));
        assert!(text.contains("has not answered the failure detector"), "{text}");
        assert_eq!(
            diagnose(lab, 1, &first, &plugins),
            ["fail: n2@10.77.0.2: its port is open, but the daemon does not answer"]
        );
        wait_state(slice::from_ref(&first), &nodes[1], "discovered", "unanswered");

        // A list of secrets takes effect with a reload.
        let config = std::fs::read_to_string(second.config_file()).unwrap();
        std::fs::write(
            second.config_file(),
            config.replace("\"other\"", "[\"the secret of the tests\", \"other\"]"),
        )
        .unwrap();
        first.wait_up(&nodes);
        assert_eq!(first.view().count("node_down"), 0);
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_attributes_and_draining_reach_the_nodes_of_a_fixed_list() {
    lab::run(2, |lab| {
        let (plugins, nodes) = (Plugins::with(&[EPMD]), lab.nodes(lab.all()));
        let more = format!("attributes = {{ zone = \"a\" }}\n{SECRET}");
        let [first, second] = [1, 2].map(|n| start(lab, n, &plugins, (&lab.node(n), &nodes), &more));
        second.wait_up(&nodes);
        assert_eq!(
            outcome(&second.cli("attributes role=api --remove zone")),
            (Some(0), "role=api\n".into(), String::new())
        );
        let expected = serde_json::json!({ "role": "api" });
        first.wait("the attributes", |view| {
            view.members.get(&nodes[1]).is_some_and(|it| it["attributes"] == expected)
        });
        second.cli("drain");
        wait_state(slice::from_ref(&first), &nodes[1], "leaving", "draining");
        second.cli("drain --cancel");
        first.wait_up(&nodes);
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_daemon_that_is_cut_off_shows_that_it_is_isolated_and_stays_ready() {
    lab::run(2, |lab| {
        let (plugins, nodes) = (Plugins::with(&[EPMD]), lab.nodes(lab.all()));
        let [host, _other] = [1, 2].map(|n| start(lab, n, &plugins, (&lab.node(n), &nodes), SECRET));
        let check = |is_isolated: bool| {
            assert_eq!(host.members()["isolated"], is_isolated);
            let metric = format!("\ncluster_isolated {}\n", u8::from(is_isolated));
            assert!(host.client().get("/metrics").unwrap().body().contains(&metric));
            for command in ["members", "events", &format!("explain {}", nodes[1])] {
                assert_eq!(outcome(&host.cli(command)).1.contains("isolated"), is_isolated, "{command}");
            }
            assert_eq!(host.client().get("/ready").unwrap().status(), 200);
        };
        host.wait_up(&nodes);
        check(false);
        lab.filter(1, "drop");
        wait_state(slice::from_ref(&host), &nodes[1], "down", "unreachable");
        check(true);
        lab.filter(1, "");
        host.wait_up(&nodes);
        assert_eq!(host.members()["isolated"], false);
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_saved_members_do_not_count_after_a_power_cut() {
    lab::run(2, |lab| {
        let (plugins, nodes) = (Plugins::with(&[EPMD]), lab.nodes(lab.all()));
        let [mut first, second] = [1, 2].map(|n| start(lab, n, &plugins, (&lab.node(n), &nodes), SECRET));
        first.wait_up(&nodes);
        first.kill_once_saved();
        second.kill();
        // The probe lasts longer than `wait`.
        let config = std::fs::read_to_string(first.config_file()).unwrap();
        std::fs::write(first.config_file(), format!("{config}timeout = \"10m\"\n")).unwrap();
        first.restart_with_state();
        first.wait_up(&nodes);
        let (code, text, _) = outcome(&first.cli("wait --members 2 --timeout 2s"));
        assert!(code == Some(1) && text.contains("has not answered since the daemon restarted"), "{text}");
        assert_eq!(first.members()["unconfirmed"], serde_json::json!([nodes[1]]));
        assert_eq!(first.get("/v1/members?state=leaving")["unconfirmed"], serde_json::json!([nodes[1]]));

        first.kill();
        std::fs::write(first.config_file(), config).unwrap();
        first.restart_with_state();
        wait_state(slice::from_ref(&first), &nodes[1], "down", "unanswered");
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_down_can_be_examined_and_follows_the_machine_also_at_a_daemon_that_is_not_listed() {
    lab::run(3, |lab| {
        let (plugins, nodes) = (Plugins::with(&[EPMD]), lab.nodes(lab.all()));
        let hosts = [1, 2, 3].map(|n| start(lab, n, &plugins, (&lab.node(n), &nodes[1..]), SECRET));
        let explain = |node: &str| outcome(&hosts[0].cli(&format!("explain {node}"))).1;
        hosts[0].wait_up(&nodes);
        wait_liveness(&hosts[..2], &nodes[2], "alive");
        assert!(explain(&nodes[2]).contains(concat!(env!("CARGO_PKG_VERSION"), " with protocol 4")));
        hosts[2].signal(Signal::STOP);
        wait_state(&hosts[..2], &nodes[2], "down", "frozen");
        lab.filter(3, "drop");
        wait_state(&hosts[..2], &nodes[2], "down", "unreachable");

        let text = explain(&nodes[2]);
        for part in ["raised the suspicion", &format!("witnesses: {}", nodes[1]), "TCP port did not answer"] {
            assert!(text.contains(part), "{text}");
        }
        let metrics = hosts[0].client().get("/metrics").unwrap();
        for event in ["raised", "confirmed"] {
            let name = format!("cluster_failure_detector_suspicions_total{{event=\"{event}\"}}");
            assert!(metrics.body().lines().any(|it| it.starts_with(&name) && !it.ends_with(" 0")), "{event}");
        }
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_the_log_explain_and_doctor_name_an_unsupported_version() {
    lab::run(2, |lab| {
        let (plugins, nodes) = (Plugins::with(&[EPMD]), lab.nodes(lab.all()));
        let host = start(lab, 1, &plugins, (&nodes[0], &nodes), SECRET);
        wait_liveness(slice::from_ref(&host), &nodes[1], "unanswered");
        let older = lab.within(2, || UdpSocket::bind("0.0.0.0:7950").unwrap());
        host.wait_for("the warning", || {
            older.send_to(b"CHFD\x02\x01", (lab.address(1), 7950)).unwrap();
            host.log().contains("daemon has an unsupported version").then_some(())
        });
        let (_, text, _) = outcome(&host.cli(&format!("explain {}", nodes[1])));
        assert!(text.contains("protocol 2") && text.contains("not supported"), "{text}");
        assert_eq!(
            diagnose(lab, 1, &host, &plugins),
            ["fail: n2@10.77.0.2: its daemon has an unsupported version: protocol 2"]
        );
    });
}

/// Follows "Rollout" in `docs/operations/failure-detector.md`.
#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_no_member_goes_down_in_a_rollout_of_the_failure_detector() {
    lab::run(3, |lab| {
        let (plugins, nodes) = (Plugins::with(&[EPMD]), lab.nodes(lab.all()));
        let mut hosts: Vec<_> =
            lab.all().map(|n| start(lab, n, &plugins, (&lab.node(n), &nodes), "")).collect();
        let edit = |host: &Host, change: &dyn Fn(String) -> String| {
            let config = std::fs::read_to_string(host.config_file()).unwrap();
            test_support::write_file(&host.config_file(), &change(config));
        };
        for host in &mut hosts {
            host.wait_up(&nodes);
            host.terminate();
            edit(host, &|config| config.replace("[node]", "failure_detector = false\n[node]") + SECRET);
            host.restart_with_state();
            host.wait_up(&nodes);
        }
        for (number, host) in hosts.iter().enumerate() {
            edit(host, &|config| config.replace("failure_detector = false\n", ""));
            for node in nodes.iter().filter(|node| **node != nodes[number]) {
                wait_liveness(slice::from_ref(host), node, "alive");
            }
        }
        for host in &hosts {
            let history = outcome(
                &host.cli(&format!("events --since {}:0", host.members()["epoch"].as_str().unwrap())),
            )
            .1;
            assert!(history.contains("node_up") && !history.contains("node_down"), "{history}");
        }
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_the_later_of_two_incarnations_is_the_member_and_a_restart_passes_through_down() {
    lab::run(1, |lab| {
        let plugins = Plugins::with(&[EPMD]);
        let nodes = ["a@localhost", "b@localhost", "c@localhost"].map(str::to_owned);
        let [first, second, earlier] =
            nodes.each_ref().map(|node| start(lab, 1, &plugins, (node, &nodes), SECRET));
        let observers = [first, second];
        for host in &observers {
            host.wait_up(&nodes);
        }
        let later = start(lab, 1, &plugins, (&nodes[2], &nodes), SECRET);
        later.wait_up(&nodes);
        let incarnation = later.view().incarnation(&nodes[2]);
        for host in &observers {
            host.wait("the later incarnation", |view| view.incarnation(&nodes[2]) == incarnation);
        }
        earlier.terminate();
        // The leave message of the earlier incarnation arrives before this change.
        later.cli("attributes role=api");
        for host in &observers {
            host.wait("the change", |view| view.members[&nodes[2]]["attributes"]["role"] == "api");
            let view = host.view();
            let codes: Vec<_> =
                view.events_of("node_down", &nodes[2]).map(|event| &event["reason_code"]).collect();
            assert_eq!((codes, view.state(&nodes[2])), (vec![&"restarted".into()], Some("up")), "{view}");
        }
    });
}

/// Returns the checks of `doctor` for the failure detector, as `RESULT: DETAILS`.
fn diagnose(lab: &Lab, machine: usize, host: &Host, plugins: &Plugins) -> Vec<String> {
    let starter = lab.starter(machine);
    let mut command = Command::new(&starter[0]);
    command.args(&starter[1..]).args([env!("CARGO_BIN_EXE_cluster-host-bare"), "doctor", "--json", "--api"]);
    command.arg(host.api()).arg("--config").arg(host.config_file()).arg("--plugins").arg(plugins.path());
    let report: serde_json::Value = serde_json::from_slice(&command.output().unwrap().stdout).unwrap();
    let checks = report["checks"].as_array().unwrap().iter().filter(|it| it["check"] == "failure detector");
    checks
        .map(|it| format!("{}: {}", it["result"].as_str().unwrap(), it["details"].as_str().unwrap()))
        .collect()
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_doctor_tests_udp_and_tcp_in_both_directions_and_names_one_cause() {
    lab::run(9, |lab| {
        let (plugins, nodes) = (Plugins::with(&[EPMD]), lab.nodes(lab.all()));
        let names = (1..=7).map(|n| lab.node(n)).chain([format!("other@{}", lab.address(8))]);
        let hosts: Vec<_> =
            names.zip(1..).map(|(name, n)| start(lab, n, &plugins, (&name, &nodes), SECRET)).collect();
        for node in &nodes[1..7] {
            wait_liveness(&hosts[..1], node, "alive");
        }
        wait_liveness(&hosts[..1], &nodes[8], "unanswered");
        lab.filter(1, &format!("ip saddr {} tcp dport 7950 drop", lab.address(5)));
        lab.filter(3, "udp dport 7950 drop");
        lab.filter(4, "tcp dport 7950 drop");
        lab.within(6, || std::fs::write("/proc/sys/net/ipv4/icmp_ratemask", "0").unwrap());
        lab.filter(6, "meta l4proto { tcp, udp } reject with icmp type port-unreachable");
        lab.filter(7, "drop");
        for node in &nodes[5..7] {
            wait_state(&hosts[..1], node, "down", "unreachable");
        }
        assert_eq!(
            diagnose(lab, 1, &hosts[0], &plugins),
            [
                "pass: 1 of 8 members answer by UDP and TCP, in both directions",
                "fail: n8@10.77.0.8: the daemon at its address belongs to other@10.77.0.8",
                "warn: n9@10.77.0.9: its machine runs, but its daemon does not listen",
                "fail: n6@10.77.0.6: a firewall rejects the packets",
                "fail: n7@10.77.0.7: its machine answers neither UDP nor TCP",
                "fail: n3@10.77.0.3: UDP does not pass between the node and this machine",
                "fail: n5@10.77.0.5: TCP does not pass from the node to this machine",
                "fail: n4@10.77.0.4: TCP does not pass from this machine to the node",
            ]
        );
        assert_eq!(hosts[0].view().events_of("node_down", &nodes[2]).count(), 0, "it answers by TCP");
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_gossip_gives_the_detector_the_address_and_an_unwatched_member_is_shown() {
    lab::run(2, |lab| {
        let start = |machine, name: &str, detector: &str| {
            let config = format!(
                "[node]\nname = \"{name}\"\n{detector}\n[topologies.t]\nstrategy = \"authenticated_gossip\"\n\
                 config.secret = \"s\"\nconnect = \"none\"\n"
            );
            let (plugins, starter) = (lab.plugins().to_owned(), lab.starter(machine));
            Host::start(Launch { config, plugins, starter, ..Launch::default() })
        };
        // The last two daemons share the port of gossip, and no name resolves.
        let nodes = ["a@a.invalid", "b@b.invalid", "c@b.invalid"];
        let hosts = [start(1, nodes[0], SECRET), start(2, nodes[1], SECRET), start(2, nodes[2], "")];
        for host in &hosts {
            host.wait_up(&nodes);
        }
        wait_liveness(&hosts[..1], nodes[1], "alive");
        let first = &hosts[0];
        first.wait_for("c", || (first.members()["unwatched"] == serde_json::json!([nodes[2]])).then_some(()));
        assert!(
            outcome(&first.cli("members")).1.contains("not watched by the failure detector: c@b.invalid")
        );
        assert_eq!(first.topology("t")["unwatched"], serde_json::json!([nodes[2]]));
        first.wait_for("the log", || {
            first.log().contains("not watched by the failure detector").then_some(())
        });
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_without_udp_daemons_can_share_a_machine_and_one_that_only_connects_is_not_up() {
    lab::run(3, |lab| {
        let plugins = Plugins::with(&[EPMD]);
        let machines = [1, 1, 2, 2, 2, 3];
        let nodes =
            Vec::from_iter(machines.iter().zip(1..).map(|(at, n)| format!("n{n}@{}", lab.address(*at))));
        lab.all().for_each(|machine| lab.filter(machine, "meta l4proto udp drop"));
        lab.filter(3, "meta l4proto udp drop\ntcp dport 7950 drop");
        let hosts: Vec<_> = machines
            .iter()
            .zip(&nodes)
            .map(|(at, node)| start(lab, *at, &plugins, (node, &nodes), SECRET))
            .collect();
        hosts[5].wait_up(&nodes);
        for host in &hosts[..5] {
            for node in &nodes[..5] {
                wait_state(slice::from_ref(host), node, "up", "");
            }
            host.wait_for("the warning", || host.log().contains("only reachable by TCP").then_some(()));
            let status = outcome(&host.cli("status")).1;
            assert!(status.contains("only reachable by TCP: n"), "{status}");
            let view = host.view();
            assert_eq!((view.count("node_down"), view.state(&nodes[5])), (0, Some("discovered")), "{view}");
        }
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_doctor_names_a_wrong_advertised_address_on_both_nodes() {
    lab::run(2, |lab| {
        let (plugins, nodes) = (Plugins::with(&[EPMD]), lab.nodes(lab.all()));
        let wrong = format!("{SECRET}\nadvertise = \"10.77.0.2:9999\"");
        let hosts =
            [(1, SECRET), (2, &wrong)].map(|(n, more)| start(lab, n, &plugins, (&lab.node(n), &nodes), more));
        for host in &hosts {
            host.wait_up(&nodes);
        }
        assert_eq!(
            diagnose(lab, 1, &hosts[0], &plugins),
            ["fail: n2@10.77.0.2 at 10.77.0.2:9999: its daemon runs, but does not answer at its address"]
        );
        assert_eq!(
            diagnose(lab, 2, &hosts[1], &plugins),
            ["fail: n1@10.77.0.1: UDP does not pass from the node to this machine"]
        );
    });
}
