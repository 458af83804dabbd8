//! Resolves hostnames with the system resolver.

use std::{collections::BTreeSet, net::IpAddr, time::Duration};

use tokio::{net::lookup_host, time::timeout};

/// The timeout for one lookup. A resolver waits five seconds for its first nameserver.
const TIMEOUT: Duration = Duration::from_secs(6);

/// Returns a host's addresses.
pub(super) async fn resolve(host: &str) -> Result<Vec<IpAddr>, String> {
    if let Ok(address) = host.parse() {
        return Ok(vec![address]);
    }
    match timeout(TIMEOUT, lookup_host((host, 0))).await {
        Ok(Ok(found)) => {
            let addresses: BTreeSet<IpAddr> = found.map(|address| address.ip()).collect();
            Ok(addresses.into_iter().collect())
        }
        Ok(Err(error)) => Err(error.to_string()),
        Err(_elapsed) => Err(format!("the resolver did not answer within {} s", TIMEOUT.as_secs())),
    }
}
