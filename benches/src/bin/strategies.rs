//! Measures what 100, 1,000 and 10,000 members cost one daemon, by strategy and connector, with default
//! options. The members have no daemons, so the failure detector is off.
//!
//! The comparison is the first case: a fixed list without connections.

use std::{
    error::Error,
    fs,
    net::TcpListener,
    process::{Command, Stdio},
    thread,
    time::Duration,
};

use benches::{Process, WAIT_MAX, ns_each, pause, table, wall};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tempfile::TempDir;
use test_apiserver::{ApiServer, Served, ServiceAccount, objects::slices_of};
use test_support::server::{Reply, Server};

/// Period in which the idle CPU time is measured. Strategies that poll do so about twice in it.
const WATCH: Duration = Duration::from_secs(20);

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// A daemon whose members are all up.
struct Daemon {
    process: Process,
    up_after: Duration,
    _directory: TempDir,
}

fn main() -> Result<()> {
    table::header(&[
        "Members",
        "Strategy",
        "Connector",
        "Until all are `up`",
        "Resident memory",
        "Share of a core at rest",
    ]);
    [100, 1_000, 10_000].into_iter().try_for_each(measure)
}

fn measure(members: usize) -> Result<()> {
    let names: Vec<_> = (0..members).map(|number| format!("n{number}@127.0.0.1")).collect();
    let (list, file) = (format!("{names:?}"), tempfile::NamedTempFile::new()?);
    fs::write(&file, &list)?;
    let fixed = format!("hosts = {list}");
    let http = Server::http(move |_| Reply::ok(list.clone()));
    let api = ApiServer::new();
    for slice in slices_of("shop", "app", members) {
        api.apply(slice);
    }
    let served = Served::tls(&api);
    let account = ServiceAccount::new(&served, "shop", "benchmark");
    let kubernetes = format!(
        "kubernetes_node_basename = 'app', kubernetes_service_name = 'app', kubernetes_master = {:?}, \
         kubernetes_service_account_path = {:?}",
        served.url(),
        account.path()
    );
    let tcp = format!("{{ tcp = {{ port = {}, hold = true }} }}", accept_connections()?);
    let none = ("none", "'none'");
    let cases = [
        ("epmd", &fixed, none),
        ("file", &format!("path = {:?}", file.path()), none),
        ("exec", &format!("command = ['cat', {:?}]", file.path()), none),
        ("http", &format!("url = {:?}", http.url("/")), none),
        ("kubernetes", &kubernetes, none),
        ("epmd", &fixed, ("`tcp`", tcp.as_str())),
        ("epmd", &fixed, ("`exec`", "{ exec = { connect = ['true'] } }")),
    ];
    let mut daemons = Vec::new();
    for (strategy, config, (_, connect)) in cases {
        let topology = format!("strategy = '{strategy}'\nconfig = {{ {config} }}\nconnect = {connect}");
        daemons.push(start(&topology, members)?);
    }
    let before: Vec<_> = daemons.iter().map(|daemon| daemon.process.cpu()).collect::<Result<_>>()?;
    pause(WATCH);
    for (((strategy, _, (connector, _)), daemon), before) in cases.iter().zip(&daemons).zip(before) {
        let percent = daemon.process.cpu()?.saturating_sub(before).div_duration_f64(WATCH) * 100.0;
        table::row(&[
            &members.to_string(),
            &format!("`{strategy}`"),
            connector,
            &table::time(ns_each(daemon.up_after, 1)),
            &table::size(daemon.process.memory()?.rss),
            &format!("{percent:.2} %"),
        ]);
    }
    Ok(())
}

/// Returns a port that accepts connections and keeps them open.
fn accept_connections() -> Result<u16> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    let listener = TcpListener::bind("127.0.0.1:0")?;
    // One socket stands for all members, so its queue must be long.
    rustix::net::listen(&listener, 4_096)?;
    let port = listener.local_addr()?.port();
    thread::spawn(move || listener.incoming().collect::<std::io::Result<Vec<_>>>());
    Ok(port)
}

fn start(topology: &str, members: usize) -> Result<Daemon> {
    let directory = tempfile::tempdir()?;
    let [config, socket] = ["host.toml", "api.sock"].map(|name| directory.path().join(name));
    fs::write(&config, format!("state.enabled = false\n[topologies.bench]\n{topology}\n"))?;
    let (program, api) =
        (std::env::current_exe()?.with_file_name("cluster-host-bare"), format!("unix:{}", socket.display()));
    let begin = wall();
    let mut run = Command::new(&program);
    run.args(["run", "--listen", &api, "--log-level", "error", "--config"]).arg(config);
    let process = Process(run.arg("--plugins").arg(benches::plugin("")).stdin(Stdio::null()).spawn()?);
    while !socket.exists() && wall() < begin + WAIT_MAX {
        pause(Duration::from_millis(1));
    }
    let waited =
        Command::new(program).args(["wait", "--api", &api, "--members", &members.to_string()]).output()?;
    if !waited.status.success() {
        return Err(
            format!("not all {members} members are up: {}", String::from_utf8_lossy(&waited.stderr)).into()
        );
    }
    Ok(Daemon { process, up_after: wall().saturating_sub(begin), _directory: directory })
}
