//! The option for the part of a node name before the `@`.

use std::str::FromStr;

use cluster_sdk::{NodeName, Reason};

/// Part of all node names before the `@`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Basename(String);

impl Basename {
    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Basename {
    type Err = Reason;

    fn from_str(text: &str) -> Result<Self, Reason> {
        if NodeName::check(&format!("{text}@127.0.0.1")).is_ok() {
            return Ok(Self(text.to_owned()));
        }
        let shown: String = text.chars().take(300).collect();
        Err(Reason::new(format!(
            "{shown:?} cannot be the first part of a node name; write the part before the @, for example \"app\""
        )))
    }
}

cluster_sdk::string_option!(Basename, "minLength": 1, "pattern": "^[^@\\s]+$");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_the_part_before_the_at_sign() {
        for good in ["app", "my-app", "a.b", "é"] {
            assert_eq!(good.parse::<Basename>().unwrap().as_str(), good);
        }
        for bad in ["", "app@", "app@host", "a b", &"a".repeat(255)] {
            assert!(bad.parse::<Basename>().is_err(), "{bad}");
        }
    }
}
