//! The members by name, with an index that lets a query skip the members that it isn't about.

use std::{
    borrow::Borrow,
    hash::{DefaultHasher, Hasher as _},
    ops::{Bound, Index},
    sync::Arc,
};

use cluster_types::NodeName;
use imbl::{OrdMap, OrdSet, ordmap::DiffItem};

use crate::member::Member;

/// Members in the order of their names. A clone takes constant time, and later changes don't affect it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MemberMap {
    by_name: OrdMap<NodeName, Arc<Member>>,
    /// Each member's name under each of its [keys](keys). A set for each key would take several times the memory.
    ///
    /// No entry has `None`, which only serves as the start of a range.
    index: OrdSet<(u64, Option<NodeName>)>,
}

/// What the index finds members by.
#[derive(Debug, Clone, Copy)]
enum Key<'a> {
    Local,
    Service(&'a str),
    Label(&'a str),
}

impl MemberMap {
    /// Returns the member with this name.
    #[must_use]
    pub fn get(&self, name: &(impl Borrow<str> + ?Sized)) -> Option<&Arc<Member>> {
        self.by_name.get(name.borrow())
    }

    /// Whether there is a member with this name.
    #[must_use]
    pub fn contains_key(&self, name: &(impl Borrow<str> + ?Sized)) -> bool {
        self.get(name).is_some()
    }

    /// Returns the number of members.
    #[must_use]
    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    /// Whether there are no members.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// Returns all names.
    pub fn keys(&self) -> impl Iterator<Item = &NodeName> {
        self.by_name.keys()
    }

    /// Returns all members.
    pub fn values(&self) -> impl Iterator<Item = &Arc<Member>> {
        self.after(None)
    }

    /// Returns the members whose names sort after this one, or all of them.
    pub fn after(&self, name: Option<&NodeName>) -> impl Iterator<Item = &Arc<Member>> + use<'_> {
        let start = name.cloned().map_or(Bound::Unbounded, Bound::Excluded);
        self.by_name.range((start, Bound::Unbounded)).map(|(_, member)| member)
    }

    /// Returns the members that have `service` among their [services](Member::services). Case is ignored.
    pub fn instances<'a>(&'a self, service: &str) -> impl Iterator<Item = &'a Arc<Member>> {
        let is_instance =
            move |member: &&Arc<Member>| member.services().any(|it| it.eq_ignore_ascii_case(service));
        self.find(Key::Service(service)).filter(is_instance)
    }

    /// Returns the members whose name, or the part of it before the `@`, matches a DNS label.
    pub(crate) fn labelled<'a>(&'a self, label: &str) -> impl Iterator<Item = &'a Arc<Member>> {
        let has_label =
            move |member: &&Arc<Member>| labels(member).into_iter().any(|it| fold(it).eq(fold(label)));
        self.find(Key::Label(label)).filter(has_label)
    }

    pub(crate) fn local(&self) -> Option<&Arc<Member>> {
        self.find(Key::Local).find(|member| member.is_self)
    }

    /// Returns the members with this key, and any others whose keys have the same hash.
    fn find(&self, key: Key<'_>) -> impl Iterator<Item = &Arc<Member>> + use<'_> {
        let hash = key.hash();
        let entries = self.index.range((hash, None)..).take_while(move |(other, _)| *other == hash);
        entries.filter_map(|(_, name)| self.get(name.as_ref()?))
    }

    /// Adds a member, or replaces the one with its name.
    pub fn insert(&mut self, member: Arc<Member>) {
        let name = member.name.clone();
        let new_keys = keys(&member);
        let old_keys = self.by_name.insert(name.clone(), member).as_deref().map(keys).unwrap_or_default();

        // Most changes are to the state, and leave the index shared with earlier snapshots.
        if old_keys != new_keys {
            self.unindex(&name, old_keys);
            self.index.extend(new_keys.into_iter().map(|key| (key, Some(name.clone()))));
        }
    }

    /// Removes the member with this name, if there is one.
    pub fn remove(&mut self, name: &NodeName) {
        if let Some(member) = self.by_name.remove(name) {
            self.unindex(name, keys(&member));
        }
    }

    fn unindex(&mut self, name: &NodeName, keys: Vec<u64>) {
        for key in keys {
            self.index.remove(&(key, Some(name.clone())));
        }
    }

    /// Returns the names of the members that differ between two maps.
    pub fn differences<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a NodeName> {
        differences(&self.by_name, &other.by_name)
    }
}

/// Panics if there is no such member, as the standard maps do.
impl<N: Borrow<str> + ?Sized> Index<&N> for MemberMap {
    type Output = Arc<Member>;

    fn index(&self, name: &N) -> &Arc<Member> {
        self.by_name.index(name.borrow())
    }
}

impl FromIterator<Arc<Member>> for MemberMap {
    fn from_iter<I: IntoIterator<Item = Arc<Member>>>(members: I) -> Self {
        let mut map = Self::default();
        members.into_iter().for_each(|member| map.insert(member));
        map
    }
}

impl Key<'_> {
    fn hash(self) -> u64 {
        let (kind, text) = match self {
            Self::Local => (0, ""),
            Self::Service(name) => (1, name),
            Self::Label(label) => (2, label),
        };
        let mut hasher = DefaultHasher::new();
        hasher.write(String::from_iter(fold(text)).as_bytes());
        hasher.finish().wrapping_add(kind)
    }
}

/// Returns the names whose values differ between two maps. It skips the parts that they share.
pub(crate) fn differences<'a, V: PartialEq>(
    old: &'a OrdMap<NodeName, V>,
    new: &'a OrdMap<NodeName, V>,
) -> impl Iterator<Item = &'a NodeName> {
    old.diff(new).map(
        |(DiffItem::Add(name, _) | DiffItem::Remove(name, _) | DiffItem::Update { new: (name, _), .. })| name,
    )
}

/// Returns the hashes of the keys that lead to a member.
fn keys(member: &Member) -> Vec<u64> {
    let keys = member.services().map(Key::Service).chain(labels(member).map(Key::Label));
    keys.chain(member.is_self.then_some(Key::Local)).map(Key::hash).collect()
}

fn labels(member: &Member) -> [&str; 2] {
    [member.name.as_str(), member.name.basename()]
}

/// Turns a name into a DNS label: lower case, with a hyphen for any character other than a letter or digit.
fn fold(name: &str) -> impl Iterator<Item = char> {
    name.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' })
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    /// `a.b` and `a-b` have the same hash, but are different services.
    const SERVICES: [&str; 4] = ["web", "WEB", "a.b", "a-b"];

    fn member(number: u16, service: &str) -> Arc<Member> {
        let member = json!({
            "name": format!("n{}@h{number}", number % 7), "self": number == 0, "state": "up", "incarnation": null,
            "addresses": [], "attributes": { "service": service }, "topologies": [],
            "since": "2026-01-01T00:00:00Z", "reason": null,
        });
        Arc::new(serde_json::from_str(&member.to_string()).unwrap())
    }

    fn names<'a>(members: impl Iterator<Item = &'a Arc<Member>>) -> Vec<&'a NodeName> {
        members.map(|member| &member.name).collect()
    }

    proptest! {
        #[test]
        fn the_index_and_the_differences_agree_with_a_scan(
            batches in prop::collection::vec(prop::collection::vec((0..600_u16, 0..=SERVICES.len()), 0..40), 1..8),
        ) {
            let mut map = MemberMap::from_iter((0..500).map(|number| member(number, "web")));
            for batch in batches {
                let old = map.clone();
                for (number, service) in batch {
                    match SERVICES.get(service) {
                        Some(service) => map.insert(member(number, service)),
                        None => map.remove(&member(number, "").name),
                    }
                }

                for service in SERVICES {
                    let is_instance = |it: &&Arc<Member>| it.attributes.get("service").unwrap().eq_ignore_ascii_case(service);
                    prop_assert_eq!(names(map.instances(service)), names(map.values().filter(is_instance)));
                }
                prop_assert_eq!(names(map.labelled("N3")), names(map.values().filter(|it| it.name.basename() == "n3")));
                prop_assert_eq!(names(map.labelled("n3-h3")), names(map.values().filter(|it| it.name.host() == "h3")));
                prop_assert_eq!(map.local(), map.values().find(|it| it.is_self));

                let [before, after] = [&old, &map].map(|map| BTreeMap::from_iter(map.values().map(|it| (&it.name, it))));
                let changed = before.keys().chain(after.keys()).copied().filter(|it| before.get(it) != after.get(it));
                prop_assert_eq!(BTreeSet::from_iter(map.differences(&old)), BTreeSet::from_iter(changed));
            }
        }
    }
}
