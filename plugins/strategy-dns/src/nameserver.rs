//! Name server addresses, as written in a config or in `resolv.conf`.

use std::{
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    str::FromStr,
};

use cluster_sdk::Reason;

use crate::platform;

/// The default DNS port.
pub(crate) const PORT: u16 = 53;

/// Address of a name server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Nameserver {
    address: SocketAddr,
    /// The name or number of a link-local address's interface: `eth0` in `fe80::53%eth0` (RFC 4007, section 11).
    zone: Option<String>,
}

impl Nameserver {
    /// Returns where to send queries now. An interface gets a new number whenever it's recreated.
    pub(crate) fn address(&self) -> Result<SocketAddr, Reason> {
        let mut address = self.address;
        // As in glibc, `0.0.0.0` and `::` stand for this machine. Its answers come from the loopback address.
        if address.ip().is_unspecified() {
            address.set_ip(if address.is_ipv4() {
                Ipv4Addr::LOCALHOST.into()
            } else {
                Ipv6Addr::LOCALHOST.into()
            });
        }
        if let (SocketAddr::V6(address), Some(zone)) = (&mut address, &self.zone) {
            let index = zone.parse().or_else(|_| platform::interface_index(zone)).map_err(|error| {
                Reason::new(format!("cannot use the name server {}%{zone}: {error}", address.ip()))
            })?;
            address.set_scope_id(index);
        }
        Ok(address)
    }

    fn parse(text: &str) -> Option<Self> {
        let Some((ip, rest)) = text.split_once('%') else {
            return Some(Self { address: socket_address(text)?, zone: None });
        };
        let (zone, port) = rest.split_at(rest.find(']').unwrap_or(rest.len()));
        let address = socket_address(&format!("{ip}{port}"))?;
        let is_valid = address.is_ipv6() && !zone.is_empty() && !zone.contains([':', ' ']);
        is_valid.then(|| Self { address, zone: Some(zone.to_owned()) })
    }
}

impl FromStr for Nameserver {
    type Err = Reason;

    fn from_str(text: &str) -> Result<Self, Reason> {
        Self::parse(text).ok_or_else(|| {
            let shown: String = text.chars().take(80).collect();
            Reason::new(format!(
                "{shown:?} is not a valid name server address; write 10.0.0.10, 10.0.0.10:53, fd00::10 or [fd00::10]:53"
            ))
        })
    }
}

/// Parses an IP address with or without a port.
fn socket_address(text: &str) -> Option<SocketAddr> {
    let address = match text.parse() {
        Ok(ip) => SocketAddr::new(ip, PORT),
        Err(_) => text.parse().ok().or_else(|| bracketed(text))?,
    };
    (address.port() != 0).then_some(address)
}

/// Parses `[10.0.0.10]:53`, which is OpenBSD's syntax for a port, or just an address in brackets.
fn bracketed(text: &str) -> Option<SocketAddr> {
    let (ip, rest) = text.strip_prefix('[')?.split_once(']')?;
    let port = match rest {
        "" => PORT,
        rest => rest.strip_prefix(':')?.parse().ok()?,
    };
    Some(SocketAddr::new(ip.parse().ok()?, port))
}

cluster_sdk::string_option!(Nameserver, "description": "an IP address, with or without a port");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_addresses_with_and_without_port() {
        for (text, address) in [
            ("10.0.0.10", "10.0.0.10:53"),
            ("10.0.0.10:5353", "10.0.0.10:5353"),
            ("fd00::10", "[fd00::10]:53"),
            ("[fd00::10]", "[fd00::10]:53"),
            ("[fd00::10]:5353", "[fd00::10]:5353"),
            ("[10.0.0.10]:5353", "10.0.0.10:5353"),
            ("fe80::1%2", "[fe80::1%2]:53"),
            ("[fe80::1%2]:5353", "[fe80::1%2]:5353"),
            ("0.0.0.0", "127.0.0.1:53"),
            ("::", "[::1]:53"),
        ] {
            assert_eq!(text.parse::<Nameserver>().unwrap().address().unwrap().to_string(), address);
        }
        for bad in [
            "",
            "ns1.example",
            "10.0.0.10:",
            "10.0.0.10:0",
            "[10.0.0.10",
            "fe80::1%",
            "fe80::1%eth0:53",
            "10.0.0.10%eth0",
            "10.0.0",
        ] {
            assert!(bad.parse::<Nameserver>().is_err(), "{bad}");
        }
    }

    /// Linux gives the loopback interface the number 1 in every network namespace.
    #[test]
    #[cfg(target_os = "linux")]
    fn a_link_local_address_may_name_its_interface() {
        let address = |text: &str| text.parse::<Nameserver>().unwrap().address();
        assert_eq!(address("fe80::53%lo").unwrap().to_string(), "[fe80::53%1]:53");
        assert_eq!(address("[fe80::53%lo]:5353").unwrap().to_string(), "[fe80::53%1]:5353");
        let missing = address("fe80::53%no-such.7").unwrap_err();
        assert!(
            missing.message().starts_with("cannot use the name server fe80::53%no-such.7: "),
            "{missing}"
        );
    }
}
