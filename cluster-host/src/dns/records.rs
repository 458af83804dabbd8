//! The endpoints of one name, in a form that is cheap both to change and to answer from.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, btree_map::Entry},
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    net::{IpAddr, SocketAddr},
    time::SystemTime,
};

use cluster_core::{
    Attributes, Member, NodeName, WEIGHT_ATTRIBUTE, WEIGHT_DEFAULT, named_port, named_ports, parse_weight,
};
use hickory_proto::rr::RecordType;

use super::{
    hosts::Hosts,
    pool::{Pool, Sample},
};

#[derive(Debug, Default)]
pub(super) struct Records {
    instances: HashMap<NodeName, ResolvedEndpoint>,
    /// The number of instances that have an address.
    resolved: usize,
    /// The number of instances that have the attribute `weight`.
    weighted: usize,
    /// The instances that wait for their first lookup, by the time of their last change of state.
    awaited: BTreeSet<(SystemTime, NodeName)>,
    /// The sum of the instances' hashes.
    fingerprint: u64,
    /// How many instances have each named port, in lower case.
    ports: BTreeMap<String, usize>,
    /// The addresses for each record type that has been asked for, with or without one of those ports.
    pools: BTreeMap<(RecordType, Option<String>), Pool>,
}

/// An endpoint whose host names are resolved.
#[derive(Debug)]
pub(super) struct ResolvedEndpoint {
    addresses: Vec<SocketAddr>,
    attributes: Attributes,
    awaited_since: Option<SystemTime>,
    hash: u64,
}

impl Records {
    /// Adds, replaces or removes an instance.
    pub(super) fn set(&mut self, name: &NodeName, instance: Option<ResolvedEndpoint>) {
        if let Some(old) = self.instances.remove(name) {
            self.resolved -= usize::from(!old.addresses.is_empty());
            self.weighted -= usize::from(old.has_weight());
            self.fingerprint = self.fingerprint.wrapping_sub(old.hash);
            if let Some(since) = old.awaited_since {
                self.awaited.remove(&(since, name.clone()));
            }
            for ((kind, port), pool) in &mut self.pools {
                if let Some(address) = old.address_at(*kind, port.as_deref()) {
                    pool.remove(address, old.weight());
                }
            }
            for port in old.port_names() {
                self.remove_port(port);
            }
        }

        let Some(new) = instance else { return };
        self.resolved += usize::from(!new.addresses.is_empty());
        self.weighted += usize::from(new.has_weight());
        self.fingerprint = self.fingerprint.wrapping_add(new.hash);
        if let Some(since) = new.awaited_since {
            self.awaited.insert((since, name.clone()));
        }
        for ((kind, port), pool) in &mut self.pools {
            if let Some(address) = new.address_at(*kind, port.as_deref()) {
                pool.add(address, new.weight());
            }
        }
        for port in new.port_names() {
            *self.ports.entry(port).or_default() += 1;
        }
        self.instances.insert(name.clone(), new);
    }

    fn remove_port(&mut self, name: String) {
        let Entry::Occupied(mut count) = self.ports.entry(name) else { return };
        *count.get_mut() -= 1;
        if *count.get() == 0 {
            let (name, _) = count.remove_entry();
            self.pools.retain(|(_, port), _| port.as_ref() != Some(&name));
        }
    }

    /// Whether any instance has a named port. Clients can make up any number of names, so only draw from those.
    pub(super) fn has_port(&self, name: &str) -> bool {
        self.ports.contains_key(name)
    }

    /// Returns the number of instances, even those without an address.
    pub(super) fn len(&self) -> usize {
        self.instances.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.instances.is_empty()
    }

    pub(super) fn has_addresses(&self) -> bool {
        self.resolved > 0
    }

    /// Returns the earliest change of state among the instances that wait for their first lookup.
    pub(super) fn awaited_since(&self) -> Option<SystemTime> {
        self.awaited.first().map(|(since, _)| *since)
    }

    /// Returns a number that changes whenever the instances' addresses, attributes or staleness do.
    pub(super) fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    /// Returns an instance whose SRV record has no port.
    pub(super) fn without_port(&self) -> Option<&NodeName> {
        let lacks_port =
            |instance: &ResolvedEndpoint| instance.address(RecordType::SRV).is_some_and(|it| it.port() == 0);
        self.instances.iter().find(|(_, instance)| lacks_port(instance)).map(|(name, _)| name)
    }

    /// Draws one address each of up to `count_max` instances.
    pub(super) fn draw(&mut self, kind: RecordType, port: Option<&str>, count_max: usize) -> Sample {
        if !matches!(kind, RecordType::A | RecordType::AAAA | RecordType::SRV | RecordType::ANY) {
            return Sample::default();
        }

        let pool = self.pools.entry((kind, port.map(str::to_owned))).or_insert_with(|| {
            let mut pool = Pool::default();
            for instance in self.instances.values() {
                if let Some(address) = instance.address_at(kind, port) {
                    pool.add(address, instance.weight());
                }
            }
            pool
        });
        let mut sample = pool.draw(count_max);
        if kind == RecordType::SRV && self.weighted > 0 {
            sample.weights = sample.addresses.iter().map(|address| pool.weight(*address)).collect();
        }
        sample
    }
}

impl ResolvedEndpoint {
    pub(super) fn new(member: &Member, addresses: &[&str], is_stale: bool, hosts: &Hosts) -> Self {
        let addresses = hosts.resolve(addresses);
        let is_awaited = addresses.is_empty() && hosts.is_awaited(member);
        let hash =
            BuildHasherDefault::<DefaultHasher>::new().hash_one((is_stale, &addresses, &member.attributes));
        Self {
            addresses,
            attributes: member.attributes.clone(),
            awaited_since: is_awaited.then_some(member.since),
            hash,
        }
    }

    fn has_weight(&self) -> bool {
        self.attributes.get(WEIGHT_ATTRIBUTE).is_some()
    }

    fn weight(&self) -> u8 {
        self.attributes.get(WEIGHT_ATTRIBUTE).and_then(parse_weight).unwrap_or(WEIGHT_DEFAULT)
    }

    fn port_names(&self) -> impl Iterator<Item = String> {
        named_ports(&self.attributes).map(|(name, _)| name.to_ascii_lowercase())
    }

    /// Returns the address for a record, unless a named `port` is wanted that the instance doesn't have.
    fn address_at(&self, kind: RecordType, port: Option<&str>) -> Option<SocketAddr> {
        let mut address = self.address(kind)?;
        if let Some(name) = port {
            let port = named_port(&self.attributes, name)?;
            // Only SRV records have a port, and the others must not repeat an IP address.
            if kind == RecordType::SRV {
                address.set_port(port);
            }
        }
        Some(address)
    }

    /// Returns the address for a record. An SRV record gets the first one with a port, or else the port 0, as in Consul.
    fn address(&self, kind: RecordType) -> Option<SocketAddr> {
        if kind == RecordType::SRV {
            let with_port = self.addresses.iter().find(|address| address.port() != 0);
            return with_port.or_else(|| self.addresses.first()).copied();
        }
        let ip = self.addresses.iter().map(SocketAddr::ip).find(|ip| is_of_type(*ip, kind))?;
        Some(SocketAddr::new(ip, 0))
    }
}

/// Whether an address matches the query type. ANY may be answered with a subset of the records (RFC 8482, section 4.1).
pub(super) fn is_of_type(ip: IpAddr, kind: RecordType) -> bool {
    matches!(
        (ip, kind),
        (IpAddr::V4(_), RecordType::A) | (IpAddr::V6(_), RecordType::AAAA) | (_, RecordType::ANY)
    )
}
