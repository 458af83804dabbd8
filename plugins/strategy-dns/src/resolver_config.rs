//! Sets up the resolver, with the name servers from the config, a `resolv.conf` or the system.

use std::num::NonZeroU32;

use cluster_sdk::{ConfigDuration, Reason, Result, anyhow::Context as _};
use tokio::task::spawn_blocking;

use crate::{
    client::DnsClient,
    options::CommonOptions,
    platform::{self, SystemSettings},
    resolv_conf::{Environment, ResolvConf},
    resolver::Resolver,
};

/// Creates the resolver for one round. With `nameservers`, all names are absolute. Otherwise, this rereads the settings.
pub(crate) async fn create_resolver(options: CommonOptions<'_>) -> Result<Resolver> {
    let conf = if let Some(servers) = options.nameservers {
        ResolvConf::with_nameservers(servers)?
    } else {
        let path = options.resolv_conf.cloned();
        // The file may be on a slow disk.
        let reading = spawn_blocking(move || match path {
            Some(path) => ResolvConf::read(&path),
            None => system_settings(),
        });
        reading.await.context("reading the DNS settings")??
    };
    let timeout = options.timeout.map_or(conf.timeout, ConfigDuration::get);
    Ok(Resolver {
        client: DnsClient::new(timeout, conf.is_tcp_only),
        servers: conf.servers,
        search: conf.search,
        attempts: options.attempts.map_or(conf.attempts, NonZeroU32::get),
        avoids_aaaa: conf.avoids_aaaa,
        flaws: conf.flaws,
    })
}

fn system_settings() -> Result<ResolvConf, Reason> {
    match platform::system_settings()? {
        SystemSettings::File(path) => ResolvConf::read_system(path.as_ref(), &Environment::current()),
        SystemSettings::Adapters { servers, search } => Ok(ResolvConf::new(servers, &search)),
    }
}
