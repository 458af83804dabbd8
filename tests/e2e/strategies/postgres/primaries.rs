//! A former primary that accepts writes next to its successor, and is the first host of `url`.

use std::{fs, os::unix::fs::FileExt as _, path::Path, time::Duration};

use test_support::now;

use super::{Cluster, Postgres, config, doctor, start};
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

fn wait_for_no_note(host: &Host) {
    host.wait_for("the end of the note", || host.topology("t")["reason"].is_null().then_some(()));
}

/// Waits until all nodes show at a server that they use another one, with timeline 2.
fn wait_for_named_sessions(cluster: &Cluster, server: &Postgres) {
    let count =
        "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'cluster-host uses timeline 2'";
    let expected = cluster.hosts.len().to_string();
    cluster.hosts[0].wait_for("the named sessions", || (server.run(count) == expected).then_some(()));
}

/// Returns the number of nodes whose entry at a server has not expired.
fn living(server: &Postgres) -> String {
    server.run("SELECT count(*) FROM cluster_nodes WHERE state = 'up' AND expires_at > now()")
}

#[test]
#[ignore = "make test-long"]
fn all_nodes_use_the_later_timeline_and_report_the_former_primary() {
    let ((mut old, new, config), plugins) = (start_servers(), Plugins::with(&[POSTGRES]));
    let mut cluster = Cluster::start(&plugins, &config, 2);
    new.run("SELECT pg_promote()");
    cluster.names.push("n3@127.0.0.1".to_owned());
    cluster.hosts.push(start(&plugins, &config, &cluster.names[2]));
    let both =
        format!("uses 127.0.0.1:{} (timeline 2), and not 127.0.0.1:{} (timeline 1)", new.port, old.port);
    let wait_for_new = || {
        for host in &cluster.hosts {
            host.wait_health("t", "degraded", &[&both, "make it a standby"]);
        }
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
    for host in &cluster.hosts {
        host.wait_health("t", "running", &[]);
    }
    cluster.assert_no_loss();
}

#[test]
#[ignore = "make test-long"]
fn an_older_timeline_is_used_after_a_minute_and_until_the_later_one_returns() {
    let ((old, mut new, config), plugins) = (start_servers(), Plugins::with(&[POSTGRES]));
    new.run("SELECT pg_promote()");
    let cluster = Cluster::start(&plugins, &config, 2);
    let wait_for_new = || {
        for host in &cluster.hosts {
            host.wait_health("t", "degraded", &["(timeline 2), and not"]);
        }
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

#[test]
#[ignore = "make test-long"]
fn a_starting_node_that_reaches_only_the_former_primary_refuses_it() {
    let ((old, new, config), plugins) = (start_servers(), Plugins::with(&[POSTGRES]));
    new.run("SELECT pg_promote()");
    let mut cluster = Cluster::start(&plugins, &config, 2);
    wait_for_named_sessions(&cluster, &old);
    new.run("ALTER ROLE app NOLOGIN");
    let late = start(&plugins, &config, "n3@127.0.0.1");
    late.wait_health("t", "degraded", &["(timeline 1) is a former primary: other nodes use timeline 2"]);
    assert!(!old.has_table("cluster_nodes"), "a node has written to the former primary");
    new.run("ALTER ROLE app LOGIN");
    cluster.names.push("n3@127.0.0.1".to_owned());
    cluster.hosts.push(late);
    cluster.assert_no_loss();
}

#[test]
#[ignore = "make test-long"]
fn a_promoted_standby_is_refused_while_other_nodes_use_another_one() {
    let ((mut old, first, _), plugins) = (start_servers(), Plugins::with(&[POSTGRES]));
    let second = old.standby();
    old.stop();
    first.run("SELECT pg_promote()");
    second.run("SELECT pg_promote()");
    let url =
        format!("postgres://app@127.0.0.1:{},127.0.0.1:{}/postgres?sslmode=disable", second.port, first.port);
    let config = config(&url, "500ms");
    let cluster = Cluster::start(&plugins, &config, 2);
    wait_for_named_sessions(&cluster, &second);
    first.run("ALTER ROLE app NOLOGIN");
    let late = start(&plugins, &config, "n3@127.0.0.1");
    late.wait_health("t", "degraded", &["other nodes use another copy than"]);
    assert!(!second.has_table("cluster_nodes"), "a node has written to the other copy");

    drop(first);
    late.wait_for("the entries at the remaining copy", || {
        (second.has_table("cluster_nodes") && living(&second) == "3").then_some(())
    });
}

/// Two poolers in front of one server look the same.
#[test]
#[ignore = "make test-long"]
fn two_names_of_one_server_are_one_primary() {
    let (server, plugins) = (Postgres::start(), Plugins::with(&[POSTGRES]));
    let url = format!("host=127.0.0.1,localhost port={} user=postgres sslmode=disable", server.port);
    let cluster = Cluster::start(&plugins, &config(&url, "500ms"), 1);
    cluster.wait_for_counter("lists", 4);
    wait_for_no_note(&cluster.hosts[0]);

    // Without the identity and the start, two servers cannot be ruled out.
    server.run("CREATE ROLE app LOGIN; GRANT ALL ON cluster_nodes TO app");
    server.run("REVOKE EXECUTE ON FUNCTION pg_control_system, pg_postmaster_start_time FROM PUBLIC");
    let limited =
        start(&plugins, &config(&url.replace("=postgres", "=app dbname=postgres"), "500ms"), "n2@h");
    limited.wait_health("t", "degraded", &["several hosts accept writes"]);
    limited.wait_up(&["n1@127.0.0.1", "n2@h"]);
}

#[test]
#[ignore = "make test-long"]
fn each_address_of_a_name_is_a_candidate() {
    let ((old, new), plugins) = (start_servers_with_one_port(), Plugins::with(&[POSTGRES]));
    let (directory, port) = (private_directory(), old.port);
    let hosts = directory.path().join("hosts");
    fs::write(&hosts, "127.0.0.1 db.test\n127.0.0.2 db.test\n").unwrap();
    new.run("SELECT pg_promote()");
    let host = start_with_hosts(&plugins, &hosts, port);
    let both = format!("uses db.test[127.0.0.2]:{port} (timeline 2), and not db.test[127.0.0.1]:{port}");
    host.wait_health("t", "degraded", &[&both]);
    host.wait_for("the entry", || (new.has_table("cluster_nodes") && living(&new) == "1").then_some(()));
}

#[test]
#[ignore = "make test-long"]
fn a_connected_node_follows_a_name_to_the_promoted_host() {
    let ((old, new), plugins) = (start_servers_with_one_port(), Plugins::with(&[POSTGRES]));
    let directory = private_directory();
    let hosts = directory.path().join("hosts");
    fs::write(&hosts, "127.0.0.1 db.test\n").unwrap();
    let host = start_with_hosts(&plugins, &hosts, old.port);
    host.wait_up(&["n1@h"]);
    new.run("SELECT pg_promote()");
    // The file is never empty, so no lookup reaches a name server.
    fs::File::options().write(true).open(&hosts).unwrap().write_all_at(b"127.0.0.2", 0).unwrap();
    host.wait_for("the entry to move", || {
        let has_left = old.has_table("cluster_nodes") && living(&old) == "0";
        (has_left && new.has_table("cluster_nodes") && living(&new) == "1").then_some(())
    });
    host.wait_health("t", "running", &[]);
}

#[test]
#[ignore = "make test-long"]
fn a_read_only_host_shows_the_later_timeline_to_a_starting_node() {
    let ((_old, mut new, config), plugins) = (start_servers(), Plugins::with(&[POSTGRES]));
    new.run("SELECT pg_promote()");
    new.run("ALTER ROLE app SET default_transaction_read_only = on");
    let cause = format!("127.0.0.1:{} (timeline 2) is read-only", new.port);
    let check = || {
        let host = start(&plugins, &config, "n1@h");
        host.wait_health("t", "degraded", &["(timeline 1) is a former primary", &cause, "allow writes"]);
    };
    check();
    new.stop();
    new.write("standby.signal", "");
    new.resume();
    check();
}

#[test]
#[ignore = "make test-long"]
fn a_host_that_cannot_be_compared_is_named_until_it_answers() {
    let ((_old, mut new, config), plugins) = (start_servers(), Plugins::with(&[POSTGRES]));
    new.stop();
    let host = start(&plugins, &config, "n1@h");
    let note = format!("could not be compared: connecting to PostgreSQL at 127.0.0.1:{}", new.port);
    host.wait_health("t", "running", &[&note, "Connection refused"]);
    let (_, printed) = doctor(&host, &plugins);
    for check in ["hosts", "health"] {
        let is_warning =
            |line: &str| line.starts_with(check) && line.contains(" warn ") && line.contains(&note);
        assert!(printed.lines().any(is_warning), "{check}: {printed}");
    }
    new.resume();
    wait_for_no_note(&host);
}

#[test]
#[ignore = "make test-long"]
fn plain_text_to_another_host_is_shown_and_logged_once() {
    let ((_old, new, config), plugins) = (start_servers(), Plugins::with(&[POSTGRES]));
    let host = start(&plugins, &config.replace("?sslmode=disable", "?sslmode=prefer"), "n1@h");
    let note = format!("plain text: PostgreSQL at 127.0.0.1:{} does not offer TLS", new.port);
    host.wait_health("t", "running", &[&note]);
    host.wait_for("doctor", || doctor(&host, &plugins).1.find(&note));
    let sessions = "FROM pg_stat_activity WHERE usename = 'app'";
    let ended =
        new.run(&format!("SELECT now() FROM (SELECT count(pg_terminate_backend(pid)) {sessions}) AS ended"));
    let later = format!("SELECT count(*) {sessions} AND backend_start > '{ended}' AND query = 'COMMIT'");
    host.wait_for("the next login", || (new.run(&later) != "0").then_some(()));
    let warnings = || {
        host.log()
            .lines()
            .filter(|line| {
                line.contains("WARN") && line.contains("login without TLS") && line.contains(&note)
            })
            .count()
    };
    assert_eq!(host.wait_for("the log", || Some(warnings()).filter(|count| *count > 0)), 1);
}
