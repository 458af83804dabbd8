//! The check of the application: crashes, kinds of servers, redirects, TLS and commands.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    net::{SocketAddr, TcpListener, TcpStream},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    thread,
};

use test_support::{
    Process, free_port,
    http::Client,
    now,
    server::{Authority, Reply, Server},
    tied, wait_for, wait_until, write_file,
};

use crate::harness::{
    host::{Host, Launch, Plugins, children, copy, private_directory},
    kind::Kind,
};

const NODE: &str = "app@127.0.0.1";
const KEEP_ALIVE: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n";

/// A daemon whose node has a check.
struct Checked {
    host: Host,
    _plugins: Plugins,
}

impl Checked {
    fn start(kind: Kind, options: &str) -> Self {
        let plugins = Plugins::with(&[]);
        let config =
            kind.config(&format!("[node]\nname = \"{NODE}\"\n[node.check]\ntimeout = \"10m\"\n{options}\n"));
        let host = Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() });
        Self { host, _plugins: plugins }
    }

    #[track_caller]
    fn wait_failure(&self, part: &str) {
        let has_part =
            |member: &serde_json::Value| member["reason"].as_str().is_some_and(|it| it.contains(part));
        self.host.wait(part, |view| view.members.get(NODE).is_some_and(has_part));
    }
}

/// Answers the next request of a connection. Returns `false` at its end.
fn answer(mut stream: &TcpStream) -> bool {
    let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
    lines.any(|line| line.is_empty()) && stream.write_all(KEEP_ALIVE).is_ok()
}

#[test]
fn a_crash_is_reported_before_the_next_interval() {
    Kind::each("app", |kind| {
        // A busy machine can fail the trial of the open connection, so the case is repeated until the trial has passed.
        wait_until("a report of the crash", || {
            let server = Server::http(|_| Reply::ok(""));
            let checked = Checked::start(kind, &format!("http = {:?}\ninterval = \"1h\"", server.url("/")));
            kind.wait_up(&checked.host, &[NODE]);
            wait_until("the trial", || server.requests().len() == 2);
            checked.host.members();
            drop(server);
            let until = now() + std::time::Duration::from_secs(5);
            wait_for("the report", || {
                let is_down = checked.host.view().state(NODE) == Some("down");
                (is_down || now() > until).then_some(is_down)
            })
        });
    });
}

#[test]
fn an_explicit_threshold_also_applies_to_refused_connections() {
    Kind::each("app", |kind| {
        let address = SocketAddr::from(([127, 0, 0, 1], free_port()));
        let server = Server::at(address, |_| Reply::ok(""));
        let options = format!("http = {:?}\ninterval = \"20ms\"", server.url("/"));
        let [default, explicit] = ["", "failure_threshold = 1000000"]
            .map(|more| Checked::start(kind, &format!("{options}\n{more}")));
        for checked in &[&default, &explicit] {
            kind.wait_up(&checked.host, &[NODE]);
        }
        drop(server);
        default.wait_failure("Connection refused");
        drop(default);
        let server = Server::at(address, |_| Reply::ok(""));
        wait_until("further checks", || server.requests().len() > 2);
        assert_eq!(explicit.host.view().count("node_down"), 0);
    });
}

#[test]
fn a_server_that_serves_one_connection_at_a_time_is_not_blocked() {
    Kind::each("app", |kind| {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        thread::spawn(move || listener.incoming().flatten().for_each(|stream| while answer(&stream) {}));
        let checked =
            Checked::start(kind, &format!("http = \"http://127.0.0.1:{port}/\"\ninterval = \"1h\""));
        kind.wait_up(&checked.host, &[NODE]);
        for _ in 0..3 {
            assert_eq!(Client::port(port).get("/").unwrap().status(), 200);
        }
        assert_eq!(checked.host.view().count("node_down"), 0);
    });
}

#[test]
fn a_server_that_closes_each_connection_gets_at_most_one_extra_check_per_interval() {
    Kind::each("app", |kind| {
        let (requests, started) = (Arc::new(AtomicUsize::new(0)), now());
        let counted = Arc::clone(&requests);
        let server = Server::raw(move |stream| {
            counted.fetch_add(answer(&stream).into(), Relaxed);
            // The response does not announce the end, and the connection outlasts the trial.
            stream.set_read_timeout(Some(std::time::Duration::from_millis(15)))?;
            answer(&stream);
            Ok(())
        });
        let checked = Checked::start(kind, &format!("http = {:?}\ninterval = \"200ms\"", server.url("/")));
        wait_until("many checks", || requests.load(Relaxed) > 15);
        let (count, intervals) = (requests.load(Relaxed), 1 + (now() - started).as_millis() / 200);
        assert!(count as u128 <= 2 * intervals + 1, "{count} checks in {intervals} intervals");
        assert_eq!(checked.host.view().count("node_down"), 0);
    });
}

#[test]
fn redirects_are_followed_only_on_the_same_server() {
    Kind::each("app", |kind| {
        let other = Server::http(|_| Reply::new(503, ""));
        let elsewhere = other.url("/");
        let server = Server::http(move |request| {
            let redirect = |location: &str| Reply::new(307, "").header("location", location);
            match request.line.as_str() {
                "GET /a/relative" => redirect("../absolute?x=1"),
                "GET /absolute?x=1" => redirect(&format!("http://{}/failing", request.headers["host"])),
                "GET /loop" => redirect("/loop"),
                "GET /elsewhere" => redirect(&elsewhere),
                _ => Reply::new(503, ""),
            }
        });
        let start = |path: &str| {
            Checked::start(kind, &format!("http = {:?}\nheaders.host = \"shop.example\"", server.url(path)))
        };
        start("/a/relative").wait_failure("HTTP status 503");
        start("/loop").wait_failure("more than 10 redirects");
        let checked = start("/elsewhere");
        kind.wait_up(&checked.host, &[NODE]);
        checked.host.wait_line("check passes without following a redirect");
        assert_eq!(other.requests(), []);
    });
}

#[test]
fn https_verifies_the_certificate_and_sends_the_current_headers() {
    Kind::each("app", |kind| {
        let (authority, directory) = (Authority::generate(), private_directory());
        let [ca, other_ca, token] = ["ca", "other", "token"].map(|name| directory.path().join(name));
        write_file(&ca, authority.pem());
        write_file(&other_ca, Authority::generate().pem());
        write_file(&token, "old");
        let server = Server::https(authority.server("shop.example"), |request| {
            Reply::new(if request.headers["x-token"] == "new" { 200 } else { 401 }, "")
        });
        let start = |options: &str| {
            let url = server.url("/");
            Checked::start(
                kind,
                &format!("http = {url:?}\ninterval = \"50ms\"\nheaders.x-token.file = {token:?}\n{options}"),
            )
        };
        start(&format!("ca_file = {ca:?}")).wait_failure("invalid peer certificate");
        start(&format!("ca_file = {other_ca:?}\nheaders.host = \"shop.example\""))
            .wait_failure("invalid peer certificate");
        let passing = [
            start(&format!("ca_file = {ca:?}\nheaders.host = \"shop.example\"")),
            start("tls_skip_verify = true"),
        ];
        for checked in &passing {
            checked.wait_failure("HTTP status 401");
        }
        write_file(&token, "new");
        for checked in &passing {
            kind.wait_up(&checked.host, &[NODE]);
        }
    });
}

#[test]
fn the_processes_of_a_command_end_with_the_daemon() {
    Kind::each("app", |kind| {
        let directory = private_directory();
        let file = directory.path().join("ids");
        let script = format!("sleep 600 & echo $$ $! > {}; wait", file.display());
        let checked = Checked::start(kind, &format!("exec = [\"sh\", \"-c\", {script:?}]"));
        let ids =
            wait_for("the command", || fs::read_to_string(&file).ok().filter(|ids| ids.ends_with('\n')));
        // The watchdog is the daemon's second child, and starts just after the command.
        wait_until("the watchdog", || children(&checked.host).len() == 2);
        checked.host.kill();
        // A process that has ended has no command line, also before it is reaped.
        let runs = |id: &str| {
            fs::read(Path::new("/proc").join(id).join("cmdline")).is_ok_and(|line| !line.is_empty())
        };
        wait_until("the end of the command", || !ids.split_whitespace().any(runs));
    });
}

/// A lease makes `open` block, as a network file system that hangs does.
#[test]
#[ignore = "make test-long"]
fn long_a_program_that_is_slow_to_open_only_fails_its_own_check() {
    let (plugins, directory) = (Plugins::with(&[]), private_directory());
    let program = directory.path().join("check");
    copy(Path::new("/bin/true"), &program);
    let script = "import fcntl, signal, sys\n\
                  signal.signal(signal.SIGIO, signal.SIG_IGN)\n\
                  file = open(sys.argv[1])\n\
                  fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)\n\
                  print('leased', file=sys.stderr, flush=True)\n\
                  signal.pause()";
    let lease = Process::start(tied("python3").args(["-c", script]).arg(&program));
    lease.wait_line("leased");

    let runs = directory.path().join("runs");
    let config = Kind::Service("app").config(&format!(
        "[node]\nname = '{NODE}'\ncheck = {{ exec = ['sh', '-c', 'echo >> $0', {runs:?}], interval = '20ms', timeout = '1m' }}\n\
         [services.stuck]\nname = 'stuck@127.0.0.1'\ncheck = {{ exec = [{program:?}], interval = '10ms', timeout = '10ms' }}"
    ));
    let host = Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() });
    host.wait_line("no answer within 10ms");
    let threads = host.threads();

    let count = || fs::read(&runs).map_or(0, |bytes| bytes.len());
    let before = count();
    wait_until("further checks", || count() > before + 50);
    assert_eq!(host.view().state(NODE), Some("up"));
    assert!(host.threads() < threads + 10, "each attempt has taken a thread");
}
