//! Connectors in their own processes.

use std::{fs, net::TcpListener};

use super::{SELF, STEADY, check_steady, start};
use crate::harness::host::{Host, private_directory};

const APP: &str = "app@127.0.0.1";

#[test]
fn a_lost_connection_is_made_again() {
    let service = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = service.local_addr().unwrap().port();
    let host = start(&format!(
        "[topologies.t]\nstrategy = \"fixed\"\nconfig = {{ nodes = [\"{APP}\"] }}\n\
         connect = {{ tcp = {{ port = {port}, hold = true, isolation = \"process\" }} }}\n"
    ));
    let (connection, _) = service.accept().unwrap();
    host.wait_up(&[APP, SELF, STEADY[0], STEADY[1]]);
    drop(connection);
    host.wait("the end of the connection", |view| view.events_of("node_down", APP).count() == 1);
    let (_connection, _) = service.accept().unwrap();
    host.wait("a new connection", |view| view.events_of("node_up", APP).count() == 2);
    check_steady(&host);
}

/// Starts a daemon, aborts its connector once, and waits for the restart.
fn with_restarted(connector: &str) -> Host {
    let scratch = private_directory();
    let file = scratch.path().join("connections");
    fs::write(&file, APP).unwrap();
    let host = start(&format!(
        "[topologies.t]\nstrategy = \"fixed\"\nconfig = {{ nodes = [\"{APP}\"] }}\n\
         connect = {{ {connector} = {{ file = \"{}\" }} }}\n",
        file.display()
    ));
    host.wait("the connection", |view| view.state(APP) == Some("up"));
    fs::write(&file, "die").unwrap();
    host.wait("the end of the connector", |view| {
        let mut reasons = view.events.iter().filter_map(|event| event["reason"].as_str());
        reasons.any(|reason| reason.contains("SIGABRT"))
    });
    fs::write(&file, APP).unwrap();
    host.wait_topology("t", "the restarted connector", |topology| topology["health"] == "running");
    host
}

#[test]
fn connections_of_an_ended_process_are_made_again() {
    let host = with_restarted("dying-own");
    host.wait("a new connection", |view| {
        view.events_of("node_down", APP).count() == 1 && view.events_of("node_up", APP).count() == 2
    });
    check_steady(&host);
}

#[test]
fn persistent_connections_stay_up() {
    let host = with_restarted("dying-persistent");
    host.wait("the connection", |view| view.state(APP) == Some("up"));
    assert_eq!(host.view().events_of("node_down", APP).count(), 0);
    check_steady(&host);
}
