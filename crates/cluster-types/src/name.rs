//! Node and topology names, which are validated on creation.

use std::{borrow::Borrow, fmt, str::FromStr, sync::Arc};

/// Maximum length of a [`NodeName`] in characters, which is the limit for an Erlang atom
/// ([system limits](https://www.erlang.org/doc/system/system_limits.html)).
pub const NODE_NAME_CHARS_MAX: usize = 255;
/// Maximum length of a [`TopologyName`] in bytes. The name is used as a metric label and in table columns.
const TOPOLOGY_NAME_BYTES_MAX: usize = 64;

/// Name of a node, `name@host`, as in [Erlang](https://www.erlang.org/doc/system/distributed.html#nodes). It
/// identifies a member.
///
/// A clone shares the string. Names are ordered by their bytes.
///
/// ```
/// use cluster_types::NodeName;
/// let name: NodeName = "app@10.0.0.7".parse()?;
/// assert_eq!(name.host(), "10.0.0.7");
/// assert!("app".parse::<NodeName>().is_err());
/// # Ok::<(), cluster_types::NameError>(())
/// ```
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeName(Arc<str>);

/// Name of a topology: a group of nodes with one strategy and one connector.
///
/// ```
/// use cluster_types::TopologyName;
///
/// assert_eq!(TopologyName::try_new("shop")?.as_str(), "shop");
/// assert!(TopologyName::try_new("").is_err());
/// # Ok::<(), cluster_types::NameError>(())
/// ```
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopologyName(Arc<str>);

/// Why a string isn't a valid name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NameError {
    /// The string has no `@`, several of them, or no characters on one side of it.
    #[error("node name {0:?} is not of the form name@host")]
    NotNameAtHost(String),
    /// The string has more than [`NODE_NAME_CHARS_MAX`] characters.
    #[error("node name has {0} characters: the maximum is {NODE_NAME_CHARS_MAX}")]
    NodeNameTooLong(usize),
    /// The string contains white space or a control character.
    #[error("node name {0:?} has white space or a control character")]
    NodeNameUnprintable(String),
    /// The string is not a valid topology name.
    #[error("topology name {0:?} must be 1 to {TOPOLOGY_NAME_BYTES_MAX} letters, digits, '-', '_' or '.'")]
    NotTopologyName(String),
}

impl NodeName {
    /// Parses `name@host`.
    ///
    /// # Errors
    /// [`NameError`] if the string does not have this form.
    pub fn try_new(text: &str) -> Result<Self, NameError> {
        Self::check(text)?;
        Ok(Self(text.into()))
    }

    /// Checks whether a string is a valid node name, without allocating one.
    ///
    /// # Errors
    /// The same as for [`NodeName::try_new`].
    pub fn check(text: &str) -> Result<(), NameError> {
        let characters = text.chars().count();
        if characters > NODE_NAME_CHARS_MAX {
            return Err(NameError::NodeNameTooLong(characters));
        }
        if text.chars().any(|c| c.is_whitespace() || c.is_control()) {
            return Err(NameError::NodeNameUnprintable(text.to_owned()));
        }
        match text.split_once('@') {
            Some((name, host)) if !name.is_empty() && !host.is_empty() && !host.contains('@') => Ok(()),
            _ => Err(NameError::NotNameAtHost(text.to_owned())),
        }
    }

    /// Returns the complete name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the part after the `@`: a host name or an IP address.
    #[must_use]
    pub fn host(&self) -> &str {
        self.0.split_once('@').map_or("", |(_, host)| host)
    }

    /// Returns the part before the `@`.
    #[doc(hidden)]
    #[must_use]
    pub fn basename(&self) -> &str {
        self.as_str().split_once('@').map_or("", |(basename, _)| basename)
    }
}

impl Borrow<str> for NodeName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for NodeName {
    type Err = NameError;
    fn from_str(text: &str) -> Result<Self, NameError> {
        Self::try_new(text)
    }
}

impl TopologyName {
    /// Parses a topology name.
    ///
    /// # Errors
    /// [`NameError::NotTopologyName`] if the string is not 1 to 64 letters, digits, `-`, `_` or `.`.
    pub fn try_new(text: &str) -> Result<Self, NameError> {
        let allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.');
        if text.is_empty() || text.len() > TOPOLOGY_NAME_BYTES_MAX || !text.bytes().all(allowed) {
            return Err(NameError::NotTopologyName(text.to_owned()));
        }
        Ok(Self(text.into()))
    }

    /// Returns the name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for TopologyName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for TopologyName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for TopologyName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for TopologyName {
    type Err = NameError;
    fn from_str(text: &str) -> Result<Self, NameError> {
        Self::try_new(text)
    }
}

/// Implements `as_str`, `Display` and serde's traits for an enum. A name from a later version deserializes to the
/// variant after `else`.
#[doc(hidden)]
#[macro_export]
macro_rules! names {
    ($type:ident { $($variant:ident => $name:literal),+ $(,)? } else $unknown:ident) => {
        impl $type {
            /// Returns the name in JSON, in logs and on the command line.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $name),+ }
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.as_str())
            }
        }

        impl serde::Serialize for $type {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }

        #[doc = concat!("A value of a later version is read as [`Self::", stringify!($unknown), "`].")]
        impl<'de> serde::Deserialize<'de> for $type {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let name = <String as serde::Deserialize>::deserialize(deserializer)?;
                let known = [$(Self::$variant),+].into_iter().find(|variant| variant.as_str() == name);
                Ok(known.unwrap_or(Self::$unknown))
            }
        }
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_names_have_the_form_name_at_host() {
        for valid in ["a@b", "n1@höst.local", "app@fd00::1", "n1@日本.local"] {
            assert_eq!(valid.parse::<NodeName>().unwrap().as_str(), valid);
        }
        for (invalid, reason) in [
            ("", r#"node name "" is not of the form name@host"#),
            ("nil", r#"node name "nil" is not of the form name@host"#),
            ("@b", r#"node name "@b" is not of the form name@host"#),
            ("a@", r#"node name "a@" is not of the form name@host"#),
            ("a@b@c", r#"node name "a@b@c" is not of the form name@host"#),
            ("a @b", r#"node name "a @b" has white space or a control character"#),
        ] {
            assert_eq!(invalid.parse::<NodeName>().unwrap_err().to_string(), reason);
        }
        let longest = format!("{}@h", "日".repeat(253));
        assert!(longest.parse::<NodeName>().is_ok());
        assert!(format!("{longest}x").parse::<NodeName>().is_err());
    }
}
