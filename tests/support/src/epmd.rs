//! An epmd process for a single test.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{Read as _, Write as _},
    net::TcpStream,
};

use crate::{Process, free_port, need, tied, wait_until};

/// Port of the nodes that [`Epmd::register`] makes up. No program listens there.
pub const REGISTERED_PORT: u16 = 4711;

/// A running epmd. It ends when this value is dropped or the thread of the test ends.
#[derive(Debug)]
pub struct Epmd {
    port: u16,
    process: Process,
}

impl Epmd {
    /// Starts epmd on a free port.
    pub fn start() -> Self {
        let port = free_port();
        Self { port, process: spawn(port) }
    }

    /// Returns the port on which it listens.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Kills epmd. All registrations are lost.
    pub fn kill(&self) {
        self.process.kill();
    }

    /// Starts epmd again on the same port.
    pub fn restart(&mut self) {
        self.process = spawn(self.port);
    }

    /// Registers a visible node. The registration lasts as long as the returned connection.
    pub fn register(&self, alive: &str) -> TcpStream {
        self.register_as(alive, b'M')
    }

    /// Registers a hidden node. The registration lasts as long as the returned connection.
    pub fn register_hidden(&self, alive: &str) -> TcpStream {
        self.register_as(alive, b'H')
    }

    /// Sends `ALIVE2_REQ`.
    fn register_as(&self, alive: &str, node_type: u8) -> TcpStream {
        let mut request = vec![120];
        request.extend(REGISTERED_PORT.to_be_bytes());
        request.push(node_type);
        // TCP, and the protocol versions from 6 down to 5.
        request.extend([0, 0, 6, 0, 5]);
        request.extend(u16::try_from(alive.len()).unwrap().to_be_bytes());
        request.extend(alive.as_bytes());
        // No extra data.
        request.extend([0, 0]);

        let mut stream = self.send(&request);
        let mut response = [0; 6];
        stream.read_exact(&mut response).unwrap();
        assert_eq!(response[1], 0, "epmd refused the name {alive}");
        stream
    }

    /// Returns the port of each registered node, by its name without the host.
    pub fn ports(&self) -> BTreeMap<String, u16> {
        let mut stream = self.send(b"n");
        // After 4 bytes with epmd's port, there is a line `name N at port P` for each node.
        stream.read_exact(&mut [0; 4]).unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();

        let nodes = text.lines().filter_map(|line| line.strip_prefix("name ")?.rsplit_once(" at port "));
        nodes.map(|(name, port)| (name.to_owned(), port.parse().unwrap())).collect()
    }

    /// Returns the registered names, without their hosts.
    pub fn names(&self) -> BTreeSet<String> {
        self.ports().into_keys().collect()
    }

    /// Waits until the registered names meet a condition.
    #[track_caller]
    pub fn wait_names(&self, what: &str, is_met: impl Fn(&BTreeSet<String>) -> bool) {
        wait_until(what, || is_met(&self.names()));
    }

    /// Sends a request on a new connection.
    fn send(&self, request: &[u8]) -> TcpStream {
        let length = u16::try_from(request.len()).unwrap().to_be_bytes();
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        stream.write_all(&[&length, request].concat()).unwrap();
        stream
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
