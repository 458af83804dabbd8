use std::{fs, os::unix::fs::PermissionsExt as _, time::Duration};

use cluster_sdk::config;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    date_time_ymd,
};
use rustls::{
    ServerConfig, SupportedProtocolVersion,
    server::WebPkiClientVerifier,
    version::{TLS12, TLS13},
};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpListener,
};
use tokio_rustls::TlsAcceptor;

use super::*;

mod beam;

/// CA with its certificates, as files in a temporary directory.
struct Pki {
    scratch: TempDir,
    ca: CertifiedIssuer<'static, KeyPair>,
}

impl Pki {
    fn new() -> Self {
        Self::named("ca")
    }

    fn named(name: &str) -> Self {
        let scratch = tempfile::tempdir().unwrap();
        let mut params = CertificateParams::new([]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        fs::write(scratch.path().join("ca.pem"), ca.pem()).unwrap();
        Self { scratch, ca }
    }

    fn path(&self, file: &str) -> String {
        self.scratch.path().join(file).to_str().unwrap().to_owned()
    }

    /// Issues a certificate for these names. The file also contains the private key.
    fn issue(&self, file: &str, names: &[&str]) -> String {
        self.issue_with(file, names, |_params| ())
    }

    fn issue_with(&self, file: &str, names: &[&str], change: impl FnOnce(&mut CertificateParams)) -> String {
        let names: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
        let mut params = CertificateParams::new(names).unwrap();
        params.is_ca = IsCa::ExplicitNoCa;
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.ca).unwrap();
        let path = self.path(file);
        fs::write(&path, certificate.pem() + &key.serialize_pem()).unwrap();
        path
    }

    /// Returns options with this CA and this certificate.
    fn with(&self, certfile: &str) -> Value {
        json!({ "cacertfile": self.path("ca.pem"), "certfile": certfile })
    }
}

fn parse(value: Value) -> TlsConfig {
    config::parse(value).unwrap()
}

fn set(mut config: Value, key: &str, value: Value) -> Value {
    config[key] = value;
    config
}

/// Plays the other node. Unless it has `verify_none`, it requires a certificate.
async fn accept(
    config: &TlsConfig,
    version: &'static SupportedProtocolVersion,
    stream: TcpStream,
) -> Result<TlsStream<TcpStream>> {
    let provider = cluster_sdk::tls::provider().unwrap();
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider));
    let builder = builder.with_protocol_versions(&[version]).unwrap();
    let builder = if config.verify == Verify::Peer {
        let roots = Arc::new(config.authorities().unwrap().roots);
        builder.with_client_cert_verifier(
            WebPkiClientVerifier::builder_with_provider(roots, provider).build().unwrap(),
        )
    } else {
        builder.with_no_client_auth()
    };
    let chain = files::certificates("certfile", config.certfile.as_ref().unwrap()).unwrap();
    let (option, keyfile) = config.key().unwrap();
    let key = files::private_key(option, keyfile).unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(builder.with_single_cert(chain, key).unwrap()));
    acceptor.accept(stream).await.map(TlsStream::Server).map_err(|err| config.handshake_error(err))
}

/// Connects two nodes, and exchanges one byte in each direction: a client certificate is refused only in the
/// first read.
async fn connect_over(
    version: &'static SupportedProtocolVersion,
    client: Value,
    server: Value,
    node_host: &str,
) -> (Result<()>, Result<()>) {
    let (client, server) = (parse(client), parse(server));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let accepting = async {
        let mut stream = accept(&server, version, listener.accept().await.unwrap().0).await?;
        exchange(&mut stream).await.map_err(|err| server.handshake_error(err))
    };
    let connecting = async {
        let mut stream = connect(&client, TcpStream::connect(address).await.unwrap(), node_host).await?;
        exchange(&mut stream).await.map_err(|err| client.handshake_error(err))
    };
    let both = Box::pin(async { tokio::join!(connecting, accepting) });
    tokio::time::timeout(Duration::from_secs(30), both).await.unwrap()
}

async fn connect_both(client: Value, server: Value, node_host: &str) -> (Result<()>, Result<()>) {
    connect_over(&TLS13, client, server, node_host).await
}

async fn exchange(stream: &mut TlsStream<TcpStream>) -> io::Result<()> {
    stream.write_all(b"x").await?;
    stream.flush().await?;
    assert_eq!(stream.read_u8().await?, b'x');
    Ok(())
}

#[track_caller]
fn check_error(result: Result<()>, expected: &str) {
    let error = result.unwrap_err().to_string();
    assert!(error.contains(expected), "{error:?} does not contain {expected:?}");
}

/// Covers a DNS name, an IPv4 address, an IPv6 address, and a configured name.
#[tokio::test]
async fn both_nodes_verify_certificates() {
    let pki = Pki::new();
    let dns = pki.with(&pki.issue("dns.pem", &["node.example"]));
    let ip = pki.with(&pki.issue("ip.pem", &["10.0.0.7", "fd00::7"]));
    for version in [&TLS12, &TLS13] {
        let client = dns.clone();
        for (client, server, host) in [
            (&client, &dns, "node.example"),
            (&client, &ip, "10.0.0.7"),
            (&client, &ip, "fd00::7"),
            (&set(client.clone(), "server_name_indication", json!("node.example")), &dns, "other"),
            (&set(client.clone(), "server_name_indication", json!(false)), &ip, "no name, no address"),
        ] {
            let (connected, accepted) = connect_over(version, client.clone(), server.clone(), host).await;
            connected.unwrap();
            accepted.unwrap();
        }
    }
}

/// Only the node that opens the connection checks the name.
#[tokio::test]
async fn refuses_a_certificate_with_another_name() {
    let pki = Pki::new();
    let node = pki.with(&pki.issue("node.pem", &["node.example", "10.0.0.7"]));
    for host in ["other.example", "10.0.0.8"] {
        let (connected, accepted) = connect_both(node.clone(), node.clone(), host).await;
        check_error(connected, &format!("not for {host}; add"));
        check_error(accepted, "refuses the certificate in");
    }
    let dns = pki.issue_with("dns.pem", &[], |params| {
        let name = "10.0.0.7".to_owned().try_into().unwrap();
        params.subject_alt_names = vec![rcgen::SanType::DnsName(name)];
    });
    check_error(
        connect_both(node.clone(), pki.with(&dns), "10.0.0.7").await.0,
        "an IP address as IP:, not DNS:",
    );
    check_error(
        connect_both(node.clone(), node, "no name").await.0,
        "set server_name_indication to the name in the certificate",
    );
}

#[tokio::test]
async fn refuses_a_certificate_of_another_ca() {
    let (pki, other, same_name_ca) = (Pki::new(), Pki::named("other"), Pki::new());
    let node = pki.with(&pki.issue("node.pem", &["node"]));
    let other_certificate = set(node.clone(), "certfile", json!(other.issue("node.pem", &["node"])));
    for version in [&TLS12, &TLS13] {
        let unknown = format!("is not signed by a CA in cacertfile {:?}", pki.path("ca.pem"));
        let (connected, accepted) =
            connect_over(version, node.clone(), other_certificate.clone(), "node").await;
        check_error(connected, &unknown);
        check_error(accepted, "its cacertfile does not contain the CA");
        let (connected, accepted) =
            connect_over(version, other_certificate.clone(), node.clone(), "node").await;
        check_error(connected, "its cacertfile does not contain the CA");
        check_error(accepted, &unknown);
    }
    let forged = set(node.clone(), "certfile", json!(same_name_ca.issue("node.pem", &["node"])));
    check_error(connect_both(node, forged, "node").await.0, "is not signed by a CA");
}

#[tokio::test]
async fn refuses_invalid_certificates() {
    let pki = Pki::new();
    let node = pki.with(&pki.issue("node.pem", &["node"]));
    let check = async |certfile: String, reason: &str| {
        check_error(connect_both(node.clone(), pki.with(&certfile), "node").await.0, reason);
    };
    let expired = pki.issue_with("a.pem", &["node"], |params| params.not_after = date_time_ymd(2020, 1, 1));
    check(expired, "the certificate of the node expired ").await;
    let later = pki.issue_with("b.pem", &["node"], |params| params.not_before = date_time_ymd(2200, 1, 1));
    check(later, "is not valid yet; compare the clocks").await;
    let ca =
        pki.issue_with("c.pem", &["node"], |params| params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained));
    check(ca, "it is a CA certificate (CA:TRUE); issue one with CA:FALSE").await;
    let client = pki.issue_with("d.pem", &["node"], |params| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    });
    check(client, "extended key usage").await;
}

#[tokio::test]
async fn reports_that_the_node_requires_a_certificate() {
    let pki = Pki::new();
    let server = pki.with(&pki.issue("node.pem", &["node"]));
    let client = json!({ "cacertfile": pki.path("ca.pem") });
    for version in [&TLS12, &TLS13] {
        let (connected, _) = connect_over(version, client.clone(), server.clone(), "node").await;
        check_error(
            connected,
            "the node requires a certificate (fail_if_no_peer_cert), but certfile is not set",
        );
    }
}

/// Without the check of the name, the certificate must still be issued by a trusted CA.
#[tokio::test]
async fn verify_none_accepts_any_certificate() {
    let (pki, other) = (Pki::new(), Pki::named("other"));
    let other_certificate = other.issue("node.pem", &["other"]);
    let server = json!({ "certfile": other_certificate, "verify": "verify_none" });
    for version in [&TLS12, &TLS13] {
        let client = json!({ "verify": "verify_none" });
        for host in ["node", "10.0.0.7", "no name"] {
            let (connected, accepted) = connect_over(version, client.clone(), server.clone(), host).await;
            connected.unwrap();
            accepted.unwrap();
        }
        let nameless = json!({
            "cacertfile": pki.path("ca.pem"), "server_name_indication": false
        });
        check_error(connect_over(version, nameless, server.clone(), "node").await.0, "is not signed by a CA");
    }
}

/// Covers a node without TLS, a closed connection, and a web server.
#[tokio::test]
async fn reports_a_peer_without_tls() {
    let pki = Pki::new();
    let config = parse(pki.with(&pki.issue("node.pem", &["node"])));
    for (sent, reason) in [
        (&b"\x00\x03sok"[..], "the node does not use TLS"),
        (b"\x00\x1cN\x00\x00\x00\x0d\x07\xdf\x7f\xbdk\x03", "the node does not use TLS"),
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", "the node does not use TLS"),
        (b"", "closed the connection during the TLS handshake"),
        (b"\x16\x03\x03\x00\x05", "closed the connection during the TLS handshake"),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut peer = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        peer.write_all(sent).await.unwrap();
        peer.shutdown().await.unwrap();
        check_error(connect(&config, stream, "node").await.map(drop), reason);
    }
}

/// The files are read for each connection.
#[tokio::test]
async fn errors_name_the_option() {
    let pki = Pki::new();
    let node = pki.issue("node.pem", &["node"]);
    let valid = fs::read_to_string(&node).unwrap();
    let (certificate, key) = valid.split_at(valid.find("-----BEGIN PRIVATE").unwrap());
    let other_key = KeyPair::generate().unwrap().serialize_pem();
    let encrypted = key.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
    let config = parse(pki.with(&node));
    for (content, reason) in [
        (valid.clone(), None),
        (String::new(), Some("contains no PEM certificate")),
        (key.to_owned(), Some("contains no PEM certificate")),
        (certificate.to_owned(), Some("contains no private key")),
        (certificate.to_owned() + &other_key, Some("does not belong to the first certificate")),
        (certificate.to_owned() + &encrypted, Some("is encrypted")),
        (valid.replace("-----END CERTIFICATE", "-----END"), Some("is not valid PEM")),
        (" ".repeat(1024 * 1024 + 1), Some("cannot read")),
        (
            "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n".to_owned() + key,
            Some("is not usable"),
        ),
        (valid.clone(), None),
    ] {
        fs::write(&node, content).unwrap();
        let result = config.client().map(drop);
        match reason {
            None => result.unwrap(),
            Some(reason) => {
                let error = result.unwrap_err().to_string();
                assert!(
                    error.contains(reason) && error.contains("certfile") && !error.contains(&node),
                    "{error:?} does not contain {reason:?}"
                );
            }
        }
    }
    let ca = pki.path("ca.pem");
    fs::write(&ca, "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n").unwrap();
    check_error(config.client().map(drop), "certificate number 1 in cacertfile");
    fs::remove_file(&ca).unwrap();
    check_error(config.client().map(drop), "cacertfile");
    fs::create_dir(&ca).unwrap();
    check_error(config.client().map(drop), "cannot read");
}

#[test]
fn refuses_contradictory_options() {
    let paths = |value: Value| -> Vec<String> {
        parse(value).validate().into_iter().map(|error| error.path).collect()
    };
    assert_eq!(paths(json!({})), ["cacertfile"]);
    assert_eq!(paths(json!({ "verify": "verify_none", "keyfile": "k" })), ["certfile"]);
    assert_eq!(paths(json!({ "certfile": "c", "cacertfile": "a" })), [""; 0]);
    let wrong = json!({
        "certfile": "c", "verify": "verify_none",
        "server_name_indication": "no name",
    });
    assert_eq!(paths(wrong), ["server_name_indication"]);
    assert!(parse(json!({ "verify": "verify_none" })).validate().is_empty());

    for (wrong, part) in [
        (json!({ "verify": "verify_pear" }), "verify_peer"),
        (json!({ "server_name_indication": true }), "a name in quotes, or false to disable the check"),
        (json!({ "secure_renegotiate": true }), "secure_renegotiate: unknown key"),
    ] {
        let errors = config::parse::<TlsConfig>(wrong).unwrap_err();
        assert!(errors[0].to_string().contains(part), "{errors:?}");
    }
}

/// Follows symbolic links, which Kubernetes uses.
#[test]
fn warns_if_others_can_read_or_change_the_key() {
    let pki = Pki::new();
    let node = pki.issue("node.pem", &["node"]);
    let link = pki.path("link.pem");
    std::os::unix::fs::symlink(&node, &link).unwrap();
    let config = parse(json!({ "certfile": node, "keyfile": link, "verify": "verify_none" }));
    for (mode, warning) in [
        (0o400, None),
        (0o600, None),
        (0o640, None),
        (0o644, Some("other users can read the private key")),
        (0o660, Some("other users can change the private key")),
        (0o602, Some("other users can change the private key")),
    ] {
        fs::set_permissions(&node, fs::Permissions::from_mode(mode)).unwrap();
        let warned = config.keyfile_exposed();
        assert_eq!(warned.is_some(), warning.is_some(), "{warned:?}");
        assert!(warned.is_none_or(|warned| warned.message().contains(warning.unwrap_or_default())));
    }
    assert_eq!(parse(json!({ "verify": "verify_none" })).keyfile_exposed(), None);
}
