//! What only one of a daemon's nodes can have.
//!
//! Two nodes can't share a name, and two instances of one service can't share an address and port, since a drain of one would
//! leave the other serving there.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use cluster_core::{LocalKey, NodeName, SERVICE_ATTRIBUTE, host_and_port};

use crate::limits::SERVICES_MAX;

/// Something that only one node can have.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Claim {
    /// A node's name.
    Name(NodeName),
    /// A service in lower case, and one of its [`endpoints`].
    Endpoint(String, (String, u16)),
}

/// The claims that have been granted.
#[derive(Debug, Default)]
pub struct Claims {
    owners: BTreeMap<Claim, LocalKey>,
    services: BTreeSet<LocalKey>,
}

/// Why a service can't run next to the earlier nodes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Clash {
    /// All places are taken.
    #[error("a daemon runs at most {SERVICES_MAX} services")]
    Full,
    /// Another one has its key.
    #[error("{} exists already", describe(.0))]
    Key(LocalKey),
    /// The node with this key has its name.
    #[error("{} is named {} too", describe(.0), .1)]
    Name(LocalKey, NodeName),
    /// The node with this key has its service, address and port.
    #[error("{} has the same port", describe(.0))]
    Port(LocalKey),
}

impl Claim {
    /// Returns a node's claims. Without a service, it's known by its basename.
    pub fn all(name: &NodeName, addresses: &[String], attributes: &BTreeMap<String, String>) -> Vec<Self> {
        let service = attributes.get(SERVICE_ATTRIBUTE).map_or_else(|| name.basename(), String::as_str);
        let endpoints = endpoints(addresses).map(|it| Self::Endpoint(service.to_ascii_lowercase(), it));
        [Self::Name(name.clone())].into_iter().chain(endpoints).collect()
    }
}

impl Claims {
    /// Records the claims of a node that runs in any case.
    pub fn add(&mut self, key: &LocalKey, claims: Vec<Claim>) {
        self.owners.extend(claims.into_iter().map(|claim| (claim, key.clone())));
        if !key.is_anchor() {
            self.services.insert(key.clone());
        }
    }

    /// Grants all of a service's claims.
    ///
    /// # Errors
    /// Returns the first [`Clash`], in which case none is granted.
    pub fn grant(&mut self, key: &LocalKey, claims: Vec<Claim>) -> Result<(), Clash> {
        if self.services.len() >= SERVICES_MAX {
            return Err(Clash::Full);
        }
        if self.services.contains(key) {
            return Err(Clash::Key(key.clone()));
        }
        for claim in &claims {
            let Some(owner) = self.owners.get(claim).cloned() else { continue };
            return Err(match claim {
                Claim::Name(name) => Clash::Name(owner, name.clone()),
                Claim::Endpoint(..) => Clash::Port(owner),
            });
        }

        self.add(key, claims);
        Ok(())
    }
}

impl Clash {
    /// Says how to resolve it.
    pub fn help(&self) -> &'static str {
        if *self == Self::Full { "remove some" } else { "give each instance its own" }
    }
}

/// Returns the addresses that have a port. Each host has one spelling, so that they can be compared.
pub fn endpoints(addresses: &[String]) -> impl Iterator<Item = (String, u16)> {
    addresses.iter().map(|address| host_and_port(address)).filter_map(|(host, port)| {
        let ip = host.parse::<IpAddr>();
        Some((ip.map_or_else(|_| host.to_ascii_lowercase(), |ip| ip.to_canonical().to_string()), port?))
    })
}

fn describe(owner: &LocalKey) -> String {
    owner.instance().map_or_else(|| "[node]".to_owned(), |name| format!("the service {name}"))
}
