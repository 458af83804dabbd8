//! Messages of the daemon to a service manager such as systemd, through `NOTIFY_SOCKET`.

use std::{fs, os::unix::net::UnixDatagram, time::Duration};

use rustix::process::Signal;
use tempfile::TempDir;
use test_support::{DEADLINE, free_port};

use crate::harness::host::{GOSSIP, Host, Launch, Plugins, private_directory};

/// Watchdog time-out in these tests.
const WATCHDOG: Duration = Duration::from_millis(200);

/// A service manager that receives the messages.
struct Manager {
    directory: TempDir,
    socket: UnixDatagram,
}

impl Manager {
    fn new() -> Self {
        let directory = private_directory();
        let socket = UnixDatagram::bind(directory.path().join("notify")).unwrap();
        Self { directory, socket }
    }

    /// Starts a daemon with the environment variables of a service manager with a watchdog.
    fn start(&self, plugins: &Plugins, config: &str) -> Host {
        let socket = self.directory.path().join("notify").to_str().unwrap().to_owned();
        let env = vec![
            ("NOTIFY_SOCKET".to_owned(), socket),
            ("WATCHDOG_USEC".to_owned(), WATCHDOG.as_micros().to_string()),
        ];
        let plugins = plugins.path().to_owned();
        Host::start(Launch { config: config.to_owned(), plugins, env, ..Launch::default() })
    }

    /// Waits for the next message that starts with `beginning`, and ignores others.
    #[track_caller]
    fn wait(&self, beginning: &str) -> String {
        self.socket.set_read_timeout(Some(DEADLINE)).unwrap();
        let mut bytes = [0; 4096];
        loop {
            let length =
                self.socket.recv(&mut bytes).unwrap_or_else(|error| panic!("no {beginning}: {error}"));
            let message = String::from_utf8(bytes[..length].to_vec()).unwrap();
            if message.starts_with(beginning) {
                return message;
            }
        }
    }
}

fn config(topology: &str, port: u16) -> String {
    format!(
        "reload = {{ watch = false }}\n[node]\nname = \"a@127.0.0.1\"\n[topologies.{topology}]\nstrategy = \"gossip\"\n\
         config = {{ multicast_if = \"127.0.0.1\", port = {port} }}\nconnect = \"none\"\n"
    )
}

/// The daemon reports that its API responds, the start and result of each reload, watchdog messages, and its
/// stop.
#[test]
fn notifies_the_service_manager_of_start_reload_and_stop() {
    let (manager, plugins) = (Manager::new(), Plugins::with(&[GOSSIP]));
    let port = free_port();
    let host = manager.start(&plugins, &config("office", port));
    let ready = manager.wait("READY=1\nSTATUS=");
    assert!(host.cli("members").status.success(), "the API does not respond after READY\n{}", host.log());
    assert!(ready.contains(" members up"), "{ready}");
    manager.wait("STATUS=1 of 1 members up");

    fs::write(host.config_file(), config("other", port)).unwrap();
    host.signal(Signal::HUP);
    let reloading = manager.wait("RELOADING=1\nMONOTONIC_USEC=");
    let (_, micros) = reloading.rsplit_once('=').unwrap();
    assert!(micros.parse::<u64>().unwrap() > 0, "{reloading}");
    let reloaded = manager.wait("READY=1\n");
    assert!(!reloaded.contains("refused"), "{reloaded}");
    assert_eq!(host.topology("other")["name"], "other", "READY must be sent after the reload");

    fs::write(host.config_file(), "nonsense = 1\n").unwrap();
    host.signal(Signal::HUP);
    manager.wait("RELOADING=1\n");
    let refused = manager.wait("READY=1\n");
    assert!(refused.contains("STATUS=reload refused, configuration unchanged: "), "{refused}");

    for _ in 0..3 {
        manager.wait("WATCHDOG=1");
    }
    host.signal(Signal::TERM);
    manager.wait("STOPPING=1\n");
    assert!(host.wait_end().success());
}
