//! Erlang distribution over TLS, with certificates on both sides.

use std::{fs, path::Path, process::Command};

use tempfile::TempDir;

use super::{A, ALL, B, C, Pair, Site, by_epmd, need, wait_formed, wait_refused};
use crate::harness::host::private_directory;

/// A directory with certificates, and options that use them.
pub(super) struct Certificates(TempDir);

impl Certificates {
    /// Creates a new CA, and a certificate for all nodes of this machine.
    pub(super) fn make() -> Self {
        need("openssl", "openssl");
        let directory = private_directory();
        let at = directory.path();
        // OTP 25 compares the host of a node with the DNS names of the certificate, even if it is an IP
        // address.
        fs::write(at.join("names"), "subjectAltName=IP:127.0.0.1,DNS:127.0.0.1,IP:127.0.0.2,DNS:127.0.0.2\n")
            .unwrap();
        let key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
        openssl(at, &format!("req -x509 {key} -keyout ca.key -out ca.pem -days 2 -subj /CN=authority"));
        openssl(at, &format!("req {key} -keyout node.key -out node.csr -subj /CN=node"));
        openssl(
            at,
            "x509 -req -in node.csr -CA ca.pem -CAkey ca.key -CAcreateserial -days 2 -extfile names -out node.pem",
        );
        let certificates = Self(directory);
        let (ca, node, key) = certificates.files();
        let options = format!(
            "{{cacertfile, \"{ca}\"}}, {{certfile, \"{node}\"}}, {{keyfile, \"{key}\"}}, {{verify, verify_peer}}"
        );
        let both =
            format!("[{{server, [{options}, {{fail_if_no_peer_cert, true}}]}}, {{client, [{options}]}}].\n");
        fs::write(certificates.0.path().join("dist.conf"), both).unwrap();
        certificates
    }

    /// Returns the arguments of a node that uses TLS.
    pub(super) fn arguments(&self) -> [String; 4] {
        let options = self.0.path().join("dist.conf").to_str().unwrap().to_owned();
        ["-proto_dist", "inet_tls", "-ssl_dist_optfile", &options].map(str::to_owned)
    }

    /// Returns the options of the connector.
    pub(super) fn options(&self) -> String {
        let (ca, node, key) = self.files();
        format!(
            "tls = {{ cacertfile = \"{ca}\", certfile = \"{node}\", keyfile = \"{key}\", verify = \"verify_peer\" }}"
        )
    }

    fn files(&self) -> (String, String, String) {
        let file = |name: &str| self.0.path().join(name).to_str().unwrap().to_owned();
        (file("ca.pem"), file("node.pem"), file("node.key"))
    }
}

fn openssl(directory: &Path, arguments: &str) {
    let output = Command::new("openssl").args(arguments.split(' ')).current_dir(directory).output().unwrap();
    assert!(output.status.success(), "openssl {arguments}: {}", String::from_utf8_lossy(&output.stderr));
}

/// Checks that OTP supports TLS. Otherwise, fails with the name of the missing package.
fn need_ssl() {
    need("erl", "erlang-base");
    let probe = "halt(case code:which(ssl) of non_existing -> 1; _ -> 0 end).";
    let found = Command::new("erl").args(["-noshell", "-eval", probe]).status().unwrap();
    assert!(found.success(), "OTP's ssl is missing (package erlang-ssl); install it with `make setup-tests`");
}

/// Starts a node and its daemon, both with TLS.
fn pair(site: &Site, node: &str, arguments: &[&str], certificates: &Certificates) -> Pair {
    let tls = certificates.arguments();
    let arguments: Vec<&str> = tls.iter().map(String::as_str).chain(arguments.iter().copied()).collect();
    site.pair(node, &arguments, &by_epmd(&ALL), &certificates.options())
}

/// A killed node is connected again after its restart.
#[test]
#[ignore = "needs erlang, openssl"]
fn long_daemons_connect_nodes_that_use_tls() {
    need_ssl();
    let (site, certificates) = (Site::new(), Certificates::make());
    let mut trio = ALL.map(|node| pair(&site, node, &[], &certificates));
    wait_formed(&trio);
    trio[2].beam.kill();
    trio[0].host.wait("c down", |view| view.state(C) == Some("down"));
    trio[2].beam.restart();
    wait_formed(&trio);
}

/// If only one node uses TLS, both daemons report a failed connection, and neither hangs.
#[test]
#[ignore = "needs erlang, openssl"]
fn long_reports_that_only_one_node_uses_tls() {
    need_ssl();
    let (site, certificates) = (Site::new(), Certificates::make());
    let a = pair(&site, A, &[], &certificates);
    let b = site.pair(B, &[], &by_epmd(&[A]), "");
    wait_refused(&a.host, B, &[]);
    wait_refused(&b.host, A, &[]);
    for host in [&a.host, &b.host] {
        host.wait("only the local node to be up", |view| view.up().len() == 1);
    }
}

/// Neither nodes nor daemons accept a certificate of another CA.
#[test]
#[ignore = "needs erlang, openssl"]
fn long_refuses_certificates_of_another_ca() {
    need_ssl();
    let (site, ours, theirs) = (Site::new(), Certificates::make(), Certificates::make());
    let a = pair(&site, A, &[], &ours);
    let b = pair(&site, B, &[], &theirs);
    wait_refused(&a.host, B, &[]);
    wait_refused(&b.host, A, &[]);
    let other_ca = site.host(A, &by_epmd(&[B]), &theirs.options());
    super::wait_degraded(&other_ca, &["certificate"]);
    assert!(other_ca.view().up().is_empty(), "{}", other_ca.view());
}
