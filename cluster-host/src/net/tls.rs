//! TLS for the API's port.

use std::{io, sync::Arc};

use cluster_sdk::{decode_lines, tls::parse_certificates};
use parking_lot::{Mutex, MutexGuard};
use rustls::{
    RootCertStore, ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    server::{NoServerSessionStorage, WebPkiClientVerifier},
};
use tokio_rustls::TlsAcceptor;

use super::{
    BoxedStream, TlsConfig,
    credential_file::{CredentialFile, CredentialFileError, FileId},
};

/// The ALPN protocol name.
const HTTP1: &[u8] = b"http/1.1";

/// A TLS server that uses the last valid version of its files.
#[derive(Debug)]
pub(crate) struct Tls {
    config: TlsConfig,
    loaded: Mutex<LoadedServer>,
}

#[derive(Debug)]
struct LoadedServer {
    files: [Option<FileId>; 3],
    server: Arc<ServerConfig>,
    /// The version of `client_ca` that `server` trusts.
    client_ca: Option<FileId>,
}

impl Tls {
    /// Loads the files.
    pub(crate) fn load(config: TlsConfig) -> Result<Self, CredentialFileError> {
        let files = file_ids(&config);
        let server = Arc::new(server(&config)?);
        let [.., client_ca] = files;
        Ok(Self { config, loaded: Mutex::new(LoadedServer { files, server, client_ca }) })
    }

    pub(crate) fn requires_client_certificates(&self) -> bool {
        self.config.client_ca.is_some()
    }

    /// Performs the handshake with a client. If the files have become invalid, their previous content is used.
    pub(crate) async fn accept(&self, socket: BoxedStream) -> io::Result<BoxedStream> {
        let server = Arc::clone(&self.current().server);
        Ok(Box::new(TlsAcceptor::from(server).accept(socket).await?))
    }

    /// Returns the version of `client_ca` against which new clients are verified.
    pub(crate) fn client_ca_version(&self) -> Option<FileId> {
        self.current().client_ca
    }

    fn current(&self) -> MutexGuard<'_, LoadedServer> {
        let mut loaded = self.loaded.lock();
        let files = file_ids(&self.config);
        if loaded.files != files {
            loaded.files = files;
            match server(&self.config) {
                Ok(server) => {
                    let [.., client_ca] = files;
                    *loaded = LoadedServer { files, server: Arc::new(server), client_ca };
                }
                Err(error) => {
                    tracing::warn!(
                        err = %error,
                        "cannot load the API's certificate; the previous one stays in use"
                    );
                }
            }
        }
        loaded
    }
}

fn file_ids(config: &TlsConfig) -> [Option<FileId>; 3] {
    [Some(&config.certificate), Some(&config.key), config.client_ca.as_ref()].map(|path| FileId::of(path?))
}

fn server(config: &TlsConfig) -> Result<ServerConfig, CredentialFileError> {
    let certificate = CredentialFile::new("api.tls.certificate", &config.certificate);
    let key = CredentialFile::new("api.tls.key", &config.key);

    let provider = cluster_sdk::tls::provider().map_err(|error| certificate.error(error))?;
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .map_err(|error| certificate.error(error))?;
    let builder = match &config.client_ca {
        None => builder.with_no_client_auth(),
        Some(path) => {
            let ca = CredentialFile::new("api.tls.client_ca", path);
            ca.check_not_world_writable()?;
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots(ca)?), provider);
            builder.with_client_cert_verifier(verifier.build().map_err(|error| ca.error(error))?)
        }
    };
    let mut server = builder
        .with_single_cert(certificates(certificate)?, private_key(key)?)
        .map_err(|error| certificate.error(format_args!("does not match the key: {error}")))?;
    // Disable session resumption, so that every connection is verified against the current CAs.
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    server.alpn_protocols = vec![HTTP1.to_vec()];
    Ok(server)
}

/// Reads CA certificates from a file.
pub(super) fn roots(file: CredentialFile<'_>) -> Result<RootCertStore, CredentialFileError> {
    let mut roots = RootCertStore::empty();
    let (added, _ignored) = roots.add_parsable_certificates(certificates(file)?);
    if added == 0 {
        return Err(file.error("contains no valid CA certificate"));
    }
    Ok(roots)
}

/// Reads certificates from a file.
pub(super) fn certificates(
    file: CredentialFile<'_>,
) -> Result<Vec<CertificateDer<'static>>, CredentialFileError> {
    parse_certificates(&file.read_public()?).map_err(|error| file.error(error))
}

/// Reads a private key from a file.
pub(super) fn private_key(file: CredentialFile<'_>) -> Result<PrivateKeyDer<'static>, CredentialFileError> {
    PrivateKeyDer::from_pem_slice(decode_lines(&file.read_private()?).as_bytes())
        .map_err(|_quotes_the_file| file.error("contains no private key without a password, in PEM format"))
}
