//! Tells whether an IP address belongs to this machine, to a neighbor such as a container, or to neither.

use std::net::IpAddr;

use libcluster_engine::net::InterfaceAddress;

/// Where an address is, as seen from this machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Locality {
    /// It's one of this machine's addresses.
    Own,
    /// It's on one of this machine's subnets, but belongs to another network stack, such as a container's.
    Neighbor,
    /// It's anywhere else, so NAT may translate it to one of this machine's addresses.
    Foreign,
}

impl Locality {
    /// Locates an address, given all of this machine's.
    pub(crate) fn of(ip: IpAddr, machine: &[InterfaceAddress]) -> Self {
        let ip = ip.to_canonical();
        if ip.is_loopback() || machine.iter().any(|own| own.address.addr() == ip) {
            Self::Own
        } else if machine.iter().any(|own| own.address.contains(&ip)) {
            Self::Neighbor
        } else {
            Self::Foreign
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_neighbor_is_on_one_of_our_subnets_without_being_us() {
        let machine = [("eth0", "10.0.0.2/24"), ("eth0", "fd00::2/64"), ("docker0", "172.17.0.1/16")].map(
            |(name, address)| InterfaceAddress {
                interface: name.to_owned(),
                address: address.parse().unwrap(),
            },
        );

        for (ip, expected) in [
            ("10.0.0.2", Locality::Own),
            ("::ffff:10.0.0.2", Locality::Own),
            ("172.17.0.1", Locality::Own),
            ("127.0.0.2", Locality::Own),
            ("172.17.0.2", Locality::Neighbor),
            ("fd00::3", Locality::Neighbor),
            ("192.0.2.7", Locality::Foreign),
            ("2001:db8::7", Locality::Foreign),
        ] {
            assert_eq!(Locality::of(ip.parse().unwrap(), &machine), expected, "{ip}");
        }
    }
}
