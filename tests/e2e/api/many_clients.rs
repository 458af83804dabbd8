//! Many clients at the same time.

use std::{fs, io::Write as _, net::TcpListener, os::unix::net::UnixStream};

use crate::harness::host::{BASIC, Host, Launch, Plugins, private_directory};

/// Soft and hard limit of open files.
const FILES: &str = "--nofile=100:300";
const CLIENTS: usize = 320;
const NODES: u8 = 60;

/// The API uses at most half of the files that the daemon may open, after the daemon has raised its soft
/// limit.
#[test]
fn a_flood_of_clients_leaves_files_for_connections_to_nodes() {
    let service = TcpListener::bind("0.0.0.0:0").unwrap();
    let scratch = private_directory();
    let file = scratch.path().join("nodes");
    fs::write(&file, "n1@127.0.0.1\n").unwrap();
    let config = format!(
        "[topologies.t]\nstrategy = \"file\"\nconfig = {{ path = {file:?} }}\nconnect = {{ tcp = {{ port = {}, hold = true }} }}\n",
        service.local_addr().unwrap().port()
    );
    let plugins = Plugins::with(&[BASIC]);
    let starter = ["prlimit", FILES, "--"].map(str::to_owned).to_vec();
    let host =
        Host::start(Launch { config, plugins: plugins.path().to_owned(), starter, ..Launch::default() });
    host.wait_up(&["n1@127.0.0.1"]);

    let clients = (0..CLIENTS).map(|_| {
        let mut client = UnixStream::connect(host.socket()).unwrap();
        // This fails if the daemon has closed the connection.
        client.write_all(b"GET /v1/events HTTP/1.1\r\nhost: localhost\r\n\r\n").unwrap_or_default();
        client
    });
    let clients: Vec<_> = clients.collect();
    let warnings = || host.log().matches("too many API connections").count();
    host.wait_for("the warning", || (warnings() > 0).then_some(()));
    let nodes: Vec<_> = (1..=NODES).map(|number| format!("n{number}@127.0.0.{number}")).collect();
    fs::write(&file, nodes.join("\n")).unwrap();
    host.wait_up(&nodes);

    drop(clients);
    assert_eq!(host.members()["members"].as_array().unwrap().len(), nodes.len());
    assert_eq!(warnings(), 1);
}
