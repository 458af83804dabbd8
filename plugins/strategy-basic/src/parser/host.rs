//! Reads the forms in which inventories write a host.

use std::net::IpAddr;

/// Splits `HOST` or `HOST:PORT`, as Prometheus lists its targets, and drops the prefix length that Docker and NetBox
/// append to an IP address. Returns `None` if the text can't be a host.
pub(super) fn split(text: &str) -> Option<(&str, Option<u16>)> {
    let text = without_prefix_length(text);
    let (host, port) = match text.rsplit_once(':') {
        // In a bare IPv6 address, the last colon doesn't introduce a port.
        Some((host, port)) if host.ends_with(']') || !host.contains(':') => {
            (host, Some(port.parse().ok().filter(|port| *port > 0)?))
        }
        _ => (text, None),
    };
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);

    // A link-local address has its interface after a `%`. Compose puts underscores into host names.
    let is_address = host.split('%').next()?.parse::<IpAddr>().is_ok();
    let is_label = |label: &str| {
        label.contains(char::is_alphanumeric)
            && label.chars().all(|it| it.is_alphanumeric() || "-_".contains(it))
    };
    // A container's ID may be all digits, but with dots, that's a mistyped address.
    let is_mistyped = host.contains('.') && host.chars().all(|it| it.is_ascii_digit() || it == '.');
    let is_name = !is_mistyped && host.trim_end_matches('.').split('.').all(is_label);
    (is_address || is_name).then_some((host, port))
}

/// Turns `10.0.1.2/24` into `10.0.1.2`, and leaves any other text alone.
pub(super) fn without_prefix_length(text: &str) -> &str {
    let Some((address, length)) = text.split_once('/') else { return text };
    match (address.parse(), length.parse::<u8>()) {
        (Ok(IpAddr::V4(_)), Ok(..=32)) | (Ok(IpAddr::V6(_)), Ok(..=128)) => address,
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_hosts_of_prometheus_and_docker() {
        for (text, expected) in [
            ("10.0.1.2/24", Some(("10.0.1.2", None))),
            ("fd00::2/64", Some(("fd00::2", None))),
            ("10.0.1.3:9090", Some(("10.0.1.3", Some(9090)))),
            ("[fd00::3]:9090", Some(("fd00::3", Some(9090)))),
            ("[fd00::3]", Some(("fd00::3", None))),
            ("fd00::3:9090", Some(("fd00::3:9090", None))),
            ("fe80::1%eth0", Some(("fe80::1%eth0", None))),
            ("shop_web_1.internal.:80", Some(("shop_web_1.internal.", Some(80)))),
            ("123456789012", Some(("123456789012", None))),
            ("10.0.0.256", None),
            ("10.0.0.1/99", None),
            ("-", None),
            ("web/24", None),
            ("web:http", None),
            ("web:0", None),
            (":9090", None),
            ("a..b", None),
            ("http://web:80/metrics", None),
            ("10.0.0.1,10.0.0.2", None),
        ] {
            assert_eq!(split(text), expected, "{text}");
        }
    }
}
