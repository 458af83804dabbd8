//! Loads the connector `tcp` from a shared library.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "helpers of tests may panic")]

use std::{
    fs,
    net::TcpListener,
    os::unix::fs::PermissionsExt as _,
    sync::{
        Arc, Mutex,
        mpsc::{self, Receiver, Sender},
    },
    time::Duration,
};

use cluster_loader::{PluginRegistry, connectors, load};
use cluster_sdk::{
    ExportKind, Node, Operation, Report, ReportError, StopReason,
    host::{
        ConnectionChange, Exit, ExitKind, HostCallbacks, InstanceArgs, InstanceStatus, LogRecord,
        OperationOutcome,
    },
};
use serde_json::json;

const WAIT_MAX: Duration = Duration::from_secs(20);

#[derive(Debug, PartialEq, Eq)]
enum Event {
    Completed(u64, OperationOutcome),
    Connection(ConnectionChange),
    Exited(Exit),
}

struct Host(Mutex<Sender<Event>>);

impl Host {
    fn start() -> (Arc<Self>, Receiver<Event>) {
        let (sender, receiver) = mpsc::channel();
        (Arc::new(Self(Mutex::new(sender))), receiver)
    }

    fn send(&self, event: Event) {
        self.0.lock().unwrap().send(event).unwrap_or_default();
    }
}

impl HostCallbacks for Host {
    fn log(&self, _record: &LogRecord<'_>) {}
    fn report(&self, _report: Report) -> Result<(), ReportError> {
        Ok(())
    }
    fn status(&self, _status: InstanceStatus) {}
    fn completed(&self, op: u64, outcome: OperationOutcome) {
        self.send(Event::Completed(op, outcome));
    }
    fn connection(&self, change: ConnectionChange) {
        self.send(Event::Connection(change));
    }
    fn exited(&self, exit: Exit) {
        self.send(Event::Exited(exit));
    }
}

#[test]
fn a_connector_works_from_a_shared_library() {
    let built = std::env::current_exe().unwrap().with_file_name("libplugin_tcp_connector.so");
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("libplugin_tcp_connector.so");
    fs::copy(built, &file).unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o755)).unwrap();
    let registry = PluginRegistry::scan(directory.path()).with_builtin(connectors::plugin()).unwrap();
    let source = registry.find(ExportKind::Connector, "tcp-from-file").unwrap();
    assert_eq!(source.path(), Some(file.as_path()));
    let plugin = load(source).unwrap();

    let service = TcpListener::bind("127.0.0.1:0").unwrap();
    let start = InstanceArgs::new(
        ExportKind::Connector,
        "tcp-from-file",
        json!({ "port": service.local_addr().unwrap().port(), "dead_after": "2s", "hold": true }),
        "test",
    );
    let errors = plugin.validate(start.kind, &start.name, &json!({ "prot": 1 }), &start.local).unwrap();
    assert!(errors[0].to_string().contains("did you mean `port`?"), "{errors:?}");
    let (host, events) = Host::start();
    let running = plugin.start(&start, host).unwrap();
    let node = Node::try_new("app@127.0.0.1").unwrap();
    running.submit(1, &Operation::Connect(node.clone()), WAIT_MAX).unwrap();
    assert_eq!(events.recv_timeout(WAIT_MAX).unwrap(), Event::Completed(1, OperationOutcome::Done));
    drop(service.accept().unwrap());
    let Event::Connection(change) = events.recv_timeout(WAIT_MAX).unwrap() else {
        unreachable!("a change of the connection")
    };
    assert_eq!((change.up, &change.node), (false, node.name()));
    running.stop(StopReason::Leave, WAIT_MAX);
    let exit = Exit { kind: ExitKind::Stopped, reason: None };
    assert_eq!(events.recv_timeout(WAIT_MAX).unwrap(), Event::Exited(exit));
}
