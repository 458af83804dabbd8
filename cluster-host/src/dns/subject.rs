//! Names in the domain. They follow [Consul](https://developer.hashicorp.com/consul/docs/reference/dns).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// What a queried name refers to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum QuerySubject {
    /// The domain itself.
    Apex,
    /// A name that only has other names below it. NXDOMAIN would deny those too (RFC 8020).
    Parent,
    /// `NAME.service`, `_NAME._tcp.service` or `_NAME._tcp`. `TAG.NAME.service` and `_NAME._TAG.service` yield
    /// `TAG.NAME`.
    Service(String),
    /// `NAME.peers`, which Consul doesn't have. It's for a program that only becomes healthy once it has joined its
    /// peers, and it lists the instances that `cluster-host wait --peers` counts.
    Peers(String),
    /// `NAME.node`.
    Node(String),
    /// `HEX.addr`, the target of an SRV record. It needs no member, so it resolves even while the members are unknown.
    Address(IpAddr),
}

/// Splits `.PORT.port` off the lower-case part of a name before the domain, as in `_web._tcp.service.metrics.port`.
///
/// Without a name before it, `PORT.port` is left as it is.
pub(super) fn split_port(name: &str) -> (&str, Option<&str>) {
    match name.strip_suffix(".port").and_then(|rest| rest.rsplit_once('.')) {
        Some((subject, port)) => (subject, Some(port)),
        None => (name, None),
    }
}

impl QuerySubject {
    /// Parses the lower-case part of a name before the domain. Returns `None` if it has none of these forms.
    pub(super) fn parse(name: &str) -> Option<Self> {
        let of_rfc_2782 = name.strip_suffix("._tcp.service").or_else(|| name.strip_suffix("._tcp"));
        if let Some(service) = of_rfc_2782 {
            return Some(Self::Service(service.strip_prefix('_')?.to_owned()));
        }
        match (name, name.rsplit_once('.')) {
            ("", _) => Some(Self::Apex),
            ("service" | "_tcp" | "peers" | "node" | "addr" | "port", _) | (_, Some((_, "port"))) => {
                Some(Self::Parent)
            }
            (_, Some((labels, "service"))) => Some(Self::of_service(labels)),
            (_, Some((service, "peers"))) => Some(Self::Peers(service.to_owned())),
            (_, Some((node, "node"))) => Some(Self::Node(node.to_owned())),
            (_, Some((digits, "addr"))) if digits.bytes().all(|digit| digit.is_ascii_hexdigit()) => {
                match digits.len() {
                    8 => Some(Self::Address(Ipv4Addr::from(u32::from_str_radix(digits, 16).ok()?).into())),
                    32 => Some(Self::Address(Ipv6Addr::from(u128::from_str_radix(digits, 16).ok()?).into())),
                    _ => None,
                }
            }
            _ => None,
        }
    }

    /// Parses the labels before `.service`. As in Consul, only exactly two of them can be `_NAME._TAG`, because a tag
    /// such as `_sip._udp` has underscores too.
    fn of_service(labels: &str) -> Self {
        match Vec::from_iter(labels.split('.').map(|label| label.strip_prefix('_')))[..] {
            [Some(_)] => Self::Parent,
            [Some(service), Some(tag)] => Self::Service(format!("{tag}.{service}")),
            _ => Self::Service(labels.to_owned()),
        }
    }
}

/// Returns the first label of a [`QuerySubject::Address`] name.
pub(super) fn address_label(ip: IpAddr) -> String {
    match ip {
        IpAddr::V4(ip) => format!("{:08x}", u32::from(ip)),
        IpAddr::V6(ip) => format!("{:032x}", u128::from(ip)),
    }
}
