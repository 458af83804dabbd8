//! The check, draining and the attributes of the local node, and filters for members.

use std::fs;

use serde_json::{Value, json};
use test_support::{free_port, http::Request};

use crate::harness::{
    host::{EPMD, GOSSIP, Host, Launch, Plugins, cluster_host, outcome, private_directory},
    kind::Kind,
};

const A: &str = "a@127.0.0.1";
const B: &str = "b@127.0.0.1";

/// Starts two daemons with gossip. The second one's node is of this kind, and `more` follows its keys.
fn start(kind: Kind, plugins: &Plugins, more: &str) -> [Host; 2] {
    let port = free_port();
    [(A, ""), (B, more)].map(|(node, more)| {
        let config = format!(
            "[topologies.t]\nstrategy = \"gossip\"\nconfig = {{ port = {port}, multicast_if = \"127.0.0.1\" }}\n\
             connect = \"none\"\n[node]\nname = \"{node}\"\n{more}\n"
        );
        let config = if node == B { kind.config(&config) } else { kind.peer_config(&config) };
        Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() })
    })
}

fn status(host: &Host, path: &str) -> u16 {
    host.client().get(path).unwrap().status().as_u16()
}

fn names(kind: Kind, host: &Host, query: &str) -> Vec<String> {
    let members = host.get(&format!("/v1/members?{query}"));
    let names = members["members"].as_array().unwrap().iter().map(|member| member["name"].as_str().unwrap());
    names.filter(|name| !kind.is_stand_in(name)).map(str::to_owned).collect()
}

#[test]
fn a_node_is_up_only_while_its_check_passes() {
    Kind::each("b", |kind| {
        let (plugins, directory, port) = (Plugins::with(&[GOSSIP]), private_directory(), free_port());
        let file = directory.path().join("healthy");
        for check in [format!("tcp = \"127.0.0.1:{port}\""), format!("exec = [\"test\", \"-e\", {file:?}]")] {
            let hosts = start(
                kind,
                &plugins,
                &format!("check = {{ {check}, interval = \"50ms\", timeout = \"30s\" }}"),
            );
            let wait = |state: &str| {
                for host in &hosts {
                    host.wait(state, |view| {
                        let has_reason = || {
                            view.members[B]["reason"]
                                .as_str()
                                .is_some_and(|it| it.starts_with("its check fails"))
                        };
                        view.state(B) == Some(state) && has_reason() == (state != "up")
                    });
                }
                assert_eq!(status(&hosts[1], &kind.path("/ready")), if state == "up" { 200 } else { 503 });
            };
            hosts[1].wait_topology("t", "an answer", |topology| topology["answered"] == true);
            wait("discovered");
            assert_eq!(hosts[0].view().events_of("node_up", B).count(), 0);
            let service = test_support::listen(port);
            fs::write(&file, "").unwrap();
            wait("up");
            drop(service);
            fs::remove_file(&file).unwrap();
            wait("down");
        }
    });
}

#[test]
fn a_drain_and_attributes_survive_a_reload_a_crash_and_a_clean_restart() {
    Kind::each("b", |kind| {
        let plugins = Plugins::with(&[GOSSIP]);
        let [first, mut second] = start(kind, &plugins, "attributes = { zone = \"a\", role = \"none\" }");
        kind.wait_up(&second, &[A, B]);
        assert_eq!(outcome(&kind.cli(&second, "drain")).1, format!("{B} is leaving: it is draining\n"));
        let printed = outcome(&kind.cli(&second, "attributes role=api")).1;
        let defaults = ["daemon_node=cluster-host@127.0.0.1", "service=b"];
        let lines = printed.lines().filter(|line| kind == Kind::Node || !defaults.contains(line));
        assert_eq!(Vec::from_iter(lines), ["role=api", "zone=a"]);
        assert_eq!(status(&second, &kind.path("/ready")), 503);
        let wait = |state: &str, attributes: Value| {
            first.wait(state, |view| {
                view.state(B) == Some(state) && kind.attributes(&view.members[B]) == attributes
            });
        };
        let config = fs::read_to_string(second.config_file()).unwrap();
        fs::write(second.config_file(), config.replace("zone = \"a\"", "zone = \"b\"")).unwrap();
        wait("leaving", json!({ "role": "api", "zone": "b" }));

        assert_eq!(names(kind, &first, "state=up"), [A]);
        assert_eq!(names(kind, &first, "state=down,leaving&attribute=role=api&topology=t"), [B]);
        assert_eq!(names(kind, &first, "attribute=role=api&attribute=zone=a"), [] as [&str; 0]);
        let listed = outcome(&first.cli("members --attribute zone=b")).1;
        assert!(listed.contains(B) && !listed.contains(A), "{listed}");
        assert_eq!(
            outcome(&first.cli("wait --members 1 --state leaving --attribute role=api")).1,
            "1 member is leaving\n"
        );
        assert_eq!(outcome(&first.cli("wait --members 1 --attribute role=api --timeout 2s")).0, Some(1));

        let incarnation = first.view().incarnation(B);
        second.kill();
        second.restart_with_state();
        first.wait("the next start", |view| view.incarnation(B) > incarnation);
        wait("leaving", json!({ "role": "api", "zone": "b" }));

        second.terminate();
        kind.wait_up(&first, &[A]);
        second.restart_with_state();
        wait("leaving", json!({ "role": "api", "zone": "b" }));
    });
}

#[test]
fn filtered_events_include_the_one_with_which_a_member_leaves_the_filter() {
    Kind::each("b", |kind| {
        let plugins = Plugins::with(&[GOSSIP]);
        let [first, second] = start(kind, &plugins, "attributes = { role = \"api\" }");
        kind.wait_up(&first, &[A, B]);
        let events = |options: &str| {
            let lines = outcome(&first.cli(&format!("events --json --attribute role=api{options}"))).1;
            let events = lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
            events.filter(|event| event["type"] != "topology_changed").collect::<Vec<_>>()
        };
        let resync = events("").remove(0);
        assert_eq!(
            resync["members"].as_array().unwrap().iter().map(|it| &it["name"]).collect::<Vec<_>>(),
            [B]
        );
        for role in ["db", "cache", "api"] {
            assert!(kind.cli(&second, &format!("attributes role={role}")).status.success());
            first.wait(role, |view| view.members[B]["attributes"]["role"] == role);
        }
        let roles = |since: &str| {
            let events = events(&format!(" --since {since}"));
            assert!(events.iter().all(|event| event["node"] == B), "{events:?}");
            events.iter().map(|event| event["member"]["attributes"]["role"].clone()).collect::<Vec<_>>()
        };
        assert_eq!(roles(resync["cursor"].as_str().unwrap()), ["db", "api"]);
        assert!(roles("0").ends_with(&[json!("api"), json!("db"), json!("api")]));
    });
}

#[test]
fn the_output_of_a_check_reaches_neither_other_members_nor_hooks() {
    Kind::each("b", |kind| {
        let (plugins, directory) = (Plugins::with(&[GOSSIP]), private_directory());
        let [broken, paged] = ["broken", "paged"].map(|name| directory.path().join(name));
        let script = format!("test ! -e {broken:?} || {{ echo hunter2; exit 3; }}");
        let hook = format!("{{ cat; env; }} >> {paged:?}");
        let [other, own] = start(
            kind,
            &plugins,
            &format!(
                "check = {{ exec = ['sh', '-c', '{script}'], interval = '50ms', timeout = '30s' }}\n\
                 [[on_event]]\nname = 'pager'\ncommand = ['sh', '-c', '{hook}']"
            ),
        );
        kind.wait_up(&other, &[A, B]);

        fs::write(&broken, "").unwrap();
        other.wait("the failure", |view| view.state(B) == Some("down"));
        let announced = "its check fails: the command failed with exit status: 3";
        assert_eq!(other.view().members[B]["reason"], announced);
        assert_eq!(
            own.view().members[B]["reason"],
            r#"its check fails: "sh" failed with exit status: 3: hunter2"#
        );

        assert!(kind.cli(&own, "drain").status.success());
        fs::remove_file(&broken).unwrap();
        assert!(kind.cli(&own, "drain --cancel").status.success());
        kind.wait_up(&other, &[A, B]);
        assert!(kind.cli(&own, "attributes step=last").status.success());
        let read = || fs::read_to_string(&paged).ok().filter(|text| text.contains("attributes.step"));
        let documents = own.wait_for("the hook", read);
        assert!(documents.contains(announced) && !documents.contains("hunter2"), "{documents}");
        assert!(!format!("{:?}{}", other.view().events, other.log()).contains("hunter2"));
    });
}

/// This rule is only for `[node]`. A service keeps its last good options instead.
#[test]
fn a_reload_that_would_drop_runtime_attributes_is_refused_as_a_whole() {
    let plugins = Plugins::with(&[]);
    let config = format!("reload.watch = false\n[node]\nname = '{A}'\n");
    let host =
        Host::start(Launch { config: config.clone(), plugins: plugins.path().into(), ..Launch::default() });
    host.wait_up(&[A]);
    assert!(host.cli(&format!("attributes tags=canary notes={}", "x".repeat(400))).status.success());

    let hook = "[[on_event]]\nname = 'pager'\ncommand = ['true']";
    fs::write(host.config_file(), format!("{config}attributes.zone = '{}'\n{hook}", "x".repeat(400)))
        .unwrap();
    for command in ["reload --dry-run", "reload"] {
        let (code, out, errors) = outcome(&host.cli(command));
        assert!(
            code == Some(2) && errors.contains("attributes --remove notes' and"),
            "{code:?} {out}{errors}"
        );
    }
    assert_eq!(host.get("/v1/hooks")["hooks"], json!([]));

    assert!(host.cli("attributes --remove notes").status.success());
    assert!(host.cli("reload").status.success());
    let attributes = &host.view().members[A]["attributes"];
    assert!(attributes["tags"] == "canary" && attributes["zone"].is_string(), "{attributes}");
}

#[test]
fn invalid_requests_are_errors_and_change_nothing() {
    Kind::each("b", |kind| {
        let plugins = Plugins::with(&[GOSSIP]);
        let [_, host] = start(kind, &plugins, "");
        host.wait("the local node", |view| view.state(B) == Some("up"));
        let before = host.view().members[B].clone();
        for (body, expected) in [
            (
                json!({ "draining": true, "attributes": { "a": "x".repeat(500), "b": "x".repeat(500) } }),
                "the limits are 64 and 700",
            ),
            (json!({ "attributes": { "a": "1", ".leaving": "" } }), "start with a dot"),
            (json!({ "attributes": { "a": 1 } }), "expected a string"),
            (json!({ "attributes": { "roles": "primary" } }), "the daemon sets this attribute"),
            (json!({ "draining": true, "hold": "" }), "or null to cancel"),
            (json!({ "drain": true }), "unknown field `drain`"),
        ] {
            let response = host
                .client()
                .send(Request::patch(kind.path("/v1/node")).body(body.to_string()).unwrap())
                .unwrap();
            assert!(response.status() == 400 && response.body().contains(expected), "{response:?}");
        }
        assert_eq!(host.view().members[B], before);
        for query in [
            "members?stat=up",
            "members?state=running",
            "members?topology=x",
            "members?attribute=a",
            "events?state=running",
            "events?topology=x",
            "prometheus/targets?topology=x",
            "topologies?a=b",
        ] {
            assert_eq!(status(&host, &format!("/v1/{query}")), 400, "{query}");
        }
    });
}

#[test]
fn check_warns_if_nothing_carries_the_result() {
    let (plugins, directory) = (Plugins::with(&[EPMD, GOSSIP]), private_directory());
    let file = directory.path().join("cluster.toml");
    let list = "strategy = \"epmd\"\nconfig = { hosts = [\"a@h\"] }";
    for (topology, warns) in [
        (list, true),
        (&format!("{list}\n[failure_detector]\nsecret = \"s\""), false),
        ("strategy = \"gossip\"", false),
    ] {
        let node = "[node]\nname = \"web-1\"\ncheck = { http = \"http://127.0.0.1:8080/health\" }";
        fs::write(&file, format!("{node}\n[topologies.t]\nconnect = \"none\"\n{topology}\n")).unwrap();
        let arguments =
            ["check", "--config", file.to_str().unwrap(), "--plugins", plugins.path().to_str().unwrap()];
        let (code, _, errors) = outcome(&cluster_host(&arguments));
        assert_eq!((code, errors.contains("do not receive the result")), (Some(0), warns), "{errors}");
    }
}
