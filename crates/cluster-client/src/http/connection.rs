//! Opens connections to the daemon. They never go through a proxy, because only the daemon may see the token.
//!
//! This uses hyper rather than reqwest, which needs a rustls provider even for a Unix socket as soon as any crate in
//! the program enables its TLS.

#[cfg(feature = "tls")]
use std::sync::Arc;
use std::time::Duration;

use hyper::{
    Uri,
    client::conn::http1::{self, SendRequest},
};
use hyper_util::{client::legacy::connect::HttpConnector, rt::TokioIo};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpStream, UnixStream},
};
use tower_service::Service as _;

use crate::address::Address;

/// The timeout for connecting, which a name's addresses share.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The settings for new connections.
#[derive(Debug, Clone, Default)]
pub(crate) struct Connector {
    #[cfg(feature = "tls")]
    pub(crate) tls: Option<Arc<rustls::ClientConfig>>,
}

impl Connector {
    pub(super) async fn connect(&self, address: &Address) -> Result<SendRequest<String>, BoxError> {
        match address {
            Address::Unix(path) => start_http(UnixStream::connect(path).await?).await,
            Address::Http(_) => start_http(connect_tcp(address.to_string().parse()?).await?).await,
            #[cfg(feature = "tls")]
            Address::Https(_) => self.connect_tls(address.to_string().parse()?).await,
            #[cfg(not(feature = "tls"))]
            Address::Https(_) => {
                Err("this program was built without TLS; enable cluster-client's `tls` feature".into())
            }
        }
    }

    #[cfg(feature = "tls")]
    async fn connect_tls(&self, uri: Uri) -> Result<SendRequest<String>, BoxError> {
        let config = match &self.tls {
            Some(config) => Arc::clone(config),
            None => Arc::new(default_tls()?),
        };
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let name = rustls::pki_types::ServerName::try_from(host.to_owned())?;

        let tcp = connect_tcp(uri).await?;
        let stream = tokio_rustls::TlsConnector::from(config).connect(name, tcp).await?;
        start_http(stream).await
    }
}

/// Trusts the system's certificates.
#[cfg(feature = "tls")]
fn default_tls() -> Result<rustls::ClientConfig, BoxError> {
    use rustls::{ClientConfig, crypto::CryptoProvider};
    use rustls_platform_verifier::BuilderVerifierExt as _;

    let provider = CryptoProvider::get_default()
        .ok_or("no rustls provider is installed; call CryptoProvider::install_default or Client::with_tls")?;
    let builder =
        ClientConfig::builder_with_provider(Arc::clone(provider)).with_safe_default_protocol_versions()?;
    Ok(builder.with_platform_verifier()?.with_no_client_auth())
}

/// Unlike [`TcpStream::connect`], this moves on to a name's next address if one doesn't answer.
async fn connect_tcp(uri: Uri) -> Result<TcpStream, BoxError> {
    let mut connector = HttpConnector::new();
    connector.enforce_http(false);
    connector.set_nodelay(true);
    connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
    Ok(connector.call(uri).await?.into_inner())
}

async fn start_http(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> Result<SendRequest<String>, BoxError> {
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // The task ends when the response is complete or dropped, and its errors show up in the response.
    tokio::spawn(connection);
    Ok(sender)
}
