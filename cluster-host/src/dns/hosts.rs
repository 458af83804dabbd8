//! The members' IP addresses. Host names are resolved ahead of time, because a proxy sends all its queries to this
//! server, and a query must not wait for another server.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    ops::Bound,
};

use cluster_core::{Member, MemberMap, NodeName};
use tracing::{info, warn};

use crate::net::host_and_port;

/// Maximum number of concurrent lookups. Each occupies a thread.
const LOOKUPS_MAX: usize = 8;

/// The members' host names, their addresses, and which of them to look up next. It does no I/O.
#[derive(Debug, Default)]
pub(super) struct Hosts {
    by_name: BTreeMap<String, HostEntry>,
    /// The names whose first lookup has yet to start. They go ahead of a round.
    new: BTreeSet<String>,
    /// Where the current round through all names continues, if there is one.
    round: Option<Bound<String>>,
    in_flight: BTreeSet<String>,
    /// The number of names whose last lookup failed.
    failing: u64,
}

#[derive(Debug, Default)]
struct HostEntry {
    /// The members that use the name. It's forgotten with the last of them.
    members: BTreeSet<NodeName>,
    /// The addresses from the last successful lookup, IPv4 first.
    addresses: Vec<IpAddr>,
    last_lookup: Option<Lookup>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lookup {
    Succeeded,
    Failed,
}

impl Hosts {
    /// Resolves addresses to socket addresses, preserving their order. A missing port becomes 0.
    pub(super) fn resolve(&self, texts: &[&str]) -> Vec<SocketAddr> {
        let mut addresses = Vec::with_capacity(texts.len());
        for (host, port) in texts.iter().map(|text| host_and_port(text)) {
            let port = port.unwrap_or(0);
            if let Ok(ip) = host.parse::<IpAddr>() {
                addresses.push(SocketAddr::new(ip.to_canonical(), port));
            } else if let Some(host) = self.by_name.get(host) {
                addresses.extend(host.addresses.iter().map(|ip| SocketAddr::new(*ip, port)));
            }
        }
        addresses
    }

    /// Whether a member lacks an address only because its first lookup hasn't finished.
    pub(super) fn is_awaited(&self, member: &Member) -> bool {
        hosts(member)
            .all(|host| is_name(host) && self.by_name.get(host).is_none_or(|it| it.last_lookup.is_none()))
    }

    /// Returns the number of names whose last lookup failed.
    pub(super) fn failing(&self) -> u64 {
        self.failing
    }

    /// Follows a change of the members.
    pub(super) fn update(&mut self, old: &MemberMap, new: &MemberMap) {
        let mut dropped = Vec::new();
        for member in old.differences(new) {
            let [before, after] = [old, new].map(|members| {
                let all = members.get(member).into_iter().flat_map(|member| hosts(member));
                BTreeSet::from_iter(all.filter(|host| is_name(host)))
            });
            for host in after.difference(&before) {
                self.add(host, member);
            }
            dropped.extend(before.difference(&after).map(|host| (*host, member)));
        }

        // These come last, so that a name keeps its addresses when it passes from one member to another.
        for (host, member) in dropped {
            self.remove(host, member);
        }
    }

    fn add(&mut self, name: &str, member: &NodeName) {
        let host = self.by_name.entry(name.to_owned()).or_default();
        if host.members.is_empty() {
            self.new.insert(name.to_owned());
        }
        host.members.insert(member.clone());
    }

    fn remove(&mut self, name: &str, member: &NodeName) {
        let Some(host) = self.by_name.get_mut(name) else { return };
        host.members.remove(member);
        if host.members.is_empty() {
            self.failing -= u64::from(host.last_lookup == Some(Lookup::Failed));
            self.by_name.remove(name);
            self.new.remove(name);
        }
    }

    /// Has every name looked up again, unless the last round is still going.
    pub(super) fn start_round(&mut self) {
        self.round.get_or_insert(Bound::Unbounded);
    }

    /// Returns a name to look up now. Pass the result to [`Hosts::handle_lookup`].
    pub(super) fn poll_lookup(&mut self) -> Option<String> {
        while self.in_flight.len() < LOOKUPS_MAX {
            let name = self.new.pop_first().or_else(|| self.next_in_round())?;
            if self.in_flight.insert(name.clone()) {
                return Some(name);
            }
        }
        None
    }

    fn next_in_round(&mut self) -> Option<String> {
        let start = self.round.take()?;
        let (name, _) = self.by_name.range((start, Bound::Unbounded)).next()?;
        self.round = Some(Bound::Excluded(name.clone()));
        Some(name.clone())
    }

    /// Takes in a lookup's result. A failed one has no addresses, and keeps the last ones.
    ///
    /// Returns the members for which that changes anything.
    pub(super) fn handle_lookup(&mut self, name: &str, addresses: Vec<IpAddr>) -> Vec<NodeName> {
        self.in_flight.remove(name);
        let Some(host) = self.by_name.get_mut(name) else { return Vec::new() };

        let lookup = if addresses.is_empty() { Lookup::Failed } else { Lookup::Succeeded };
        let previous = host.last_lookup.replace(lookup);
        match (previous, lookup) {
            (None | Some(Lookup::Succeeded), Lookup::Failed) => {
                self.failing += 1;
                let help = "add the name to DNS, or write an IP address in `addresses` of its [node]";
                warn!(host = name, help, last = ?host.addresses, "host name of a member does not resolve");
            }
            (Some(Lookup::Failed), Lookup::Succeeded) => {
                self.failing -= 1;
                info!(host = name, "host name of a member resolves");
            }
            _ => {}
        }

        let has_moved = lookup == Lookup::Succeeded && host.addresses != addresses;
        if has_moved {
            host.addresses = addresses;
        }
        if has_moved || previous.is_none() { host.members.iter().cloned().collect() } else { Vec::new() }
    }
}

fn hosts(member: &Member) -> impl Iterator<Item = &str> {
    member.addresses_or_host().map(|address| host_and_port(address).0)
}

fn is_name(host: &str) -> bool {
    host.parse::<IpAddr>().is_err()
}

#[cfg(test)]
mod tests {
    use std::{iter, sync::Arc};

    use serde_json::json;

    use super::*;

    fn members(names: &str) -> MemberMap {
        let member = |name| {
            let member = json!({
                "name": name, "self": false, "state": "up", "incarnation": null, "addresses": [], "attributes": {},
                "topologies": [], "since": "2026-01-01T00:00:00Z", "reason": null,
            });
            Arc::new(serde_json::from_str(&member.to_string()).unwrap())
        };
        names.split_whitespace().map(member).collect()
    }

    /// Answers all lookups that are due, and returns their names. Only `broken` fails.
    fn look_up(hosts: &mut Hosts) -> String {
        let mut names = Vec::new();
        while let Some(name) = hosts.poll_lookup() {
            hosts.handle_lookup(&name, Vec::from_iter((name != "broken").then_some([10, 0, 0, 1].into())));
            names.push(name);
        }
        names.join(" ")
    }

    #[test]
    fn only_a_new_name_is_looked_up_between_rounds() {
        let [first, second, third] = ["a@x b@x c@y d@10.0.0.1", "a@x c@y e@broken", "f@y"].map(members);
        let mut hosts = Hosts::default();
        hosts.update(&MemberMap::default(), &first);
        assert_eq!(look_up(&mut hosts), "x y");

        hosts.update(&first, &second);
        assert_eq!(look_up(&mut hosts), "broken");
        hosts.start_round();
        assert_eq!(look_up(&mut hosts), "broken x y");
        assert_eq!(hosts.failing(), 1);

        hosts.update(&second, &third);
        assert_eq!(look_up(&mut hosts), "", "a name that passes to another member stays resolved");
        assert_eq!(hosts.resolve(&["x:80", "y:81"]), ["10.0.0.1:81".parse().unwrap()]);
        assert_eq!(hosts.failing(), 0);
    }

    #[test]
    fn a_slow_round_neither_starts_over_nor_holds_up_a_new_name() {
        let many = Vec::from_iter((10..20).map(|number| format!("a@h{number}"))).join(" ");
        let [before, after] = [many.clone(), many + " a@new"].map(|names| members(&names));
        let mut hosts = Hosts::default();
        hosts.update(&MemberMap::default(), &before);
        look_up(&mut hosts);

        hosts.start_round();
        assert_eq!(iter::from_fn(|| hosts.poll_lookup()).count(), LOOKUPS_MAX);
        hosts.start_round();
        hosts.update(&before, &after);
        hosts.handle_lookup("h10", Vec::new());
        assert!(look_up(&mut hosts).starts_with("new h18 h19"));
    }
}
