//! A former primary that accepts writes next to its successor, and is the first host of `url`.

use std::time::Duration;

use test_support::now;

use super::{Cluster, config, doctor, server::Postgres, start};
use crate::host::{POSTGRES, Plugins};

/// Starts a primary and its standby. Returns them, and the config for a role without special rights.
fn start_servers() -> (Postgres, Postgres, String) {
    let old = Postgres::start();
    old.run("CREATE ROLE app LOGIN; GRANT CREATE ON SCHEMA public TO app");
    let new = old.standby();
    let url =
        format!("postgres://app@127.0.0.1:{},127.0.0.1:{}/postgres?sslmode=disable", old.port, new.port);
    (old, new, config(&url, "500ms"))
}

/// Returns the number of nodes whose entry at a server has not expired.
fn living(server: &Postgres) -> String {
    server.run("SELECT count(*) FROM cluster_nodes WHERE state = 'up' AND expires_at > now()")
}

#[test]
#[ignore = "make test-all"]
fn all_nodes_use_the_later_timeline_and_report_the_former_primary() {
    let ((mut old, new, config), plugins) = (start_servers(), Plugins::with(&[POSTGRES]));
    let mut cluster = Cluster::start(&plugins, &config, 2);
    new.run("SELECT pg_promote()");
    cluster.names.push("n3@127.0.0.1".to_owned());
    cluster.hosts.push(start(&plugins, &config, &cluster.names[2]));
    let both =
        format!("uses 127.0.0.1:{} (timeline 2), and not 127.0.0.1:{} (timeline 1)", new.port, old.port);
    let wait_for_new = || {
        cluster
            .hosts
            .iter()
            .for_each(|host| host.wait_health("t", "degraded", &[&both, "make it a standby"]));
        cluster.hosts[0]
            .wait_for("the entries", || (living(&old) == "0" && living(&new) == "3").then_some(()));
    };
    wait_for_new();
    let (code, printed) = doctor(&cluster.hosts[0], &plugins);
    assert!(code == Some(1) && printed.contains(&both), "{printed}");

    let renewed = || old.run("SELECT max(expires_at) FROM cluster_nodes");
    let before = renewed();
    new.run("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'");
    cluster.wait_for_counter("heartbeats", 3);
    wait_for_new();
    assert_eq!(renewed(), before, "a node has written to the former primary");

    old.stop();
    cluster.hosts.iter().for_each(|host| host.wait_health("t", "running", &[]));
    cluster.assert_no_loss();
}

#[test]
#[ignore = "make test-all"]
fn an_older_timeline_is_used_after_a_minute_and_until_the_later_one_returns() {
    let ((old, mut new, config), plugins) = (start_servers(), Plugins::with(&[POSTGRES]));
    new.run("SELECT pg_promote()");
    let cluster = Cluster::start(&plugins, &config, 2);
    let wait_for_new = || {
        cluster.hosts.iter().for_each(|host| host.wait_health("t", "degraded", &["(timeline 2), and not"]));
    };
    wait_for_new();
    let begin = now();
    new.stop();
    for host in &cluster.hosts {
        host.wait_health("t", "degraded", &["(timeline 1) is a former primary", "Connection refused"]);
    }
    for host in &cluster.hosts {
        host.wait_health("t", "running", &["(timeline 1), although it has seen timeline 2"]);
        assert!(begin.elapsed() >= Duration::from_secs(60));
        assert!(host.log().contains("older timeline is used"));
    }
    cluster.hosts[0].wait_for("the entries", || (living(&old) == "2").then_some(()));
    new.resume();
    wait_for_new();
    cluster.assert_no_loss();
}

/// Two poolers in front of one server look the same.
#[test]
#[ignore = "make test-all"]
fn two_names_of_one_server_are_one_primary() {
    let (server, plugins) = (Postgres::start(), Plugins::with(&[POSTGRES]));
    let url = format!("host=127.0.0.1,localhost port={} user=postgres sslmode=disable", server.port);
    let cluster = Cluster::start(&plugins, &config(&url, "500ms"), 1);
    cluster.wait_for_counter("lists", 4);
    assert_eq!(cluster.hosts[0].topology("t")["reason"], serde_json::Value::Null);

    // Without the identity, two servers cannot be ruled out.
    server.run("CREATE ROLE app LOGIN; GRANT ALL ON cluster_nodes TO app");
    server.run("REVOKE EXECUTE ON FUNCTION pg_control_system FROM PUBLIC");
    let limited =
        start(&plugins, &config(&url.replace("=postgres", "=app dbname=postgres"), "500ms"), "n2@h");
    limited.wait_health("t", "degraded", &["several hosts accept writes"]);
    limited.wait_up(&["n1@127.0.0.1", "n2@h"]);
}
