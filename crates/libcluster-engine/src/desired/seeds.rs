//! A topology's `seeds`, as both the daemon and the library read them.

use cluster_core::{host_and_port, is_loopback_host};
use serde::{Deserialize, Serialize};

/// `seeds`: where a topology gets the addresses of the daemons that it joins through.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[serde(untagged, expecting = "expected `false`, `true`, or a list of addresses such as [\"10.0.0.5\"]")]
pub enum Seeds {
    /// Whether the strategy's nodes are seeds rather than members.
    FromStrategy(bool),
    /// IP addresses or DNS names, each with an optional port.
    List(Vec<String>),
}

impl Seeds {
    /// Whether the members are learned from seeds.
    pub fn are_used(&self) -> bool {
        self.are_reported() || !self.entries().is_empty()
    }

    /// Whether the strategy's nodes are seeds rather than members.
    pub fn are_reported(&self) -> bool {
        *self == Self::FromStrategy(true)
    }

    /// Returns the list as it was written. An entry can hold several seeds.
    pub fn entries(&self) -> &[String] {
        match self {
            Self::List(entries) => entries,
            Self::FromStrategy(_) => &[],
        }
    }

    /// Returns the listed seeds, one by one.
    pub fn list(&self) -> Vec<String> {
        self.entries().iter().flat_map(|entry| split_seeds(entry)).collect()
    }

    /// Whether the list has any address other than loopback.
    pub fn has_remote(&self) -> bool {
        self.list().iter().any(|seed| !is_loopback_host(host_and_port(seed).0))
    }
}

impl Default for Seeds {
    fn default() -> Self {
        Self::FromStrategy(false)
    }
}

/// Splits an entry of a list of seeds at commas and white space, so that one variable can hold them all.
pub fn split_seeds(entry: &str) -> Vec<String> {
    let seeds = entry.split(|it: char| it == ',' || it.is_whitespace()).filter(|seed| !seed.is_empty());
    let seeds = Vec::from_iter(seeds.map(str::to_owned));
    // A variable that is empty by mistake must not pass for a list without seeds.
    if seeds.is_empty() { vec![entry.to_owned()] } else { seeds }
}
