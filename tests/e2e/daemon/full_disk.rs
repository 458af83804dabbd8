//! A daemon whose disk has room for its changes, but not for a second copy of its members.

use std::{fs, ops::Range};

use serde_json::json;
use test_support::write_file;

use crate::harness::{
    host::{BASIC, Host, Launch, Plugins},
    lab,
};

const DISK: &str = "/run/disk";
const FILLER: &str = "/run/disk/filler";
const NODES: &str = "/run/nodes";
/// A fraction of what the members need.
const ROOM_BYTES: u64 = 32 << 10;

struct Daemon {
    host: Host,
    _plugins: Plugins,
}

impl Daemon {
    /// Starts a daemon with these members, and fills its disk.
    fn start(members: Range<usize>) -> Self {
        fs::create_dir(DISK).unwrap();
        lab::tool("mount", &["-t", "tmpfs", "-o", "size=4m,mode=700", "tmpfs", DISK], "");
        let plugins = Plugins::with(&[BASIC]);
        let config = format!(
            "state.directory = '{DISK}'\n[topologies.t]\nstrategy = 'file'\nconfig.path = '{NODES}'\nconnect = 'none'"
        );
        let host = Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() });

        let mut daemon = Self { host, _plugins: plugins };
        daemon.list(members);
        daemon.host.terminate();
        daemon.host.restart_with_state();
        daemon.host.wait_health("t", "running", &[]);
        fs::write(FILLER, vec![0; 4 << 20]).unwrap_err();
        daemon
    }

    fn list(&self, members: Range<usize>) {
        write_file(NODES.as_ref(), &json!(names(members.clone())).to_string());
        self.host.wait_up(&names(members));
    }

    fn make_room(&self) {
        let filler = fs::File::options().write(true).open(FILLER).unwrap();
        filler.set_len(filler.metadata().unwrap().len() - ROOM_BYTES).unwrap();
    }

    /// Restarts the daemon without its source, so that it only has the saved members.
    fn check_saved(&mut self, members: Range<usize>) {
        self.host.terminate();
        fs::remove_file(NODES).unwrap();
        self.host.restart_with_state();
        self.host.wait_health("t", "degraded", &[]);
        assert_eq!(Vec::from_iter(self.host.view().up()), names(members));
        assert!(!self.host.log().contains("damaged"), "{}", self.host.log());
    }
}

fn names(numbers: Range<usize>) -> Vec<String> {
    numbers.map(|number| format!("n{number:03}@h")).collect()
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn smoke_network_the_journal_continues_once_the_events_of_a_failed_write_fit() {
    lab::run(1, |_| {
        let mut daemon = Daemon::start(0..300);
        let epoch = daemon.host.members()["epoch"].take();
        daemon.list(0..320);
        daemon.host.wait_line("cannot write the state directory");

        daemon.make_room();
        daemon.check_saved(0..320);
        assert_eq!(daemon.host.members()["epoch"], epoch);
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft, and waits for 10 s"]
fn long_changes_after_a_crash_are_saved_without_room_for_a_new_journal() {
    lab::run(1, |_| {
        let mut daemon = Daemon::start(0..300);
        daemon.make_room();
        daemon.host.kill();

        // The removal isn't due before the new node is saved, so it follows the first patch as an event.
        daemon.host.restart_with_state();
        daemon.list(1..301);
        daemon.check_saved(1..301);
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft, and waits for 10 s"]
fn long_a_removal_is_saved_although_the_events_before_it_do_not_fit() {
    lab::run(1, |_| {
        let mut daemon = Daemon::start(0..300);
        daemon.list(100..300);
        daemon.make_room();
        daemon.check_saved(100..300);
    });
}
