//! `members --watch`, on a terminal and in a pipe.

use std::{
    io::Write as _,
    process::{ChildStdin, Command},
};

use test_support::{Process, tied, wait_until};

use crate::harness::{
    host::{Host, cluster_host},
    lan::Lan,
};

const ALICE: &str = "alice@127.0.0.1";
const BOB: &str = "bob@127.0.0.1";
const CAROL: &str = "carol@127.0.0.1";
const SHORT_TIMEOUT: &str = "heartbeat_interval = \"200ms\"\nheartbeat_timeout = \"5s\"";

/// A running `members --watch`.
struct Watching {
    process: Process,
    stdin: ChildStdin,
}

impl Watching {
    /// Starts the command on a terminal of this size, which `script` provides.
    fn on_terminal(host: &Host, rows: u16, columns: u16) -> Self {
        let program = env!("CARGO_BIN_EXE_cluster-host");
        let line =
            format!("stty rows {rows} cols {columns}; exec '{program}' members --watch --api {}", host.api());
        let mut command = tied("script");
        command
            .args(["--quiet", "--return", "--flush", "--command", &line, "/dev/null"])
            .env("TERM", "xterm");
        Self::start(command)
    }

    fn in_pipe(host: &Host, more: &[&str]) -> Self {
        let mut command = tied(env!("CARGO_BIN_EXE_cluster-host"));
        command.args(["members", "--watch", "--api", &host.api()]).args(more);
        Self::start(command)
    }

    fn start(mut command: Command) -> Self {
        let process = Process::start(command.env_remove("NO_COLOR").env("SHELL", "/bin/sh"));
        let stdin = process.stdin();
        Self { process, stdin }
    }

    fn output(&self) -> String {
        self.process.log()
    }

    /// Returns the last complete screen.
    fn screen(&self) -> Option<String> {
        let output = self.output();
        let (frames, _) = output.rsplit_once("\x1b[J\x1b[?2026l")?;
        let (_, screen) = frames.rsplit_once("\x1b[?2026h\x1b[H")?;
        Some(screen.to_owned())
    }

    #[track_caller]
    fn wait(&self, what: &str, mut is_met: impl FnMut(&str) -> bool) {
        wait_until(what, || is_met(&self.output()));
    }

    #[track_caller]
    fn wait_screen(&self, what: &str, mut is_met: impl FnMut(&str) -> bool) {
        self.wait(what, |_| self.screen().is_some_and(|screen| is_met(&screen)));
    }
}

/// The table fits on the terminal, and shows changes and that the daemon does not respond. Ctrl-C restores
/// the terminal.
#[test]
fn watch_updates_a_table_on_a_terminal() {
    let lan = Lan::new();
    let mut alice = lan.start(ALICE, SHORT_TIMEOUT);
    alice.wait_up(&[ALICE]);
    let mut watching = Watching::on_terminal(&alice, 6, 60);
    watching.wait_screen("alice", |screen| {
        screen.contains("1 member") && screen.contains("lan \x1b[38;5;2mrunning") && screen.contains(ALICE)
    });
    let bob = lan.start(BOB, SHORT_TIMEOUT);
    watching.wait_screen("bob", |screen| screen.contains("2 members") && screen.contains(BOB));
    let _carol = lan.start(CAROL, SHORT_TIMEOUT);
    let _others = ["dave@127.0.0.1", "eve@127.0.0.1"].map(|node| lan.start(node, SHORT_TIMEOUT));
    watching.wait_screen("a table that is cut off", |screen| {
        screen.contains("5 members") && screen.contains("… and 3 more") && screen.lines().count() == 6
    });
    bob.kill();
    watching.wait_screen("bob to be down", |screen| screen.contains("1 \x1b[38;5;1mdown"));
    alice.kill();
    watching.wait_screen("the message that the daemon does not respond", |screen| {
        screen.contains("this is the state of")
    });
    assert!(watching.screen().unwrap().contains("5 members"), "the last state stays");
    // Without a state directory, the daemon does not know bob after its restart.
    alice.restart();
    watching.wait_screen("the restarted daemon", |screen| {
        !screen.contains("the state of") && screen.contains("4 members")
    });
    watching.stdin.write_all(b"\x03").unwrap();
    let status = watching.process.wait();
    assert!(status.success(), "{status}\n{}", watching.output());
    watching.wait("the restored terminal", |output| output.contains("\x1b[?7h\x1b[?25h\x1b[?1049l"));
}

/// In a pipe, the output is the table and then a line for each event, without colours. With `--json`, each
/// line is an object. If the daemon does not respond, the command prints a warning and reconnects.
#[test]
fn watch_prints_events_in_a_pipe() {
    let lan = Lan::new();
    let mut alice = lan.start(ALICE, SHORT_TIMEOUT);
    alice.wait_up(&[ALICE]);
    let (plain, json) = (Watching::in_pipe(&alice, &[]), Watching::in_pipe(&alice, &["--json"]));
    plain.wait("the table", |output| output.contains("NAME") && output.contains(ALICE));
    let _bob = lan.start(BOB, SHORT_TIMEOUT);
    plain.wait("bob", |output| output.contains("node_up") && output.contains(BOB));
    alice.kill();
    plain.wait("the message that the daemon does not respond", |output| output.contains("trying again"));
    alice.restart();
    plain.wait("the restarted daemon", |output| output.contains("resync"));
    assert!(!plain.output().contains('\x1b'), "{}", plain.output());
    json.wait("the restarted daemon", |output| output.matches("\"type\":\"resync\"").count() == 2);
    let output = json.output();
    for line in output.lines().filter(|line| !line.starts_with("cluster-host: ")) {
        let event: serde_json::Value = serde_json::from_str(line).unwrap();
        assert!(event["cursor"].is_string(), "{line}");
    }
}

#[test]
fn watch_fails_without_a_daemon() {
    let output = cluster_host(&["members", "--watch", "--api", "unix:/nonexistent/api.sock"]);
    assert_eq!(output.status.code(), Some(3));
    assert!(String::from_utf8_lossy(&output.stderr).contains("the socket does not exist"));
}
