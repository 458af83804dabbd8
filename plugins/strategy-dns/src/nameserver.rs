//! Name server addresses, as written in a config or in `resolv.conf`.

use std::{net::SocketAddr, str::FromStr};

use cluster_sdk::Reason;

/// The default DNS port.
const PORT: u16 = 53;

/// Address of a name server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Nameserver(pub(crate) SocketAddr);

impl FromStr for Nameserver {
    type Err = Reason;

    fn from_str(text: &str) -> Result<Self, Reason> {
        // Once we add the default port, std can also parse a link-local address with a scope: `fe80::1%2`.
        let forms = [text.to_owned(), format!("{text}:{PORT}"), format!("[{text}]:{PORT}")];
        let address = forms.iter().find_map(|form| form.parse().ok()).or_else(|| bracketed(text));
        match address {
            Some(address) if address.port() != 0 && !address.ip().is_unspecified() => Ok(Self(address)),
            _ => {
                let shown: String = text.chars().take(80).collect();
                Err(Reason::new(format!(
                    "{shown:?} is not a valid name server address; write 10.0.0.10, 10.0.0.10:53, fd00::10 or [fd00::10]:53"
                )))
            }
        }
    }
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
        ] {
            assert_eq!(text.parse::<Nameserver>().unwrap().0.to_string(), address);
        }
        for bad in [
            "",
            "ns1.example",
            "10.0.0.10:",
            "10.0.0.10:0",
            "0.0.0.0",
            "[10.0.0.10",
            "fe80::1%eth0",
            "10.0.0",
        ] {
            assert!(bad.parse::<Nameserver>().is_err(), "{bad}");
        }
    }
}
