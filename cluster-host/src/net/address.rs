//! Addresses of members, as their sources and `[node]` write them.

/// Splits `HOST`, `HOST:PORT`, `IPV6`, `[IPV6]` or `[IPV6]:PORT`. The host has no brackets.
pub(crate) fn host_and_port(address: &str) -> (&str, Option<u16>) {
    let split = address.rsplit_once(':').filter(|(host, _)| host.ends_with(']') || !host.contains(':'));
    let split = split.and_then(|(host, port)| Some((host, Some(port.parse().ok()?))));
    let (host, port) = split.unwrap_or((address, None));
    (host.trim_matches(['[', ']']), port)
}
