//! Reads a release file into memory, from a path or a URL.

use std::{
    fmt,
    fs::File,
    io::{self, Read as _, Write as _},
    path::PathBuf,
    str::FromStr,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, ensure};
use cluster_sdk::tls::TlsOptions;
use reqwest::{Response, StatusCode, header::ACCEPT};
use serde::Deserialize;
use url::Url;

use crate::{clock, text::prefixed};

const SILENCE_MAX: Duration = Duration::from_secs(30);
const DOWNLOAD_MAX: Duration = Duration::from_mins(10);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// The variables that select a proxy.
const PROXY_VARIABLES: &str = "HTTPS_PROXY https_proxy HTTP_PROXY http_proxy ALL_PROXY all_proxy";

/// Where a file is.
#[derive(Debug, Clone)]
pub(super) enum Location {
    Path(PathBuf),
    Url(Url),
}

/// A release in [GitHub's API](https://docs.github.com/en/rest/releases/releases#get-a-release-by-tag-name).
#[derive(Deserialize)]
struct GithubRelease {
    assets: Vec<GithubAsset>,
}

#[derive(Deserialize)]
struct GithubAsset {
    id: u64,
    name: String,
}

impl Location {
    /// Returns the location of another file in the same directory.
    pub(super) fn sibling(&self, name: &str) -> Result<Self> {
        Ok(match self {
            Self::Path(path) => Self::Path(path.with_file_name(name)),
            Self::Url(url) => Self::Url(url.join(name)?),
        })
    }

    /// Returns the location of this file's signature.
    pub(super) fn signature(&self) -> Self {
        match self.clone() {
            Self::Path(path) => Self::Path(path.with_added_extension("minisig")),
            Self::Url(mut url) => {
                url.set_path(&format!("{}.minisig", url.path()));
                Self::Url(url)
            }
        }
    }

    /// Reads the file. The `token` is sent to the server, but not to any server that it redirects to.
    pub(super) async fn read(&self, bytes_max: u64, token: Option<&str>) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        match self {
            Self::Path(path) => {
                let read = File::open(path).and_then(|file| file.take(bytes_max + 1).read_to_end(&mut bytes));
                read.with_context(|| format!("cannot read {self}"))?;
            }
            Self::Url(url) => {
                writeln!(io::stderr(), "downloading {self}")?;
                let downloaded = download(url, token, bytes_max).await;
                bytes = downloaded.map_err(|error| anyhow!("cannot download {self}: {}", explain(&error)))?;
            }
        }
        ensure!(bytes.len() as u64 <= bytes_max, "{self} has more than {bytes_max} bytes; check the address");
        Ok(bytes)
    }
}

async fn download(url: &Url, token: Option<&str>, bytes_max: u64) -> Result<Vec<u8>> {
    let client = reqwest::Client::builder()
        .tls_backend_preconfigured(TlsOptions::default().client_config()?)
        .user_agent(concat!("cluster-host/", env!("CARGO_PKG_VERSION")))
        .read_timeout(SILENCE_MAX)
        .timeout(DOWNLOAD_MAX)
        .build()?;
    let get = |url: &str| match token {
        Some(token) => client.get(url).bearer_auth(token),
        None => client.get(url),
    };
    let mut response = get(url.as_str()).send().await?;

    // GitHub ignores tokens on a release asset's download URL, so a private asset has to go through the API.
    if response.status() == StatusCode::NOT_FOUND
        && token.is_some()
        && let ["", owner, repository, "releases", "download", tag, file] =
            *Vec::from_iter(url.path().split('/'))
    {
        let api = match url.host_str() {
            Some("github.com") => "https://api.github.com".to_owned(),
            _ => url.join("/api/v3")?.into(),
        };
        let releases = format!("{api}/repos/{owner}/{repository}/releases");
        let release = receive(get(&format!("{releases}/tags/{tag}")).send().await?, bytes_max).await?;
        let GithubRelease { assets } = serde_json::from_slice(&release)?;
        if let Some(GithubAsset { id, .. }) = assets.iter().find(|asset| asset.name == file) {
            response = get(&format!("{releases}/assets/{id}"))
                .header(ACCEPT, "application/octet-stream")
                .send()
                .await?;
        }
    }
    receive(response, bytes_max).await
}

/// Reads the body of a successful response, stopping once it exceeds `bytes_max`.
async fn receive(response: Response, bytes_max: u64) -> Result<Vec<u8>> {
    let mut response = response.error_for_status()?;
    let total = prefixed(" of ", response.content_length().map(|total| total / 1024));
    let mut shown_at = clock::now().instant;
    let mut bytes = Vec::new();
    while bytes.len() as u64 <= bytes_max
        && let Some(chunk) = response.chunk().await?
    {
        bytes.extend_from_slice(&chunk);
        if clock::now().instant >= shown_at + PROGRESS_INTERVAL {
            shown_at = clock::now().instant;
            writeln!(io::stderr(), "  {}{total} KiB", bytes.len() / 1024)?;
        }
    }
    Ok(bytes)
}

/// Explains why a download failed and how to fix it. The error's own message would reveal any credentials in the URL.
fn explain(error: &anyhow::Error) -> String {
    let request = error.downcast_ref::<reqwest::Error>();
    if let Some(status) = request.and_then(reqwest::Error::status) {
        let help = match status.as_u16() {
            401 | 403 => {
                "set `source` and a valid `token` in [plugins.NAME], and run this command without a source"
            }
            404 => "check the address and, for a private release, the `token` in [plugins.NAME]",
            407 => "check the proxy's credentials",
            _ => "try again later",
        };
        return format!("the server responded with {status}; {help}");
    }

    let cause = error.root_cause();
    let mut inner = cause;
    while let Some(wrapped) = inner.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        inner = wrapped;
    }
    if let Some(rustls::Error::InvalidCertificate(rustls::CertificateError::UnknownIssuer)) =
        inner.downcast_ref()
    {
        return format!(
            "{cause}; add the server's CA to the system's certificates, or name its file in SSL_CERT_FILE"
        );
    }

    match PROXY_VARIABLES.split(' ').find(|name| std::env::var_os(name).is_some()) {
        Some(name) if request.is_some_and(reqwest::Error::is_connect) => {
            format!("{cause}; check the proxy in {name}, or add the server to NO_PROXY")
        }
        _ => format!("{cause}; check the address and the network, and try again"),
    }
}

impl FromStr for Location {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let Some((scheme, _)) = text.split_once("://") else { return Ok(Self::Path(text.into())) };
        ensure!(matches!(scheme, "http" | "https"), "write a path, or a URL with https:// or http://");
        Ok(Self::Url(text.parse()?))
    }
}

impl fmt::Display for Location {
    /// Omits a URL's user info and query, which can contain credentials.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Path(path) => path.display().fmt(f),
            Self::Url(url) => write!(f, "{}{}", url.origin().ascii_serialization(), url.path()),
        }
    }
}
