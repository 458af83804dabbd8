//! Derives node names from DNS records, the same way libcluster does.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use cluster_sdk::{Node, schemars::JsonSchema, serde::Deserialize};
use hickory_resolver::proto::rr::{Name, RData, RecordType};

use crate::{basename::Basename, response::Records};

/// IP families to look up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(crate = "cluster_sdk::serde", rename_all = "lowercase")]
#[schemars(crate = "cluster_sdk::schemars")]
pub enum IpFamily {
    /// IPv4 and IPv6. Each address is a node.
    Both,
    /// IPv4 (A records).
    Ipv4,
    /// IPv6 (AAAA records).
    Ipv6,
}

/// Type of DNS records that lead to addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(crate = "cluster_sdk::serde", rename_all = "lowercase")]
#[schemars(crate = "cluster_sdk::schemars")]
pub enum ResourceType {
    /// IPv4 addresses.
    A,
    /// IPv6 addresses.
    Aaaa,
    /// Host names, whose addresses are looked up.
    Srv,
}

/// Which record types to look up, and how to turn them into node names.
#[derive(Debug, Clone)]
pub(crate) enum Naming {
    /// `BASENAME@ADDRESS`, from records of these types. SRV targets are looked up in this family.
    Addresses { types: Vec<RecordType>, family: IpFamily },
    /// `BASENAME@TARGET`, from SRV records.
    Targets,
}

impl IpFamily {
    /// Returns the record types for this family's addresses.
    pub(crate) fn types(self) -> &'static [RecordType] {
        match self {
            Self::Both => &[RecordType::A, RecordType::AAAA],
            Self::Ipv4 => &[RecordType::A],
            Self::Ipv6 => &[RecordType::AAAA],
        }
    }
}

impl Naming {
    /// Names nodes after their addresses, using those `wanted` types that can yield an address in `family`.
    pub(crate) fn addresses(wanted: &[ResourceType], family: IpFamily) -> Self {
        let all = [
            (ResourceType::A, RecordType::A, family != IpFamily::Ipv6),
            (ResourceType::Aaaa, RecordType::AAAA, family != IpFamily::Ipv4),
            (ResourceType::Srv, RecordType::SRV, true),
        ];
        let used = all.into_iter().filter(|(option, _, is_possible)| *is_possible && wanted.contains(option));
        Self::Addresses { types: used.map(|(_, kind, _)| kind).collect(), family }
    }

    /// Returns the record types to look up.
    pub(crate) fn types(&self) -> &[RecordType] {
        match self {
            Self::Addresses { types, .. } => types,
            Self::Targets => &[RecordType::SRV],
        }
    }

    /// Returns the nodes for these records, possibly with duplicates, and an error for each invalid name.
    pub(crate) fn nodes(&self, basename: &Basename, records: &Records) -> (Vec<Node>, Vec<String>) {
        let (mut nodes, mut errors) = (Vec::new(), Vec::new());
        for data in &records.data {
            match self.node(basename, data, &records.glue) {
                Some(Ok(node)) => nodes.push(node),
                Some(Err(reason)) => errors.push(reason),
                None => {}
            }
        }
        (nodes, errors)
    }

    fn node(
        &self,
        basename: &Basename,
        data: &RData,
        glue: &[(Name, IpAddr)],
    ) -> Option<Result<Node, String>> {
        match self {
            Self::Addresses { .. } => {
                let address = data.ip_addr()?;
                let name = format!("{}@{}", basename.as_str(), format_like_erlang(address));
                Some(
                    Node::try_new(&name)
                        .map(|node| node.address(&address.to_string()))
                        .map_err(|err| err.to_string()),
                )
            }
            Self::Targets => {
                let RData::SRV(srv) = data else { return None };
                // RFC 2782: the target "." means that the service is not available.
                if srv.target.is_root() {
                    return None;
                }
                let target = srv.target.to_ascii();
                let name = format!("{}@{}", basename.as_str(), target.trim_end_matches('.'));
                // Some servers repeat an address for each record that contains its name.
                let addresses: BTreeSet<_> = glue
                    .iter()
                    .filter(|(owner, _)| *owner == srv.target)
                    .map(|(_, address)| *address)
                    .collect();
                let add = |node: Node, address: &IpAddr| node.address(&address.to_string());
                Some(
                    Node::try_new(&name)
                        .map(|node| addresses.iter().fold(node, add))
                        .map_err(|err| err.to_string()),
                )
            }
        }
    }
}

/// Formats an address exactly like Erlang's `inet:ntoa/1`, whose output is part of real nodes' names.
fn format_like_erlang(address: IpAddr) -> String {
    match address {
        IpAddr::V6(ip) => match ip.segments() {
            [0, 0, 0, 0, 0, 0, high, low] if ip != Ipv6Addr::UNSPECIFIED && ip != Ipv6Addr::LOCALHOST => {
                let [a, b] = high.to_be_bytes();
                let [c, d] = low.to_be_bytes();
                format!("::{}", Ipv4Addr::new(a, b, c, d))
            }
            _ => ip.to_string(),
        },
        IpAddr::V4(ip) => ip.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use hickory_resolver::proto::rr::rdata::{A, AAAA, SRV};

    use super::*;

    fn names(naming: &Naming, data: Vec<RData>) -> (Vec<String>, usize) {
        let (nodes, errors) =
            naming.nodes(&"app".parse().unwrap(), &Records { data, ttl: 1, ..Records::default() });
        (nodes.iter().map(|node| node.name().to_string()).collect(), errors.len())
    }

    fn srv(port: u16, target: &str) -> RData {
        RData::SRV(SRV::new(0, 1, port, Name::from_ascii(target).unwrap()))
    }

    /// The strings are those of `inet:ntoa/1` in OTP.
    #[test]
    fn formats_addresses_like_erlang() {
        for text in [
            "10.0.0.1",
            "fd00::1",
            "::ffff:10.0.0.1",
            "::1.2.3.4",
            "::1",
            "::",
            "2001:db8:0:1:1:1:1:1",
            "2001:0:0:1::1",
            "1::2:0:0:3:4",
            "fe80::a",
            "64:ff9b::a00:1",
            "1:0:2:0:3:0:4:0",
        ] {
            assert_eq!(format_like_erlang(text.parse().unwrap()), text);
        }
    }

    #[test]
    fn each_address_is_a_node() {
        let naming = Naming::addresses(&[], IpFamily::Both);
        let data = vec![RData::A(A::new(10, 0, 0, 1)), RData::AAAA(AAAA::new(0xfd00, 0, 0, 0, 0, 0, 0, 1))];
        let records = Records { data, ttl: 1, ..Records::default() };
        let (nodes, _) = naming.nodes(&"app".parse().unwrap(), &records);
        let shown: Vec<_> =
            nodes.iter().map(|node| (node.name().as_str(), node.addresses().next().unwrap())).collect();
        assert_eq!(shown, [("app@10.0.0.1", "10.0.0.1"), ("app@fd00::1", "fd00::1")]);
    }

    /// A target without a valid name is reported.
    #[test]
    fn each_target_is_a_node() {
        let naming = Naming::Targets;
        let at = Name::from_labels([b"a@b".as_slice()]).unwrap();
        let pod = "app-0.app.prod.svc.cluster.local.";
        let found =
            names(&naming, vec![srv(1, pod), srv(2, pod), srv(1, "."), RData::SRV(SRV::new(0, 1, 1, at))]);
        assert_eq!(found, (vec!["app@app-0.app.prod.svc.cluster.local".to_owned(); 2], 1));
    }

    #[test]
    fn uses_addresses_that_the_server_added() {
        let naming = Naming::Targets;
        let owner = |text| Name::from_ascii(text).unwrap();
        let glue =
            vec![(owner("A."), IpAddr::from([10, 0, 0, 1])), (owner("b."), IpAddr::from([10, 0, 0, 2]))];
        let (nodes, _) = naming.nodes(
            &"app".parse().unwrap(),
            &Records { data: vec![srv(1, "a.")], glue, ..Records::default() },
        );
        assert_eq!(nodes[0].addresses().collect::<Vec<_>>(), ["10.0.0.1"]);
    }
}
