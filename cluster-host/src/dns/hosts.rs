//! The members' IP addresses. Host names are resolved ahead of time, because a proxy sends all its queries to this
//! server, and a query must not wait for another server.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::atomic::Ordering::Relaxed,
    time::Duration,
};

use cluster_core::{EventLog, Member, Start};
use parking_lot::Mutex;
use tokio::{net::lookup_host, task::JoinSet, time::interval};
use tracing::{info, warn};

use crate::{net::host_and_port, status::Counters};

/// How often to look up a host name again.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum number of concurrent lookups. Each occupies a thread.
const LOOKUPS_MAX: usize = 8;

/// Lookup results by host name.
#[derive(Debug, Default)]
pub(super) struct Hosts(Mutex<BTreeMap<String, Resolved>>);

#[derive(Debug, Default)]
struct Resolved {
    /// The addresses from the last successful lookup, IPv4 first.
    addresses: Vec<IpAddr>,
    /// Whether the last lookup failed.
    is_failing: bool,
}

impl Hosts {
    /// Resolves addresses to socket addresses, preserving their order. A missing port becomes 0.
    pub(super) fn resolve(&self, texts: &[&str]) -> Vec<SocketAddr> {
        let mut addresses = Vec::new();
        for (host, port) in texts.iter().map(|text| host_and_port(text)) {
            let port = port.unwrap_or(0);
            match host.parse::<IpAddr>() {
                Ok(ip) => addresses.push(SocketAddr::new(ip.to_canonical(), port)),
                Err(_name) => addresses.extend(
                    self.0
                        .lock()
                        .get(host)
                        .into_iter()
                        .flat_map(|it| &it.addresses)
                        .map(|ip| SocketAddr::new(*ip, port)),
                ),
            }
        }
        addresses
    }

    /// Whether a member lacks an address only because its first lookup hasn't finished.
    pub(super) fn is_awaited(&self, member: &Member) -> bool {
        hosts(member).all(|host| host.parse::<IpAddr>().is_err() && !self.0.lock().contains_key(host))
    }

    /// Keeps the members' host names resolved until the log closes. A failed lookup keeps the last addresses.
    pub(super) async fn follow(&self, log: &EventLog, counters: &Counters) {
        let (mut events, mut refresh) = (log.subscribe(Start::Now), interval(REFRESH_INTERVAL));
        let (mut names, mut running, mut waiting) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
        let mut lookups = JoinSet::<(String, _)>::new();
        loop {
            tokio::select! {
                delivery = events.next() => {
                    let Some(_changes) = delivery else { return };
                    let previous = std::mem::replace(&mut names, host_names(log));
                    waiting.retain(|name| names.contains(name));
                    waiting.extend(names.difference(&previous).cloned());
                }
                _ = refresh.tick(), if waiting.is_empty() => {
                    names = host_names(log);
                    waiting.extend(names.iter().cloned());
                }
                Some(Ok((name, addresses))) = lookups.join_next() => {
                    running.remove(&name);
                    self.set(&name, addresses);
                }
            }
            // New names are at the end, so they are looked up first.
            while running.len() < LOOKUPS_MAX
                && let Some(name) = waiting.pop()
            {
                if running.insert(name.clone()) {
                    lookups.spawn(look_up(name));
                }
            }
            let mut known = self.0.lock();
            known.retain(|name, _| names.contains(name));
            counters
                .unresolved_hosts
                .store(known.values().filter(|it| it.is_failing).count() as u64, Relaxed);
        }
    }

    pub(super) fn set(&self, host: &str, addresses: Vec<IpAddr>) {
        let mut known = self.0.lock();
        let resolved = known.entry(host.to_owned()).or_default();
        match (std::mem::replace(&mut resolved.is_failing, addresses.is_empty()), addresses.is_empty()) {
            (false, true) => {
                let help = "add the name to DNS, or write an IP address in `addresses` of its [node]";
                warn!(host, help, last = ?resolved.addresses, "host name of a member does not resolve");
            }
            (true, false) => info!(host, "host name of a member resolves"),
            _ => {}
        }
        if !addresses.is_empty() {
            resolved.addresses = addresses;
        }
    }
}

fn host_names(log: &EventLog) -> BTreeSet<String> {
    let (_, snapshot) = log.snapshot();
    let hosts = snapshot.members.values().flat_map(|member| hosts(member));
    hosts.filter(|host| host.parse::<IpAddr>().is_err()).map(str::to_owned).collect()
}

async fn look_up(name: String) -> (String, Vec<IpAddr>) {
    let found = lookup_host((name.as_str(), 0)).await.into_iter().flatten();
    let addresses: BTreeSet<_> = found.map(|address| address.ip()).collect();
    (name, addresses.into_iter().collect())
}

fn hosts(member: &Member) -> impl Iterator<Item = &str> {
    member.addresses_or_host().map(|address| host_and_port(address).0)
}
