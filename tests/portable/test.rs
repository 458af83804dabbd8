//! Real processes on loopback, on whichever platform runs the test. `make lab SUITE=platforms` has the cluster of
//! several.
#![cfg(test)]

use std::{
    io::{BufRead as _, BufReader},
    process::{Child, Command, Stdio},
    sync::mpsc::{self, Receiver},
    thread,
    time::Duration,
};

/// Only a broken test waits this long.
const DEADLINE: Duration = Duration::from_secs(60);

/// A running `portable-node`. It exits once this value is dropped, because that closes its standard input.
struct Node {
    process: Child,
    lines: Receiver<String>,
}

impl Node {
    fn start(name: &str, seed: &str) -> Self {
        let mut process = Command::new(env!("CARGO_BIN_EXE_portable-node"))
            .args([name, &serde_json::json!({ "seeds": [seed] }).to_string(), "127.0.0.1"])
            .env("CLUSTER_SECRET", "a secret for the tests")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();

        let output = BufReader::new(process.stdout.take().unwrap());
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Self { process, lines }
    }

    /// Waits for the next line that begins with `prefix`, and returns the rest of it.
    fn wait_line(&self, prefix: &str) -> String {
        loop {
            let line = self.lines.recv_timeout(DEADLINE).unwrap_or_else(|_| panic!("no line {prefix:?}"));
            println!("{line}");
            if let Some(rest) = line.strip_prefix(prefix) {
                return rest.to_owned();
            }
        }
    }
}

#[test]
fn a_node_sees_one_peer_leave_and_another_die() {
    // The first node has nobody to join, and nothing listens on this port.
    let first = Node::start("a", "127.0.0.1:1");
    let seed = first.wait_line("listening on ");
    let mut leaving = Node::start("b", &seed);
    first.wait_line("b@127.0.0.1 up");
    let mut dying = Node::start("c", &seed);
    first.wait_line("c@127.0.0.1 up");

    dying.process.kill().unwrap();
    first.wait_line("c@127.0.0.1 down");

    drop(leaving.process.stdin.take());
    first.wait_line("b@127.0.0.1 removed");
    assert!(leaving.process.wait().unwrap().success());
}
