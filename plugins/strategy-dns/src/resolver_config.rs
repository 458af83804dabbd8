//! Resolver settings, with the name servers from either the config or `resolv.conf`.

use std::{
    fs::File,
    io::Read as _,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use cluster_sdk::{Reason, Result, anyhow::Context as _};
use tokio::task::spawn_blocking;

use crate::{client::DnsClient, resolv_conf::ResolvConf, resolver::Resolver};

/// The maximum size of `resolv.conf`, in bytes.
const FILE_BYTES_MAX: u64 = 64 * 1024;

/// Where the name servers come from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ServerSource {
    /// Addresses from the config. All names are then absolute.
    Addresses(Vec<SocketAddr>),
    /// A file, which is reread before each lookup.
    File(PathBuf),
}

/// The resolver settings from the config.
#[derive(Debug, Clone)]
pub(crate) struct ResolverConfig {
    pub(crate) source: ServerSource,
    pub(crate) timeout: Option<Duration>,
    pub(crate) attempts: Option<u32>,
}

impl ResolverConfig {
    /// Creates the resolver, reading the file if there is one.
    pub(crate) async fn resolver(&self) -> Result<Result<Resolver, Reason>> {
        let path = match &self.source {
            ServerSource::Addresses(servers) => return Ok(Ok(self.build(ResolvConf::new(servers.clone())))),
            ServerSource::File(path) => path.clone(),
        };
        // The file may be on a slow disk.
        let conf = spawn_blocking(move || read(&path)).await.context("reading resolv.conf")?;
        Ok(conf
            .map(|conf| self.build(conf))
            .map_err(|message| Reason::new(message).with_help("correct the file, or set nameservers")))
    }

    fn build(&self, conf: ResolvConf) -> Resolver {
        Resolver {
            client: DnsClient::new(self.timeout.unwrap_or(conf.timeout)),
            servers: conf.servers,
            search: conf.search,
            attempts: self.attempts.unwrap_or(conf.attempts),
        }
    }
}

fn read(path: &Path) -> Result<ResolvConf, String> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes))
        .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    ResolvConf::parse(&String::from_utf8_lossy(&bytes))
        .map_err(|error| format!("{}: {error}", path.display()))
}
