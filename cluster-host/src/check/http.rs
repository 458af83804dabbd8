//! The HTTP health check. It doesn't use the SDK's client, which honors proxy settings and hides its
//! connections.

use std::collections::BTreeMap;

use anyhow::{anyhow, bail};
use axum::http::response::Parts;
use cluster_sdk::Secret;
use futures_util::future::OptionFuture;
use hyper::{
    HeaderMap, Request, StatusCode,
    client::conn::http1,
    header::{self, HeaderName, HeaderValue},
};
use hyper_util::rt::TokioIo;
use tokio::{io::AsyncReadExt as _, net::TcpStream, task::spawn_blocking};
use tracing::warn;
use url::{Position, Url};

use crate::{
    config::CheckConfig,
    net::{BoxedStream, TlsClient},
};

/// How much of a response is read, and how many redirects are followed. Kubernetes probes have the same
/// limits.
const BODY_BYTES_MAX: usize = 10 * 1024;
const REDIRECTS_MAX: usize = 10;

pub(super) struct HttpCheck {
    url: Url,
    headers: BTreeMap<String, Secret>,
    /// Present for `https`.
    tls: Option<TlsClient>,
    question: Question,
    /// Whether the last check ended at a redirect to another server, so that we warn only once.
    is_redirected: bool,
}

/// What a check asks, which decides about a redirect that it doesn't follow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Question {
    /// Whether the application is healthy. The redirect passes, as in Kubernetes, because many applications force HTTPS.
    Health,
    /// Whether this very instance has a role. The redirect fails, because that's how a standby points to its leader.
    Role,
}

/// An idle connection to the application. Dropping it closes it. It's only the socket, because hyper's buffers would take
/// 24 KiB for each service.
pub(super) struct IdleConnection(BoxedStream);

/// The application answered, but with a status that fails the check.
#[derive(Debug, thiserror::Error)]
#[error("HTTP status {0}")]
pub(super) struct StatusError(pub(super) StatusCode);

impl HttpCheck {
    /// Returns `None` if this isn't an HTTP check.
    pub(super) fn new(config: &CheckConfig, question: Question) -> Option<Self> {
        let url = config.url()?;
        let tls =
            (url.scheme() == "https").then(|| TlsClient::new(config.ca_file.clone(), config.tls_skip_verify));
        Some(Self { url, headers: config.headers.clone(), tls, question, is_redirected: false })
    }

    /// Sends the request on a new connection. Returns that connection if it's asked to keep it and the server
    /// leaves it open too.
    pub(super) async fn get(&mut self, keeps: bool) -> anyhow::Result<Option<IdleConnection>> {
        let headers = self.headers(keeps).await?;
        // The server builds its redirects from the `host` header, so resolve them against that.
        let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
        let mut url =
            Url::parse(&format!("{}://{host}{}", self.url.scheme(), &self.url[Position::BeforePath..]))
                .map_err(|error| anyhow!("the header host is not valid: {error}"))?;

        // The header may omit the port, so the same server can go by any of three origins.
        let mut with_port = url.clone();
        with_port.set_port(self.url.port_or_known_default()).unwrap_or_default();
        let origins = [url.origin(), with_port.origin(), self.url.origin()];

        for _ in 0..=REDIRECTS_MAX {
            let (head, connection) = self.send(&url, headers.clone()).await?;
            let status = head.status;
            if !status.is_success() && !status.is_redirection() {
                bail!(StatusError(status));
            }

            let location = if status.is_redirection() { head.headers.get(header::LOCATION) } else { None };
            let target = location.map(|it| url.join(&String::from_utf8_lossy(it.as_bytes()))).transpose();
            match target.map_err(|error| anyhow!("HTTP status {status} with an invalid location: {error}"))? {
                Some(target) if origins.contains(&target.origin()) => url = target,
                _ if self.question == Question::Role && !status.is_success() => bail!(StatusError(status)),
                // Either the final response, or a redirect to another server.
                other => {
                    self.note_redirect(other.as_ref());
                    return Ok(connection);
                }
            }
        }
        bail!("more than {REDIRECTS_MAX} redirects")
    }

    async fn headers(&self, keeps: bool) -> anyhow::Result<HeaderMap> {
        let mut headers = HeaderMap::new();
        headers.insert(header::HOST, self.url[Position::BeforeHost..Position::AfterPort].parse()?);
        headers.insert(header::USER_AGENT, HeaderValue::from_static("cluster-host"));
        if !keeps {
            headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
        }

        // A secret may live in a file, so reading it can block.
        for (name, secret) in self.headers.clone() {
            let value = spawn_blocking(move || secret.reveal()).await?;
            let value = value.map_err(|error| anyhow!("header {name}: {error}"))?;
            let value = value.parse().map_err(|_invalid| anyhow!("header {name} has a control character"))?;
            headers.insert(name.parse::<HeaderName>()?, value);
        }
        Ok(headers)
    }

    /// Requests `url`. The connection always goes to the configured address, whatever host the URL names.
    async fn send(
        &mut self,
        url: &Url,
        headers: HeaderMap,
    ) -> anyhow::Result<(Parts, Option<IdleConnection>)> {
        let port = self.url.port_or_known_default().unwrap_or_default();
        let stream =
            TcpStream::connect(format!("{}:{port}", self.url.host_str().unwrap_or_default())).await?;
        stream.set_nodelay(true)?;
        let socket = match &mut self.tls {
            Some(tls) => tls.connect(url.host_str().unwrap_or_default(), stream).await?,
            None => Box::new(stream),
        };

        let (mut sender, driver) = http1::handshake(TokioIo::new(socket)).await?;
        let mut driver = Some(driver);
        let mut request =
            Request::get(&url[Position::BeforePath..Position::AfterQuery]).body(String::new())?;
        let is_closing = headers.contains_key(header::CONNECTION);
        *request.headers_mut() = headers;

        let exchange = async {
            let (head, body) = sender.send_request(request).await?.into_parts();
            // Read the body, because servers log an error if the client hangs up in the middle of a short
            // one.
            let is_read = axum::body::to_bytes(axum::body::Body::new(body), BODY_BYTES_MAX).await.is_ok();
            Ok::<_, hyper::Error>((head, is_read && !is_closing && sender.ready().await.is_ok()))
        };

        // hyper only makes progress while its driver is polled. If the driver finishes first, the exchange still has the
        // result, but a request that hasn't been sent only fails once the driver is dropped.
        let drive = async {
            OptionFuture::from(driver.as_mut()).await;
            driver = None;
            std::future::pending().await
        };
        let (head, is_open) = tokio::select! {
            result = exchange => result?,
            never = drive => never,
        };

        let connection = driver.filter(|_| is_open).map(|it| IdleConnection(it.into_parts().io.into_inner()));
        Ok((head, connection))
    }

    fn note_redirect(&mut self, target: Option<&Url>) {
        let was_redirected = std::mem::replace(&mut self.is_redirected, target.is_some());
        if let Some(target) = target
            && !was_redirected
        {
            warn!(
                to = target.origin().ascii_serialization(),
                help = "set `check.http` to a URL that answers without a redirect",
                "check passes without following a redirect to another scheme, host or port"
            );
        }
    }
}

impl IdleConnection {
    /// Waits until the server closes the connection. Cancel safe.
    pub(super) async fn closed(&mut self) {
        // A server has nothing more to send, except perhaps a 408 just before it closes.
        drop(self.0.read(&mut [0]).await);
    }
}
