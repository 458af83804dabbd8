//! Reads a file of a release from a path or a URL, into memory.

use std::{
    fmt,
    fs::File,
    io::{self, Read as _, Write as _},
    path::PathBuf,
    str::FromStr,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, ensure};
use cluster_plugin::signature_path;
use cluster_sdk::tls::TlsOptions;
use url::Url;

use crate::clock;

const SILENCE_MAX: Duration = Duration::from_secs(30);
const DOWNLOAD_MAX: Duration = Duration::from_mins(10);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// Place of a file.
#[derive(Debug, Clone)]
pub(super) enum Location {
    Path(PathBuf),
    Url(Url),
}

impl Location {
    /// Returns the place of another file in the same directory.
    pub(super) fn sibling(&self, name: &str) -> Result<Self> {
        Ok(match self {
            Self::Path(path) => Self::Path(path.with_file_name(name)),
            Self::Url(url) => Self::Url(url.join(name)?),
        })
    }

    /// Returns the place of the signature of this file.
    pub(super) fn signature(&self) -> Self {
        match self.clone() {
            Self::Path(path) => Self::Path(signature_path(&path)),
            Self::Url(mut url) => {
                url.set_path(&format!("{}.minisig", url.path()));
                Self::Url(url)
            }
        }
    }

    pub(super) async fn read(&self, bytes_max: u64) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        match self {
            Self::Path(path) => {
                let read = File::open(path).and_then(|file| file.take(bytes_max + 1).read_to_end(&mut bytes));
                read.with_context(|| format!("cannot read {self}"))?;
            }
            Self::Url(url) => self.download(url, bytes_max, &mut bytes).await.map_err(|error| {
                anyhow!("cannot download {self}: {}; check the address, and try again", error.root_cause())
            })?,
        }
        ensure!(bytes.len() as u64 <= bytes_max, "{self} has more than {bytes_max} bytes; check the address");
        Ok(bytes)
    }

    /// Stops after more than `bytes_max` bytes.
    async fn download(&self, url: &Url, bytes_max: u64, bytes: &mut Vec<u8>) -> Result<()> {
        let client = reqwest::Client::builder()
            .tls_backend_preconfigured(TlsOptions::default().client_config()?)
            .user_agent(concat!("cluster-host/", env!("CARGO_PKG_VERSION")))
            .read_timeout(SILENCE_MAX)
            .timeout(DOWNLOAD_MAX);
        writeln!(io::stderr(), "downloading {self}")?;
        let mut response = client.build()?.get(url.clone()).send().await?;
        ensure!(response.status().is_success(), "the server responded with {}", response.status());
        let total =
            response.content_length().map(|total| format!(" of {}", total / 1024)).unwrap_or_default();
        let mut shown_at = clock::now().instant;
        while bytes.len() as u64 <= bytes_max
            && let Some(chunk) = response.chunk().await?
        {
            bytes.extend_from_slice(&chunk);
            if clock::now().instant >= shown_at + PROGRESS_INTERVAL {
                shown_at = clock::now().instant;
                writeln!(io::stderr(), "  {}{total} KiB", bytes.len() / 1024)?;
            }
        }
        Ok(())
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
    /// Leaves out the user and the query of a URL, which can contain credentials.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Path(path) => path.display().fmt(f),
            Self::Url(url) => write!(f, "{}{}", url.origin().ascii_serialization(), url.path()),
        }
    }
}
