//! Addresses of members, as their sources and `[node]` write them.

use std::net::IpAddr;

/// Splits `HOST`, `HOST:PORT`, `IPV6`, `[IPV6]` or `[IPV6]:PORT`. The host has no brackets.
#[must_use]
pub fn host_and_port(address: &str) -> (&str, Option<u16>) {
    let split = address.rsplit_once(':').filter(|(host, _)| host.ends_with(']') || !host.contains(':'));
    let split = split.and_then(|(host, port)| Some((host, Some(port.parse().ok()?))));
    let (host, port) = split.unwrap_or((address, None));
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
