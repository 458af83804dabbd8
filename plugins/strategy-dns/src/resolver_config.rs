//! Sets up the resolver, with the name servers from either the config or `resolv.conf`.

use std::{fs::File, io::Read as _, num::NonZeroU32, path::Path};

use cluster_sdk::{ConfigDuration, Reason, Result, anyhow::Context as _};
use tokio::task::spawn_blocking;

use crate::{client::DnsClient, options::CommonOptions, resolv_conf::ResolvConf, resolver::Resolver};

/// The maximum size of `resolv.conf`, in bytes.
const FILE_BYTES_MAX: u64 = 64 * 1024;

/// Creates the resolver for one round. With `nameservers`, all names are absolute. Otherwise, this rereads the file.
pub(crate) async fn create_resolver(options: CommonOptions<'_>) -> Result<Resolver> {
    let conf = if let Some(servers) = options.nameservers {
        ResolvConf::new(servers.iter().map(|server| server.0).collect())
    } else {
        let path = options.resolv_conf.cloned().unwrap_or_else(|| "/etc/resolv.conf".into());
        // The file may be on a slow disk.
        let result = spawn_blocking(move || read(&path)).await.context("reading resolv.conf")?;
        result.map_err(|reason| reason.with_help("correct the file, or set nameservers"))?
    };
    Ok(Resolver {
        client: DnsClient::new(options.timeout.map_or(conf.timeout, ConfigDuration::get)),
        servers: conf.servers,
        search: conf.search,
        attempts: options.attempts.map_or(conf.attempts, NonZeroU32::get),
    })
}

fn read(path: &Path) -> Result<ResolvConf, Reason> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes))
        .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    ResolvConf::parse(&String::from_utf8_lossy(&bytes)).map_err(|reason| reason.context(path.display()))
}
