//! The strategy `postgres` with a real database, which is stopped, frozen and killed.

mod connection_strings;
mod primaries;
mod states;

use std::{fs, net::TcpListener, time::Duration};

use test_support::now;

use super::registry::{
    Cluster, OUTAGE, Store, long_outages, outage, start, start_observer, start_with_connector,
    two_processes_with_one_name, wait_for_silence,
};
use crate::harness::{
    host::{Host, POSTGRES, Plugins, cluster_host, outcome},
    postgres::Postgres,
};

const LAYOUT: &str = "SELECT obj_description('cluster_nodes'::regclass)";

impl Store for Postgres {
    fn config(&self) -> String {
        config(&self.url(), "500ms")
    }
    fn stop(&mut self) {
        self.stop();
    }
    fn kill(&mut self) {
        self.kill();
    }
    fn freeze(&mut self) {
        Self::freeze(self);
    }
    fn resume(&mut self) {
        self.resume();
    }
}

fn config(url: &str, interval: &str) -> String {
    format!("strategy = \"postgres\"\nconfig = {{ url = \"{url}\", heartbeat_interval = \"{interval}\" }}")
}

/// Returns the exit code and the output of `doctor` for the configuration of a daemon.
fn doctor(host: &Host, plugins: &Plugins) -> (Option<i32>, String) {
    let (file, plugins) = (host.config_file(), plugins.path().display());
    let (code, out, errors) =
        outcome(&host.cli(&format!("doctor --config {} --plugins {plugins}", file.display())));
    (code, out + &errors)
}

fn postgres_outage(fail: fn(&mut Postgres), reason: &str) {
    let mut server = Postgres::start();
    let cluster = Cluster::start(&Plugins::with(&[POSTGRES]), &server.config(), 5);
    outage(&mut server, &cluster, fail, OUTAGE, reason);
}

#[test]
#[ignore = "make test-long"]
fn long_a_stopped_database_changes_no_member() {
    postgres_outage(Store::stop, "Connection refused");
}

#[test]
#[ignore = "make test-long"]
fn long_a_frozen_database_changes_no_member() {
    postgres_outage(Store::freeze, "did not answer within 5 s");
}

#[test]
#[ignore = "make test-long"]
fn long_a_killed_database_changes_no_member() {
    postgres_outage(Store::kill, "Connection refused");
}

#[test]
#[ignore = "make test-long"]
fn long_outages_of_a_minute_change_no_member() {
    long_outages(Postgres::start, POSTGRES);
}

/// The interval is so long that only notifications can be the cause. The cluster grows from two nodes to
/// five, and shrinks again.
#[test]
#[ignore = "make test-long"]
fn long_starts_and_stops_are_noticed_immediately() {
    let (server, plugins) = (Postgres::start(), Plugins::with(&[POSTGRES]));
    let config = config(&server.url(), "60s");
    let cluster = Cluster::start(&plugins, &config, 2);
    let (mut starts, mut stops) = (Vec::new(), Vec::new());
    for numbers in [[3, 4, 5], [6, 7, 8]] {
        let added = numbers.map(|number| {
            let name = format!("n{number}@127.0.0.1");
            let begin = now();
            let host = start(&plugins, &config, &name);
            for other in &cluster.hosts {
                other.wait(&name, |view| view.up().contains(&*name));
            }
            starts.push(begin.elapsed());
            host.wait("the first node", |view| view.up().contains(&*cluster.names[0]));
            host
        });
        let begin = now();
        for host in &added {
            host.signal(rustix::process::Signal::TERM);
        }
        for host in &cluster.hosts {
            host.wait("three removals", |view| view.count("node_left") == starts.len());
        }
        stops.push(begin.elapsed());
    }
    starts.sort_unstable();
    stops.sort_unstable();
    println!("start to node_up at the first two nodes: {starts:?}");
    println!("SIGTERM of three nodes to node_left at the other two: {stops:?}");
    assert!(starts.iter().chain(&stops).all(|time| *time < Duration::from_secs(30)));
}

#[test]
#[ignore = "make test-long"]
fn long_a_killed_node_is_down_and_returns() {
    let (server, plugins) = (Postgres::start(), Plugins::with(&[POSTGRES]));
    let mut cluster = Cluster::start(&plugins, &server.config(), 3);
    let begin = now();
    let mut killed = cluster.hosts.remove(2);
    killed.kill();
    for host in &cluster.hosts {
        host.wait("it to be down", |view| view.state(&cluster.names[2]) == Some("down"));
    }
    println!("kill to node_down: {:?}", begin.elapsed());
    killed.restart();
    for host in &cluster.hosts {
        host.wait_up(&cluster.names);
    }
}

/// The others miss the node, but the node loses no member.
#[test]
#[ignore = "make test-long"]
fn long_a_node_that_loses_only_the_database_returns_with_it() {
    let (server, plugins) = (Postgres::start(), Plugins::with(&[POSTGRES]));
    server.run("CREATE ROLE lone LOGIN SUPERUSER");
    let cluster = Cluster::start(&plugins, &server.config(), 2);
    let lone = start(&plugins, &config(&server.url().replace("postgres@", "lone@"), "500ms"), "n3@127.0.0.1");
    let all = ["n1@127.0.0.1", "n2@127.0.0.1", "n3@127.0.0.1"];
    lone.wait_up(&all);
    server.run("ALTER ROLE lone NOLOGIN");
    server.run("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'lone'");
    for host in &cluster.hosts {
        host.wait("it to be down", |view| view.state(all[2]) == Some("down"));
    }
    lone.wait_health("t", "denied", &["role \"lone\" is not permitted to log in"]);
    server.run("ALTER ROLE lone LOGIN");
    let begin = now();
    for host in &cluster.hosts {
        host.wait_up(&all);
    }
    println!("return of the database to node_up: {:?}", begin.elapsed());
    assert!(begin.elapsed() < Duration::from_secs(5));
    assert_eq!(lone.view().count("node_down"), 0);
}

#[test]
#[ignore = "make test-long"]
fn long_a_table_that_is_emptied_dropped_or_read_only_costs_no_member() {
    let server = Postgres::start();
    let cluster = Cluster::start(&Plugins::with(&[POSTGRES]), &server.config(), 5);
    for sql in ["TRUNCATE cluster_nodes", "DROP TABLE cluster_nodes"] {
        server.run(sql);
        cluster.wait_for_counter("heartbeats", 8);
    }
    server.run("ALTER ROLE postgres SET default_transaction_read_only = on");
    server.run("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND usename = 'postgres'");
    for host in &cluster.hosts {
        // The reason is the refused write at first, and then that all entries have expired.
        host.wait_health("t", "degraded", &["read-only", "name the primary server"]);
    }
    cluster.wait_for_counter("failures", 20);
    server.run("ALTER ROLE postgres RESET default_transaction_read_only");
    server.run("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND usename = 'postgres'");
    cluster.wait_for_counter("heartbeats", 20);
    cluster.assert_no_loss();
}

#[test]
#[ignore = "make test-long"]
fn long_discover_creates_no_table() {
    let (server, plugins) = (Postgres::start(), Plugins::with(&[POSTGRES]));
    let config = format!("{{ url = {:?} }}", server.url());
    let directory = plugins.path().to_str().unwrap();
    let output = cluster_host(&["discover", "postgres", "--config", &config, "--plugins", directory]);
    assert!(output.status.success(), "{output:?}");
    assert!(!server.has_table("cluster_nodes"));
}

/// With the table and the rights of the page, the strategy needs no others.
#[test]
#[ignore = "make test-long"]
fn long_the_page_has_the_table_and_its_rights() {
    let server = Postgres::start();
    let page = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/strategies/postgres.md"))
        .unwrap();
    let sql = page.split("```").find_map(|block| block.strip_prefix("text figure\nCREATE ROLE")).unwrap();
    server.run("REVOKE ALL ON SCHEMA public FROM PUBLIC; GRANT USAGE ON SCHEMA public TO PUBLIC");
    server.run(&format!("CREATE ROLE{sql}"));
    let config = config(&server.url().replace("postgres@", "app@"), "500ms");
    let cluster = Cluster::start(&Plugins::with(&[POSTGRES]), &config, 2);
    cluster.wait_for_counter("heartbeats", 3);
    cluster.hosts[0].wait_health("t", "running", &[]);
    assert_eq!(server.run(LAYOUT), "cluster-host layout 2");
}

#[test]
#[ignore = "make test-long"]
fn long_a_lost_node_is_connected_again_only_if_it_still_runs() {
    let (server, plugins) = (Postgres::start(), Plugins::with(&[POSTGRES]));
    let (config, names) = (config(&server.url(), "2s"), ["a@127.0.0.1", "b@127.0.0.1"]);
    let service = TcpListener::bind("127.0.0.1:0").unwrap();
    let tcp = format!("{{ tcp = {{ port = {}, hold = true }} }}", service.local_addr().unwrap().port());
    let a = start_with_connector(&plugins, &config, names[0], &tcp);
    let b = start(&plugins, &config, names[1]);
    a.wait_up(&names);
    drop(service.accept().unwrap());
    a.wait("a new connection", |view| view.events_of("node_up", names[1]).count() == 2);

    // The port stays open, as if another service had received the address.
    b.kill();
    drop(service.accept().unwrap());
    a.wait("the end of the entry", |view| {
        view.members.get(names[1]).is_none_or(|member| member["topologies"][0]["removed_at"].is_string())
    });
    service.set_nonblocking(true).unwrap();
    assert!(service.accept().is_err(), "the killed node was connected: {}", a.view());
}
