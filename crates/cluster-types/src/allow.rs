//! The `allow` option, which limits the networks that nodes may come from.

use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;

use crate::node::Node;

/// Networks whose nodes are accepted. The default accepts every node.
///
/// Without such a list, any machine that can send heartbeats can announce any host, and a connector then connects
/// to it.
///
/// ```
/// use cluster_types::Allow;
///
/// let allow = Allow::try_new(Some(&["10.0.0.0/8".to_owned()]))?;
/// assert!(allow.contains("10.1.2.3") && allow.contains("10.1.2.3:80"));
/// assert!(!allow.contains("192.0.2.1") && !allow.contains("db.example"));
/// # Ok::<(), cluster_types::NetworkError>(())
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Allow(Option<Vec<IpNet>>);

/// A string is not a valid network.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a network: write 10.0.0.0/8, fd00::/8 or a single address")]
pub struct NetworkError(String);

impl Allow {
    /// Parses networks such as `10.0.0.0/8`, and single addresses. `None` accepts every node, and an empty list none.
    ///
    /// # Errors
    /// [`NetworkError`] for the first entry that is neither.
    pub fn try_new(networks: Option<&[String]>) -> Result<Self, NetworkError> {
        let parse = |text: &String| {
            let network = text.parse::<IpNet>().or_else(|_error| text.parse::<IpAddr>().map(IpNet::from));
            network.map_err(|_error| NetworkError(text.clone()))
        };
        networks.map(|it| it.iter().map(parse).collect()).transpose().map(Self)
    }

    /// Whether an IP address, with or without a port, is accepted. Host names never match a network, because their
    /// addresses aren't known here.
    #[must_use]
    pub fn contains(&self, address: &str) -> bool {
        if self.0.is_none() {
            return true;
        }

        // Some names have brackets, as in a URL: `app@[fd00::1]`.
        let ip = address
            .parse()
            .map(|it: SocketAddr| it.ip())
            .or_else(|_| address.trim_matches(['[', ']']).parse());
        ip.is_ok_and(|ip| self.contains_ip(ip))
    }

    /// Whether an IP address is accepted.
    #[must_use]
    pub fn contains_ip(&self, ip: IpAddr) -> bool {
        // `::ffff:10.0.0.1` is the same machine as 10.0.0.1.
        self.0.as_ref().is_none_or(|networks| networks.iter().any(|it| it.contains(&ip.to_canonical())))
    }

    /// Returns a copy of a node with only its allowed addresses.
    #[must_use]
    pub fn restrict(&self, node: &Node) -> Node {
        if node.addresses().all(|address| self.contains(address)) {
            return node.clone();
        }
        node.retain_addresses(|address| self.contains(address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allow(networks: &[&str]) -> Result<Allow, NetworkError> {
        Allow::try_new(Some(&Vec::from_iter(networks.iter().map(ToString::to_string))))
    }

    #[test]
    fn only_addresses_in_the_networks_are_accepted() {
        let allow = allow(&["10.0.0.7/8", "192.168.1.7", "fd00::/8"]).unwrap();
        let hosts = ["10.1.2.3", "192.168.1.7", "fd12::1", "[fd12::1]", "::ffff:10.0.0.1"];
        for inside in hosts.into_iter().chain(["10.0.0.1:9000", "[fd00::1]:9000"]) {
            assert!(allow.contains(inside), "{inside}");
        }
        let hosts = ["11.0.0.1", "192.168.1.8", "fe80::1", "::ffff:11.0.0.1", "app.example", "10.0.0", ""];
        for outside in hosts.into_iter().chain(["11.0.0.1:9000", "app.example:9000"]) {
            assert!(!allow.contains(outside), "{outside}");
        }
    }

    #[test]
    fn no_list_accepts_all_nodes_and_an_empty_list_none() {
        assert!(Allow::default().contains("app.example"));
        assert!(!allow(&[]).unwrap().contains("10.0.0.1"));
    }

    #[test]
    fn a_restricted_node_loses_only_its_other_addresses() {
        let node = Node::try_new("a@10.0.0.1").unwrap().address("10.0.0.1:80").attribute("peer", "192.0.2.1");
        let restricted = allow(&["10.0.0.0/8"]).unwrap().restrict(&node.clone().address("192.0.2.1:80"));
        assert_eq!(restricted, node);
    }

    #[test]
    fn an_invalid_network_is_an_error_with_examples() {
        assert_eq!(
            allow(&["10.0.0.0/33"]).unwrap_err().to_string(),
            "\"10.0.0.0/33\" is not a network: write 10.0.0.0/8, fd00::/8 or a single address"
        );
    }
}
