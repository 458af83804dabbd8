//! Option `allow`: the networks whose nodes are accepted.
//!
//! Without this option, any machine that can reach the port can announce any host, and a connector then
//! connects to it. With this option, a node is accepted only if the host part of its name is an IP address in
//! one of the networks. Addresses outside of the networks are left out.

use std::{
    net::{IpAddr, SocketAddr},
    str::FromStr,
};

use ipnet::IpNet;

/// Network, such as `10.0.0.0/8` or `fd00::/8`, or a single address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Network(IpNet);

/// Error: a string is not a valid network.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a network: write 10.0.0.0/8, fd00::/8 or a single address")]
pub struct NetworkError(String);

/// Networks of the option `allow`. `None` accepts all nodes, and an empty list accepts none.
#[derive(Debug, Clone, Default)]
pub(crate) struct Allow(Option<Vec<Network>>);

impl Allow {
    pub(crate) fn new(networks: Option<Vec<Network>>) -> Self {
        Self(networks)
    }

    /// Whether all nodes are accepted.
    pub(crate) fn is_everything(&self) -> bool {
        self.0.is_none()
    }

    /// Whether the host part of a node name is accepted. Host names are not accepted, because their addresses
    /// are not known here.
    pub(crate) fn host(&self, host: &str) -> bool {
        let Some(networks) = &self.0 else { return true };
        // Some names have brackets, as in a URL: `app@[fd00::1]`.
        let bare = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
        bare.parse::<IpAddr>().is_ok_and(|address| contains(networks, address))
    }

    /// Whether an address (`ip:port` or `ip`) is accepted.
    pub(crate) fn address(&self, address: &str) -> bool {
        match (&self.0, address.parse::<SocketAddr>()) {
            (None, _) => true,
            (Some(networks), Ok(address)) => contains(networks, address.ip()),
            (Some(_), Err(_)) => self.host(address),
        }
    }
}

fn contains(networks: &[Network], address: IpAddr) -> bool {
    // `::ffff:10.0.0.1` is the same machine as 10.0.0.1.
    let address = address.to_canonical();
    networks.iter().any(|network| network.0.contains(&address))
}

impl FromStr for Network {
    type Err = NetworkError;

    fn from_str(text: &str) -> Result<Self, NetworkError> {
        let network = text.parse::<IpNet>().or_else(|_error| text.parse::<IpAddr>().map(IpNet::from));
        network.map(|network| Self(network.trunc())).map_err(|_error| NetworkError(text.to_owned()))
    }
}

cluster_sdk::string_option!(Network, "description": "a network such as 10.0.0.0/8, or a single address");

#[cfg(test)]
mod tests {
    use super::*;

    fn allow(networks: &[&str]) -> Allow {
        Allow::new(Some(networks.iter().map(|network| network.parse().unwrap()).collect()))
    }

    #[test]
    fn only_hosts_and_addresses_in_the_networks_are_accepted() {
        let allow = allow(&["10.0.0.0/8", "192.168.1.7", "fd00::/8"]);
        for inside in ["10.1.2.3", "192.168.1.7", "fd12::1", "[fd12::1]", "::ffff:10.0.0.1"] {
            assert!(allow.host(inside) && allow.address(inside), "{inside}");
        }
        for outside in ["11.0.0.1", "192.168.1.8", "fe80::1", "::ffff:11.0.0.1", "app.example", "10.0.0", ""]
        {
            assert!(!allow.host(outside) && !allow.address(outside), "{outside}");
        }
        assert!(allow.address("10.0.0.1:9000") && allow.address("[fd00::1]:9000"));
        assert!(!allow.address("11.0.0.1:9000") && !allow.address("app.example:9000"));
        assert!(!allow.host("10.0.0.1:9000"));
    }

    #[test]
    fn no_list_accepts_all_nodes_and_an_empty_list_none() {
        assert!(Allow::default().host("app.example") && Allow::default().address("app.example:1"));
        assert!(!allow(&[]).host("10.0.0.1"));
    }

    #[test]
    fn an_invalid_network_is_an_error_with_examples() {
        let err = "10.0.0.0/33".parse::<Network>().unwrap_err();
        assert_eq!(
            err.to_string(),
            "\"10.0.0.0/33\" is not a network: write 10.0.0.0/8, fd00::/8 or a single address"
        );
    }
}
