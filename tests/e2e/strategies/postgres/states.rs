//! Settings, rows, rights and failovers of PostgreSQL 15 that must not change the members.

use super::{
    Cluster, LAYOUT, OUTAGE, Postgres, Store as _, config, doctor, start, start_observer,
    two_processes_with_one_name, wait_for_silence,
};
use crate::harness::host::{POSTGRES, Plugins, outcome};

#[test]
#[ignore = "make test-long"]
fn long_the_later_of_two_processes_with_one_name_is_the_member() {
    let server = Postgres::start();
    two_processes_with_one_name(&config(&server.url(), "2s"), POSTGRES);
}

/// A clock that was set back makes the incarnation of the next start smaller.
#[test]
#[ignore = "make test-long"]
fn long_a_node_returns_when_the_entry_of_a_later_incarnation_ends() {
    let (server, plugins) = (Postgres::start(), Plugins::with(&[POSTGRES]));
    let cluster = Cluster::start(&plugins, &server.config(), 1);
    cluster.wait_for_counter("heartbeats", 1);
    server.run(
        "INSERT INTO cluster_nodes VALUES ('default', 'n2@h', 9e15, '{}', '{}', 'up', now(), 'infinity')",
    );
    let node = start(&plugins, &server.config(), "n2@h");
    node.wait_health("t", "degraded", &["incarnation 9000000000000000"]);
    server.run("UPDATE cluster_nodes SET expires_at = now() WHERE name = 'n2@h'");
    node.wait_health("t", "running", &[]);
    let own = node.view().incarnation("n2@h");
    cluster.hosts[0]
        .wait("the new start", |view| view.incarnation("n2@h") == own && view.up().contains("n2@h"));
}

/// Each role has other settings. All nodes see each other start and crash.
#[test]
#[ignore = "make test-long"]
fn long_settings_of_the_server_and_of_roles_change_nothing() {
    let roles: [&[&str]; 5] = [
        // The text of a time has the abbreviation IST, which PostgreSQL reads as the time of Israel.
        &["DateStyle = 'SQL, DMY'", "TimeZone = 'Asia/Kolkata'"],
        &["DateStyle = German", "TimeZone = 'Asia/Shanghai'", "IntervalStyle = sql_standard"],
        &["default_transaction_isolation = serializable", "lock_timeout = 1"],
        &["search_path = own", "standard_conforming_strings = off", "array_nulls = off"],
        &["idle_session_timeout = 300"],
    ];
    let (server, plugins) = (Postgres::start(), Plugins::with(&[POSTGRES]));
    server.run("CREATE SCHEMA own");
    server.run("ALTER SYSTEM SET synchronous_standby_names = absent");
    server.run("SELECT pg_reload_conf()");
    let start_role = |(number, settings): (usize, &&[&str])| {
        server.run(&format!("CREATE ROLE r{number} LOGIN SUPERUSER"));
        for setting in *settings {
            drop(server.run(&format!("ALTER ROLE r{number} SET {setting}")));
        }
        let url = server.url().replace("postgres@", &format!("r{number}@"));
        start(&plugins, &config(&url, "500ms"), &format!("r{number}@h"))
    };
    let hosts: Vec<_> = roles.iter().enumerate().map(start_role).collect();
    let mut names = vec!["r0@h", "r1@h", "r2@h", "r3@h", "r4@h"];
    for host in &hosts {
        host.wait_up(&names);
    }
    let late = start(&plugins, &server.config(), "late@h");
    names.push("late@h");
    for host in &hosts {
        host.wait_up(&names);
    }
    late.kill();
    for host in &hosts {
        host.wait("the crash", |view| view.state("late@h") == Some("down"));
        assert_eq!(host.view().count("node_down"), 1);
    }
}

#[test]
#[ignore = "make test-long"]
fn long_invalid_rows_are_skipped() {
    let (server, plugins) = (Postgres::start(), Plugins::with(&[POSTGRES]));
    let cluster = Cluster::start(&plugins, &server.config(), 2);
    server.run(
        r#"ALTER TABLE cluster_nodes ALTER incarnation DROP NOT NULL;
        INSERT INTO cluster_nodes SELECT 'default', *, now(), 'infinity' FROM (VALUES
            ('a@h', 1, '{NULL}'::text[], '{}'::jsonb, 'up'),
            ('b@h', 1, '{{x},{y}}', '{}', 'up'),
            ('c@h', 1, array_fill('x'::text, '{200}'), '{}', 'up'),
            ('d@h', 1, '{}', '[]', 'up'),
            ('e@h', 1, '{}', '{"": "no key"}', 'up'),
            ('f@h', 1, '{}', jsonb_build_object('large', repeat('x', 20000)), 'up'),
            ('g@h', 1, '{}', '{}', 'unknown'),
            ('h@h', NULL, '{}', '{}', 'up'),
            ('no name', 1, '{}', '{}', 'up'),
            ('valid@h', 1, '{}', '{}', 'up')) AS entries"#,
    );
    for host in &cluster.hosts {
        host.wait_up(&["f@h", "n1@127.0.0.1", "n2@127.0.0.1", "valid@h"]);
        host.wait_health("t", "running", &["7 of 12 entries skipped: ", "node e@h: ", "f@h is too large"]);
        assert_eq!(host.topology("t")["restarts"], 0);
    }
    // No row shows this change.
    server.run("DELETE FROM cluster_nodes WHERE expires_at = 'infinity'");
    cluster.hosts[0].wait("the deleted row", |view| view.state("valid@h") == Some("down"));
}

#[test]
#[ignore = "make test-long"]
fn long_a_read_only_database_costs_a_daemon_without_a_node_no_member() {
    let (server, plugins) = (Postgres::start(), Plugins::with(&[POSTGRES]));
    let (cluster, observer) =
        (Cluster::start(&plugins, &server.config(), 2), start_observer(&plugins, &server.config()));
    observer.wait_up(&cluster.names);
    let set = |value: &str| {
        server.run(&format!("ALTER SYSTEM SET default_transaction_read_only = {value}"));
        server.run("SELECT pg_reload_conf()");
    };
    set("on");
    observer.wait_health("t", "degraded", &["read-only"]);
    wait_for_silence(&observer, OUTAGE);
    let explained = outcome(&observer.cli("explain n1@127.0.0.1")).1;
    assert!(explained.contains("Its topology t has been degraded for "), "{explained}");
    assert!(!explained.contains("ms ago") && !explained.contains("expires"), "{explained}");
    set("off");
    observer.wait_health("t", "running", &[]);
    assert_eq!(observer.view().count("node_down"), 0);
}

/// The primary accepts connections and never answers. Its standby is promoted.
#[test]
#[ignore = "make test-long"]
fn long_a_failover_from_a_frozen_primary_changes_no_member() {
    let (primary, plugins) = (Postgres::start(), Plugins::with(&[POSTGRES]));
    let standby = primary.standby();
    let url = format!("postgres://postgres@127.0.0.1:{},127.0.0.1:{}/postgres", primary.port, standby.port);
    let cluster = Cluster::start(&plugins, &config(&url, "500ms"), 5);
    Postgres::freeze(&primary);
    standby.run("SELECT pg_promote()");
    cluster.wait_for_counter("connections", 1);
    cluster.wait_for_counter("heartbeats", 2);
    wait_for_silence(&cluster.hosts[0], OUTAGE + 5);
    cluster.assert_no_loss();
}

/// Supabase grants all rights on new tables of `public` to the role of anonymous visitors.
#[test]
#[ignore = "make test-long"]
fn long_default_privileges_allow_no_role_to_write() {
    let server = Postgres::start();
    server.run(r#"CREATE ROLE "Anon"; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO "Anon", PUBLIC"#);
    let _cluster = Cluster::start(&Plugins::with(&[POSTGRES]), &server.config(), 2);
    let may = |rights: &str| {
        server.run(&format!("SELECT has_table_privilege('Anon', 'cluster_nodes', '{rights}')"))
    };
    assert_eq!([may("INSERT, UPDATE, DELETE, TRUNCATE, TRIGGER"), may("SELECT")], ["f", "t"]);
}

#[test]
#[ignore = "make test-long"]
fn long_the_error_about_an_older_layout_has_the_statement_that_upgrades_it() {
    let (server, plugins) = (Postgres::start(), Plugins::with(&[POSTGRES]));
    server.run(
        "CREATE TABLE cluster_nodes (cluster text NOT NULL, name text NOT NULL, PRIMARY KEY (cluster, name))",
    );
    let host = start(&plugins, &server.config(), "a@h");
    host.wait_health(
        "t",
        "degraded",
        &["is not one of cluster-host: it lacks incarnation, ", "option table"],
    );

    server.run(
        "ALTER TABLE cluster_nodes ADD incarnation bigint NOT NULL, ADD addresses text[] NOT NULL,
            ADD attributes jsonb NOT NULL, ADD state text NOT NULL, ADD changed_at timestamptz NOT NULL,
            ADD expires_at timestamptz NOT NULL",
    );
    host.wait_health(
        "t",
        "degraded",
        &["the table cluster_nodes has layout 1, but this version needs layout 2"],
    );
    let help = host.topology("t")["help"].as_str().unwrap().to_owned();
    let statement = help.split_once(": ").unwrap().1;
    let (code, printed) = doctor(&host, &plugins);
    assert!(code == Some(1) && printed.contains(statement), "{printed}");
    server.run(statement);
    host.wait_health("t", "running", &[]);
    assert_eq!(server.run(LAYOUT), "cluster-host layout 2");
}

/// A tool for migrations may also change the order of the columns.
#[test]
#[ignore = "make test-long"]
fn long_a_newer_layout_does_not_stop_the_strategy() {
    let (server, plugins) = (Postgres::start(), Plugins::with(&[POSTGRES]));
    let mut cluster = Cluster::start(&plugins, &server.config(), 2);
    assert_eq!(server.run(LAYOUT), "cluster-host layout 2");
    server.run(
        "ALTER TABLE cluster_nodes DROP failure, ADD weight integer NOT NULL DEFAULT 1, ADD failure text;
         COMMENT ON TABLE cluster_nodes IS 'cluster-host layout 3'",
    );
    cluster.names.push("n3@127.0.0.1".to_owned());
    cluster.hosts.push(start(&plugins, &server.config(), &cluster.names[2]));
    cluster.assert_no_loss();
    assert_eq!(server.run(LAYOUT), "cluster-host layout 3");
}

#[test]
#[ignore = "make test-long"]
fn long_the_rows_of_the_last_release_are_read_and_written() {
    let (server, plugins) = (Postgres::start(), Plugins::with(&[POSTGRES]));
    server.run(&test_support::read_released("table.sql"));
    let host = start(&plugins, &server.config(), "a@h");
    host.wait("the living nodes", |view| view.up() == ["a@h", "up@h"].into());
    host.wait_topology("t", "the own row", |topology| topology["includes_self"] == true);
    host.wait("the other rows", |view| {
        ["leaving@h", "failing@h", "left@h", "expired@h"].map(|node| view.state(node))
            == [Some("leaving"), Some("discovered"), None, None]
    });
    let member = &host.view().members["up@h"];
    assert_eq!([&member["addresses"][0], &member["attributes"]["zone"]], ["10.0.0.1:80", "eu"]);
    assert!(host.terminate().success());
    assert_eq!(server.run("SELECT state FROM cluster_nodes WHERE name = 'a@h'"), "left");
}
