//! Connection strings, compared with `psql` of PostgreSQL 15 or 18 at the same server.
//!
//! In place of the table, the server has a view with one node, whose name describes the session that reads
//! it.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt as _,
    process::{Command, Output},
};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::{Postgres, config, doctor, start_observer};
use crate::harness::host::{POSTGRES, Plugins, outcome, private_directory};

const SESSION: &str = "CREATE VIEW cluster_nodes AS SELECT 'default' AS cluster,
        concat_ws('-', session_user, current_database(), CASE WHEN ssl THEN 'tls' ELSE 'plain' END,
            nullif(current_setting('work_mem'), '4MB')) || '@h' AS name,
        1::bigint AS incarnation, '{}'::text[] AS addresses, '{}'::jsonb AS attributes, 'up' AS state,
        now() AS changed_at, 'infinity'::timestamptz AS expires_at, NULL::text AS failure
    FROM pg_stat_ssl WHERE pid = pg_backend_pid();
    GRANT SELECT ON cluster_nodes TO PUBLIC";

const HBA: &str = "local all all trust
    host all postgres,open all trust
    host all app,odd all scram-sha-256
    hostssl all secure all trust
    hostnossl all clear all trust
    hostssl all holder all cert";

/// Commands as in "Creating Certificates" of the manual of PostgreSQL 15. With OpenSSL 3.0, `x509 -req`
/// writes version 1. The packages of conda-forge have a later OpenSSL.
const CERTIFICATES: &str = r#"set -e
    PATH=/usr/bin:$PATH
    request() { openssl req -new -nodes -text -out $1.csr -keyout $1.key -subj "/CN=$2"; }
    sign() { openssl x509 -req -in $1.csr -text -days $2 -CA root.crt -CAkey root.key -CAcreateserial -out $1.crt; }
    echo 'basicConstraints = critical, CA:true' >ca.cnf
    for name in root other; do
        request $name root.example
        openssl x509 -req -in $name.csr -text -days 3650 -extfile ca.cnf -signkey $name.key -out $name.crt
    done
    request server localhost; sign server 365
    request expired localhost; sign expired -1
    request client holder; sign client 365
    openssl req -new -x509 -days 365 -nodes -text -out self.crt -keyout self.key -subj /CN=localhost
    chmod 600 *.key"#;

/// Certificates with algorithms of OpenSSL that ring or the channel binding lack. `ca521` is another CA.
const RARE_CERTIFICATES: &str = r#"set -e
    PATH=/usr/bin:$PATH
    key() { name=$1; shift; openssl genpkey -out $name.key -algorithm "$@"; }
    sign() {
        name=$1 ca=$2; shift 2
        openssl req -new -x509 -key $name.key -subj /CN=localhost -CA $ca.crt -CAkey $ca.key -out $name.crt \
            -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:false "$@"
    }
    for curve in 256 521; do
        key ca$curve EC -pkeyopt ec_paramgen_curve:P-$curve
        openssl req -new -x509 -key ca$curve.key -subj /CN=ca$curve -out ca$curve.crt
    done
    key p521 EC -pkeyopt ec_paramgen_curve:P-521; sign p521 root
    key pss RSA-PSS; sign pss root
    key sha512 EC -pkeyopt ec_paramgen_curve:P-256; sign sha512 ca256 -sha512
    cp sha512.key by521.key; sign by521 ca521
    cp server.key padded.key; sign padded root -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest"#;

/// Each line has the environment, the string, and the session or `fails`. A fourth column has the string for
/// `psql`, if the string is not one of libpq.
const STRINGS: &str = r"
    | postgres://open@HOST/shop | open-shop-tls
    | postgresql://open@HOST/shop?sslmode=disable | open-shop-plain
    | postgres://open@HOST/shop?sslmode=allow | open-shop-plain
    | postgres://secure@HOST/shop?sslmode=allow | secure-shop-tls
    | postgres://clear@HOST/shop | clear-shop-plain
    | postgres://clear@HOST/shop?sslmode=require | fails
    | postgres://clear@HOST/shop?ssl=true | fails
    | host=localhost port=PORT user=clear dbname=shop sslmode=require | fails
    PGSSLMODE=require | postgres://clear@HOST/shop | fails
    PGREQUIRESSL=1 | postgres://clear@HOST/shop | fails
    PGSSLMODE=require | postgres://open@HOST/shop?sslmode=disable | open-shop-plain
    | postgres://clear:a?b@HOST/shop?sslmode=require | fails
    | postgres://clear@HOST/shop?%73slmode=require | fails
    | postgres://app:pa?ss@HOST/shop?sslmode=require&channel_binding=require | app-shop-tls
    | postgres://app:pa?ss@HOST/shop?sslmode=disable&channel_binding=require | fails
    | postgres://app:wrong@HOST/shop | fails
    | postgres://odd:a%20'%40%2F:+%5C#@HOST/shop | odd-shop-tls
    | host = localhost  port=PORT user=odd dbname='shop' password='a \'@/:+\\#' | odd-shop-tls
    PGPASSWORD=pa?ss | postgres://app@HOST/shop | app-shop-tls
    PGPASSWORD=wrong | postgres://app@HOST/shop?password=pa%3Fss | app-shop-tls
    PGPASSFILE=passwords | postgres://odd@HOST/shop | odd-shop-tls
    PGPASSFILE=passwords | postgres://odd@HOST/postgres | fails
    PGHOST=localhost PGPORT=PORT PGUSER=open PGDATABASE=shop | postgres:// | open-shop-tls
    PGPORT=PORT | postgres://postgres@localhost | postgres-postgres-tls
    | postgres://x@y:1/z?host=localhost&port=PORT&user=open&dbname=shop | open-shop-tls
    | postgres://open@/shop?host=SOCKET&port=PORT&sslmode=require | open-shop-plain
    | postgres://open@[::1]:1,127.0.0.1:1,HOST/shop?target_session_attrs=primary | open-shop-tls
    | hostaddr=127.0.0.1 port=PORT user=open dbname=shop sslmode=require | open-shop-tls
    | postgres://open@HOST/shop?options=-c%20work_mem%3D5MB | open-shop-tls-5MB
    PGOPTIONS=--work_mem=6MB | postgres://open@HOST/shop | open-shop-tls-6MB
    | postgres://open@HOST/shop?gssencmode=disable&connect_timeout=10&keepalives_count=3&sslsni=0 | open-shop-tls
    | host=localhost port=PORT user=open dbname=shop sslmode=verify-full sslrootcert=root.crt | open-shop-tls
    | host=db.example hostaddr=127.0.0.1 port=PORT user=open dbname=shop sslmode=verify-full sslrootcert=root.crt | fails
    | postgres://open@127.0.0.1:PORT/shop?sslmode=verify-ca&sslrootcert=root.crt | open-shop-tls
    | postgres://open@HOST/shop?sslmode=verify-ca&sslrootcert=other.crt | fails
    | postgres://open@HOST/shop?sslmode=verify-full | fails
    | postgres://open@HOST/shop?sslrootcert=other.crt | open-shop-plain
    PGSSLROOTCERT=other.crt | postgres://open@HOST/shop?sslmode=require | fails
    HOME=home | postgres://open@HOST/shop?sslmode=require | fails
    | postgres://holder@HOST/shop?sslcert=client.crt&sslkey=client.key | holder-shop-tls
    | postgres://holder@HOST/shop | fails
    | ecto://open@HOST/shop?ssl=true&pool_size=10&timeout=250 | open-shop-tls | postgres://open@HOST/shop?ssl=true
    | ecto://open@HOST/shop?ssl=false | open-shop-plain | postgres://open@HOST/shop?sslmode=disable
    | postgres://open@HOST/shop?pgbouncer=true&connection_limit=1&schema=public | open-shop-tls | postgres://open@HOST/shop
    | postgres://clear@HOST/shop?sslmode=no-verify | fails | postgres://clear@HOST/shop?sslmode=require";

/// Directory in which both clients run.
struct Clients {
    directory: TempDir,
    plugins: Plugins,
}

impl Clients {
    fn new() -> Self {
        Self { directory: private_directory(), plugins: Plugins::with(&[POSTGRES]) }
    }

    fn run(&self, program: &str, arguments: &[&str], environment: &str) -> Output {
        let variables = environment.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        let mut command = Command::new(program);
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("HOME", self.directory.path());
        command.envs(variables).current_dir(self.directory.path()).args(arguments).output().unwrap()
    }

    fn cluster_host(&self, arguments: &[&str], environment: &str) -> Output {
        let arguments = [arguments, &["--plugins", self.plugins.path().to_str().unwrap()]].concat();
        self.run(env!("CARGO_BIN_EXE_cluster-host-bare"), &arguments, environment)
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.directory.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.directory.path().join(name)).unwrap()
    }

    fn start_server(&self) -> Postgres {
        let created = self.run("sh", &["-c", CERTIFICATES], "");
        assert!(created.status.success(), "{created:?}");
        let server = Postgres::start();
        server.run(SESSION);
        server.run("CREATE DATABASE shop TEMPLATE postgres");
        server.run(
            r"CREATE USER open; CREATE USER secure; CREATE USER clear; CREATE USER holder;
            CREATE USER app PASSWORD 'pa?ss'; CREATE USER odd PASSWORD 'a ''@/:+\#'",
        );
        server.write("pg_hba.conf", HBA);
        server.write("root.crt", &self.read("root.crt"));
        server.run("ALTER SYSTEM SET ssl_ca_file = 'root.crt'");
        server
    }

    fn restart_with_certificate(&self, server: &mut Postgres, name: &str, version: &str) {
        server.write("server.crt", &self.read(&format!("{name}.crt")));
        server.write("server.key", &self.read(&format!("{name}.key")));
        server.run("ALTER SYSTEM SET ssl = on");
        server.run(&format!("ALTER SYSTEM SET ssl_max_protocol_version = '{version}'"));
        server.stop();
        server.resume();
    }

    /// Checks that both clients have the expected session for each line of a table like [`STRINGS`].
    #[track_caller]
    fn compare(&self, server: &Postgres, table: &str) {
        let table = table
            .replace("@HOST", "@localhost:PORT")
            .replace(",HOST", ",localhost:PORT")
            .replace(":PORT", &format!(":{}", server.port))
            .replace("=PORT", &format!("={}", server.port))
            .replace("SOCKET", server.socket_directory().to_str().unwrap());
        let mut differences = Vec::new();
        for line in table.trim().lines() {
            let columns: Vec<_> = line.split('|').map(str::trim).collect();
            let (environment, url, expected) = (columns[0], columns[1], columns[2]);
            let query = ["-XwAtc", "SELECT name FROM cluster_nodes", columns.get(3).unwrap_or(&url)];
            let (_, psql, psql_errors) = outcome(&self.run("psql", &query, environment));
            let config = json!({ "url": url }).to_string();
            let discover = ["discover", "postgres", "--json", "--timeout", "30s", "--config", &config];
            let (_, found, errors) = outcome(&self.cluster_host(&discover, environment));
            let found: Value = serde_json::from_str(&found).unwrap_or_default();
            let sessions = [psql.trim(), found["nodes"][0]["name"].as_str().unwrap_or_default()]
                .map(|name| name.strip_suffix("@h").unwrap_or("fails"));
            if sessions != [expected; 2] {
                differences
                    .push(format!("{line}\n  psql and strategy: {sessions:?}\n  {psql_errors}{errors}"));
            }
        }
        assert!(differences.is_empty(), "{}", differences.join("\n"));
    }
}

#[test]
#[ignore = "make test-long"]
fn long_strings_mean_what_they_mean_to_psql() {
    let clients = Clients::new();
    let mut server = clients.start_server();
    clients.write("passwords", "# comment\nlocalhost:1:*:*:wrong\nlocalhost:*:shop:odd:a '@/\\:+\\\\#\n");
    clients.write("home/.postgresql/root.crt", &clients.read("other.crt"));
    let without_tls = "
        | postgres://open@HOST/shop | open-shop-plain
        | host=localhost port=PORT user=open dbname=shop sslmode=require | fails
        PGSSLMODE=require | postgres://open@HOST/shop | fails
        | postgres://open:a?b@HOST/shop?sslmode=require | fails";
    clients.compare(&server, without_tls);
    clients.restart_with_certificate(&mut server, "server", "TLSv1.3");
    clients.compare(&server, STRINGS);
}

#[test]
#[ignore = "make test-long"]
fn long_certificates_of_the_manual_are_judged_as_by_psql() {
    let clients = Clients::new();
    let mut server = clients.start_server();
    for (name, version, root, verified) in [
        ("server", "TLSv1.2", "root", "open-shop-tls"),
        ("self", "TLSv1.3", "self", "open-shop-tls"),
        ("expired", "TLSv1.3", "root", "fails"),
    ] {
        clients.restart_with_certificate(&mut server, name, version);
        let table = format!(
            "| postgres://open@HOST/shop?sslmode=require | open-shop-tls
            | postgres://open@HOST/shop?sslmode=verify-full&sslrootcert={root}.crt | {verified}
            | postgres://open@127.0.0.1:PORT/shop?sslmode=verify-full&sslrootcert={root}.crt | fails
            | postgres://open@HOST/shop?sslmode=verify-ca&sslrootcert=other.crt | fails"
        );
        clients.compare(&server, &table);
    }
}

/// `psql` uses TLS in all these cases.
#[test]
#[ignore = "make lab SUITE=servers"]
fn real_pg18_an_unsupported_algorithm_is_named_and_causes_no_plain_text() {
    let clients = Clients::new();
    let mut server = clients.start_server();
    let created = clients.run("sh", &["-c", RARE_CERTIFICATES], "");
    assert!(created.status.success(), "{created:?}");
    for (name, version, parameters, error) in [
        ("p521", "TLSv1.3", "", "the server has a key of ECDSA P-521"),
        ("p521", "TLSv1.2", "", "an algorithm that is not supported: ECDSA P-521"),
        ("pss", "TLSv1.3", "", "the server has a key of RSA-PSS"),
        ("pss", "TLSv1.2", "", "the server has a key of RSA-PSS"),
        ("sha512", "TLSv1.3", "sslmode=verify-full sslrootcert=ca256.crt", "signed with ECDSA with SHA-512"),
        ("sha512", "TLSv1.3", "sslrootcert=ca256.crt", "signed with ECDSA with SHA-512"),
        ("by521", "TLSv1.3", "sslrootcert=ca521.crt", "the CA CN=ca521 has a key of ECDSA P-521"),
        ("padded", "TLSv1.3", "channel_binding=require", "a binding to a signature of RSA-PSS"),
    ] {
        // With TLS 1.2, the curve of the certificate must also be allowed for the key exchange.
        server.run("ALTER SYSTEM SET ssl_groups = 'prime256v1:secp521r1'");
        clients.restart_with_certificate(&mut server, name, version);
        let url =
            format!("host=localhost port={} user=app password=pa?ss dbname=shop {parameters}", server.port);
        let psql = outcome(&clients.run("psql", &["-XwAtc", "SELECT name FROM cluster_nodes", &url], ""));
        assert_eq!(psql.1.trim(), "app-shop-tls@h", "{name} {version}: {psql:?}");
        let config = json!({ "url": url }).to_string();
        let (code, found, errors) = outcome(
            &clients.cluster_host(&["discover", "postgres", "--timeout", "30s", "--config", &config], ""),
        );
        let printed = found + &errors;
        assert!(code != Some(0) && printed.contains(error), "{name} {version}: {printed}");
    }
    clients.compare(
        &server,
        "| postgres://app:pa?ss@HOST/shop?sslmode=verify-full&sslrootcert=root.crt | app-shop-tls",
    );
}

#[test]
#[ignore = "make lab SUITE=servers"]
fn real_pg18_each_fallback_to_plain_text_is_shown() {
    let clients = Clients::new();
    let mut server = clients.start_server();
    let (port, plugins) = (server.port, &clients.plugins);
    let observe = |parameters: &str| {
        start_observer(
            plugins,
            &config(&format!("host=localhost port={port} dbname=shop {parameters}"), "500ms"),
        )
    };
    let check = |parameters: &str, cause: &str| {
        let host = observe(parameters);
        host.wait_health("t", "running", &["the connection uses plain text: ", cause]);
        host.wait_for("the log", || host.log().find("the connection uses plain text: "));
        let (_, printed) = doctor(&host, plugins);
        let is_warning = |line: &str| line.contains("warn") && line.contains("tls") && line.contains(cause);
        assert!(printed.lines().any(is_warning), "{printed}");
    };
    check("user=open", &format!("PostgreSQL at localhost[127.0.0.1]:{port} does not offer TLS"));
    clients.restart_with_certificate(&mut server, "server", "TLSv1.3");
    check("user=clear", "no pg_hba.conf entry");
    check(
        &format!("user=open sslrootcert={}/other.crt", clients.directory.path().display()),
        "UnknownIssuer",
    );
    clients.restart_with_certificate(&mut server, "self", "TLSv1.3");
    check(
        &format!("user=open sslrootcert={}/other.crt", clients.directory.path().display()),
        "is self-signed or that of a CA, and is not trusted",
    );
    for parameters in ["user=open", "user=open sslmode=disable", "user=open sslmode=allow"] {
        let host = observe(parameters);
        host.wait_for("two lists", || (host.counter("t", "lists") > 1).then_some(()));
        assert_eq!(host.topology("t")["reason"], Value::Null, "{parameters}");
    }
}

#[test]
#[ignore = "make lab SUITE=servers"]
fn real_pg18_the_keywords_of_libpq_18_are_accepted() {
    let clients = Clients::new();
    let table = "
        | postgres://open@HOST/shop?min_protocol_version=3.0&max_protocol_version=latest | open-shop-plain
        PGMAXPROTOCOLVERSION=3.2 | postgres://open@HOST/shop?sslkeylogfile=keys | open-shop-plain
        | postgres://open@HOST/shop?max_protocol_version=2.0 | fails
        | postgres://open@HOST/shop?oauth_issuer=https://id.test&oauth_client_id=a | open-shop-plain
        | postgres://open@HOST/shop?oauth_client_secret=b&oauth_scope=c | open-shop-plain
        | host=localhost port=PORT user=open dbname=shop scram_client_key=KEY scram_server_key=KEY | open-shop-plain";
    clients.compare(&clients.start_server(), &table.replace("KEY", &format!("{}=", "A".repeat(43))));
}

#[test]
fn check_refuses_other_strings_by_name_and_prints_no_password() {
    let clients = Clients::new();
    for (environment, options, error) in [
        ("", "url = 'postgres://a:hunter2@h/d?ssl_mode=require'", "not known; did you mean `sslmode`?"),
        ("", "url = 'host=h password=a hunter2=b'", "a parameter is not known"),
        ("", "url = 'host=h;user=a;pwd=hunter2'", "a value contains further parameters"),
        ("", "url = 'postgres://h/d&password=hunter2'", "a value contains further parameters"),
        ("", "url = 'postgres://a:b/c?hunter2@h/d'", "`?` as %3F"),
        ("", "url = 'postgres://h/d?sslmode=required'", "parameter sslmode has an unsupported value"),
        ("", "url = 'host=h gssencmode=require'", "parameter gssencmode has an unsupported value"),
        ("", "url = 'host=h target_session_attrs=standby'", "parameter target_session_attrs has"),
        ("", "url = 'host=h min_protocol_version=3.2'", "parameter min_protocol_version has"),
        ("", "url = 'host=h sslcrl=list.pem'", "parameter sslcrl is not supported"),
        ("", "url = 'host=h sslpassword=hunter2'", "parameter sslpassword is not supported"),
        ("PGSERVICE=shop", "url = 'host=h'", "environment variable PGSERVICE is not supported"),
        ("", "url = 'host=h sslmode=verify-ca'", "verify-ca requires a CA of your own"),
        ("", "url = 'host=h sslmode=require sslrootcert=system'", "requires sslmode verify-full"),
        ("", "url = 'host=h sslmode=require', sslmode = 'prefer'", "the option sslmode is weaker"),
        ("", "url = 'host=a,b,c port=1,2'", "port needs one value, or one for each host"),
        ("", "url = 'postgres://a:x@hunter2@h/d'", "write `@` as %40"),
        ("", "url = 'postgres://a:hunter2/x@h/d'", "`/` as %2F"),
        ("", "url = 'postgres://a:%hunter2@h/d'", "`%` as %25"),
        ("", "url = 'mysql://a:hunter2@h/d?a=b'", "must begin with postgres://"),
        ("URL=postgres://a@h:port/d", "url = { env = 'URL' }", "port must be between 1 and 65535"),
    ] {
        clients.write(
            "host.toml",
            &format!("[topologies.t]\nstrategy = 'postgres'\nconnect = 'none'\nconfig = {{ {options} }}"),
        );
        let (code, printed, errors) =
            outcome(&clients.cluster_host(&["check", "--config", "host.toml"], environment));
        assert!(code == Some(1) && printed.contains(error), "{options}: {printed}{errors}");
        assert!(!(printed + &errors).contains("hunter2"), "{options}");
    }
}
