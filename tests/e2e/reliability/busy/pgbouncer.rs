//! The PgBouncer recipe in `docs/reference/node.md`, with real PostgreSQL: the pool follows the role `primary`.

use std::{
    fs,
    process::{Command, Stdio},
    sync::mpsc,
    thread,
    time::Duration,
};

use test_support::{Process, tied, wait_until, write_file};

use crate::{
    harness::{
        host::{Host, Launch},
        lab::{self, Lab},
        postgres,
        tools::need,
    },
    reliability::within,
};

/// The machine with the watcher and the pool. The databases are on machines 1 and 2.
const CLIENT: usize = 3;
/// The time between two clients. They keep arriving, so that the pool tries to connect to a dead primary.
const CLIENT_INTERVAL: Duration = Duration::from_millis(200);

#[test]
#[ignore = "make lab SUITE=faults"]
fn the_pool_follows_a_switchover_and_the_death_of_the_primary() {
    lab::run(3, |lab| {
        need("pgbouncer", "pgbouncer");
        let _databases = [1, 2].map(|machine| start_database(lab, machine));
        let _watcher = start_daemon(lab, CLIENT, "dns.listen = '127.0.0.1:53'");
        let _pool = start_pool(lab);

        promote(1);
        wait_for_queries(lab, 1);
        promote(2);
        wait_for_queries(lab, 2);

        // Without the recipe's timeouts, PgBouncer 1.18 waits 15 s for the dead machine.
        lab.filter(2, "drop");
        promote(1);
        within(4, || wait_for_queries(lab, 1));
    });
}

fn start_database(lab: &Lab, machine: usize) -> (Process, Host) {
    let script = r#"
        "$0/initdb" --no-sync --auth trust --username postgres --locale C --pgdata "$1"
        echo 'host all all all trust' >> "$1/pg_hba.conf"
        exec "$0/postgres" -D "$1" -h '*' -k '' -c shared_buffers=16MB -c dynamic_shared_memory_type=sysv
    "#;
    let mut command = as_nobody(lab, machine);
    command.args(["sh", "-ec", script]).arg(postgres::program("initdb").parent().unwrap());
    let server = Process::start(command.arg(format!("/run/database-{machine}")));
    server.wait_line("ready to accept connections");

    let role = format!("roles.primary.exec = ['grep', '-q', '{machine}', '/run/primary']");
    (server, start_daemon(lab, machine, &format!("[node]\nservice = 'db'\nport = 5432\n{role}")))
}

fn start_daemon(lab: &Lab, machine: usize, lines: &str) -> Host {
    let seed = lab.address(CLIENT);
    let config = format!("cluster = 'test'\nsecret = 'the secret of the tests'\nseeds = ['{seed}']\n{lines}");
    Host::start(Launch {
        config,
        plugins: lab.plugins().into(),
        starter: lab.starter(machine),
        ..Launch::default()
    })
}

/// Starts PgBouncer with the guide's settings. It asks the watcher directly, as it would a resolver that doesn't cache.
fn start_pool(lab: &Lab) -> Process {
    let (_, rest) = include_str!("../../../../docs/reference/node.md").split_once("[databases]").unwrap();
    let (recipe, _) = rest.split_once("```").unwrap();
    let recipe = recipe.replace("port=5432", "port=5432 dbname=postgres");
    let own = "listen_addr = 127.0.0.1\nunix_socket_dir =\nauth_type = trust\nauth_file = /run/users\n\
               resolv_conf = /run/resolv.conf\npool_mode = transaction";

    fs::write("/run/pgbouncer.ini", format!("[databases]{recipe}{own}\n")).unwrap();
    fs::write("/run/users", r#""postgres" """#).unwrap();
    fs::write("/run/resolv.conf", "nameserver 127.0.0.1\n").unwrap();

    let pool = Process::start(as_nobody(lab, CLIENT).args(["pgbouncer", "/run/pgbouncer.ini"]));
    pool.wait_line("process up");
    pool
}

/// Neither server runs as root. The PID namespace ends PostgreSQL's children with it.
fn as_nobody(lab: &Lab, machine: usize) -> Command {
    let starter = lab.starter(machine);
    let mut command = tied(&starter[0]);
    command.args(&starter[1..]).args(["unshare", "--map-user=65534", "--map-group=65534"]);
    command.args(["--ipc", "--pid", "--mount-proc", "--kill-child"]).current_dir("/");
    command
}

fn promote(machine: usize) {
    write_file("/run/primary".as_ref(), &machine.to_string());
}

/// Sends queries through the pool until this machine answers one. Each has its own thread, because some hang.
fn wait_for_queries(lab: &Lab, machine: usize) {
    let expected = lab.address(machine).to_string();
    let (sender, answers) = mpsc::channel();

    wait_until(&format!("an answer from machine {machine}"), || {
        let starter = lab.starter(CLIENT);
        let mut psql = Command::new("timeout");
        psql.arg("2").args(starter).arg(postgres::program("psql")).stdin(Stdio::null());
        psql.args(["postgres://postgres@127.0.0.1:6432/shop", "-AtXc", "select host(inet_server_addr())"]);

        let sender = sender.clone();
        thread::spawn(move || sender.send(psql.output().unwrap().stdout));

        let mut received = std::iter::from_fn(|| answers.recv_timeout(CLIENT_INTERVAL).ok());
        received.any(|answer| answer.trim_ascii() == expected.as_bytes())
    });
}
