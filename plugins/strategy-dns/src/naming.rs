//! Derives node names from DNS records, the same way libcluster does.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr},
};

use cluster_sdk::{
    NameError, Node,
    schemars::JsonSchema,
    serde::{Deserialize, Serialize},
};
use hickory_resolver::proto::rr::{Name, RData, RecordType};

use crate::basename::Basename;

/// IP families to look up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum IpFamily {
    /// IPv4 and IPv6. Each address is a node.
    Both,
    /// IPv4 (A records).
    Ipv4,
    /// IPv6 (AAAA records).
    Ipv6,
}

/// Type of DNS records that lead to addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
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

    /// Returns the node for a record, or `None` if the record doesn't stand for one.
    pub(crate) fn node(
        &self,
        basename: &Basename,
        data: &RData,
        glue: &[(Name, IpAddr)],
    ) -> Option<Result<Node, NameError>> {
        let (host, addresses) = match (self, data) {
            (Self::Addresses { .. }, _) => {
                let address = data.ip_addr()?;
                (format_like_erlang(address), BTreeSet::from([address]))
            }
            // RFC 2782: the target "." means that the service is not available.
            (Self::Targets, RData::SRV(srv)) if !srv.target.is_root() => {
                // Some servers repeat an address for each record that contains its name, so collect them in a set.
                let of_target = glue.iter().filter(|(owner, _)| *owner == srv.target);
                (
                    srv.target.to_ascii().trim_end_matches('.').to_owned(),
                    of_target.map(|(_, address)| *address).collect(),
                )
            }
            (Self::Targets, _) => return None,
        };
        let add = |node: Node, address: &IpAddr| node.address(&address.to_string());
        let node = Node::try_new(&format!("{}@{host}", basename.as_str()));
        Some(node.map(|node| addresses.iter().fold(node, add)))
    }
}

/// Formats an address exactly like Erlang's `inet:ntoa/1`, whose output is part of real nodes' names.
fn format_like_erlang(address: IpAddr) -> String {
    if let IpAddr::V6(ip) = address
        && !ip.is_unspecified()
        && !ip.is_loopback()
        && let Ok(low) = u32::try_from(ip.to_bits())
    {
        return format!("::{}", Ipv4Addr::from_bits(low));
    }
    address.to_string()
}

#[cfg(test)]
mod tests {
    use hickory_resolver::proto::rr::rdata::{A, AAAA, SRV};

    use super::*;

    fn nodes(naming: &Naming, data: &[RData], glue: &[(Name, IpAddr)]) -> Vec<Result<Node, NameError>> {
        let basename = "app".parse().unwrap();
        data.iter().filter_map(|data| naming.node(&basename, data, glue)).collect()
    }

    fn names(naming: &Naming, data: &[RData]) -> (Vec<String>, usize) {
        let nodes = nodes(naming, data, &[]);
        let errors = nodes.iter().filter(|node| node.is_err()).count();
        (nodes.iter().flatten().map(|node| node.name().to_string()).collect(), errors)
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
        let data = [RData::A(A::new(10, 0, 0, 1)), RData::AAAA(AAAA::new(0xfd00, 0, 0, 0, 0, 0, 0, 1))];
        let nodes = nodes(&naming, &data, &[]);
        let shown: Vec<_> = nodes
            .iter()
            .flatten()
            .map(|node| (node.name().as_str(), node.addresses().next().unwrap()))
            .collect();
        assert_eq!(shown, [("app@10.0.0.1", "10.0.0.1"), ("app@fd00::1", "fd00::1")]);
    }

    /// A target without a valid name is reported.
    #[test]
    fn each_target_is_a_node() {
        let naming = Naming::Targets;
        let at = Name::from_labels([b"a@b".as_slice()]).unwrap();
        let pod = "app-0.app.prod.svc.cluster.local.";
        let found =
            names(&naming, &[srv(1, pod), srv(2, pod), srv(1, "."), RData::SRV(SRV::new(0, 1, 1, at))]);
        assert_eq!(found, (vec!["app@app-0.app.prod.svc.cluster.local".to_owned(); 2], 1));
    }

    #[test]
    fn uses_addresses_that_the_server_added() {
        let naming = Naming::Targets;
        let owner = |text| Name::from_ascii(text).unwrap();
        let glue = [(owner("A."), IpAddr::from([10, 0, 0, 1])), (owner("b."), IpAddr::from([10, 0, 0, 2]))];
        let nodes = nodes(&naming, &[srv(1, "a.")], &glue);
        assert_eq!(nodes[0].as_ref().unwrap().addresses().collect::<Vec<_>>(), ["10.0.0.1"]);
    }
}
