//! Endpoints in the API and in DNS, with real daemons. Their rules have unit tests.

use std::process::Command;

use cluster_client::{Client, Endpoints, ServiceQuery};
use futures_util::{Stream, StreamExt as _};
use serde_json::{Value, json};
use test_support::{DEADLINE, write_file};

use crate::harness::{
    clients::metric,
    dns::ask,
    host::{BASIC, EPMD, Host, Launch, Plugins, outcome, private_directory},
    lab::{self, Lab},
    recipe,
};

/// Returns the addresses of the next list, after any errors.
async fn next_list<E>(follower: &mut (impl Stream<Item = Result<Endpoints, E>> + Unpin)) -> Vec<String> {
    let mut lists = follower.filter_map(|result| std::future::ready(result.ok()));
    let list = tokio::time::timeout(DEADLINE, lists.next()).await.unwrap().unwrap();
    list.endpoints.into_iter().map(|endpoint| endpoint.address).collect()
}

#[tokio::test]
async fn a_follower_receives_only_complete_lists_also_across_a_restart() {
    let (plugins, directory) = (Plugins::with(&[BASIC]), private_directory());
    let path = directory.path().join("nodes");
    let list = |tags: &str| {
        write_file(
            &path,
            &json!([{ "name": "a@a", "attributes": { "service": "db", "tags": tags } }]).to_string(),
        );
    };
    let config = format!(
        "node = {{ name = 'me@h', service = 'db', addresses = ['me:1'] }}\n\
         topologies.t = {{ strategy = 'file', config = {{ path = {path:?}, interval = '100ms' }} }}"
    );
    let mut host = Host::start(Launch { config, plugins: plugins.path().into(), ..Launch::default() });
    host.wait_up(&["me@h"]);
    let client = Client::new(host.api().parse().unwrap());
    let (mut all, mut primary) =
        (client.follow("db"), client.follow(ServiceQuery::from("db").with_tag("primary")));
    assert_eq!(client.endpoints("db").await.unwrap_err().status(), Some(503));
    assert_eq!(all.next().await.unwrap().unwrap_err().status(), Some(503));
    list("primary");
    assert_eq!(next_list(&mut all).await, ["a", "me:1"]);
    assert_eq!(next_list(&mut primary).await, ["a"]);
    let listed = client.endpoints("db").await.unwrap().endpoints;
    assert_eq!([listed[0].is_self, listed[1].is_self], [false, true]);
    host.kill();
    list("replica");
    host.restart();
    assert_eq!(next_list(&mut all).await, ["a", "me:1"]);
    assert_eq!(next_list(&mut primary).await, [""; 0]);
    let refused: Vec<_> = client.follow(ServiceQuery::from("db").with_tag("a,b")).collect().await;
    assert!(matches!(&*refused, [Err(error)] if error.status() == Some(400)));
}

/// Starts a watcher on the machine 1, and two instances with two addresses each. The port shows the address.
fn start_cluster(lab: &Lab, plugins: &Plugins) -> [Host; 3] {
    let hosts = [1, 2, 3].map(|machine| {
        let second = format!("10.78.0.{machine}");
        lab::ip(machine, &format!("address add {second}/16 dev eth0"));
        let (name, first) = (lab.node(machine), lab.address(machine));
        let node = format!("node = {{ name = '{name}', service = 'web', addresses = ['{first}:{machine}1', '{second}:{machine}2'] }}");
        let config = format!(
            "{}\nfailure_detector = {{ secret = 's', timeout = '2s' }}\n\
             topologies.t = {{ strategy = 'epmd', connect = 'none', config.hosts = {:?} }}",
            if machine == 1 { "dns.listen = '127.0.0.1:8600'" } else { &node },
            lab.nodes([2, 3])
        );
        Host::start(Launch { config, plugins: plugins.path().into(), starter: lab.starter(machine), ..Launch::default() })
    });
    wait_answer(lab, &hosts[0], "21 31");
    hosts
}

fn wait_answer(lab: &Lab, watcher: &Host, expected: &str) {
    watcher.wait_for(expected, || (lab.within(1, || ask(8600, "web")) == expected).then_some(()));
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_watcher_that_restarts_without_a_network_serves_its_saved_endpoints() {
    lab::run(3, |lab| {
        let plugins = Plugins::with(&[EPMD]);
        let [mut watcher, _instances @ ..] = start_cluster(lab, &plugins);
        let stale = |host: &Host| metric(host, r#"cluster_service_stale{cluster="default",service="web"}"#);
        assert_eq!(stale(&watcher), 0);
        watcher.terminate();
        lab.filter(1, "iif eth0 drop");
        watcher.restart_with_state();
        // The two instances don't time out at the same moment, and in between, the later one is served alone.
        watcher.wait_for("the isolation", || {
            let answer = lab.within(1, || ask(8600, "web"));
            assert!(matches!(&*answer, "21 31" | "21" | "31"), "{answer}");
            (watcher.members()["isolated"] == true).then_some(())
        });
        assert_eq!(lab.within(1, || ask(8600, "web")), "21 31");
        assert_eq!((&watcher.get("/v1/endpoints/web")["stale"], stale(&watcher)), (&Value::Bool(true), 1));
        let status = outcome(&watcher.cli("status")).1;
        assert!(
            status.contains("0 of 2  2 stale") && status.contains("proxies receive 2 stale endpoints"),
            "{status}"
        );
        let listed = outcome(&watcher.cli("services web")).1;
        assert!(listed.contains("10.77.0.2:21") && listed.contains("\nstale: "), "{listed}");
        watcher.terminate();
        watcher.restart();
        watcher.wait("the probes", |view| {
            view.members.values().filter(|it| it["reason_code"] == "unanswered").count() == 2
        });
        assert_eq!(lab.within(1, || ask(8600, "web")), "ServFail");
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_an_instance_without_its_first_network_is_served_at_its_second_address() {
    lab::run(3, |lab| {
        let plugins = Plugins::with(&[EPMD]);
        let [watcher, _instances @ ..] = start_cluster(lab, &plugins);
        lab.filter(3, "ip daddr 10.77.0.3 drop");
        wait_answer(lab, &watcher, "21 32");
        assert_eq!(watcher.get("/v1/endpoints/web")["endpoints"][1]["address"], "10.78.0.3:32");
        // Only the port of the application is open.
        lab.filter(3, "tcp dport 31 accept\nip daddr 10.77.0.3 drop");
        wait_answer(lab, &watcher, "21 31");
    });
}

#[test]
#[ignore = "make lab SUITE=servers"]
fn real_a_generated_client_reads_each_resource() {
    lab::run(3, |lab| {
        let (plugins, directory) = (Plugins::with(&[EPMD]), private_directory());
        let [watcher, draining, dead] = start_cluster(lab, &plugins);
        draining.wait_up(&lab.nodes([2, 3]));
        assert!(draining.cli("drain").status.success());
        dead.kill();
        wait_answer(lab, &watcher, "NXDomain");
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/e2e/api/generated_client.py");
        recipe::output(
            Command::new("python3").arg(script).arg(watcher.socket()).current_dir(directory.path()),
        );
    });
}
