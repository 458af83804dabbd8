//! A member's key-value attributes, and the keys that the daemon itself interprets.

use std::{collections::BTreeMap, fmt, sync::Arc};

use crate::node::{push_text, text_entries, values_of};

/// The service that a member is an instance of.
pub const SERVICE_ATTRIBUTE: &str = "service";
/// An instance's tags, separated by commas.
pub const TAGS_ATTRIBUTE: &str = "tags";
/// The roles whose checks an instance passes, separated by commas. Its daemon sets this.
pub const ROLES_ATTRIBUTE: &str = "roles";
/// The roles that an instance has configured, but doesn't hold at the moment, separated by commas. Its daemon sets this.
pub const INACTIVE_ROLES_ATTRIBUTE: &str = "inactive_roles";
/// Why an operator is holding the node out of service. Its daemon sets this.
pub const MAINTENANCE_ATTRIBUTE: &str = "maintenance";
/// The attribute with which a service names the node of the daemon that runs it.
pub const DAEMON_ATTRIBUTE: &str = "daemon_node";

/// Attributes of a member, sorted by key.
///
/// They live in a single allocation that successive versions of the member share. That matters because every event
/// contains the whole member.
///
/// ```
/// use cluster_types::Attributes;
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
        values_of(&self.0, key).next()
    }

    /// Whether an attribute has a value, as filters compare it: exactly, except that a service's name ignores case.
    #[must_use]
    pub fn has(&self, key: &str, wanted: &str) -> bool {
        match self.get(key) {
            Some(service) if key == SERVICE_ATTRIBUTE => service.eq_ignore_ascii_case(wanted),
            value => value == Some(wanted),
        }
    }

    /// Returns the items of an attribute that is a comma-separated list, such as [`TAGS_ATTRIBUTE`].
    pub fn list(&self, key: &str) -> impl Iterator<Item = &str> + use<'_> {
        self.get(key).into_iter().flat_map(|list| list.split(',')).map(str::trim)
    }

    /// Whether a comma-separated attribute includes an item. As in DNS, case doesn't matter.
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
