//! Named ports, such as `metrics`, which a node has besides the one in its addresses. Each is the attribute `port.NAME`, so any
//! source can supply them.

use cluster_types::Attributes;

const PREFIX: &str = "port.";
/// The maximum length of a DNS label (RFC 1035).
const NAME_BYTES_MAX: usize = 63;

/// What [`is_port_name`] asks for, as the end of an error message.
pub const PORT_NAME_HELP: &str = "write letters, digits, `-` or `_`, and not only digits";

/// Whether a name works in DNS, and can't be taken for a port's number.
#[must_use]
pub fn is_port_name(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX
        && name.chars().all(|it| it.is_ascii_alphanumeric() || "-_".contains(it))
        && !name.chars().all(|it| it.is_ascii_digit())
}

/// Returns the key of a named port's attribute.
#[must_use]
pub fn port_attribute(name: &str) -> String {
    format!("{PREFIX}{}", name.to_ascii_lowercase())
}

/// Returns the named ports among some attributes.
pub fn named_ports(attributes: &Attributes) -> impl Iterator<Item = (&str, u16)> {
    attributes.iter().filter_map(|(key, value)| {
        Some((key.strip_prefix(PREFIX)?, value.parse().ok().filter(|it| *it != 0)?))
    })
}

/// Returns the port with a name, whose case is ignored.
#[must_use]
pub fn named_port(attributes: &Attributes, name: &str) -> Option<u16> {
    named_ports(attributes).find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, port)| port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_valid_number_is_a_named_port() {
        let attributes = [
            ("port.Metrics", "9100"),
            ("port.a", "0"),
            ("port.b", "65536"),
            ("port.c", "http"),
            ("port", "80"),
        ];
        let attributes = Attributes::from_iter(attributes);
        assert_eq!(Vec::from_iter(named_ports(&attributes)), [("Metrics", 9100)]);
        assert_eq!(named_port(&attributes, "metrics"), Some(9100));
    }

    #[test]
    fn a_name_is_a_dns_label_but_no_number() {
        assert!(["metrics", "h2", "admin-ui", "3a"].into_iter().all(is_port_name));
        assert!(!["", "9100", "a.b", "a b", &"x".repeat(64)].into_iter().any(is_port_name));
    }
}
