//! Logs a fallback to plaintext once per host, rather than once per connection.

use std::{collections::BTreeSet, sync::Arc};

use cluster_sdk::Check;
use parking_lot::Mutex;

/// The maximum number of hosts in [`PlainHosts`], since a name's addresses may keep changing forever.
const PLAIN_HOSTS_MAX: usize = 256;

/// The hosts whose fallback to plaintext has been logged. Clones share the same set.
#[derive(Debug, Clone, Default)]
pub(crate) struct PlainHosts(Arc<Mutex<BTreeSet<String>>>);

impl PlainHosts {
    /// Logs a fallback, unless the previous login at that host was a fallback too.
    pub(crate) fn handle_login(&self, host: String, fallback: Option<&Check>) {
        let mut hosts = self.0.lock();
        let Some(fallback) = fallback else {
            hosts.remove(&host);
            return;
        };
        if !hosts.contains(&host) {
            tracing::warn!(host, reason = fallback.message, "login without TLS");
            if hosts.len() >= PLAIN_HOSTS_MAX {
                hosts.clear();
            }
            hosts.insert(host);
        }
    }
}
