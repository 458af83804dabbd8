//! Options that hold DNS names.

use std::{fmt, net::IpAddr, str::FromStr};

use cluster_sdk::Reason;
use hickory_resolver::proto::rr::Name;

/// DNS name. With a trailing dot it is absolute. Otherwise the search list applies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Domain(Name);

impl Domain {
    pub(crate) fn name(&self) -> &Name {
        &self.0
    }
}

impl FromStr for Domain {
    type Err = Reason;

    fn from_str(text: &str) -> Result<Self, Reason> {
        let shown: String = text.chars().take(300).collect();
        let invalid = |problem: &str| Reason::new(format!("{shown:?} {problem}"));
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
        if let Some(character) =
            text.chars().find(|it| !it.is_ascii_alphanumeric() && !"-_.*\\".contains(*it))
        {
            return Err(invalid(&format!(
                "contains {character:?}; write one DNS name, such as app.example.com"
            )));
        }
        match Name::from_ascii(text) {
            Ok(name) if !name.is_root() && !text.contains("..") && name.len() <= 255 => Ok(Self(name)),
            _ => Err(invalid(
                "is not a valid DNS name; labels have 1 to 63 characters, and the name has at most 253",
            )),
        }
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
            ("a b", "contains ' '; write one DNS name"),
            ("app,", "contains ','"),
            ("$SERVICE", "contains '$'"),
            (&"a".repeat(64), "labels have 1 to 63"),
            (&long, "labels have 1 to 63"),
        ] {
            let err = bad.parse::<Domain>().unwrap_err().to_string();
            assert!(err.contains(reason), "{err}");
        }
    }
}
