//! Real `kube-apiserver` with its own `etcd`, on loopback and in a temporary directory.
//!
//! There is no controller, so the scenarios create the EndpointSlices and the status of pods themselves.

pub(crate) mod command;

use std::{
    cell::RefCell,
    fs,
    io::{Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpStream},
    path::Path,
    process::Command,
    time::Duration,
};

use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;
use test_support::{Process, free_port};

use self::command::{Layout, Ports};
use crate::{certificates::Certificates, cluster::USERS};

/// Time limit for a response of etcd.
const ETCD_TIMEOUT: Duration = Duration::from_secs(30);

/// Running server.
pub(crate) struct Real {
    layout: Layout,
    // The order matters: the server ends before etcd, and the files are deleted last.
    api_server: RefCell<Process>,
    _etcd: Process,
    _directory: TempDir,
}

impl Real {
    /// Starts both processes. They are not ready yet.
    pub(crate) fn start() -> Self {
        let directory = TempDir::new().unwrap();
        let layout = Layout {
            directory: directory.path().to_owned(),
            certificates: Certificates::generate(directory.path()),
            tokens: directory.path().join("tokens.csv"),
            ports: Ports { etcd_client: free_port(), etcd_peer: free_port(), api_server: free_port() },
        };
        fs::write(&layout.tokens, command::tokens(&USERS)).unwrap();
        let etcd = start_program("etcd", &layout.etcd(), directory.path());
        let api_server = run(&layout);
        Self { layout, api_server: RefCell::new(api_server), _etcd: etcd, _directory: directory }
    }

    /// Sends a request to the JSON gateway of etcd.
    fn request_etcd(&self, path: &str, body: &Value) -> Value {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, self.layout.ports.etcd_client));
        post(address, path, body)
    }

    pub(crate) fn url(&self) -> String {
        format!("https://127.0.0.1:{}", self.layout.ports.api_server)
    }

    /// Returns the CA certificate.
    pub(crate) fn authority(&self) -> String {
        fs::read_to_string(&self.layout.certificates.authority).unwrap()
    }

    /// Kills the API server. Its data stays.
    pub(crate) fn kill(&self) {
        self.api_server.borrow().kill();
    }

    /// Starts the API server again, with the same port and data.
    pub(crate) fn start_again(&self) {
        self.kill();
        self.api_server.replace(run(&self.layout));
    }

    /// Pauses the API server: it accepts connections, but does not respond.
    pub(crate) fn pause(&self) {
        self.api_server.borrow().signal(Signal::STOP);
    }

    pub(crate) fn resume(&self) {
        self.api_server.borrow().signal(Signal::CONT);
    }

    /// Deletes the history, so that no watch can continue.
    pub(crate) fn compact(&self) {
        // The response for any key contains the current revision.
        let answer = self.request_etcd("/v3/kv/range", &json!({ "key": "AA==" }));
        let revision = answer.pointer("/header/revision").and_then(Value::as_str);
        let revision = revision.unwrap_or_else(|| panic!("etcd returned no revision: {answer}"));
        self.request_etcd("/v3/kv/compaction", &json!({ "revision": revision, "physical": true }));
    }
}

fn run(layout: &Layout) -> Process {
    start_program("kube-apiserver", &layout.api_server(), &layout.directory)
}

/// Starts a program in a directory. The suite `servers` of `make lab` puts it on the `PATH`.
pub(crate) fn start_program(program: &str, arguments: &[String], directory: &Path) -> Process {
    Process::start(Command::new(program).args(arguments).current_dir(directory))
}

/// Sends JSON over plain HTTP, and returns the JSON of the response.
pub(crate) fn post(address: SocketAddr, path: &str, body: &Value) -> Value {
    let mut stream = TcpStream::connect_timeout(&address, ETCD_TIMEOUT).unwrap();
    stream.set_read_timeout(Some(ETCD_TIMEOUT)).unwrap();
    let body = body.to_string();
    // With HTTP 1.0, the response ends with the connection and has no chunks.
    write!(
        stream,
        "POST {path} HTTP/1.0\r\nHost: {address}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
    .unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) =
        answer.split_once("\r\n\r\n").unwrap_or_else(|| panic!("no answer to {path}: {answer}"));
    let is_success = head.split(' ').nth(1).is_some_and(|status| status.starts_with('2'));
    assert!(is_success, "{path} was refused: {answer}");
    serde_json::from_str(body).unwrap()
}
