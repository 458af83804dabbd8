//! Tests with a real BEAM node that runs with `-proto_dist inet_tls`, at its own epmd.

use rcgen::SanType;
use test_support::{DEADLINE, beam::Beam, epmd::Epmd};

use super::*;

const HOST: &str = "127.0.0.1";
/// Capabilities that each release of OTP requires, without the flag of visible nodes.
const FLAGS: u64 = 0x0005_0307_4fbc;

/// Node with its epmd. Both end when this value is dropped.
struct TlsNode {
    _beam: Beam,
    epmd: Epmd,
    _directory: TempDir,
}

impl TlsNode {
    /// Starts `beam@127.0.0.1` with these TLS options for incoming and outgoing connections.
    fn start(options: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let optfile = directory.path().join("ssl_dist.conf");
        fs::write(&optfile, format!("[{{server, [{options}]}}, {{client, [{options}]}}].\n")).unwrap();

        let epmd = Epmd::start();
        let identity = ["-name", "beam@127.0.0.1", "-setcookie", "c"];
        let tls = ["-proto_dist", "inet_tls", "-ssl_dist_optfile", optfile.to_str().unwrap()];
        let beam = Beam::start(&[identity, tls].concat(), epmd.port());
        beam.await_ready();
        Self { _beam: beam, epmd, _directory: directory }
    }

    async fn dial(&self) -> TcpStream {
        TcpStream::connect((HOST, self.epmd.ports()["beam"])).await.unwrap()
    }

    /// Returns the response of the node to a name, inside TLS.
    async fn status(&self, config: Value) -> Result<Vec<u8>> {
        let config = parse(config);
        let exchange = async {
            let mut stream = connect(&config, self.dial().await, HOST).await?;
            let received = async {
                stream.write_all(&send_name("probe@127.0.0.1")).await?;
                stream.flush().await?;
                frame(&mut stream).await
            };
            received.await.map_err(|err| config.handshake_error(err))
        };
        tokio::time::timeout(DEADLINE, Box::pin(exchange)).await.expect("no response from the BEAM node")
    }
}

fn send_name(name: &str) -> Vec<u8> {
    let mut message = vec![b'N'];
    message.extend(FLAGS.to_be_bytes());
    message.extend(1_u32.to_be_bytes());
    message.extend(u16::try_from(name.len()).unwrap().to_be_bytes());
    message.extend(name.as_bytes());
    [&u32::try_from(message.len()).unwrap().to_be_bytes()[..], &message].concat()
}

/// Reads a handshake message, which has a length of four bytes with TLS.
async fn frame(stream: &mut TlsStream<TcpStream>) -> io::Result<Vec<u8>> {
    let mut frame = vec![0; stream.read_u32().await?.try_into().unwrap()];
    stream.read_exact(&mut frame).await?;
    Ok(frame)
}

/// Issues a certificate that both nodes accept: with the IP address, and with the DNS entry that OTP 25
/// requires.
fn issue(pki: &Pki) -> String {
    pki.issue_with("node.pem", &[HOST], |params| {
        params.subject_alt_names.push(SanType::DnsName(HOST.to_owned().try_into().unwrap()));
    })
}

fn verify_peer(pki: &Pki, certfile: &str) -> String {
    let cacertfile = pki.path("ca.pem");
    format!(
        "{{certfile, {certfile:?}}}, {{cacertfile, {cacertfile:?}}}, {{verify, verify_peer}}, \
         {{fail_if_no_peer_cert, true}}"
    )
}

/// Covers the default versions of the BEAM node, and TLS 1.3. A missing certificate and one of another CA are
/// refused.
#[tokio::test]
#[ignore = "needs erlang"]
async fn long_both_nodes_verify_certificates() {
    let (pki, other_pki) = (Pki::new(), Pki::named("other"));
    let certfile = issue(&pki);
    let ours = pki.with(&certfile);
    for versions in ["", ", {versions, ['tlsv1.3']}"] {
        let beam = TlsNode::start(&(verify_peer(&pki, &certfile) + versions));
        assert_eq!(beam.status(ours.clone()).await.unwrap(), b"sok");
        let without_certificate = beam.status(json!({ "cacertfile": pki.path("ca.pem") })).await;
        check_error(
            without_certificate.map(drop),
            if versions.is_empty() {
                "the node may require a certificate"
            } else {
                "but certfile is not set"
            },
        );
        let with_other_certificate = set(ours.clone(), "certfile", json!(issue(&other_pki)));
        check_error(
            beam.status(with_other_certificate).await.map(drop),
            "its cacertfile does not contain the CA",
        );
        let with_other_ca = set(ours.clone(), "cacertfile", json!(other_pki.path("ca.pem")));
        check_error(beam.status(with_other_ca).await.map(drop), "is not signed by a CA");
        let with_other_name = set(ours.clone(), "server_name_indication", json!("10.0.0.7"));
        check_error(beam.status(with_other_name).await.map(drop), ", not for 10.0.0.7");
    }
}

#[tokio::test]
#[ignore = "needs erlang"]
async fn long_no_certificates_are_necessary_without_verification() {
    let pki = Pki::new();
    let beam = TlsNode::start(&format!("{{certfile, {:?}}}", pki.issue("node.pem", &["other"])));
    assert_eq!(beam.status(json!({ "verify": "verify_none" })).await.unwrap(), b"sok");
}
