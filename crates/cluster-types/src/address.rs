//! Parses and formats member addresses, as they appear in sources and in `[node]`.

use std::net::IpAddr;

/// Splits `HOST`, `HOST:PORT`, `IPV6`, `[IPV6]` or `[IPV6]:PORT`. The host has no brackets.
#[must_use]
pub fn host_and_port(address: &str) -> (&str, Option<u16>) {
    let mut split = (address, None);
    // In a bare IPv6 address, the last colon doesn't introduce a port.
    if let Some((host, port)) = address.rsplit_once(':')
        && (host.ends_with(']') || !host.contains(':'))
        && let Ok(port) = port.parse()
    {
        split = (host, Some(port));
    }

    let (host, port) = split;
    (host.trim_matches(['[', ']']), port)
}

/// Returns `HOST:PORT` or `[IPV6]:PORT`.
#[must_use]
pub fn with_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Whether a host is `localhost` or a loopback address.
#[must_use]
pub fn is_loopback_host(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback())
}
