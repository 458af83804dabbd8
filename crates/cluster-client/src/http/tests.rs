use std::os::unix::net::UnixListener;

use expect_test::expect;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;
use crate::Client;

#[tokio::test]
async fn connection_errors_have_a_cause_and_a_fix() {
    let scratch = tempfile::tempdir().unwrap();
    let directory = scratch.path().to_str().unwrap();
    drop(UnixListener::bind(scratch.path().join("dead.sock")).unwrap());
    let closed = format!("127.0.0.1:{}", test_support::free_port());
    let mut errors = Vec::new();
    for address in ["unix:none.sock", &format!("unix:{directory}/dead.sock"), &format!("http://{closed}")] {
        let error = Client::new(address.parse().unwrap()).members().await.unwrap_err();
        assert_eq!(error.kind, ErrorKind::NotRunning);
        errors.push([error.message, error.cause.unwrap(), error.help.unwrap()].join("\n  "));
    }
    let errors = errors.join("\n") + "\n";
    let errors = errors.replace(directory, "DIR").replace(&closed, "127.0.0.1:PORT");
    expect![[r#"
        cannot reach cluster-host at unix:none.sock
          the socket does not exist
          start the daemon with 'cluster-host run --config FILE', or check the address
        cannot reach cluster-host at unix:DIR/dead.sock
          no process listens there
          start the daemon with 'cluster-host run --config FILE', or check the address
        cannot reach cluster-host at http://127.0.0.1:PORT
          no process listens there
          start the daemon with 'cluster-host run --config FILE', or check the address
    "#]]
    .assert_eq(&errors);
}

/// Accepts one connection, and sends this response.
async fn respond_once(response: &'static str) -> Client {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        let mut socket = listener.accept().await.unwrap().0;
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n") {
            request.push(socket.read_u8().await.unwrap());
        }
        socket.write_all(response.as_bytes()).await.unwrap();
    });
    Client::new(Address::Http(address.to_string()))
}

#[tokio::test]
async fn detects_servers_that_are_not_the_daemon() {
    let rejected = |status| ErrorKind::Rejected { status, problem: String::new() };
    for (response, expected) in [
        ("SSH-2.0-OpenSSH_9.9\r\n\r\n", ErrorKind::ConnectionFailed),
        ("HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhello", ErrorKind::UnexpectedResponse),
        ("HTTP/1.1 302 Found\r\ncontent-length: 0\r\n\r\n", rejected(302)),
        ("HTTP/1.1 200 OK\r\ncontent-length: 50\r\n\r\nhel", ErrorKind::Disconnected),
    ] {
        let error = respond_once(response).await.members().await.unwrap_err();
        assert_eq!(error.kind, expected, "{error}");
    }
}

#[tokio::test]
async fn problems_keep_their_type_and_help() {
    let response = "HTTP/1.1 409 Conflict\r\ncontent-length: 145\r\n\r\n\
        {\"type\":\"urn:problem-type:cluster-host:local-node\",\"title\":\"Conflict\",\
        \"status\":409,\"detail\":\"a@h is the local node\",\"help\":\"choose another node\"}";
    let error = respond_once(response).await.members().await.unwrap_err();
    assert_eq!(error.kind, ErrorKind::Rejected { status: 409, problem: "local-node".to_owned() });
    assert_eq!(error.to_string(), "a@h is the local node; choose another node");
}

#[tokio::test]
async fn sends_json_with_its_media_type() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let http = HttpClient::new(Address::Http(listener.local_addr().unwrap().to_string()));
    let server = async {
        let mut socket = listener.accept().await.unwrap().0;
        let mut request = String::new();
        while !request.ends_with("\r\n\r\n[1]") {
            request.push(socket.read_u8().await.unwrap().into());
        }
        socket.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
        request
    };
    let json = serde_json::json!([1]);
    let (response, request) = tokio::join!(http.send(Method::PUT, "/v1/a", Some(&json)), server);
    assert_eq!(response.unwrap().bytes(), b"");
    assert!(request.starts_with("PUT /v1/a HTTP/1.1\r\n"), "{request}");
    assert!(request.contains("content-type: application/json\r\n"), "{request}");
}

/// Opens an event stream that has no events, and returns both of its ends.
async fn silent_stream() -> (EventStream, tokio::net::TcpStream) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let http = HttpClient::new(Address::Http(listener.local_addr().unwrap().to_string()));
    let server = async {
        let mut socket = listener.accept().await.unwrap().0;
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n") {
            request.push(socket.read_u8().await.unwrap());
        }
        socket.write_all(b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n").await.unwrap();
        socket
    };
    let (events, socket) = tokio::join!(http.open_stream("/v1/events"), server);
    (events.unwrap(), socket)
}

#[tokio::test]
async fn a_silent_stream_counts_as_disconnected() {
    let (mut events, _socket) = silent_stream().await;
    tokio::time::pause();
    let error = events.next_message().await.unwrap_err();
    assert_eq!(error.kind, ErrorKind::Disconnected);
    assert_eq!(error.cause.unwrap(), "it sent nothing for 60 s");
}

#[tokio::test]
async fn dropping_a_stream_closes_its_connection() {
    let (events, mut socket) = silent_stream().await;
    drop(events);
    let read = timeout(RESPONSE_TIMEOUT, socket.read_u8()).await.unwrap();
    assert_eq!(read.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
}

#[tokio::test]
#[cfg(feature = "tls")]
async fn https_asks_for_a_provider_instead_of_installing_one() {
    let error = Client::new("https://127.0.0.1:1".parse().unwrap()).members().await.unwrap_err();
    assert!(error.to_string().contains("call CryptoProvider::install_default"), "{error}");
    assert!(rustls::crypto::CryptoProvider::get_default().is_none());
}

#[test]
#[ignore = "needs root"]
fn as_root_rejects_the_default_socket_of_another_user() {
    let scratch = tempfile::tempdir().unwrap();
    let path = scratch.path().join("api.sock");
    let _listener = UnixListener::bind(&path).unwrap();
    let explicit = HttpClient::new(Address::Unix(path.clone()));
    let default = HttpClient { is_default: true, ..explicit.clone() };
    default.check_owner(&path).unwrap();

    std::os::unix::fs::chown(&path, Some(12_345), None).unwrap();
    assert_eq!(default.check_owner(&path).unwrap_err().kind, ErrorKind::UntrustedSocket);
    explicit.check_owner(&path).unwrap();
}
