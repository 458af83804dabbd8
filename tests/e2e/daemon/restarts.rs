//! A cluster that looks healthy comes back the same after a restart, or says that it wouldn't.
//! `reliability/busy/restarts.rs` checks the same rule after random actions.

use std::{
    fs,
    net::{SocketAddr, TcpListener},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use rustix::process::Signal;
use serde_json::{Value, json};
use test_support::{
    http::Request,
    server::{Reply, Server},
    write_file,
};

use crate::harness::{
    clients::metric,
    dns::ask_for,
    host::{Host, Launch, outcome, private_directory},
    kind::Kind,
    lab::{self, Lab, ip},
};

const SECRET: &str = "'the secret of the tests'";
const SEEDS: &str = "seeds = ['10.77.0.1']";
const MULTICAST: &str = "strategy = 'authenticated_gossip'";
const WEB: &str = "{ service = 'web', port = 8080, check.tcp = '127.0.0.1:8080' }";
const WATCHER: &str = "dns.listen = '127.0.0.1:8600'";

/// Starts a daemon whose topology finds its members in this way. The timeout is long enough for a busy machine.
fn start(lab: &Lab, machine: usize, lines: &str, discovery: &str) -> Host {
    let config = format!(
        "cluster = 'test'\nsecret = {SECRET}\nfailure_detector.timeout = '3s'\n{lines}\n\
         topologies.lan = {{ {discovery}, connect = 'none' }}"
    );
    let env = vec![("PORT".to_owned(), "8080".to_owned())];
    Host::start(Launch {
        config_name: None,
        config,
        plugins: lab.plugins().into(),
        starter: lab.starter(machine),
        env,
        listen: None,
    })
}

fn application(lab: &Lab, machine: usize) -> TcpListener {
    lab.within(machine, || TcpListener::bind("0.0.0.0:8080").unwrap())
}

fn web(machine: usize) -> String {
    format!("web@10.77.0.{machine}")
}

fn ask(lab: &Lab, machine: usize, name: &str) -> String {
    lab.within(machine, || ask_for(8600, name, hickory_proto::rr::RecordType::A))
}

#[track_caller]
fn wait_state(host: &Host, node: &str, state: &str) {
    host.wait(&format!("{node} to be {state}"), |view| view.state(node) == Some(state));
}

#[track_caller]
fn assert_restart_is_safe(host: &Host) {
    let status = host.get("/v1/status");
    let checks = status["checks"].as_array().unwrap();
    assert!(checks.iter().all(|check| check["name"] != "restart"), "{checks:#?}");
}

/// Drains a node, and waits until its daemon has saved that.
fn drain(kind: Kind, host: &Host, node: &str) {
    assert!(kind.cli(host, "drain").status.success());
    wait_state(host, node, "leaving");
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_new_interface_changes_neither_a_reload_nor_a_restart() {
    lab::run(1, |lab| {
        // Without seeds, only the saved address can decide. Templates produce the other two values.
        let mut host =
            start(lab, 1, "node = { service = 'web', port = '${PORT}', addresses = [] }", MULTICAST);
        host.wait_up(&[web(1)]);
        ip(1, "link add vpn0 up type bridge\naddress add 100.64.0.1/32 dev vpn0\n");
        assert!(host.cli("reload").status.success());
        assert_restart_is_safe(&host);

        host.terminate();
        host.restart_with_state();
        host.wait_up(&[web(1)]);
        assert_eq!(host.view().members[&web(1)]["addresses"], json!(["10.77.0.1:8080"]));

        // At boot, the VPN may have its address first.
        host.terminate();
        ip(1, "address del 10.77.0.1/16 dev eth0\n");
        host.restart_with_state();
        host.wait_for("the wait", || host.log().contains("address of the last start is gone").then_some(()));
        ip(1, "address add 10.77.0.1/16 dev eth0\n");
        host.wait_up(&[web(1)]);

        host.terminate();
        host.restart();
        assert_eq!(host.wait_end().code(), Some(2), "without its state, it is a first start");
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_running_daemon_does_not_move_to_a_virtual_ip() {
    lab::run(1, |lab| {
        lab.within(1, || fs::write("/proc/sys/net/ipv4/conf/eth0/promote_secondaries", "1").unwrap());
        ip(1, "address add 10.77.0.100/16 dev eth0\n");
        let host = start(lab, 1, "node = { service = 'web', port = 8080 }", MULTICAST);
        host.wait_up(&[web(1)]);

        // The daemon looks at its address several times before its next search for restart risks.
        ip(1, "address del 10.77.0.1/16 dev eth0\n");
        host.wait_for("the warning", || host.log().contains("would be web@10.77.0.100").then_some(()));
        assert_eq!(metric(&host, "cluster_restart_at_risk"), 1);
    });
}

/// Holds the node under test, and returns the response.
fn hold_service(kind: Kind, host: &Host, reason: Option<&str>) -> Value {
    let request = Request::patch(kind.path("/v1/node")).body(json!({ "hold": reason }).to_string()).unwrap();
    let response = host.client().send(request).unwrap();
    assert_eq!(response.status(), 200, "{response:?}");
    serde_json::from_str(response.body()).unwrap()
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_cloned_machine_joins_as_a_new_node() {
    lab::run_each_kind(2, "web", |lab, kind| {
        let [disk, copy] = [private_directory(), private_directory()];
        let lines = |disk: &tempfile::TempDir| {
            format!("{} = {WEB}\nstate.directory = {:?}", kind.table(), disk.path())
        };
        let _applications = [1, 2].map(|machine| application(lab, machine));
        let original = start(lab, 1, &lines(&disk), SEEDS);
        kind.wait_up(&original, &[web(1)]);
        assert!(kind.cli(&original, "attributes rack=a").status.success());
        assert_eq!(hold_service(kind, &original, Some("imaging"))["save_error"], Value::Null);

        lab::tool("cp", &["-a", &format!("{}/.", disk.path().display()), copy.path().to_str().unwrap()], "");
        let clone = start(lab, 2, &lines(&copy), SEEDS);
        // An image that is made during a hold stays held.
        wait_state(&clone, &web(2), "leaving");
        let cancel = Request::patch(kind.path("/v1/node")).body(json!({ "hold": null }).to_string()).unwrap();
        assert_eq!(clone.client().send(cancel).unwrap().status(), 200);

        for host in [&original, &clone] {
            wait_state(host, &web(2), "up");
            wait_state(host, &web(1), "leaving");
            let members = host.view().members;
            let mut expected = json!({ "service": "web" });
            if kind != Kind::Node {
                expected["daemon_node"] = json!("cluster-host@10.77.0.2");
            }
            assert_eq!(members[&web(2)]["attributes"], expected);
            assert_eq!(members[&web(1)]["reason"], "it is held for maintenance: imaging");
        }
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_rolling_deploy_whose_stop_hook_drains_ends_with_all_instances_up() {
    lab::run_each_kind(3, "web", |lab, kind| {
        let mut applications = Vec::from_iter(lab.all().map(|machine| application(lab, machine)));
        let unchecked = "{ service = 'web', port = 8080 }";
        let mut hosts = [(1, WEB), (2, WEB), (3, unchecked)]
            .map(|(machine, node)| start(lab, machine, &format!("{} = {node}", kind.table()), SEEDS));
        let nodes = [1, 2, 3].map(web);
        hosts.iter().for_each(|host| kind.wait_up(host, &nodes));

        for upgrades_daemon in [false, true] {
            for machine in lab.all() {
                let host = &mut hosts[machine - 1];
                drain(kind, host, &web(machine));
                if upgrades_daemon {
                    host.terminate();
                }
                drop(applications.remove(0));
                applications.push(application(lab, machine));
                if upgrades_daemon {
                    host.restart_with_state();
                }
                wait_state(host, &web(machine), "up");
                hosts.iter().for_each(|host| kind.wait_up(host, &nodes));
            }
        }

        // Only the last instance gets a warning.
        for (machine, host) in lab.all().zip(&hosts) {
            let (code, _, warning) = outcome(&kind.cli(host, "drain"));
            assert_eq!((code, warning.contains("no other instance of web")), (Some(0), machine == 3));
            hosts.iter().for_each(|host| wait_state(host, &web(machine), "leaving"));
        }
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_role_moves_while_its_daemon_is_dead_or_paused_and_does_not_return() {
    lab::run_each_kind(3, "db", |lab, kind| {
        let is_primary = [true, false].map(|it| Arc::new(AtomicBool::new(it)));
        let _servers = [1, 2].map(|machine| {
            let is_primary = Arc::clone(&is_primary[machine - 1]);
            let reply = move |_: &_| Reply::new(if is_primary.load(Relaxed) { 200 } else { 503 }, "");
            lab.within(machine, || Server::at(SocketAddr::from(([0, 0, 0, 0], 8008)), reply))
        });
        let node =
            format!("{} = {{ service = 'db', port = 8008, roles.primary = '/primary' }}", kind.table());
        let mut old = start(lab, 1, &node, SEEDS);
        let new = start(lab, 2, &node, SEEDS);
        let watcher = start(lab, 3, WATCHER, SEEDS);
        kind.wait_up(&watcher, &["db@10.77.0.1", "db@10.77.0.2"]);
        watcher.wait_for("the primary", || (ask(lab, 3, "primary.db") == "10.77.0.1").then_some(()));

        let wait_mark = |host: &Host, mark: &str, primary: &str| {
            host.members();
            assert!(kind.cli(host, &format!("attributes mark={mark}")).status.success());
            watcher.wait_for("the returned daemon", || {
                let has_returned = watcher.view().members["db@10.77.0.1"]["attributes"]["mark"] == mark;
                let answer = ask(lab, 3, "primary.db");
                // A busy machine can stall the holder's daemon, which then checks its role again.
                let holder = if primary == "10.77.0.1" { host } else { &new };
                if answer != primary {
                    assert_eq!(answer, "NXDomain");
                    holder.wait_line("paused");
                }
                has_returned.then_some(())
            });
        };
        old.terminate();
        old.restart_with_state();
        wait_mark(&old, "restarted", "10.77.0.1");

        let promote = |machine: usize| {
            is_primary[2 - machine].store(false, Relaxed);
            is_primary[machine - 1].store(true, Relaxed);
            let address = lab.address(machine).to_string();
            watcher.wait("the claim", |view| {
                view.members[&format!("db@{address}")]["attributes"]["roles"] == "primary"
            });
            watcher.wait_for("the new primary alone", || {
                let answer = ask(lab, 3, "primary.db");
                assert!(!answer.contains(' '), "two primaries: {answer}");
                (answer == address).then_some(())
            });
        };
        old.kill();
        promote(2);
        old.restart_with_state();
        wait_mark(&old, "returned", "10.77.0.2");

        promote(1);
        old.signal(Signal::STOP);
        promote(2);
        watcher.wait("the pause to show", |view| view.state("db@10.77.0.1") == Some("down"));
        let seen = watcher.view().events.len();
        old.signal(Signal::CONT);
        wait_mark(&old, "resumed", "10.77.0.2");
        for event in watcher.view().events.iter().skip(seen).filter(|event| event["type"] == "node_up") {
            assert!(event["member"]["attributes"]["roles"].is_null(), "{event}");
        }
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_second_daemon_on_the_machine_does_not_hide_an_isolation() {
    lab::run(2, |lab| {
        let _db = start(lab, 1, "node = { service = 'db', port = 5432, attributes.tags = 'stable' }", SEEDS);
        let _neighbor = start(lab, 2, "node = { service = 'web', port = 8080 }", SEEDS);
        let watcher = start(lab, 2, WATCHER, SEEDS);
        watcher.wait_up(&["db@10.77.0.1", &web(2)]);

        lab.filter(1, "iif eth0 drop");
        watcher.wait_for("the isolation", || (watcher.members()["isolated"] == true).then_some(()));
        assert_eq!(["stable.db", "web"].map(|name| ask(lab, 2, name)), ["10.77.0.1", "10.77.0.2"]);
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_node_that_reaches_no_seed_says_that_its_endpoints_are_incomplete() {
    lab::run(2, |lab| {
        let host = start(lab, 2, "node = { service = 'web', port = 8080 }", SEEDS);
        let answer = host.get("/v1/endpoints/web");
        assert_eq!((&answer["incomplete"], &answer["endpoints"][0]["node"]), (&json!(true), &json!(web(2))));

        let _seed = start(lab, 1, WATCHER, SEEDS);
        host.wait_for("a complete answer", || {
            host.get("/v1/endpoints/web")["incomplete"].is_null().then_some(())
        });
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_forget_removes_a_dead_member_everywhere_and_a_living_one_returns() {
    lab::run(4, |lab| {
        for discovery in [SEEDS, MULTICAST] {
            let lines =
                |machine| if machine == 4 { WATCHER } else { "node = { service = 'web', port = 8080 }" };
            let hosts = [1, 2, 4, 3].map(|machine| start(lab, machine, lines(machine), discovery));
            hosts.iter().for_each(|host| host.wait_up(&[1, 2, 3].map(web)));
            let forget = format!("forget {}", web(3));
            assert_eq!(hosts[0].cli(&forget).status.code(), Some(1), "it is alive");

            ip(3, "link set eth0 down\n");
            let others = &hosts[..3];
            others.iter().for_each(|host| wait_state(host, &web(3), "down"));
            assert!(hosts[0].cli(&forget).status.success());
            others.iter().for_each(|host| host.wait_up(&[1, 2].map(web)));

            ip(3, "link set eth0 up\nroute add 224.0.0.0/4 dev eth0\n");
            hosts.iter().for_each(|host| host.wait_up(&[1, 2, 3].map(web)));
        }
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_watcher_that_has_missed_a_rotation_is_found() {
    lab::run(3, |lab| {
        let node = "node = { service = 'web', port = 8080 }";
        let hosts =
            [(1, node), (2, WATCHER), (3, WATCHER)].map(|(machine, lines)| start(lab, machine, lines, SEEDS));
        hosts.iter().for_each(|host| host.wait_up(&[web(1)]));
        let original = hosts.each_ref().map(|host| fs::read_to_string(host.config_file()).unwrap());
        let rotate = |index: usize| {
            let secrets = format!("['the next secret of the tests', {SECRET}]");
            write_file(&hosts[index].config_file(), &original[index].replace(SECRET, &secrets));
            assert!(hosts[index].cli("reload").status.success());
        };
        let wait_secrets = |index: usize, expected: Value| {
            hosts[index]
                .wait_for("the secrets", || (hosts[index].get("/v1/secrets") == expected).then_some(()));
        };

        rotate(0);
        rotate(1);
        wait_secrets(
            0,
            json!([
                { "daemon": web(1), "secrets": [1, 2] },
                { "daemon": "watcher at 10.77.0.2:7950", "secrets": [1, 2] },
                { "daemon": "watcher at 10.77.0.3:7950", "secrets": [2] },
            ]),
        );
        // Two watchers have no session yet, and the new secret can't open one.
        wait_secrets(
            1,
            json!([
                { "daemon": "watcher", "secrets": [1, 2] },
                { "daemon": web(1), "secrets": [1, 2] },
                { "daemon": "watcher at 10.77.0.3:7950", "secrets": [] },
            ]),
        );
        assert_eq!(hosts[0].cli("secrets").status.code(), Some(1));

        let behind = "watcher at 10.77.0.3:7950 doesn't accept";
        let (code, report, _) = outcome(&lab.within(1, || hosts[0].cli("doctor")));
        assert!(code == Some(1) && report.contains(behind), "{report}");
        let (_, _, warnings) = outcome(&hosts[0].cli("hold"));
        assert!(warnings.contains(behind), "{warnings}");

        // The status must not repeat an old result, even if nobody has asked that daemon for the secrets since.
        rotate(2);
        hosts[1].wait_for("agreement", || hosts[1].cli("secrets").status.success().then_some(()));
        assert_restart_is_safe(&hosts[0]);
        hosts[0].wait_for("agreement", || hosts[0].cli("secrets").status.success().then_some(()));
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_doctor_the_log_and_a_metric_report_what_a_restart_would_break() {
    lab::run(1, |lab| {
        let disk = private_directory();
        let path = disk.path().to_str().unwrap();
        lab::tool("mount", &["-t", "tmpfs", "-o", "size=256k,mode=700", "tmpfs", path], "");
        let secret = disk.path().join("secret");
        write_file(&secret, "a secret in a file, for the tests");
        let lines = format!(
            "node = {{ service = 'web' }}\nstate.directory = '{path}/state'\nfailure_detector.secret.file = {secret:?}"
        );
        let host = start(lab, 1, &lines, SEEDS);
        host.wait_up(&[web(1)]);
        let check = |part: &str| {
            let (code, report, _) = outcome(&lab.within(1, || host.cli("doctor")));
            assert!(code == Some(1) && report.contains(part), "{report}");
            host.wait_line(part);
            assert_eq!(metric(&host, "cluster_restart_at_risk"), 1);
        };

        fs::rename(&secret, disk.path().join("moved")).unwrap();
        check("the daemon would not start");
        fs::rename(disk.path().join("moved"), &secret).unwrap();
        assert_restart_is_safe(&host);
        assert_eq!(metric(&host, "cluster_restart_at_risk"), 0);

        fs::write(disk.path().join("filler"), vec![0; 1 << 20]).unwrap_err();
        for version in 0..30 {
            assert!(host.cli(&format!("attributes version={version}")).status.success());
        }
        check("the state directory can't be written");

        // A hold is meant to outlast restarts, so the operator has to hear that this one wouldn't.
        assert!(hold_service(Kind::Node, &host, Some("disk"))["save_error"].is_string());
        // The next attempt to save it would create the directory again.
        assert_eq!(hold_service(Kind::Node, &host, None)["save_error"], Value::Null);

        fs::remove_dir_all(disk.path().join("state")).unwrap();
        check("the state directory was deleted");
        drop(host);
        lab::tool("umount", &["--lazy", path], "");
    });
}
