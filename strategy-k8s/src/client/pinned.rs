//! Certificate pinning for `kubernetes_trusted_peer_cert_file`: the API server must present one of the
//! certificates in that file.

use std::{io, path::Path};

use cluster_sdk::tls::LenientVerifier;
use rustls::{
    CertificateError, DigitallySignedStruct, Error, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    pki_types::{CertificateDer, ServerName, UnixTime},
};

use super::pem::read_certificates;

/// A verifier that accepts only the certificates in a file, as long as they're current and name the server.
#[derive(Debug)]
pub(super) struct PinnedVerifier {
    certificates: Vec<CertificateDer<'static>>,
    /// `openssl req -x509` marks its certificates as CAs, and rustls's own verifier refuses those from a server.
    inner: LenientVerifier,
}

impl PinnedVerifier {
    pub(super) fn read(path: &Path) -> io::Result<Self> {
        let certificates = read_certificates(path)?;
        Ok(Self { inner: LenientVerifier::new(certificates.clone()), certificates })
    }
}

impl ServerCertVerifier for PinnedVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        // The inner verifier would also accept any certificate that one of these has signed.
        if !self.certificates.contains(certificate) {
            return Err(CertificateError::UnknownIssuer.into());
        }
        self.inner.verify_server_cert(certificate, intermediates, name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use cluster_sdk::config;
    use http::Request;
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};
    use serde_json::json;
    use test_apiserver::{ApiServer, Served, ServiceAccount};
    use test_support::server::Pem;
    use tokio::sync::mpsc;

    use crate::{client::ClientConfig, environment::PodEnvironment};

    /// Creates a self-signed certificate for `127.0.0.1`. Returns the certificate and the key.
    fn certificate(change: impl FnOnce(&mut CertificateParams)) -> (String, String) {
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        (params.self_signed(&key).unwrap().pem(), key.serialize_pem())
    }

    fn ca_certificate(params: &mut CertificateParams) {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }

    /// Sends a request to a server with this certificate. Returns the error, or an empty text.
    async fn request((certificate, key): &(String, String), trusted: &str) -> String {
        let pem = Pem { certificate: certificate.clone(), key: key.clone() };
        let server = Served::self_signed(&ApiServer::new(), &pem);
        let account = ServiceAccount::new(&server, "demo", "token");
        account.remove("ca.crt");
        account.write("peers.pem", trusted);
        let config = config::parse(json!({
            "kubernetes_node_basename": "app",
            "kubernetes_service_name": "app",
            "kubernetes_service_account_path": account.path(),
            "kubernetes_master": server.addr().to_string(),
            "kubernetes_trusted_peer_cert_file": account.path().join("peers.pem"),
        }));
        let config = ClientConfig::resolve(&config.unwrap(), &PodEnvironment::default()).await.unwrap();
        let pods = Request::get("/api/v1/namespaces/demo/pods").body(Vec::new()).unwrap();
        let client = match config.build(mpsc::unbounded_channel().0) {
            Ok(client) => client,
            Err(err) => return err.to_string(),
        };
        client.request_text(pods).await.map_or_else(|err| crate::error::chain(&err), |_| String::new())
    }

    #[tokio::test]
    async fn accepts_only_valid_certificates_of_the_file() {
        let (leaf, ca) = (certificate(|_| ()), certificate(ca_certificate));
        let both = format!("{}{}", leaf.0, ca.0);
        assert_eq!([request(&leaf, &both).await, request(&ca, &both).await], ["", ""]);

        let other_name = certificate(|params| {
            ca_certificate(params);
            params.subject_alt_names =
                CertificateParams::new(["127.0.0.2".to_owned()]).unwrap().subject_alt_names;
        });
        let expired = certificate(|params| {
            ca_certificate(params);
            params.not_after = date_time_ymd(2020, 1, 1);
        });
        for (server, trusted, expected) in [
            (&leaf, &ca.0, "UnknownIssuer"),
            (&ca, &leaf.0, "UnknownIssuer"),
            (&other_name, &other_name.0, "not valid for name"),
            (&expired, &expired.0, "certificate expired"),
            (&leaf, &String::new(), "kubernetes_trusted_peer_cert_file"),
        ] {
            let error = request(server, trusted).await;
            assert!(error.contains(expected), "{error}");
        }
    }
}
