//! The HTTP health check. It doesn't use the SDK's client, which honors proxy settings and hides its
//! connections.

use std::collections::BTreeMap;

use anyhow::{Context as _, anyhow};
use axum::http::response::Parts;
use cluster_sdk::Secret;
use futures_util::future::OptionFuture;
use hyper::{
    HeaderMap, Request, StatusCode,
    client::conn::http1,
    header::{self, HeaderName, HeaderValue},
};
use hyper_util::rt::TokioIo;
use tokio::io::AsyncReadExt as _;
use tracing::warn;
use url::{Position, Url};

use super::{
    blocking::BlockingCall,
    dial::Dialer,
    failure::{AttemptFailure, FailureKind},
    time_limit::Question,
    tls::{HANG_UP_HELP, TlsClient, TlsConfigs},
};
use crate::{config::CheckConfig, net::BoxedStream};

/// How much of a response is read, and how many redirects are followed. Kubernetes probes have the same
/// limits.
const BODY_BYTES_MAX: usize = 10 * 1024;
const REDIRECTS_MAX: usize = 10;
/// How a proxy tells the application that the client has used TLS.
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const NOT_HTTP_HELP: &str =
    "check the application's log; if its port speaks TLS, write `check.http` as a URL with https://";

pub(super) struct HttpCheck {
    url: Url,
    headers: BTreeMap<String, Secret>,
    /// Reads the headers, if any of them is in a file.
    header_files: Option<BlockingCall<HeaderMap>>,
    /// Present for `https`.
    tls: Option<TlsClient>,
    /// Decides about a redirect that the check doesn't follow. It passes a health check, as in Kubernetes. It fails a
    /// role's, because that's how a standby points to its leader.
    question: Question,
    /// Whether the last check ended at a redirect, so that we warn only once.
    is_redirected: bool,
}

/// An idle connection to the application. Dropping it closes it. It's only the socket, because hyper's buffers would take
/// 24 KiB for each service.
pub(super) struct IdleConnection(BoxedStream);

impl HttpCheck {
    /// Returns `None` if this isn't an HTTP check.
    pub(super) fn new(config: &CheckConfig, question: Question, tls_configs: &TlsConfigs) -> Option<Self> {
        let url = config.url()?;
        let has_files = config.headers.values().any(|value| value.path().is_some());
        Some(Self {
            tls: (url.scheme() == "https").then(|| TlsClient::new(config, tls_configs)),
            url,
            headers: config.headers.clone(),
            header_files: has_files.then(BlockingCall::default),
            question,
            is_redirected: false,
        })
    }

    /// Sends the request on a new connection. Returns that connection if it's asked to keep it and the server
    /// leaves it open too.
    pub(super) async fn get(
        &mut self,
        dialer: &Dialer,
        keeps: bool,
    ) -> Result<Option<IdleConnection>, AttemptFailure> {
        let mut headers = self.headers(keeps).await?;
        // The server builds its redirects from the `host` header, so resolve them against that.
        let mut url = self.url.clone();
        if let Some(host) = headers.get(header::HOST) {
            let host = host.to_str().unwrap_or_default();
            url = Url::parse(&format!("{}://{host}{}", url.scheme(), &url[Position::BeforePath..]))
                .context("the header host is not valid")?;
        } else {
            let host = HeaderValue::from_str(&url[Position::BeforeHost..Position::AfterPort]);
            headers.insert(header::HOST, host.context("the host is not valid")?);
        }

        let first = url.clone();
        for _ in 0..=REDIRECTS_MAX {
            let (head, connection) = self.send(dialer, &url, headers.clone()).await?;
            let status = head.status;
            if !status.is_success() && !status.is_redirection() {
                return Err(self.explain_status(status));
            }

            let location = if status.is_redirection() { head.headers.get(header::LOCATION) } else { None };
            let target = location.map(|it| url.join(&String::from_utf8_lossy(it.as_bytes()))).transpose();
            match target.with_context(|| format!("HTTP status {status} with an invalid location"))? {
                Some(target) if self.is_same_server(&first, &target) => url = target,
                _ if self.question == Question::Role && !status.is_success() => {
                    return Err(self.explain_status(status));
                }
                // A framework that forces HTTPS redirects before it runs the health page, unless a proxy vouches for TLS.
                Some(target) if is_upgrade(&url, &target) && !headers.contains_key(FORWARDED_PROTO) => {
                    headers.insert(FORWARDED_PROTO, HeaderValue::from_static("https"));
                }
                // It then believes that it's reached by HTTPS, and names its other pages that way.
                Some(target) if headers.contains_key(FORWARDED_PROTO) && is_other_page(&url, &target) => {
                    url.set_path(target.path());
                    url.set_query(target.query());
                }
                // Either the final response, or a redirect that we don't follow.
                other => {
                    self.note_redirect(other.as_ref());
                    return Ok(connection);
                }
            }
        }
        Err(anyhow!("more than {REDIRECTS_MAX} redirects").into())
    }

    /// The `host` header may omit the port, so the same server can go by any of three origins.
    fn is_same_server(&self, requested: &Url, target: &Url) -> bool {
        let mut with_port = requested.clone();
        with_port.set_port(self.url.port_or_known_default()).unwrap_or_default();
        [requested, &with_port, &self.url].iter().any(|url| url.origin() == target.origin())
    }

    async fn headers(&mut self, keeps: bool) -> Result<HeaderMap, AttemptFailure> {
        let mut headers = match &mut self.header_files {
            Some(files) => {
                let configured = self.headers.clone();
                files.fresh(move || Ok(reveal(&configured)?)).await?
            }
            None => reveal(&self.headers)?,
        };
        headers.entry(header::USER_AGENT).or_insert(HeaderValue::from_static("cluster-host"));
        headers.entry(header::ACCEPT).or_insert(HeaderValue::from_static("*/*"));
        if !keeps {
            headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        Ok(headers)
    }

    /// Requests `url`. The connection always goes to the configured address, whatever host the URL names.
    async fn send(
        &mut self,
        dialer: &Dialer,
        url: &Url,
        headers: HeaderMap,
    ) -> Result<(Parts, Option<IdleConnection>), AttemptFailure> {
        let path = &url[Position::BeforePath..Position::AfterQuery];
        let mut request = Request::get(path).body(String::new()).context("the path is not valid")?;
        *request.headers_mut() = headers;

        let stream = dialer.connect().await?;
        let (socket, help) = match &mut self.tls {
            Some(tls) => {
                // The handshake's last message and the request are two writes in a row.
                stream.set_nodelay(true)?;
                (tls.connect(url.host_str().unwrap_or_default(), stream).await?, HANG_UP_HELP)
            }
            None => (Box::new(stream) as BoxedStream, NOT_HTTP_HELP),
        };
        let response = exchange(socket, request).await;
        response.map_err(|error| AttemptFailure::from(anyhow::Error::from(error)).with_help(help))
    }

    fn explain_status(&self, status: StatusCode) -> AttemptFailure {
        let failure = AttemptFailure::new(FailureKind::Other, format_args!("HTTP status {status}"));
        failure.with_help(match status.as_u16() {
            404 | 405 | 410 => "change the check's path to one that the application serves",
            // nginx and Go answer plain HTTP on a TLS port with this status.
            400 if self.tls.is_none() => {
                "if the port speaks TLS, write `check.http` as a URL with https://; otherwise, the application may \
                 require another host header"
            }
            400..500 if self.headers.is_empty() => {
                "set the `check.headers` that the application requires, such as host or authorization"
            }
            400..500 => "compare the check's headers with those that the application requires",
            _ => "check the application's log, or fix its `check`",
        })
    }

    fn note_redirect(&mut self, target: Option<&Url>) {
        let was_redirected = std::mem::replace(&mut self.is_redirected, target.is_some());
        if let Some(target) = target
            && !was_redirected
        {
            warn!(
                path = self.url.path(),
                to = target.origin().ascii_serialization(),
                help = "set `check.http` to a URL that answers without a redirect",
                "check passes without following a redirect"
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

/// Whether a redirect leads to the same page over HTTPS. Django also adds a missing slash.
fn is_upgrade(requested: &Url, target: &Url) -> bool {
    let is_same_page = target.path().trim_end_matches('/') == requested.path().trim_end_matches('/');
    requested.scheme() == "http" && target.scheme() == "https" && is_same_page
}

/// Whether a redirect leads to another page of the same server, by any scheme. A proxy's port would be left out.
fn is_other_page(requested: &Url, target: &Url) -> bool {
    let is_same_port = target.port().is_none() || target.port() == requested.port();
    target.host() == requested.host() && is_same_port && target.path() != requested.path()
}

/// Returns the configured headers. This blocks if it has to read a file.
fn reveal(configured: &BTreeMap<String, Secret>) -> anyhow::Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    for (name, secret) in configured {
        let value = secret.reveal().map_err(|error| anyhow!("header {name}: {error}"))?;
        let value = value.parse().map_err(|_invalid| anyhow!("header {name} has a control character"))?;
        headers.insert(name.parse::<HeaderName>()?, value);
    }
    Ok(headers)
}

async fn exchange(
    socket: BoxedStream,
    request: Request<String>,
) -> hyper::Result<(Parts, Option<IdleConnection>)> {
    let (mut sender, driver) = http1::handshake(TokioIo::new(socket)).await?;
    let mut driver = Some(driver);
    let is_closing = request.headers().contains_key(header::CONNECTION);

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
