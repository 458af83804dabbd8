//! A third party's plugin can do everything that ours can.

use std::net::TcpListener;

use test_support::write_file;

use crate::harness::host::{BASIC, Host, Launch, Plugins, TCP_CONNECTOR, private_directory};

#[test]
fn a_connector_receives_attributes_and_follows_their_changes() {
    let plugins = Plugins::with(&[BASIC, TCP_CONNECTOR]);
    let directory = private_directory();
    let list = directory.path().join("nodes.json");
    write_file(&list, "[]");
    let config = format!(
        "[topologies.t]\nstrategy = 'file'\nconfig.path = {list:?}\nconnect.tcp-from-file = {{ port = 1, hold = true }}"
    );
    let host = Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() });

    let announce_new_endpoint = || {
        let service = TcpListener::bind("127.0.0.1:0").unwrap();
        service.set_nonblocking(true).unwrap();
        let endpoint = service.local_addr().unwrap();
        let nodes = serde_json::json!([{ "name": "b@127.0.0.1", "attributes": { "endpoint": endpoint } }]);
        write_file(&list, &nodes.to_string());

        let connection = host.wait_for("a connection", || service.accept().ok());
        host.wait_up(&["b@127.0.0.1"]);
        (service, connection)
    };

    // The first connection stays open on this side, so only the new attribute can cause the second.
    let _first = announce_new_endpoint();
    let _second = announce_new_endpoint();
}
