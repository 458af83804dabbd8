//! Tests of the access to the API over a port: tokens, certificates and sites.

use std::{fs, os::unix::fs::PermissionsExt as _, path::PathBuf};

use tempfile::TempDir;
use test_support::server::Authority;

use super::*;
use crate::net::{AccessConfig, CredentialFiles, Listener, TlsConfig};

const TOKEN: &str = "0123456789abcdef";
const OTHER: &str = "fedcba9876543210";

/// Directory with tokens, certificates and keys.
struct Files(TempDir);

impl Files {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Writes a file and replaces the previous one atomically.
    fn put(&self, name: &str, mode: u32, text: &str) -> PathBuf {
        let (path, new) = (self.path(name), self.path("new"));
        fs::write(&new, text).unwrap();
        fs::set_permissions(&new, fs::Permissions::from_mode(mode)).unwrap();
        fs::rename(&new, &path).unwrap();
        path
    }

    fn token(&self, text: &str) -> PathBuf {
        self.put("token", 0o400, text)
    }

    /// Creates a certificate for localhost. `clients` is the CA of accepted client certificates.
    fn tls(&self, authority: &Authority, clients: Option<&Authority>) -> TlsConfig {
        let pem = authority.server_pem("localhost");
        TlsConfig {
            certificate: self.put("cert.pem", 0o444, &pem.certificate),
            key: self.put("key.pem", 0o400, &pem.key),
            client_ca: clients.map(|clients| self.put("clients.pem", 0o444, clients.pem())),
        }
    }

    /// Creates the files of a client that trusts `authority`, with a client certificate of `own`.
    fn client(&self, authority: &Authority, own: Option<&Authority>) -> CredentialFiles {
        let certificate = own.map(|own| {
            let pem = own.client();
            (self.put("client.pem", 0o444, &pem.certificate), self.put("client.key", 0o400, &pem.key))
        });
        CredentialFiles { token: None, ca: Some(self.put("ca.pem", 0o444, authority.pem())), certificate }
    }
}

fn port(server: &Server) -> u16 {
    let ListenAddress::Tcp(address) = &server.address else { panic!("{}", server.address) };
    address.port()
}

/// Sends a request with the right `Host`, and returns the response.
async fn request(server: &Server, line: &str, headers: &[&str]) -> String {
    let host = format!("host: localhost:{}", port(server));
    let line = format!("{line} HTTP/1.0");
    raw(server, &[&[line.as_str(), &host], headers].concat()).await
}

async fn status_of(server: &Server, line: &str, headers: &[&str]) -> u16 {
    request(server, line, headers).await.split(' ').nth(1).unwrap().parse().unwrap()
}

/// Creates a client that uses TLS.
fn tls_client(server: &Server, files: &CredentialFiles) -> Client {
    let address = format!("https://localhost:{}", port(server)).parse().unwrap();
    files.client(Some(address), None).unwrap()
}

/// The timeout is longer than the test, so only the limit can close a connection.
#[tokio::test]
async fn idle_connections_without_credentials_make_room_and_streams_stay() {
    let files = Files::new();
    let limits = Limits { connections_max: 8, header_read_timeout: DEADLINE * 2, ..Limits::default() };
    let token = format!("authorization: Bearer {TOKEN}");

    for token_file in [Some(files.token(TOKEN)), None] {
        let access = AccessConfig { token_file, ..AccessConfig::default() };
        let server = Server::start_with_access_and_limits(fake(), &access, limits);
        let head = format!("GET /v1/events HTTP/1.1\r\nhost: localhost\r\n{token}\r\n\r\n");
        let stream = connected(&server, &head).await;
        wait_until(|| server.api_counters.subscribers() == 1).await;

        // Without a token file, some of these have made a request.
        let mut idle = Vec::new();
        for head in ["", "GET /v1/topologies HTTP/1.1\r\nhost: localhost\r\n\r\n"].repeat(20) {
            idle.push(connected(&server, head).await);
        }
        assert_eq!(status_of(&server, "GET /v1/members", &[&token]).await, 200);
        assert_eq!(status_of(&server, "GET /healthz", &[]).await, 200);
        assert_eq!(read_all(idle.remove(0)).await, "");

        publish_up(&server);
        server.log.close();
        assert!(read_until(stream, "event: node_up").await);
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_flood_from_another_address_does_not_replace_a_slow_client() {
    let limits = Limits { connections_max: 8, header_read_timeout: DEADLINE * 2, ..Limits::default() };
    let server = Server::start_with_access_and_limits(fake(), &AccessConfig::default(), limits);
    let ListenAddress::Tcp(address) = server.address else { panic!("the server has no port") };
    let mut slow = connected(&server, "GET /healthz HTTP/1.1\r\n").await;

    let mut flood = Vec::new();
    for _ in 0..40 {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.2:0".parse().unwrap()).unwrap();
        flood.push(socket.connect(address).await.unwrap());
    }
    assert_eq!(read_all(Box::new(flood.remove(0))).await, "");

    slow.write_all(b"host: localhost\r\n\r\n").await.unwrap();
    assert!(read_until(slow, "HTTP/1.1 200").await);
}

/// Returns whether a text arrives before the connection ends.
async fn read_until(mut socket: BoxedStream, text: &str) -> bool {
    let mut received = Vec::new();
    while !String::from_utf8_lossy(&received).contains(text) {
        if !matches!(socket.read_buf(&mut received).await, Ok(1..)) {
            return false;
        }
    }
    true
}

#[tokio::test]
async fn only_clients_with_credentials_can_send_several_requests_on_a_connection() {
    let files = Files::new();
    let access = AccessConfig { token_file: Some(files.token(TOKEN)), ..AccessConfig::default() };
    let server = Server::start_with_access(fake(), &access);

    let token = format!("authorization: Bearer {TOKEN}\r\n");
    for (path, header, responses) in [("/healthz", "", 1), ("/v1/daemon", "", 1), ("/v1/daemon", &token, 2)] {
        let head = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n{header}");
        let answer =
            read_all(connected(&server, &format!("{head}\r\n{head}connection: close\r\n\r\n")).await).await;
        assert_eq!(answer.matches("HTTP/1.1 ").count(), responses, "{answer}");
    }
}

/// A new content of the file takes effect immediately. If the file is missing, or other users can read it,
/// every request is rejected.
#[tokio::test]
async fn requests_need_a_token_of_the_file() {
    let files = Files::new();
    let access = AccessConfig { token_file: Some(files.token(TOKEN)), ..AccessConfig::default() };
    let server = Server::start_with_access(fake(), &access);
    let (right, other) = (format!("authorization: Bearer {TOKEN}"), format!("authorization: bearer {OTHER}"));
    let status = async |headers: &[&str]| status_of(&server, "GET /v1/members", headers).await;
    let denied = request(&server, "GET /v1/members", &[]).await;
    assert!(
        denied.starts_with("HTTP/1.0 401 ") && denied.contains("\r\nwww-authenticate: Bearer\r\n"),
        "{denied}"
    );
    assert!(!denied.contains("n2@h") && denied.contains(":unauthorized\""), "{denied}");
    assert_eq!(status(&[&right]).await, 200);
    assert_eq!(status(&[&other]).await, 401);
    for wrong in ["Bearer", "Bearer ", "Basic eDp5", "Bearer 0123456789abcde", "Bearer 0123456789abcdef0"] {
        assert_eq!(status(&[&format!("authorization: {wrong}")]).await, 401, "{wrong}");
    }
    assert_eq!(status(&[&right, &other]).await, 403, "two headers are ambiguous");
    assert_eq!(status(&[&right, "origin: http://evil.example"]).await, 403);
    assert_eq!(status_of(&server, "POST /v1/reload?dry_run=true", &[&right]).await, 405);

    files.token(&format!("{OTHER}\n{TOKEN}\n"));
    assert_eq!((status(&[&right]).await, status(&[&other]).await), (200, 200));
    files.token(OTHER);
    assert_eq!((status(&[&right]).await, status(&[&other]).await), (401, 200));
    files.put("token", 0o644, OTHER);
    assert_eq!(status(&[&other]).await, 503);
    files.token(OTHER);
    assert_eq!(status(&[&other]).await, 200);
    fs::remove_file(files.path("token")).unwrap();
    assert_eq!(status(&[&other]).await, 503);
    let [(_, succeeded), (_, rejected), (_, denied), (_, failed)] = server.api_counters.requests();
    assert_eq!((succeeded, rejected, denied, failed), (5, 1, 10, 2));
}

/// Opens a stream, and returns it once the server has responded.
async fn stream_with_token(server: &Server, path: &str, token: &str) -> BoxedStream {
    let head = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {token}\r\n\r\n");
    let mut stream = connected(server, &head).await;
    let mut status = [0; 12];
    stream.read_exact(&mut status).await.unwrap();
    assert_eq!(&status, b"HTTP/1.1 200");
    stream
}

#[tokio::test]
async fn a_revoked_token_gets_no_further_event_and_other_streams_go_on() {
    let files = Files::new();
    let token_file = Some(files.token(&format!("{TOKEN}\n{OTHER}\n")));
    let server = Server::start_with_access(fake(), &AccessConfig { token_file, ..AccessConfig::default() });
    let revoked = stream_with_token(&server, "/v1/events", TOKEN).await;
    let valid = stream_with_token(&server, "/v1/events", OTHER).await;

    files.token(OTHER);
    publish_up(&server);

    assert!(!read_until(revoked, "event: node_up").await);
    assert!(read_until(valid, "event: node_up").await);
}

#[tokio::test]
async fn idle_streams_close_when_their_token_is_revoked() {
    let files = Files::new();
    let limits = Limits { keep_alive_interval: Duration::from_millis(20), ..Limits::default() };

    for path in ["/v1/events", "/v1/endpoints/web?follow=true"] {
        let access = AccessConfig { token_file: Some(files.token(TOKEN)), ..AccessConfig::default() };
        let server = Server::start_with_access_and_limits(fake(), &access, limits);
        let stream = stream_with_token(&server, path, TOKEN).await;

        files.token(OTHER);
        let rest = read_all(stream).await;
        assert!(!rest.ends_with("\r\n0\r\n\r\n"), "{path} looks like a complete response");
    }
}

#[tokio::test]
async fn writing_needs_a_token_and_allow_writes() {
    let files = Files::new();
    let token_file = Some(files.token(TOKEN));
    let access = AccessConfig { token_file, allow_writes: true, ..AccessConfig::default() };
    let server = Server::start_with_access(fake(), &access);
    let post = "POST /v1/reload?dry_run=true";
    assert_eq!(status_of(&server, post, &[&format!("authorization: Bearer {TOKEN}")]).await, 200);
    assert_eq!(status_of(&server, post, &[]).await, 401);
    let no_credentials = AccessConfig { allow_writes: true, ..AccessConfig::default() };
    let server = Server::start_with_access(fake(), &no_credentials);
    assert_eq!(status_of(&server, post, &[]).await, 405);
}

#[test]
fn incomplete_access_rules_are_rejected_with_a_reason() {
    let files = Files::new();
    let authority = Authority::generate();
    let token = |mode, text: &str| AccessConfig {
        token_file: Some(files.put("token", mode, text)),
        allow_plaintext: true,
        ..AccessConfig::default()
    };
    let refusal = |access: &AccessConfig| {
        let refused = Listener::bind_with_access(&"0.0.0.0:0".parse().unwrap(), access).map(|_listener| ());
        let line = refused.map_or_else(|error| error.to_string(), |()| "it listens".to_owned());
        line.replace(files.0.path().to_str().unwrap(), "DIR") + "\n"
    };
    let tls = || files.tls(&authority, None);
    let mut lines = refusal(&AccessConfig::default());
    lines += &refusal(&AccessConfig { tls: Some(tls()), ..AccessConfig::default() });
    lines += &refusal(&AccessConfig { allow_plaintext: false, ..token(0o400, TOKEN) });
    lines += &refusal(&token(0o400, TOKEN));
    lines += &refusal(&token(0o440, TOKEN));
    lines += &refusal(&token(0o604, TOKEN));
    lines += &refusal(&token(0o420, TOKEN));
    lines += &refusal(&token(0o400, "\n"));
    lines += &refusal(&token(0o400, "short"));
    lines += &refusal(&token(0o400, "0123456789 abcdef"));
    lines += &refusal(&token(0o400, &format!("{TOKEN}\n").repeat(9)));
    lines += &refusal(&AccessConfig { token_file: Some(files.path("none")), ..token(0o400, TOKEN) });
    lines += &refusal(&AccessConfig { token_file: Some(files.0.path().to_owned()), ..token(0o400, TOKEN) });
    let with = |change: &dyn Fn(&mut TlsConfig)| {
        let mut tls = tls();
        change(&mut tls);
        AccessConfig { tls: Some(tls), ..token(0o400, TOKEN) }
    };
    lines += &refusal(&with(&|tls| tls.key = files.put("key.pem", 0o444, &authority.client().key)));
    lines += &refusal(&with(&|tls| tls.key = files.put("key.pem", 0o400, &authority.client().key)));
    lines += &refusal(&with(&|tls| tls.key = files.put("key.pem", 0o400, "none")));
    lines += &refusal(&with(&|tls| tls.certificate = files.put("cert.pem", 0o444, "none")));
    lines += &refusal(&with(&|tls| tls.client_ca = Some(files.path("no.pem"))));
    lines += &refusal(&with(&|tls| tls.client_ca = Some(files.put("ca.pem", 0o666, authority.pem()))));
    lines += &refusal(&with(&|_tls| ()));
    expect![[r#"
        cannot listen on 0.0.0.0:0: other machines can reach it, but clients need no token and no certificate; set token_file and tls in [api], set client_ca in [api.tls], or use a loopback address or a Unix socket
        cannot listen on 0.0.0.0:0: other machines can reach it, but clients need no token and no certificate; set token_file and tls in [api], set client_ca in [api.tls], or use a loopback address or a Unix socket
        cannot listen on 0.0.0.0:0: tokens would be sent without encryption; set certificate and key in [api.tls], or set allow_plaintext in [api] if a proxy encrypts the connections
        it listens
        it listens
        cannot listen on 0.0.0.0:0: api.token_file: other users can read or write it (mode 0604); set the mode 0400 or 0440
        cannot listen on 0.0.0.0:0: api.token_file: other users can read or write it (mode 0420); set the mode 0400 or 0440
        cannot listen on 0.0.0.0:0: api.token_file: contains no token; create one with: openssl rand -hex 32
        cannot listen on 0.0.0.0:0: api.token_file: line 1 is not a token; use at least 16 ASCII characters without spaces, or begin a comment with #
        cannot listen on 0.0.0.0:0: api.token_file: line 1 is not a token; use at least 16 ASCII characters without spaces, or begin a comment with #
        cannot listen on 0.0.0.0:0: api.token_file: contains 9 tokens; the maximum is 8
        cannot listen on 0.0.0.0:0: api.token_file: cannot read the file: No such file or directory (os error 2)
        cannot listen on 0.0.0.0:0: api.token_file: is not a regular file
        cannot listen on 0.0.0.0:0: api.tls.key: other users can read or write it (mode 0444); set the mode 0400 or 0440
        cannot listen on 0.0.0.0:0: api.tls.certificate: does not match the key: keys may not be consistent: KeyMismatch
        cannot listen on 0.0.0.0:0: api.tls.key: contains no private key without a password, in PEM format
        cannot listen on 0.0.0.0:0: api.tls.certificate: contains no PEM certificate
        cannot listen on 0.0.0.0:0: api.tls.client_ca: cannot read the file: No such file or directory (os error 2)
        cannot listen on 0.0.0.0:0: api.tls.client_ca: every user can write it; fix that with chmod o-w
        it listens
    "#]].assert_eq(&lines);
}

/// A new certificate is used for new connections. If it is invalid, the previous one stays in use.
#[tokio::test]
async fn tls_clients_with_a_token_are_accepted_and_a_new_certificate_is_loaded() {
    let (files, authority) = (Files::new(), Authority::generate());
    let token_file = Some(files.token(TOKEN));
    let access =
        AccessConfig { token_file, tls: Some(files.tls(&authority, None)), ..AccessConfig::default() };
    let server = Server::start_with_access(fake(), &access);
    let with_token =
        |ca: &Authority| CredentialFiles { token: Some(files.path("token")), ..files.client(ca, None) };
    let members = async |files: &CredentialFiles| tls_client(&server, files).get("/v1/members").await;
    let body = members(&with_token(&authority)).await.unwrap();
    contract::check_answer("GET", "/v1/members", 200, "application/json", body.bytes());
    let mut stream = subscribe(&tls_client(&server, &with_token(&authority)), None).await.unwrap();
    assert_eq!(next(&mut stream).await.kind, "resync");
    publish_up(&server);
    assert_eq!(next(&mut stream).await.kind, "node_up");
    let without_token = members(&files.client(&authority, None)).await.unwrap_err();
    assert_eq!(status(&without_token), 401);
    let untrusted = members(&with_token(&Authority::generate())).await.unwrap_err().to_string();
    assert!(untrusted.contains("invalid peer certificate: UnknownIssuer"), "{untrusted}");
    let plain = connected(&server, "GET /v1/members HTTP/1.0\r\n\r\n").await;
    assert!(!read_all_bytes(plain).await.starts_with(b"HTTP"));

    let next_authority = Authority::generate();
    files.tls(&next_authority, None);
    assert!(members(&with_token(&authority)).await.is_err());
    members(&with_token(&next_authority)).await.unwrap();
    files.put("key.pem", 0o400, "none");
    members(&with_token(&next_authority)).await.unwrap();
    publish_up(&server);
    assert_eq!(next(&mut stream).await.kind, "node_up", "open connections stay");
}

/// Clients with a certificate need no token.
#[tokio::test]
async fn with_client_ca_only_clients_with_a_certificate_are_accepted() {
    let (files, hosts, clients) = (Files::new(), Authority::generate(), Authority::generate());
    let access = AccessConfig { tls: Some(files.tls(&hosts, Some(&clients))), ..AccessConfig::default() };
    let server = Server::start_with_access(fake(), &access);
    let members = async |files: &CredentialFiles| tls_client(&server, files).get("/v1/members").await;
    members(&files.client(&hosts, Some(&clients))).await.unwrap();
    for own in [None, Some(&hosts)] {
        let refused = members(&files.client(&hosts, own)).await.unwrap_err();
        assert_eq!(refused.status(), None, "{refused}");
    }
    let credentials = files.client(&hosts, Some(&clients));
    let refused = tls_client(&server, &credentials).post("/v1/reload?dry_run=true").await.unwrap_err();
    assert_eq!(status(&refused), 405);
}

#[tokio::test]
async fn a_stream_closes_when_the_ca_of_its_client_is_removed() {
    let (files, hosts, clients) = (Files::new(), Authority::generate(), Authority::generate());
    let access = AccessConfig { tls: Some(files.tls(&hosts, Some(&clients))), ..AccessConfig::default() };
    let limits = Limits { keep_alive_interval: Duration::from_millis(20), ..Limits::default() };
    let server = Server::start_with_access_and_limits(fake(), &access, limits);
    let client = tls_client(&server, &files.client(&hosts, Some(&clients)));
    let mut stream = subscribe(&client, None).await.unwrap();
    assert_eq!(next(&mut stream).await.kind, "resync");

    files.put("clients.pem", 0o444, Authority::generate().pem());
    assert_eq!(rest(&mut stream).await, []);
}

#[test]
fn credentials_are_refused_if_they_are_invalid_or_not_protected() {
    let files = Files::new();
    let refusal = |credentials: &CredentialFiles| {
        let address = "https://localhost:1".parse().unwrap();
        let refused = credentials.client(Some(address), None).unwrap_err().to_string();
        refused.replace(files.0.path().to_str().unwrap(), "DIR") + "\n"
    };
    let authority = Authority::generate();
    let mut lines = refusal(&CredentialFiles { ca: Some(files.path("none")), ..CredentialFiles::default() });
    lines += &refusal(&CredentialFiles { token: Some(files.token("x")), ..files.client(&authority, None) });
    let pem = authority.client();
    let readable = (files.put("c.pem", 0o444, &pem.certificate), files.put("c.key", 0o444, &pem.key));
    lines += &refusal(&CredentialFiles { certificate: Some(readable), ..files.client(&authority, None) });
    expect![[r#"
        --ca: cannot read the file: No such file or directory (os error 2)
        --token-file: line 1 is not a token; use at least 16 ASCII characters without spaces, or begin a comment with #
        --key: other users can read or write it (mode 0444); set the mode 0400 or 0440
    "#]]
    .assert_eq(&lines);

    let token = CredentialFiles { token: Some(files.token(TOKEN)), ..CredentialFiles::default() };
    let client = |address: &str| token.client(Some(address.parse().unwrap()), None);
    for address in ["http://127.0.0.1:1", "http://[::1]:1", "http://localhost"] {
        assert!(client(address).is_ok(), "{address}");
    }
    for address in ["http://10.0.0.5:4444", "http://app.example"] {
        let refused = client(address).unwrap_err().to_string();
        assert!(refused.contains(address) && refused.contains("use https://"), "{refused}");
    }
    // A Unix socket needs no credentials.
    let unused = CredentialFiles { token: Some(files.path("none")), ..CredentialFiles::default() };
    assert!(unused.client(Some("unix:x".parse().unwrap()), None).is_ok());
}
