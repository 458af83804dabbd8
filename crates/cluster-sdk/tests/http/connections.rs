//! Kept connections, and interrupted ones.

use std::{
    io::{Read as _, Write as _},
    os::unix::net::UnixListener,
    thread,
    time::Duration,
};

use cluster_sdk::{http::HttpErrorKind, serde_json::json};
use test_support::server::{Reply, Server};

use super::{answer, check, client};

const OK: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}";

#[tokio::test]
async fn connection_is_reused() {
    let [one, other] = [(); 2].map(|()| Server::http(|_| Reply::ok("{}")));
    let http = client(json!({}));
    for _ in 0..3 {
        http.get(one.url("/")).send().await.unwrap();
    }
    http.get(other.url("/")).send().await.unwrap();
    assert!(one.requests().iter().all(|request| request.connection == 1));
    assert_eq!(other.requests()[0].connection, 1);
}

#[tokio::test]
async fn connects_to_a_unix_socket() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("api.sock");
    let http = client(json!({ "unix_socket": path, "retries": 0 }));
    let error = http.get("http://localhost/v1").send().await.unwrap_err();
    let help = "check that the server runs, and the path and the permissions of unix_socket";
    check(&error, "api.sock: cannot connect: No such file", help);
    let listener = UnixListener::bind(path).unwrap();
    thread::spawn(move || answer(&mut listener.accept()?.0, OK));
    assert_eq!(http.get("http://localhost/v1").send().await.unwrap().text().unwrap(), "{}");
}

/// The server may announce that it closes the connection, or not.
#[tokio::test]
async fn server_may_close_the_connection_after_each_response() {
    for closing in [
        OK,
        b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 2\r\n\r\n{}",
        b"HTTP/1.0 200 OK\r\n\r\n{}",
    ] {
        let server = Server::raw(move |mut stream| answer(&mut stream, closing));
        let http = client(json!({ "retries": 0 }));
        for _ in 0..20 {
            http.get(server.url("/")).send().await.unwrap();
            http.post(server.url("/")).send().await.unwrap();
        }
    }
}

#[tokio::test]
async fn incomplete_responses_are_temporary_errors() {
    let closed = format!("127.0.0.1:{}", test_support::free_port());
    let silent = Server::raw(|mut stream| stream.read_to_end(&mut Vec::new()).map(|_| ()));
    let slow = Server::raw(|mut stream| {
        answer(&mut stream, b"HTTP/1.1 200 OK\r\ncontent-length: 1000000\r\n\r\n")?;
        stream.set_read_timeout(Some(Duration::from_millis(20)))?;
        // Ends when the client closes the connection.
        while stream.read(&mut [0]).is_err() {
            stream.write_all(b"x")?;
        }
        Ok(())
    });
    let half =
        Server::raw(|mut stream| answer(&mut stream, b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n{"));
    let garbage = Server::raw(|mut stream| answer(&mut stream, b"SSH-2.0-OpenSSH_9.2\r\n"));
    let nothing = Server::raw(|mut stream| answer(&mut stream, b""));
    let http = client(json!({ "retries": 0, "timeout": "300ms" }));
    for (url, message, help) in [
        (
            format!("http://{closed}/"),
            "cannot connect: Connection refused",
            "check that the server runs, the port, firewalls, and any proxy",
        ),
        (silent.url("/"), "no complete response within 300 ms", "check the server, or raise timeout"),
        (slow.url("/"), "no complete response within 300 ms", "check the server, or raise timeout"),
        (half.url("/"), "the response is incomplete or not HTTP: ", ""),
        (garbage.url("/"), "the response is incomplete or not HTTP: invalid HTTP version parsed", ""),
        (nothing.url("/"), "the response is incomplete or not HTTP: connection closed before message", ""),
    ] {
        let err = http.get(&url).send().await.unwrap_err();
        check(&err, &format!("GET {url}: {message}"), help);
        assert!(err.is_temporary());
    }
}

#[tokio::test]
async fn size_of_the_body_is_limited() {
    let announced = Server::http(|_| Reply::ok(vec![b' '; 100_000]));
    let endless = Server::raw(|mut stream| {
        answer(&mut stream, b"HTTP/1.1 200 OK\r\n\r\n")?;
        loop {
            stream.write_all(&[b' '; 1000])?;
        }
    });
    for server in [&announced, &endless] {
        let err = client(json!({ "body_bytes_max": 50_000 })).get(server.url("/")).send().await.unwrap_err();
        assert_eq!(err.kind(), HttpErrorKind::Response);
        check(&err, "the response has more than 50000 bytes", "raise body_bytes_max, or request less");
    }
    client(json!({ "body_bytes_max": 100_000 })).get(announced.url("/")).send().await.unwrap();
}
