//! The choice among several hosts, before and after a promotion.

use std::{fs, path::Path};

use super::{Cluster, Postgres, config, start};
use crate::harness::host::{Host, Launch, POSTGRES, Plugins, private_directory};

/// Starts a primary and its standby. Returns them, and the config for a role without special rights.
fn start_servers() -> (Postgres, Postgres, String) {
    let old = Postgres::start();
    old.run("CREATE ROLE app LOGIN; GRANT CREATE ON SCHEMA public TO app");
    let new = old.standby();
    let url =
        format!("postgres://app@127.0.0.1:{},127.0.0.1:{}/postgres?sslmode=disable", old.port, new.port);
    (old, new, config(&url, "500ms"))
}

/// Starts a primary at 127.0.0.1, and its standby at 127.0.0.2 with the same port.
fn start_servers_with_one_port() -> (Postgres, Postgres) {
    let old = Postgres::start();
    old.write("pg_hba.conf", "host all,replication all 127.0.0.0/8 trust\n");
    let new = old.standby_at("127.0.0.2", old.port);
    (old, new)
}

/// Starts a daemon that uses the host `db.test`, and has its own `/etc/hosts`.
fn start_with_hosts(plugins: &Plugins, hosts: &Path, port: u16) -> Host {
    let config = config(&format!("postgres://postgres@db.test:{port}/postgres?sslmode=disable"), "500ms");
    let script = r#"mount --bind "$0" /etc/hosts && exec "$@""#;
    let starter =
        ["unshare", "--user", "--map-root-user", "--mount", "sh", "-c", script, hosts.to_str().unwrap()];
    Host::start(Launch {
        config: format!("[node]\nname = \"n1@h\"\n[topologies.t]\nconnect = \"none\"\n{config}\n"),
        plugins: plugins.path().to_owned(),
        starter: starter.map(str::to_owned).into(),
        env: vec![("RESOLV_MULTI".to_owned(), "on".to_owned())],
        ..Launch::default()
    })
}

/// Returns the number of nodes whose entry at a server has not expired.
fn living(server: &Postgres) -> String {
    if !server.has_table("cluster_nodes") {
        return "0".to_owned();
    }
    server.run("SELECT count(*) FROM cluster_nodes WHERE state = 'up' AND expires_at > now()")
}

#[test]
#[ignore = "make test-long"]
fn long_nodes_follow_a_promotion_and_stay_while_their_server_accepts_writes() {
    let ((mut old, new, config), plugins) = (start_servers(), Plugins::with(&[POSTGRES]));
    let cluster = Cluster::start(&plugins, &config, 2);
    let renewed = |server: &Postgres| server.run("SELECT max(expires_at) FROM cluster_nodes");

    old.stop();
    new.run("SELECT pg_promote()");
    let promoted = renewed(&new);
    cluster.hosts[0].wait_for("a renewal at the new primary", || (renewed(&new) != promoted).then_some(()));
    cluster.wait_for_counter("heartbeats", 1);
    for host in &cluster.hosts {
        host.wait_health("t", "running", &[]);
    }

    old.resume();
    let before = renewed(&old);
    cluster.wait_for_counter("heartbeats", 3);

    assert_eq!(renewed(&old), before, "a node has written to the former primary");
    cluster.assert_no_loss();
}

#[test]
#[ignore = "make test-long"]
fn long_the_first_writable_address_of_a_name_is_used() {
    let ((first, second), plugins) = (start_servers_with_one_port(), Plugins::with(&[POSTGRES]));
    let directory = private_directory();
    let hosts = directory.path().join("hosts");
    fs::write(&hosts, "127.0.0.1 db.test\n127.0.0.2 db.test\n").unwrap();
    second.run("SELECT pg_promote()");
    first.run("ALTER ROLE postgres SET default_transaction_read_only = on");

    let host = start_with_hosts(&plugins, &hosts, first.port);

    host.wait_for("the entry", || (living(&second) == "1").then_some(()));
    host.wait_health("t", "running", &[]);
}

#[test]
#[ignore = "make test-long"]
fn long_without_a_writable_host_the_error_names_each_one() {
    let ((mut old, new, config), plugins) = (start_servers(), Plugins::with(&[POSTGRES]));
    old.stop();

    let host = start(&plugins, &config, "n1@h");

    let refusal = format!("127.0.0.1:{} does not allow writes", new.port);
    host.wait_health("t", "degraded", &["Connection refused", &refusal]);
}
