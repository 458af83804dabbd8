//! Resolves hostnames with the system resolver.

use std::{collections::BTreeSet, net::IpAddr, time::Duration};

use tokio::{net::lookup_host, time::timeout};

/// The timeout for one lookup. A resolver waits five seconds for its first nameserver.
const TIMEOUT: Duration = Duration::from_secs(6);

/// Returns a host's addresses. The host may be an IP address itself.
pub(super) async fn resolve(host: &str) -> Result<BTreeSet<IpAddr>, String> {
    match timeout(TIMEOUT, lookup_host((host, 0))).await {
        Ok(Ok(found)) => Ok(found.map(|address| address.ip()).collect()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_elapsed) => Err(format!("the resolver did not answer within {} s", TIMEOUT.as_secs())),
    }
}
