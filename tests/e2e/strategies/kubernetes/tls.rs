//! Verification of the API server's certificate.

use test_apiserver::{ApiServer, Served};

use super::{A, B, C, Site, check_no_node_lost, reasons, wait_health};
use crate::harness::relay::Relay;

/// If the certificate is from another CA, the reason names the certificate, and the token is not sent.
/// [`continues_with_a_replaced_ca_file`] replaces the CA.
#[test]
fn refuses_a_certificate_of_another_ca() {
    let (site, foreign) = (Site::new(), Served::tls(&ApiServer::new()));
    site.publish([A, B]);
    site.account.write_ca(&foreign.ca_pem());
    let host = site.start("");
    let reason = wait_health(&host, "degraded", &["certificate", &site.served.url()]);
    assert_eq!(site.api.requests().len(), 0, "no request is sent to an unverified server");
    assert!(reasons(&host).contains(&reason), "{:?}", reasons(&host));
}

/// Without a valid `ca.crt`, nothing is requested, and the reason names the file. The strategy continues as
/// soon as the file is valid.
#[test]
fn waits_for_a_valid_ca_file() {
    let site = Site::new();
    site.publish([A, B]);
    site.account.remove("ca.crt");
    let host = site.start("");
    wait_health(&host, "degraded", &["ca.crt", "ca_file"]);
    assert_eq!(site.api.requests().len(), 0);
    site.account.write_ca("no certificate\n");
    wait_health(&host, "degraded", &["ca.crt", "no PEM certificate"]);
    site.account.write_ca(&site.served.ca_pem());
    host.wait_up(&[A, B]);
    wait_health(&host, "running", &[]);
}

/// The option `ca_file` replaces the `ca.crt` of the service account.
#[test]
fn uses_the_configured_ca_file() {
    let site = Site::new();
    site.publish([A, B]);
    site.account.remove("ca.crt");
    site.account.write("own.pem", &site.served.ca_pem());
    let host = site.start(&format!("ca_file = {:?}\n", site.account.path().join("own.pem")));
    host.wait_up(&[A, B]);
    wait_health(&host, "running", &[]);
}

/// `insecure_skip_tls_verify` allows any certificate, and also HTTP. Without this option, a URL with
/// `http://` is an error.
#[test]
fn skips_verification_only_if_configured() {
    let site = Site::new();
    site.publish([A, B]);
    site.account.remove("ca.crt");
    let host = site.start("insecure_skip_tls_verify = true\n");
    host.wait_up(&[A, B]);

    let plain = Served::http(&site.api);
    let options = format!(
        "kubernetes_service_account_path = {:?}\nkubernetes_master = \"{}\"\n",
        site.account.path(),
        plain.url()
    );
    let host = site.start_with_access(&options, "insecure_skip_tls_verify = true\n");
    host.wait_up(&[A, B]);
    let host = site.start_with_access(&options, "");
    assert!(!host.wait_end().success());
    let log = host.log();
    assert!(log.contains("kubernetes_master") && log.contains("does not use TLS"), "{log}");
}

/// The certificate does not contain the address of the server.
#[test]
fn refuses_a_certificate_for_another_name() {
    let site = Site::new();
    site.publish([A, B]);
    let relay = Relay::at("127.0.0.2", site.served.addr());
    let options = format!(
        "kubernetes_service_account_path = {:?}\nkubernetes_master = \"{}\"\n",
        site.account.path(),
        relay.address()
    );
    let host = site.start_with_access(&options, "");
    wait_health(&host, "degraded", &["certificate", "127.0.0.2"]);
    assert_eq!(site.api.requests().len(), 0);
    assert!(!relay.heads().is_empty(), "the strategy must connect to the relay");
}

/// When the API server gets a certificate of a new CA and the kubelet replaces `ca.crt`, the next connection
/// uses the new file. No node is lost in the meantime.
#[test]
fn continues_with_a_replaced_ca_file() {
    let site = Site::new();
    let host = site.start_with(&[A, B], "");
    site.await_watch();
    site.served.rotate_ca();
    // The new certificate has no effect on open connections, so close them.
    site.api.tear_watches();
    wait_health(&host, "degraded", &["certificate"]);
    check_no_node_lost(&host);
    site.account.write_ca(&site.served.ca_pem());
    site.publish([A, B, C]);
    host.wait_up(&[A, B, C]);
    wait_health(&host, "running", &[]);
    check_no_node_lost(&host);
}
