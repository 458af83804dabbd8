//! The strategy with a real PostgreSQL and PgBouncer. The outages are in `tests/e2e/strategies/postgres.rs` of the
//! repository.
#![cfg(test)]

use std::{path::Path, time::Duration};

use cluster_sdk::{
    Health, Node, Registry as _, Report,
    serde_json::{self, Value, json},
    testing::{TestHost, TestOptions},
};
use strategy_postgres::Postgres as Strategy;
use test_support::{
    Process, now,
    postgres::{PgBouncer, Postgres},
    server::Authority,
    tied, wait_until,
};

/// An interval that is longer than any test, so that only notifications cause lists.
const NEVER: &str = "60s";

fn start(name: &str, config: Value) -> TestHost {
    let mut options = TestOptions::default();
    options.local.name = Some(name.parse().unwrap());
    options.local.addresses = vec!["10.0.0.7:9000".to_owned()];
    options.local.attributes = [("zone".to_owned(), "eu-1".to_owned())].into();
    options.registry::<Strategy>(config).unwrap()
}

fn block_on(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    tokio::task::LocalSet::new().block_on(&runtime, test);
}

/// Waits for a node, and returns its description.
#[track_caller]
fn wait_for_node(host: &TestHost, name: &str) -> Node {
    let find = |report: &Report| {
        let nodes = match report {
            Report::Reset(view) => &view.nodes,
            Report::Apply(changes) => &changes.upserts,
        };
        nodes.iter().map(|node| node.to_node().unwrap()).find(|node| node.name().as_str() == name)
    };
    find(&host.wait_for_report(|report| find(report).is_some()).unwrap()).unwrap()
}

#[track_caller]
fn wait_for_removal(host: &TestHost, name: &str) {
    let is_removal = |report: &Report| match report {
        Report::Apply(changes) => {
            changes.removals.iter().any(|node| node.to_name().unwrap().as_str() == name)
        }
        Report::Reset(_) => false,
    };
    host.wait_for_report(is_removal).unwrap();
}

#[track_caller]
fn wait_for_reason(host: &TestHost, part: &str, help: &str) {
    let reason = |status: &cluster_sdk::host::InstanceStatus| status.reason.clone();
    let has = |text: Option<&str>, part: &str| text.unwrap_or_default().contains(part);
    host.wait_for_status(|status| {
        reason(status).is_some_and(|reason| has(Some(reason.message()), part) && has(reason.help(), help))
    })
    .unwrap();
}

#[test]
#[ignore = "make test-long"]
fn long_follows_the_rules_for_registries() {
    let server = Postgres::start();
    cluster_sdk::testing::check_registry::<Strategy>(json!({ "url": server.url() })).unwrap();
}

#[test]
#[ignore = "make test-long"]
fn long_notifications_report_new_nodes_and_those_that_leave() {
    let server = Postgres::start();
    let config = json!({ "url": server.url(), "heartbeat_interval": NEVER });
    let a = start("a@h", config.clone());
    wait_until("a to be in the table", || server.has_table("cluster_nodes"));
    let begin = now();
    let b = start("b@h", config);
    let node = wait_for_node(&a, "b@h");
    println!("from the start to the report at another node: {:?}", begin.elapsed());
    assert_eq!(node.addresses().collect::<Vec<_>>(), ["10.0.0.7:9000"]);
    assert_eq!(
        (node.attributes().collect::<Vec<_>>(), node.incarnation()),
        (vec![("zone", "eu-1")], Some(1))
    );
    wait_for_node(&b, "a@h");
    let begin = now();
    b.stop().unwrap();
    wait_for_removal(&a, "b@h");
    println!("from the stop to the removal at another node: {:?}", begin.elapsed());
}

#[test]
#[ignore = "make test-long"]
fn long_changes_are_found_behind_pgbouncer_and_nothing_stays_on_its_connection() {
    let server = Postgres::start();
    let pgbouncer = PgBouncer::start(&server);
    let session = "SELECT pg_backend_pid()::text
        UNION ALL SELECT pg_listening_channels()
        UNION ALL SELECT name FROM pg_prepared_statements
        UNION ALL SELECT name FROM pg_cursors
        UNION ALL SELECT locktype FROM pg_locks WHERE locktype = 'advisory'
        UNION ALL SELECT name || '=' || setting FROM pg_settings WHERE source <> 'default'";
    let before = pgbouncer.run(session);

    let config = json!({ "url": pgbouncer.url(), "heartbeat_interval": NEVER, "channel_name": "cookie" });
    let a = start("a@h", config.clone());
    wait_for_reason(&a, "can't be heard through a connection pooler", "connect directly");
    let b = start("b@h", config);
    wait_for_node(&a, "b@h");
    b.stop().unwrap();
    wait_for_removal(&a, "b@h");

    assert_eq!(pgbouncer.run(session), before);
}

/// Another node sees each deletion as silence, which the next renewal ends.
#[test]
#[ignore = "make test-long"]
fn long_the_table_is_created_again() {
    let server = Postgres::start();
    let config = json!({ "url": server.url(), "heartbeat_interval": "500ms", "table": "ops.nodes" });
    let a = start("a@h", config.clone());
    wait_for_reason(&a, "creating the table ops.nodes: schema \"ops\" does not exist", "");
    server.run("CREATE SCHEMA ops");
    a.wait_for_status(|status| status.reason.is_none()).unwrap();
    let _b = start("b@h", config);
    wait_for_node(&a, "b@h");
    let names = || server.run("SELECT string_agg(name, ' ' ORDER BY name) FROM ops.nodes WHERE state = 'up'");
    for sql in ["TRUNCATE ops.nodes", "DROP TABLE ops.nodes"] {
        server.run(sql);
        wait_until("both entries", || server.has_table("ops.nodes") && names() == "a@h b@h");
        let _before = a.reports();
        wait_for_node(&a, "b@h");
    }
}

#[test]
#[ignore = "make test-long"]
fn long_a_missing_right_is_reported() {
    let server = Postgres::start();
    server.run("CREATE ROLE app LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC");
    let url = server.url().replace("postgres@", "app@");
    let host = start("a@h", json!({ "url": url, "heartbeat_interval": "500ms" }));
    wait_for_reason(&host, "permission denied for schema public", "docs/strategies/postgres.md");
}

#[test]
#[ignore = "make test-long"]
fn long_certificates_and_passwords_are_verified() {
    let mut server = Postgres::start();
    let (authority, files) = (Authority::generate(), tempfile::tempdir().unwrap());
    let pem = authority.server_pem("localhost");
    server.write("server.crt", &pem.certificate);
    server.write("server.key", &pem.key);
    server.write("ca.crt", authority.pem());
    server.run("ALTER SYSTEM SET ssl = on");
    server.run("ALTER SYSTEM SET ssl_ca_file = 'ca.crt'");
    server.run("CREATE ROLE app LOGIN SUPERUSER PASSWORD 'hunter2'");
    server.write(
        "pg_hba.conf",
        "hostssl all app all scram-sha-256 clientcert=verify-ca\nhost all postgres all trust\n",
    );
    server.stop();
    server.resume();
    let write = |name: &str, text: &str| {
        let path = files.path().join(name);
        test_support::write_file(&path, text);
        path
    };
    let (ca, other) = (write("ca.pem", authority.pem()), write("other.pem", Authority::generate().pem()));
    let client = authority.client();
    let (certificate, key) = (write("client.pem", &client.certificate), write("client.key", &client.key));
    let password = write("password", "wrong\n");
    let config = |host: &str, sslmode: &str, ca: &Path| {
        let url = format!("postgres://app@{host}:{}/postgres?sslmode={sslmode}", server.port);
        json!({
            "url": url, "password": { "file": password }, "heartbeat_interval": "500ms",
            "ca_file": ca, "client_cert": certificate, "client_key": key,
        })
    };
    let host = start("a@h", config("127.0.0.1", "verify-full", &ca));
    wait_for_reason(
        &host,
        &format!("connecting to PostgreSQL at 127.0.0.1:{}: ", server.port),
        "use a host name that is in the certificate",
    );
    let host = start("a@h", config("127.0.0.1", "verify-ca", &other));
    wait_for_reason(&host, "UnknownIssuer", "set ca_file");
    let host = start("a@h", config("127.0.0.1", "disable", &ca));
    wait_for_reason(&host, "no pg_hba.conf entry", "pg_hba.conf");
    let hosts = ["verify-full", "verify-ca", "require"].map(|sslmode| {
        let host = start("a@h", config("localhost", sslmode, &ca));
        wait_for_reason(&host, "password authentication failed for user \"app\"", "check the user");
        host
    });
    write("password", "hunter2\n");
    for host in hosts {
        host.wait_for_status(|status| status.reason.is_none()).unwrap();
    }
}

/// The server accepts a login without TLS too, so only the client can prevent one.
#[test]
#[ignore = "make test-long"]
fn long_with_a_ca_file_only_a_verified_server_is_used_unless_sslmode_says_otherwise() {
    let mut server = Postgres::start();
    let authority = Authority::generate();
    let right = server.write("right.pem", authority.pem());
    let wrong = server.write("wrong.pem", Authority::generate().pem());
    let url = format!("postgres://postgres@127.0.0.1:{}/postgres", server.port);

    wait_for_reason(&start("a@h", json!({ "url": url, "ca_file": right })), "does not support TLS", "");

    let pem = authority.server_pem("localhost");
    server.write("server.crt", &pem.certificate);
    server.write("server.key", &pem.key);
    server.run("ALTER SYSTEM SET ssl = on");
    server.stop();
    server.resume();

    wait_for_reason(&start("a@h", json!({ "url": url, "ca_file": wrong })), "UnknownIssuer", "set ca_file");
    assert!(!server.has_table("cluster_nodes"), "the strategy has logged in");

    // Only a connection that listens hears this, so TLS doesn't make the server look like a pooler.
    let host = start("b@h", json!({ "url": url, "ca_file": right, "channel_name": "cookie" }));
    wait_for_node(&host, "b@h");
    server.run("NOTIFY cookie, 'old@h'");
    wait_for_node(&host, "old@h");

    wait_for_node(&start("c@h", json!({ "url": url, "ca_file": wrong, "sslmode": "prefer" })), "c@h");
}

/// A cookie of `mix phx.gen.secret` has 64 characters, one more than a channel of PostgreSQL 15.
#[test]
#[ignore = "make test-long"]
fn long_a_long_channel_name_can_be_in_a_file() {
    let (server, name) = (Postgres::start(), "c".repeat(64));
    let file = server.write("channel", &name);
    let host = start("a@h", json!({ "url": server.url(), "channel_name": { "file": file } }));
    wait_for_node(&host, "a@h");
    server.run(&format!("NOTIFY {name}, 'old@h'"));
    wait_for_node(&host, "old@h");
    assert!(host.statuses().iter().all(|status| status.reason.is_none()));
}

/// Only the time ends such an entry: no row changes.
#[test]
#[ignore = "make test-long"]
fn long_the_entry_of_a_node_that_left_is_dropped_when_it_ends() {
    let server = Postgres::start();
    let config = serde_json::from_value(json!({ "url": server.url() })).unwrap();
    block_on(async {
        let mut store = Strategy::connect(&config, "test").await.unwrap();
        let node = |number: usize| Node::try_new(&format!("n{number}@h")).unwrap();
        for number in 1..=50 {
            store.announce(&node(number), Duration::from_secs(600)).await.unwrap();
        }
        store.withdraw(&node(0), Duration::from_secs(600)).await.unwrap();
        server.run("UPDATE cluster_nodes SET changed_at = 'epoch'");
        server.run("UPDATE cluster_nodes SET expires_at = now() + interval '3 seconds' WHERE state = 'left'");
        store.list().await.unwrap();
        wait_until("the end", || {
            server.run("SELECT count(*) FROM cluster_nodes WHERE expires_at + '1 s' < now()") == "1"
        });
        assert_eq!(store.list().await.unwrap().len(), 50);
    });
}

/// The expected texts follow from the encodings' code charts. `EUC_JP` has a backslash where JIS has `¥`.
#[test]
#[ignore = "make test-long"]
fn long_any_text_is_announced_with_only_the_characters_replaced_that_the_database_lacks() {
    let server = Postgres::start();
    server.run("CREATE ROLE app LOGIN");
    let text = "ü–日😀\0\u{1b}\\u0000'\"¥";
    for (user, encoding, expected) in [
        ("postgres", "UTF8", "ü–日😀?\u{1b}\\u0000'\"¥"),
        ("postgres", "SQL_ASCII", "ü–日😀?\u{1b}\\u0000'\"¥"),
        ("postgres", "LATIN1", "ü????\u{1b}\\u0000'\"¥"),
        ("postgres", "WIN1251", "?–???\u{1b}\\u0000'\"?"),
        ("postgres", "EUC_JP", "ü?日??\u{1b}\\u0000'\"?"),
        // This role may not use PL/pgSQL.
        ("app", "LATIN1", "?????\u{1b}\\u0000'\"?"),
    ] {
        let database = encoding.to_lowercase();
        let url = format!("host=127.0.0.1 port={} user={user} dbname={database}", server.port);
        if user == "postgres" {
            server.run(&format!("CREATE DATABASE {database} ENCODING '{encoding}' TEMPLATE template0"));
        } else {
            let rights = "GRANT ALL ON cluster_nodes TO app; REVOKE USAGE ON LANGUAGE plpgsql FROM PUBLIC";
            server.run_in(&database, rights);
        }

        let config = serde_json::from_value(json!({ "url": url })).unwrap();
        block_on(async {
            let mut store = Strategy::connect(&config, "test").await.unwrap();
            for text in ["é", text] {
                let node = Node::try_new("a@h").unwrap().attribute(text, text).with_failure(text);
                store.announce(&node, Duration::from_secs(600)).await.unwrap();
            }

            let listed = store.list().await.unwrap().remove(0).unwrap();
            assert_eq!(Vec::from_iter(listed.attributes()), [(expected, expected)], "{encoding}");
            assert_eq!(listed.failure(), Some(expected), "{encoding}");
        });
    }
}

/// `psql` is a node with `libcluster_postgres`: it notifies unquoted, and listens quoted.
#[test]
#[ignore = "make test-long"]
fn long_nodes_with_libcluster_postgres_are_found_and_find_this_one() {
    let server = Postgres::start();
    let config = json!({ "url": server.url(), "heartbeat_interval": "500ms", "channel_name": "My_Cookie" });
    let host = start("a@h", config);
    wait_until("the table", || server.has_table("cluster_nodes"));
    server.run("NOTIFY My_Cookie, 'old@h'");
    wait_for_node(&host, "old@h");
    let mut psql = tied("psql");
    psql.args([&server.url(), "--no-psqlrc", "-c", "LISTEN \"My_Cookie\"", "-c", "SELECT pg_sleep(2)"]);
    let line = Process::start(&mut psql).wait_line("payload");
    assert!(line.contains("notification \"My_Cookie\" with payload \"a@h\""), "{line}");
}

#[test]
#[ignore = "make test-long"]
fn long_a_new_connection_lists_a_libcluster_postgres_node_before_its_next_heartbeat() {
    let server = Postgres::start();
    let config = serde_json::from_value(json!({ "url": server.url(), "channel_name": "cookie" })).unwrap();
    block_on(async {
        let mut first = Strategy::connect(&config, "test").await.unwrap();
        server.run("NOTIFY cookie, 'old@h'");
        first.changed().await.unwrap();
        drop(first);

        let mut second = Strategy::connect(&config, "test").await.unwrap();
        assert_eq!(second.list().await.unwrap().remove(0).unwrap().name().as_str(), "old@h");
    });
}

/// The second host is used while the first one refuses connections, does not answer, or is read-only.
#[test]
#[ignore = "make test-long"]
fn long_another_host_takes_over() {
    let (mut first, second) = (Postgres::start(), Postgres::start());
    let hosts = format!(
        "postgres://postgres@127.0.0.1:{},127.0.0.1:{}/postgres?sslmode=disable",
        first.port, second.port
    );
    second.run("ALTER ROLE postgres SET default_transaction_read_only = on");
    let host = start("a@h", json!({ "url": hosts, "heartbeat_interval": "500ms" }));
    wait_until("the first to be used", || first.has_table("cluster_nodes"));
    first.kill();
    wait_for_reason(&host, "PostgreSQL", "");
    second.run("ALTER ROLE postgres RESET default_transaction_read_only");
    wait_until("the second to be used", || {
        second.has_table("cluster_nodes") && second.run("SELECT name FROM cluster_nodes") == "a@h"
    });
}

/// After an outage, all entries have expired. In a large cluster, some are renewed before any node marks
/// them.
#[test]
#[ignore = "make test-long"]
fn long_an_expired_entry_is_found_when_it_is_renewed() {
    let server = Postgres::start();
    let config = json!({ "url": server.url(), "heartbeat_interval": NEVER });
    let z = start("z@h", config);
    wait_for_node(&z, "z@h");
    let connection = server.run("SELECT pid FROM pg_stat_activity WHERE application_name = 'cluster-host'");
    server.run(
        "INSERT INTO cluster_nodes
             SELECT cluster, 'm' || number || '@h', 1, addresses, attributes, state, changed_at, expires_at
             FROM cluster_nodes, generate_series(1, 500) AS number;
         UPDATE cluster_nodes SET changed_at = 'epoch', expires_at = 'epoch' WHERE name = 'z@h'",
    );
    let a = start("a@h", json!({ "url": server.url(), "heartbeat_interval": "500ms" }));
    wait_for_node(&a, "a@h");
    // The node renews its entry when it connects again.
    server.run(&format!("SELECT pg_terminate_backend({connection})"));
    wait_for_node(&a, "z@h");
}

/// No other node is left that could mark the entry as expired.
#[test]
#[ignore = "make test-long"]
fn long_a_daemon_without_a_node_detects_that_the_last_entry_expires() {
    let server = Postgres::start();
    let _a = start("a@h", json!({ "url": server.url(), "heartbeat_interval": NEVER }));
    let mut options = TestOptions::default();
    options.local.name = None;
    let config = json!({ "url": server.url(), "heartbeat_interval": "100ms" });
    let observer = options.registry::<Strategy>(config).unwrap();
    wait_for_node(&observer, "a@h");
    server.run("UPDATE cluster_nodes SET changed_at = 'epoch', expires_at = 'epoch'");
    let is_empty = |report: &Report| matches!(report, Report::Apply(changes) if changes.upserts.is_empty());
    observer.wait_for_report(is_empty).unwrap();
}

/// Otherwise, each attempt would occupy another connection of the server until the lock ends.
#[test]
#[ignore = "make test-long"]
fn long_a_query_that_waits_for_a_lock_is_cancelled() {
    let server = Postgres::start();
    let host = start("a@h", json!({ "url": server.url(), "heartbeat_interval": "500ms" }));
    wait_for_node(&host, "a@h");
    let connections =
        || server.run("SELECT pid FROM pg_stat_activity WHERE application_name = 'cluster-host'");
    let first = connections();
    let lock = "BEGIN; LOCK cluster_nodes; SELECT pg_sleep(600)";
    let _psql = Process::start(tied("psql").args([&server.url(), "--no-psqlrc", "-c", lock]));
    wait_for_reason(&host, "did not answer", "");
    wait_until("the first connection to end", || connections().lines().all(|pid| pid != first));
    server.run("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'");
}

/// Four times the clients cause four times the load.
#[test]
#[ignore = "make lab SUITE=soak"]
fn soak_load_grows_with_the_number_of_clients() {
    let load = [50, 200].map(|clients| {
        let server = Postgres::start();
        let config = json!({ "url": server.url() });
        let hosts: Vec<_> =
            (0..clients).map(|number| start(&format!("n{number}@h"), config.clone())).collect();
        let count = |sql: &str| server.run(sql).parse::<f64>().unwrap();
        wait_until("all entries", || {
            server.has_table("cluster_nodes")
                && count("SELECT count(*) FROM cluster_nodes") >= f64::from(clients)
        });
        // The load of the starts ends after ten seconds.
        let pass = |seconds| {
            let begin = now();
            wait_until("the time to pass", || begin.elapsed().as_secs() >= seconds);
        };
        pass(30);
        let work = || {
            let database = "FROM pg_stat_database WHERE datname = 'postgres'";
            [format!("SELECT xact_commit {database}"), format!("SELECT tup_returned {database}")]
                .map(|sql| count(&sql))
        };
        let before = work();
        pass(40);
        let [queries, rows] = [0, 1].map(|index| (work()[index] - before[index]) / 40.0);
        let connections =
            count("SELECT count(*) FROM pg_stat_activity WHERE application_name = 'cluster-host'");
        println!("{clients} clients: {connections} connections, {queries} queries/s, {rows} rows/s");
        drop(hosts);
        [connections, queries, rows]
    });
    for (few, many) in load[0].iter().zip(load[1]) {
        assert!(many < few * 6.0, "{load:?}");
    }
}

#[test]
#[ignore = "make test-long"]
fn long_a_refused_login_is_a_denial_but_an_outage_is_not() {
    let health = |url: String| {
        let host = start("a@h", json!({ "url": url }));
        host.wait_for_status(|status| status.reason.is_some()).unwrap().health
    };
    let mut server = Postgres::start();
    for auth_type in ["md5", "scram-sha-256"] {
        let pooler = PgBouncer::with_login(&server, auth_type, "right");
        assert_eq!(
            health(pooler.url().replace("postgres@", "postgres:wrong@")),
            Health::Denied,
            "{auth_type}"
        );
        assert_eq!(health(pooler.url()), Health::Denied, "{auth_type}, without a password");
    }
    assert_eq!(health(server.url().replace("postgres@", "stranger@")), Health::Denied);

    server.run("CREATE ROLE crowded LOGIN CONNECTION LIMIT 0");
    assert_eq!(health(server.url().replace("postgres@", "crowded@")), Health::Degraded);
    server.stop();
    assert_eq!(health(server.url()), Health::Degraded);
}
