//! A third party's plugin can do everything that ours can.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpListener,
    os::unix::net::UnixListener,
    path::Path,
    thread,
};

use rustix::process::Signal;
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

/// Answers HTTP requests on a Unix socket with one node.
fn serve(socket: &Path, node: &'static str) {
    let listener = UnixListener::bind(socket).unwrap();
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let _request = client.read(&mut [0; 4096]);
            let _sent = write!(
                client,
                "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{node}",
                node.len()
            );
        }
    });
}

/// Landlock restricts Unix sockets since its ABI 9, in Linux 7.1.
#[test]
fn a_plugin_process_reaches_the_socket_that_its_config_names_but_not_the_daemons() {
    let plugins = Plugins::with(&[BASIC]);
    let directory = private_directory();
    let socket = directory.path().join("api.sock");
    let topology = |name: &str, socket: &Path| {
        format!(
            "[topologies.{name}]\nstrategy = 'http'\nconnect = 'none'\nopts.isolation = 'process'\n\
             config = {{ url = 'http://local/v1/members', unix_socket = {socket:?}, interval = '200ms' }}\n"
        )
    };
    serve(&socket, "a@h");
    let config = topology("named", &socket);
    let host = Host::start(Launch {
        config: config.clone(),
        plugins: plugins.path().to_owned(),
        ..Launch::default()
    });
    host.wait_up(&["a@h"]);

    // The server restarts.
    fs::remove_file(&socket).unwrap();
    serve(&socket, "b@h");
    host.wait("the new server's node", |view| view.state("b@h") == Some("up"));

    let link = directory.path().join("link.sock");
    std::os::unix::fs::symlink(host.socket(), &link).unwrap();
    write_file(&host.config_file(), &(config + &topology("own", &link)));
    host.signal(Signal::HUP);
    host.wait_for("the new topology", || host.log().contains("topology=own").then_some(()));
    host.wait_health("own", "degraded", &[if restricts_sockets() { "sandbox" } else { "expected a list" }]);
}

fn restricts_sockets() -> bool {
    use landlock::{AccessFs, CompatLevel, Compatible as _, Ruleset, RulesetAttr as _};
    Ruleset::default()
        .set_compatibility(CompatLevel::HardRequirement)
        .handle_access(AccessFs::ResolveUnix)
        .is_ok()
}
