//! Options that hold DNS names.

use std::{fmt, net::IpAddr, str::FromStr};

use hickory_resolver::proto::rr::Name;

/// DNS name. With a trailing dot it is absolute. Otherwise the search list applies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Domain(Name);

/// The string isn't a valid DNS name. The message suggests a fix.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} {reason}")]
pub struct DomainError {
    text: String,
    reason: &'static str,
}

impl Domain {
    pub(crate) fn name(&self) -> &Name {
        &self.0
    }
}

impl FromStr for Domain {
    type Err = DomainError;

    fn from_str(text: &str) -> Result<Self, DomainError> {
        let invalid = |reason| DomainError { text: text.chars().take(300).collect(), reason };
        if text.trim_end_matches('.').is_empty() {
            return Err(invalid("is not a valid DNS name; write a name such as app.example.com"));
        }
        if text.parse::<IpAddr>().is_ok() {
            return Err(invalid("is an IP address; write a DNS name such as app.example.com"));
        }
        if text.contains(['/', ':', '@']) {
            return Err(invalid("is not a valid DNS name; remove the scheme, the port and the path"));
        }
        if !text.is_ascii() {
            return Err(invalid("is not ASCII; write the form that begins with xn--"));
        }
        let malformed =
            "is not a valid DNS name; labels have 1 to 63 characters, and the name has at most 253";
        let name = Name::from_ascii(text).map_err(|_error| invalid(malformed))?;
        if name.is_root() || text.contains("..") || name.len() > 255 {
            return Err(invalid(malformed));
        }
        Ok(Self(name))
    }
}

impl fmt::Display for Domain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.to_ascii())
    }
}

cluster_sdk::string_option!(Domain, "description": "a DNS name");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn explains_why_a_name_is_invalid() {
        for good in ["app", "app.", "app.example.com", "_epmd._tcp.App.example.", "a-b.c_d", "10.0.0"] {
            assert_eq!(good.parse::<Domain>().unwrap().to_string(), good);
        }
        let long = "a.".repeat(128);
        for (bad, reason) in [
            ("", "is not a valid DNS name; write a name"),
            (".", "is not a valid DNS name; write a name"),
            ("10.0.0.5", "is an IP address"),
            ("::1", "is an IP address"),
            ("http://app", "remove the scheme"),
            ("app:53", "remove the scheme"),
            ("bücher.example", "begins with xn--"),
            ("a..b", "labels have 1 to 63"),
            (".a", "labels have 1 to 63"),
            ("a b", "labels have 1 to 63"),
            (&"a".repeat(64), "labels have 1 to 63"),
            (&long, "labels have 1 to 63"),
        ] {
            let err = bad.parse::<Domain>().unwrap_err().to_string();
            assert!(err.contains(reason), "{err}");
        }
    }
}
