//! An epmd process for a single test.

use std::{
    collections::BTreeSet,
    io::{Read as _, Write as _},
    net::TcpStream,
};

use test_support::{Process, free_port, tied, wait_until};

use crate::harness::tools::need;

/// A running epmd. It ends when this value is dropped or the thread of the test ends.
pub(crate) struct Epmd {
    port: u16,
    process: Process,
}

impl Epmd {
    /// Starts epmd on a free port.
    pub(crate) fn start() -> Self {
        let port = free_port();
        Self { port, process: spawn(port) }
    }

    pub(crate) fn port(&self) -> u16 {
        self.port
    }

    /// Kills epmd. All registrations are lost.
    pub(crate) fn kill(&self) {
        self.process.kill();
    }

    /// Starts epmd again on the same port.
    pub(crate) fn restart(&mut self) {
        self.process = spawn(self.port);
    }

    /// Returns the registered names, without their hosts.
    pub(crate) fn names(&self) -> BTreeSet<String> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        stream.write_all(&[0, 1, b'n']).unwrap();
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).unwrap();
        // After 4 bytes with epmd's port, there is a line `name N at port P` for each node.
        let text = String::from_utf8_lossy(&answer[4..]).into_owned();
        text.lines().filter_map(|line| line.split(' ').nth(1)).map(str::to_owned).collect()
    }

    #[track_caller]
    pub(crate) fn wait_names(&self, what: &str, is_met: impl Fn(&BTreeSet<String>) -> bool) {
        wait_until(what, || is_met(&self.names()));
    }
}

/// Starts an epmd and waits until it listens.
fn spawn(port: u16) -> Process {
    need("epmd", "erlang-base");
    let mut command = tied("epmd");
    command.args(["-address", "127.0.0.1", "-port", &port.to_string()]);
    command.env_remove("ERL_EPMD_ADDRESS").env_remove("ERL_EPMD_RELAXED_COMMAND_CHECK");
    let process = Process::start(&mut command);
    process.wait_for("epmd to listen", || TcpStream::connect(("127.0.0.1", port)).ok());
    process
}
