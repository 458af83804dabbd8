//! Attributes of a member.

use std::{collections::BTreeMap, fmt, sync::Arc};

use crate::node::{push_text, text_entries};

/// Attribute with the name of the service that a member is an instance of.
pub const SERVICE_ATTRIBUTE: &str = "service";
/// Attribute with an instance's tags, separated by commas.
pub const TAGS_ATTRIBUTE: &str = "tags";
/// Attribute with the roles whose checks an instance passes, separated by commas. Its daemon sets it.
pub const ROLES_ATTRIBUTE: &str = "roles";
/// Attribute with the reason for a drain that only an operator can end. The node's daemon sets it.
pub const MAINTENANCE_ATTRIBUTE: &str = "maintenance";

/// Attributes of a member, sorted by key.
///
/// All attributes are in one allocation, which members and events with the same attributes share. This saves
/// memory, because every event contains the complete member.
///
/// ```
/// use cluster_core::Attributes;
/// let attributes: Attributes = [("zone", "eu-1"), ("role", "api"), ("zone", "us-2")].into_iter().collect();
/// assert_eq!(attributes.iter().collect::<Vec<_>>(), [("role", "api"), ("zone", "us-2")]);
/// assert_eq!(attributes.get("zone"), Some("us-2"));
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Default)]
pub struct Attributes(Arc<[u8]>);

impl Attributes {
    /// Returns the keys and values, sorted by key.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        text_entries(&self.0)
    }

    /// Returns the value of a key.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        self.iter().find(|(other, _)| *other == key).map(|(_, value)| value)
    }

    /// Returns the items of an attribute that is a comma-separated list, such as [`TAGS_ATTRIBUTE`].
    pub fn list(&self, key: &str) -> impl Iterator<Item = &str> + use<'_> {
        self.get(key).into_iter().flat_map(|list| list.split(',')).map(str::trim)
    }

    /// Whether such a list has an item. As in DNS, case doesn't matter.
    #[must_use]
    pub fn lists(&self, key: &str, item: &str) -> bool {
        self.list(key).any(|other| other.eq_ignore_ascii_case(item))
    }

    /// Whether there are no attributes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// If a key appears several times, the last value is kept.
impl<'a> FromIterator<(&'a str, &'a str)> for Attributes {
    fn from_iter<I: IntoIterator<Item = (&'a str, &'a str)>>(attributes: I) -> Self {
        attributes.into_iter().collect::<BTreeMap<_, _>>().into()
    }
}

impl From<BTreeMap<&str, &str>> for Attributes {
    fn from(attributes: BTreeMap<&str, &str>) -> Self {
        let mut entries = Vec::new();
        for (key, value) in attributes {
            push_text(&mut entries, key);
            push_text(&mut entries, value);
        }
        Self(entries.into())
    }
}

impl fmt::Debug for Attributes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}
