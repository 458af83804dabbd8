//! The checks that `docs/guides/services.md` gives for databases, against the real servers.

use std::process::Command;

use test_support::{Process, free_port, need, tied, tool_path};

use crate::harness::{
    host::{Host, Launch, Plugins, private_directory},
    kind::Kind,
    postgres::Postgres,
    recipe,
};

/// Starts a daemon with one of the guide's services, whose server is at another port than `usual`.
fn start(service: &'static str, usual: u16, port: u16) -> (Host, Plugins) {
    let blocks = recipe::blocks("../guides/services.md", "toml");
    let mut tables = blocks.iter().flat_map(|block| block.split("\n\n"));
    let table = tables.find(|table| table.starts_with(&format!("[services.{service}]"))).unwrap();
    let table = table.trim_end().replace(&usual.to_string(), &port.to_string());

    let config = format!("{table}\nname = 'db@127.0.0.1'\ncheck.timeout = '30s'\n");
    let (config, plugins) = (Kind::Service(service).peer_config(&config), Plugins::with(&[]));
    (Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() }), plugins)
}

fn wait_state(host: &Host, state: &str) {
    host.wait(state, |view| view.state("db@127.0.0.1") == Some(state));
}

#[test]
#[ignore = "make test-long"]
fn long_the_check_for_postgresql_follows_the_server() {
    let mut server = Postgres::start();
    let (host, _plugins) = start("postgres", 5432, server.port);
    wait_state(&host, "up");
    server.stop();
    wait_state(&host, "down");
    server.resume();
    wait_state(&host, "up");
}

#[test]
#[ignore = "make test-long"]
fn long_the_check_for_mariadb_follows_the_server_and_aborts_no_connection() {
    need("mariadbd", "mariadb-server-core");
    let (directory, port) = (private_directory(), free_port());
    let user = recipe::output(Command::new("id").arg("-un"));
    let data = format!("--datadir={}", directory.path().join("data").display());
    let options = ["--no-defaults", &data, &format!("--user={}", user.trim()), "--innodb-log-file-size=4M"];
    recipe::output(
        Command::new("mariadb-install-db")
            .args(options)
            .args(["--auth-root-authentication-method=normal", "--skip-test-db"]),
    );

    let socket = format!("--socket={}", directory.path().join("socket").display());
    let mut command = tied("mariadbd");
    command.env("PATH", tool_path()).args(options).args([
        &socket,
        "--bind-address=127.0.0.1",
        &format!("--port={port}"),
    ]);
    let server = Process::start(&mut command);
    server.wait_line("ready for connections");
    let run = |sql: &str| {
        recipe::output(Command::new("mariadb").args(["--no-defaults", &socket, "-uroot", "-BNe", sql]))
    };
    let command =
        recipe::blocks("../guides/services.md", "sh no-run: make test-long runs it with MariaDB").remove(0);
    run(command.split('\'').nth(1).unwrap());

    let (host, _plugins) = start("mariadb", 3306, port);
    wait_state(&host, "up");
    // These are what makes MariaDB block a host, or fill its log.
    assert_eq!(run("SHOW GLOBAL STATUS LIKE 'Aborted_connects'").trim(), "Aborted_connects\t0");
    server.kill();
    wait_state(&host, "down");
}

#[test]
#[ignore = "make test-long"]
fn long_the_check_for_redis_fails_if_the_server_answers_with_an_error() {
    need("redis-server", "redis-server");
    let (directory, port) = (private_directory(), free_port());
    let options = ["--bind", "127.0.0.1", "--port", &port.to_string(), "--save", ""];
    let _server = Process::start(tied("redis-server").args(options).current_dir(directory.path()));
    let (host, _plugins) = start("redis", 6379, port);
    wait_state(&host, "up");

    recipe::output(Command::new("redis-cli").args([
        "-p",
        &port.to_string(),
        "config",
        "set",
        "requirepass",
        "new",
    ]));
    wait_state(&host, "down");
}
