//! Sets up the resolver, with the name servers from the config, a `resolv.conf` or the system.

use std::num::NonZeroU32;

use cluster_sdk::{ConfigDuration, Result, anyhow::Context as _};
use tokio::task::spawn_blocking;

use crate::{
    client::DnsClient, options::CommonOptions, platform, resolv_conf::ResolvConf, resolver::Resolver,
};

/// Creates the resolver for one round. With `nameservers`, all names are absolute. Otherwise, this rereads the settings.
pub(crate) async fn create_resolver(options: CommonOptions<'_>) -> Result<Resolver> {
    let conf = if let Some(servers) = options.nameservers {
        ResolvConf::new(servers.iter().map(|server| server.0).collect(), &[])
    } else {
        let path = options.resolv_conf.cloned();
        // The file may be on a slow disk.
        let reading = spawn_blocking(move || match path {
            Some(path) => ResolvConf::read(&path),
            None => platform::system_settings(),
        });
        reading.await.context("reading the DNS settings")??
    };
    Ok(Resolver {
        client: DnsClient::new(options.timeout.map_or(conf.timeout, ConfigDuration::get)),
        servers: conf.servers,
        search: conf.search,
        attempts: options.attempts.map_or(conf.attempts, NonZeroU32::get),
    })
}
