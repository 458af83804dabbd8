//! Measures the cost of the connector `erlang`, and compares it with that of its BEAM node in the same run.
//! `make bench` builds the host and the plugin in release first; `erl` and `epmd` come with the package
//! erlang-base.
//!
//! ```text
//! member@ ◄──── distribution ────► x@ ◄──── attached ──── cluster-host ──── SSE ────► here
//!    │ kill -9                        └── its own nodedown, printed ───────────────────┘
//! ```
//!
//! The member dials `x@` itself each time it starts, so that no round waits for the host to dial again.

use std::{
    error::Error,
    fs,
    io::BufReader,
    net::TcpListener,
    os::unix::{fs::PermissionsExt, net::UnixStream},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use benches::{Lines, Process, WAIT_MAX, median, ns_each, pause, percentile, table, wall};
use serde_json::Value;

/// Number of kills. They take two minutes, because a member is `up` only after 10 s if its last connection
/// was short.
const KILLS: usize = 25;
/// How long nothing happens before memory is read,
const SETTLE: Duration = Duration::from_secs(10);
/// and how long CPU time is watched.
const WATCH: Duration = Duration::from_secs(10);

/// Interval at which conditions are checked.
const LOOK_INTERVAL: Duration = Duration::from_millis(10);

/// The node that the host attaches to, and the one that is killed.
const LOCAL: &str = "x@127.0.0.1";
const MEMBER: &str = "member@127.0.0.1";

fn main() -> Result<(), Box<dyn Error>> {
    let scratch = tempfile::tempdir()?;
    let lab = Lab::new(scratch.path())?;
    table::header(&table::COMPARISONS);
    let (beam, beam_output) = lab.beam(LOCAL, PRINT_NODEDOWN)?;
    kills(&lab, &beam_output)?;
    footprint(&lab, &beam)
}

/// Measures the time from `kill -9` of a member to its `node_down` event, and to the `nodedown` of the BEAM
/// node.
fn kills(lab: &Lab, beam_output: &Lines) -> Result<(), Box<dyn Error>> {
    let _host = lab.host()?;
    let events = lab.events()?;
    events.wait("the host attaches", is_event("node_up", LOCAL))?;
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _kill in 0..KILLS {
        let (mut member, _output) = lab.beam(MEMBER, DIAL_LOCAL)?;
        events.wait("the member comes up", is_event("node_up", MEMBER))?;
        let begin = wall();
        member.0.kill()?;
        let shown = events.wait("the member goes down", is_event("node_down", MEMBER))?;
        let printed = beam_output.wait("the BEAM notices", |line| line == format!("down {MEMBER}"))?;
        ours.push(nanoseconds_between(begin, shown));
        theirs.push(nanoseconds_between(begin, printed));
        drop(member);
        lab.wait_forgotten(MEMBER)?;
    }
    let [slowest, their_slowest] = [&ours, &theirs].map(|times| percentile(times.clone(), 100));
    let (ours, theirs, comparison) = (median(ours), median(theirs), "`nodedown` in Erlang");
    let case = "From `kill -9` of an Erlang node to `node_down` at another node";
    table::compare(case, ours, (comparison, theirs), &table::goal("≤ 10 ms", ours <= 10e6));
    table::compare(&format!("The slowest of these {KILLS} times"), slowest, (comparison, their_slowest), "");
    Ok(())
}

/// Measures the memory and the idle CPU time of the daemon, with one connected member and no subscriber.
fn footprint(lab: &Lab, beam: &Process) -> Result<(), Box<dyn Error>> {
    let host = lab.host()?;
    let (_member, _output) = lab.beam(MEMBER, DIAL_LOCAL)?;
    pause(SETTLE);
    let (ours, theirs) = (host.memory()?, beam.memory()?);
    for (case, ours, theirs) in [
        ("Resident memory next to an Erlang node", ours.rss, theirs.rss),
        ("The part that no other process shares", ours.private, theirs.private),
        ("Unreclaimable memory", ours.unreclaimable, theirs.unreclaimable),
    ] {
        table::row(&[case, &table::size(ours), &format!("that node: {}", table::size(theirs)), "", ""]);
    }
    let before = (host.cpu()?, beam.cpu()?);
    pause(WATCH);
    let ours = ns_each(host.cpu()?.saturating_sub(before.0), 1);
    let theirs = ns_each(beam.cpu()?.saturating_sub(before.1), 1);
    table::compare(&format!("CPU time in {} s at rest", WATCH.as_secs()), ours, ("that node", theirs), "");
    let events = lab.events()?;
    events.wait("the host was attached", is_event("node_up", LOCAL))?;
    events.wait("the member was up", is_event("node_up", MEMBER))?;
    Ok(())
}

fn nanoseconds_between(begin: Duration, end: Duration) -> f64 {
    ns_each(end.saturating_sub(begin), 1)
}

/// Prints which nodes go down, by the monitor that any Erlang program would use.
const PRINT_NODEDOWN: &str = r#"spawn(fun() -> net_kernel:monitor_nodes(true), Print = fun(Print) ->
    receive {nodedown, Node} -> io:format("down ~s~n", [Node]); _ -> ok end, Print(Print) end, Print(Print) end)."#;
/// Dials the node that the host attaches to.
const DIAL_LOCAL: &str = "net_kernel:connect_node('x@127.0.0.1').";
const COOKIE: &str = "benchmark";

/// Separate epmd, and the files of the nodes and the daemon.
struct Lab {
    scratch: PathBuf,
    plugins: PathBuf,
    program: PathBuf,
    config: PathBuf,
    socket: PathBuf,
    epmd_port: u16,
    _epmd: Process,
}

impl Lab {
    fn new(scratch: &Path) -> Result<Self, Box<dyn Error>> {
        let target = std::env::current_exe()?.parent().ok_or("this program is in no directory")?.to_owned();
        let plugins = scratch.join("plugins");
        fs::create_dir(&plugins)?;
        fs::set_permissions(&plugins, fs::Permissions::from_mode(0o755))?;
        let file = "libstrategy_epmd.so";
        let plugin = plugins.join(file);
        fs::copy(benches::plugin(file), &plugin)
            .map_err(|error| format!("{file}, which `make plugins` builds: {error}"))?;
        fs::set_permissions(&plugin, fs::Permissions::from_mode(0o755))?;
        let cookie = scratch.join("cookie");
        fs::write(&cookie, COOKIE)?;
        fs::set_permissions(&cookie, fs::Permissions::from_mode(0o400))?;
        let epmd_port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        let config = scratch.join("host.toml");
        fs::write(
            &config,
            format!(
                "[node]\nname = {LOCAL:?}\n[state]\nenabled = false\n[topologies.bench]\nstrategy = \"epmd\"\nconfig = {{ hosts = \
                 [{MEMBER:?}] }}\nconnect = {{ erlang = {{ cookie_file = {cookie:?}, epmd_port = {epmd_port} }} }}\n"
            ),
        )?;
        let epmd = Command::new("epmd")
            .args(["-port", &epmd_port.to_string(), "-address", "127.0.0.1"])
            .stdin(Stdio::null())
            .spawn()
            .map_err(|error| format!("epmd, of the package erlang-base: {error}"))?;
        Ok(Self {
            scratch: scratch.to_owned(),
            plugins,
            program: target.join("cluster-host-bare"),
            config,
            socket: scratch.join("api.sock"),
            epmd_port,
            _epmd: Process(epmd),
        })
    }

    /// Starts a node that evaluates an expression, and waits until it is registered. Returns the node and its
    /// output.
    fn beam(&self, name: &str, expression: &str) -> Result<(Process, Lines), Box<dyn Error>> {
        let mut child = Command::new("erl")
            .args(["-noshell", "-noinput", "-start_epmd", "false", "-setcookie", COOKIE, "-name", name])
            .args(["-eval", expression])
            .env("ERL_EPMD_PORT", self.epmd_port.to_string())
            .env("HOME", &self.scratch)
            .env("LC_ALL", "C.UTF-8")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(|error| format!("erl, of the package erlang-base: {error}"))?;
        let out = child.stdout.take().ok_or("no output of erl")?;
        let (beam, output) = (Process(child), Lines::of(BufReader::new(out)));
        self.wait_listed(name, true)?;
        Ok((beam, output))
    }

    /// Waits until epmd has forgotten a node: its name is taken until then.
    fn wait_forgotten(&self, name: &str) -> Result<(), Box<dyn Error>> {
        self.wait_listed(name, false)
    }

    fn wait_listed(&self, name: &str, listed: bool) -> Result<(), Box<dyn Error>> {
        let name = name.split('@').next().unwrap_or(name);
        wait(&format!("epmd to list {name}: {listed}"), || {
            let names = Command::new("epmd").args(["-port", &self.epmd_port.to_string(), "-names"]).output();
            let names = String::from_utf8(names?.stdout)?;
            Ok(names.lines().any(|line| line.starts_with(&format!("name {name} at"))) == listed)
        })
    }

    /// Starts the daemon, and waits for its API.
    fn host(&self) -> Result<Process, Box<dyn Error>> {
        let child = Command::new(&self.program)
            .args(["run", "--config"])
            .arg(&self.config)
            .arg("--plugins")
            .arg(&self.plugins)
            .args(["--listen", &format!("unix:{}", self.socket.display()), "--log-level", "error"])
            .stdin(Stdio::null())
            .spawn()?;
        let mut host = Process(child);
        wait("the host's API", || match host.0.try_wait()? {
            Some(status) => Err(format!("the host ended: {status}").into()),
            None => Ok(UnixStream::connect(&self.socket).is_ok()),
        })?;
        Ok(host)
    }

    /// Returns all events since the start of the daemon.
    fn events(&self) -> Result<Lines, Box<dyn Error>> {
        Lines::events(&self.socket)
    }
}

/// Whether a line of the stream is an event of that kind about a node.
fn is_event(kind: &str, node: &str) -> impl Fn(&str) -> bool {
    move |line| {
        let Some(event) = line.strip_prefix("data: ") else { return false };
        let event: Value = serde_json::from_str(event).unwrap_or_default();
        event.get("type").is_some_and(|it| it == kind) && event.get("node").is_some_and(|it| it == node)
    }
}

/// Waits until a condition holds.
fn wait(what: &str, mut holds: impl FnMut() -> Result<bool, Box<dyn Error>>) -> Result<(), Box<dyn Error>> {
    let deadline = wall() + WAIT_MAX;
    while !holds()? {
        if wall() > deadline {
            return Err(format!("waited for {what}").into());
        }
        pause(LOOK_INTERVAL);
    }
    Ok(())
}
