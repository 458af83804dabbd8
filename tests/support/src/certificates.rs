//! A certification authority (CA) and its certificates.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        RootCertStore, ServerConfig,
        crypto::ring,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
        server::{WebPkiClientVerifier, danger::ClientCertVerifier},
    },
};

/// A certification authority (CA) for servers and clients.
pub struct Authority {
    pem: String,
    issuer: Issuer<'static, KeyPair>,
}

/// A certificate and its key in PEM format.
#[derive(Debug, Clone)]
pub struct Pem {
    /// Certificate.
    pub certificate: String,
    /// Private key.
    pub key: String,
}

impl Authority {
    /// Generates a new CA.
    ///
    /// # Panics
    ///
    /// If the system returns no random numbers. This also applies to the other functions.
    #[must_use]
    pub fn generate() -> Self {
        static COUNT: AtomicUsize = AtomicUsize::new(1);
        let key = KeyPair::generate().expect("a key can be made");
        let mut params = CertificateParams::new(Vec::new()).expect("no names are valid names");
        let name = format!("authority {}", COUNT.fetch_add(1, Ordering::Relaxed));
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
        let pem = params.self_signed(&key).expect("an authority can be made").pem();
        Self { pem, issuer: Issuer::new(params, key) }
    }

    /// Returns the certificate of the CA.
    #[must_use]
    pub fn pem(&self) -> &str {
        &self.pem
    }

    /// Issues a certificate for a client.
    #[must_use]
    pub fn client(&self) -> Pem {
        self.issue("client", ExtendedKeyUsagePurpose::ClientAuth)
    }

    /// Issues a certificate for a server with this name.
    #[must_use]
    pub fn server_pem(&self, name: &str) -> Pem {
        self.issue(name, ExtendedKeyUsagePurpose::ServerAuth)
    }

    /// Returns the TLS settings of a server with this name.
    #[must_use]
    pub fn server(&self, name: &str) -> TlsAcceptor {
        self.server_pem(name).acceptor()
    }

    /// Returns the TLS settings of a server that requires client certificates of this CA.
    #[must_use]
    pub fn server_for_clients(&self, name: &str) -> TlsAcceptor {
        let mut roots = RootCertStore::empty();
        roots.add(certificate(&self.pem)).expect("an authority can be trusted");
        let provider = Arc::new(ring::default_provider());
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build();
        self.server_pem(name).acceptor_with(verifier.expect("there is an authority"))
    }

    fn issue(&self, name: &str, purpose: ExtendedKeyUsagePurpose) -> Pem {
        let key = KeyPair::generate().expect("a key can be made");
        let mut params = CertificateParams::new(vec![name.to_owned()]).expect("the name is valid");
        params.extended_key_usages = vec![purpose];
        let certificate = params.signed_by(&key, &self.issuer).expect("a certificate can be made");
        Pem { certificate: certificate.pem(), key: key.serialize_pem() }
    }
}

impl Pem {
    /// Returns the TLS settings of a server with this certificate.
    #[must_use]
    pub fn acceptor(&self) -> TlsAcceptor {
        self.acceptor_with(WebPkiClientVerifier::no_client_auth())
    }

    fn acceptor_with(&self, clients: Arc<dyn ClientCertVerifier>) -> TlsAcceptor {
        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes()).expect("a key in PEM");
        let config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("the provider has the default versions")
            .with_client_cert_verifier(clients)
            .with_single_cert(vec![certificate(&self.certificate)], key);
        TlsAcceptor::from(Arc::new(config.expect("the key belongs to the certificate")))
    }
}

fn certificate(pem: &str) -> CertificateDer<'static> {
    CertificateDer::from_pem_slice(pem.as_bytes()).expect("a certificate in PEM")
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authority").finish_non_exhaustive()
    }
}
