use std::{
    io::{BufRead as _, BufReader, Write as _},
    net::TcpListener,
    thread,
};

use cluster_sdk::{serde_json::json, testing::TestHost};

use super::*;

/// Starts a server that has a valid and an invalid entry, and accepts all others.
fn redis() -> String {
    let entry = serde_json::to_string(&Node::try_new("b@h").unwrap()).unwrap();
    let strings = ["nodes:test:a@h", "no JSON", "nodes:test:b@h", &entry];
    let strings = strings.map(|string| format!("${}\r\n{string}\r\n", string.len()));
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        let mut stream = listener.accept().unwrap().0;
        for line in BufReader::new(stream.try_clone().unwrap()).lines() {
            let reply = match line.unwrap().as_str() {
                LIST => format!("*4\r\n{}", strings.concat()),
                ANNOUNCE => "*0\r\n".to_owned(),
                _ => continue,
            };
            stream.write_all(reply.as_bytes()).unwrap();
        }
    });
    address
}

#[test]
fn finds_the_valid_nodes_in_the_store() {
    let host = TestHost::registry::<Redis>(json!({ "server": redis() })).unwrap();
    assert_eq!(host.next_view().unwrap().names(), ["b@h"]);
}

#[test]
fn reports_a_server_that_cannot_be_reached() {
    let host = TestHost::registry::<Redis>(json!({ "server": "127.0.0.1:1" })).unwrap();
    let status = host.wait_for_status(|status| status.reason.is_some()).unwrap();
    let reason = status.reason.unwrap();
    assert!(reason.message().starts_with("connecting to Redis at 127.0.0.1:1"), "{reason}");
}

#[test]
fn a_server_that_wants_a_password_denies_access() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let server = listener.local_addr().unwrap().to_string();
    let host = TestHost::registry::<Redis>(json!({ "server": server })).unwrap();
    let mut stream = listener.accept().unwrap().0;
    stream.write_all(b"-NOAUTH Authentication required.\r\n").unwrap();

    let status = host.wait_for_status(|status| status.reason.is_some()).unwrap();
    assert_eq!(status.health, cluster_sdk::Health::Denied);
}
