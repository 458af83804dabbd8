//! Measures the start time, the memory with 100 members, and the idle CPU time of a release build of
//! `cluster-host`.
//!
//! `make bench` builds `cluster-host` and the plugin `strategy-gossip` first. This program sends one
//! heartbeat in the format of libcluster for each member. No client connects to the daemon during the
//! measurement. Afterwards, one client checks the number of members.

use std::{
    error::Error,
    fs,
    net::UdpSocket,
    os::unix::{fs::PermissionsExt, net::UnixStream},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread,
    time::Duration,
};

use benches::{Memory, Process, WAIT_MAX, median, ns_each, pause, table, wall};

/// Number of members.
const MEMBERS: usize = 100;
/// Number of starts from which the median start time is taken.
const STARTS: usize = 11;
/// Idle time before the memory is read.
const SETTLE: Duration = Duration::from_secs(10);
/// Period in which the idle CPU time is measured.
const WATCH: Duration = Duration::from_secs(30);

fn main() -> Result<(), Box<dyn Error>> {
    let scratch = tempfile::tempdir()?;
    let setup = Setup::new(scratch.path())?;
    let mut starts = Vec::new();
    for _start in 0..STARTS {
        let (daemon, ready) = setup.start()?;
        starts.push(ns_each(ready, 1));
        drop(daemon);
    }
    table::header(&table::FIGURES);
    table::row(&["Start of the daemon, until its API accepts connections", &table::time(median(starts))]);

    let (daemon, _) = setup.start()?;
    setup.send_heartbeats()?;
    pause(SETTLE);
    let Memory { rss, unreclaimable, .. } = daemon.memory()?;
    table::row(&[&format!("Resident memory with {MEMBERS} members, by gossip"), &table::size(rss)]);
    table::row(&["Unreclaimable memory", &table::size(unreclaimable)]);
    let before = daemon.cpu()?;
    pause(WATCH);
    let share = (daemon.cpu()?.saturating_sub(before)).as_secs_f64() / WATCH.as_secs_f64() * 100.0;
    table::row(&[
        "Share of a core at rest",
        &table::goal(&format!("{share:.3} % (goal: under 0.05 %)"), share < 0.05),
    ]);
    setup.check_members()?;
    drop(daemon);
    with_state_directory(&setup)
}

/// Measures the memory with a state directory, before and after a restart that restores the members.
fn with_state_directory(setup: &Setup) -> Result<(), Box<dyn Error>> {
    let text = fs::read_to_string(&setup.config)?;
    fs::write(&setup.config, text.replace("enabled = false", "directory = \"state\""))?;
    let (daemon, _) = setup.start()?;
    setup.send_heartbeats()?;
    pause(SETTLE);
    table::row(&["Resident memory with a state directory", &table::size(daemon.memory()?.rss)]);
    drop(daemon);
    let (daemon, ready) = setup.start()?;
    pause(SETTLE);
    table::row(&[
        "Resident memory after a restart that restores the members",
        &table::size(daemon.memory()?.rss),
    ]);
    table::row(&["Time of that restart", &table::time(ns_each(ready, 1))]);
    setup.check_members()
}

/// Files and addresses of the daemon.
struct Setup {
    program: PathBuf,
    plugins: PathBuf,
    config: PathBuf,
    socket: PathBuf,
    port: u16,
}

impl Setup {
    fn new(scratch: &Path) -> Result<Self, Box<dyn Error>> {
        let target = std::env::current_exe()?.parent().ok_or("this program is in no directory")?.to_owned();
        let plugins = scratch.join("plugins");
        fs::create_dir(&plugins)?;
        fs::set_permissions(&plugins, fs::Permissions::from_mode(0o755))?;
        let plugin = plugins.join("libstrategy_gossip.so");
        fs::copy(benches::plugin("libstrategy_gossip.so"), &plugin)?;
        fs::set_permissions(&plugin, fs::Permissions::from_mode(0o755))?;
        let port = UdpSocket::bind("127.0.0.1:0")?.local_addr()?.port();
        let config = scratch.join("host.toml");
        fs::write(
            &config,
            format!(
                "[node]\nname = \"host@127.0.0.1\"\n[state]\nenabled = false\n[topologies.bench]\nstrategy = \"gossip\"\nconnect = \"none\"\n\
                 config = {{ port = {port}, multicast_if = \"127.0.0.1\", heartbeat_timeout = \"5m\" }}\n"
            ),
        )?;
        let program = target.join("cluster-host-bare");
        Ok(Self { program, plugins, config, socket: scratch.join("api.sock"), port })
    }

    /// Starts the daemon. Returns it with the time until its API accepts connections.
    fn start(&self) -> Result<(Process, Duration), Box<dyn Error>> {
        let listen = format!("unix:{}", self.socket.display());
        let begin = wall();
        let child = Command::new(&self.program)
            .args(["run", "--config"])
            .arg(&self.config)
            .arg("--plugins")
            .arg(&self.plugins)
            .args(["--listen", &listen, "--log-level", "error"])
            .stdin(Stdio::null())
            .spawn()?;
        let daemon = Process(child);
        while UnixStream::connect(&self.socket).is_err() {
            if wall().saturating_sub(begin) > WAIT_MAX {
                return Err("the daemon does not respond".into());
            }
            thread::yield_now();
        }
        Ok((daemon, wall().saturating_sub(begin)))
    }

    /// Sends a heartbeat of each member, in the format of libcluster on OTP 26. First waits until the
    /// strategy has its socket, because the API is available earlier.
    fn send_heartbeats(&self) -> Result<(), Box<dyn Error>> {
        let begin = wall();
        let bound = format!(":{:04X} 00000000:0000 ", self.port);
        while !fs::read_to_string("/proc/net/udp")?.contains(&bound) {
            if wall().saturating_sub(begin) > WAIT_MAX {
                return Err("the strategy gossip does not open its port".into());
            }
            pause(Duration::from_millis(1));
        }
        let socket = UdpSocket::bind("127.0.0.1:0")?;
        for number in 0..MEMBERS {
            let name = format!("app{number}@10.0.{}.{}", number / 250, number % 250);
            let mut datagram = b"heartbeat::\x83\x74\x00\x00\x00\x01\x77\x04node\x77".to_vec();
            datagram.push(u8::try_from(name.len())?);
            datagram.extend_from_slice(name.as_bytes());
            socket.send_to(&datagram, ("127.0.0.1", self.port))?;
        }
        Ok(())
    }

    /// Fails unless the daemon has all members, and the local node.
    fn check_members(&self) -> Result<(), Box<dyn Error>> {
        let api = format!("unix:{}", self.socket.display());
        let output = Command::new(&self.program).args(["members", "--json", "--api", &api]).output()?;
        let members: serde_json::Value = serde_json::from_slice(&output.stdout)?;
        let count = members.get("members").and_then(serde_json::Value::as_array).map_or(0, Vec::len);
        if count == MEMBERS + 1 {
            Ok(())
        } else {
            Err(format!("the daemon has {count} of {} members", MEMBERS + 1).into())
        }
    }
}
