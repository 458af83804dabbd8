//! The members by name, with counts and an index that let a query skip the members that it isn't about.

use std::{
    borrow::Borrow,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    ops::{Bound, Index},
    sync::Arc,
};

use cluster_types::{
    DAEMON_ATTRIBUTE, INACTIVE_ROLES_ATTRIBUTE, NodeName, ROLES_ATTRIBUTE, SERVICE_ATTRIBUTE, TAGS_ATTRIBUTE,
    TopologyName,
};
use imbl::{OrdMap, OrdSet, ordmap::DiffItem};

use crate::{
    members::census::{Census, Step},
    members::member::{Member, MemberState, dns_label},
};

/// The attributes by whose items the index finds members.
const LISTS: [&str; 3] = [TAGS_ATTRIBUTE, ROLES_ATTRIBUTE, INACTIVE_ROLES_ATTRIBUTE];

/// Members in the order of their names. A clone takes constant time, and later changes don't affect it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MemberMap {
    by_name: OrdMap<NodeName, Arc<Member>>,
    /// Each member's name under each of its [keys](Key). A set for each key would take several times the memory.
    ///
    /// No entry has `None`, which only serves as the start of a range.
    index: OrdSet<(u64, Option<NodeName>)>,
    census: Arc<Census>,
}

/// What the index finds members by. Services and items are in lower case.
#[derive(Debug, Hash)]
enum Key<'a> {
    /// The daemon's own node.
    Own,
    /// That node, and the daemon's services.
    Local,
    /// Any state but `up`, which most members are in.
    State(MemberState),
    Topology(&'a TopologyName),
    Service(String),
    /// The daemon that runs the member as one of its services.
    Daemon(&'a str),
    Label(String),
    /// An item in one of the [`LISTS`], among the members with the same attribute `service`.
    Item {
        service: Option<String>,
        list: &'a str,
        item: String,
    },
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

    /// Returns the numbers of members by state, topology and service.
    #[must_use]
    pub fn census(&self) -> &Census {
        &self.census
    }

    /// Returns the members that have `service` among their [services](Member::services). Case is ignored.
    pub fn instances<'a>(&'a self, service: &str) -> impl Iterator<Item = &'a Arc<Member>> {
        let is_instance =
            move |member: &&Arc<Member>| member.services().any(|it| it.eq_ignore_ascii_case(service));
        self.find(&Key::service(service)).filter(is_instance)
    }

    /// Returns the members that the daemon with this node name runs as its services.
    pub fn run_by<'a>(&'a self, daemon: &str) -> impl Iterator<Item = &'a Arc<Member>> {
        self.find(&Key::Daemon(daemon)).filter(move |member| member.attributes.has(DAEMON_ATTRIBUTE, daemon))
    }

    /// Returns the members that a topology reports.
    pub fn reported_by<'a>(&'a self, topology: &TopologyName) -> impl Iterator<Item = &'a Arc<Member>> {
        let is_reported =
            move |member: &&Arc<Member>| member.topologies.iter().any(|it| it.name == *topology);
        self.find(&Key::Topology(topology)).filter(is_reported)
    }

    /// Returns the members in a state.
    pub fn in_state(&self, state: MemberState) -> impl Iterator<Item = &Arc<Member>> {
        let candidates: Box<dyn Iterator<Item = _>> = match state {
            MemberState::Up => Box::new(self.values()),
            _ => Box::new(self.find(&Key::State(state))),
        };
        candidates.filter(move |member| member.state == state)
    }

    /// Returns the members that aren't up.
    #[must_use]
    pub fn not_up(&self) -> Vec<&Arc<Member>> {
        let states = MemberState::ALL.into_iter().filter(|state| *state != MemberState::Up);
        let mut members = Vec::from_iter(states.flat_map(|state| self.in_state(state)));
        members.sort_by_key(|member| &member.name);
        members
    }

    /// Returns the members that have an item in one of the [`LISTS`], and this attribute `service` or none.
    pub(crate) fn listing<'a>(
        &'a self,
        service: Option<&str>,
        list: &str,
        item: &str,
    ) -> impl Iterator<Item = &'a Arc<Member>> {
        let is_listing = move |member: &&Arc<Member>| {
            let has_service = match service {
                Some(service) => member.attributes.has(SERVICE_ATTRIBUTE, service),
                None => member.attributes.get(SERVICE_ATTRIBUTE).is_none(),
            };
            has_service && member.attributes.lists(list, item)
        };
        self.find(&Key::item(service, list, item)).filter(is_listing)
    }

    /// Returns the members that have a name as one of their [labels](Member::labels).
    pub(crate) fn labelled(&self, name: &str) -> impl Iterator<Item = &Arc<Member>> + use<'_> {
        let label = dns_label(name);
        self.find(&Key::Label(label.clone())).filter(move |member| member.labels().contains(&label))
    }

    pub(crate) fn local(&self) -> Option<&Arc<Member>> {
        self.find(&Key::Own).find(|member| member.is_self)
    }

    /// Returns the daemon's own node and its services.
    pub(crate) fn locals(&self) -> impl Iterator<Item = &Arc<Member>> {
        self.find(&Key::Local).filter(|member| member.is_local())
    }

    /// Returns the members with this key, and any others whose keys have the same hash.
    fn find<'a>(&'a self, key: &Key<'_>) -> impl Iterator<Item = &'a Arc<Member>> + use<'a> {
        let hash = key.digest();
        let entries = self.index.range((hash, None)..).take_while(move |(other, _)| *other == hash);
        entries.filter_map(|(_, name)| self.get(name.as_ref()?))
    }

    /// Adds a member, or replaces the one with its name.
    pub fn insert(&mut self, member: Arc<Member>) {
        let old = self.get(&member.name).cloned();
        self.reindex(&member.name, old.as_deref(), Some(&member));
        self.by_name.insert(member.name.clone(), member);
    }

    /// Removes the member with this name, if there is one.
    pub fn remove(&mut self, name: &NodeName) {
        if let Some(member) = self.by_name.remove(name) {
            self.reindex(name, Some(&member), None);
        }
    }

    /// Updates the counts and the index after a change to one member.
    fn reindex(&mut self, name: &NodeName, old: Option<&Member>, new: Option<&Member>) {
        let census = Arc::make_mut(&mut self.census);
        for (member, step) in [(new, Step::Add), (old, Step::Remove)] {
            if let Some(member) = member {
                census.count(member, step);
            }
        }

        // Most keys stay, and their part of the index remains shared with earlier snapshots.
        let is_alike = old.zip(new).is_some_and(|(old, new)| has_same_identity(old, new));
        let [old_keys, new_keys] = [old, new].map(|member| {
            let identity = member.filter(|_| !is_alike).map(identity_keys).unwrap_or_default();
            let state = member.filter(|it| !it.is_up()).map(|it| Key::State(it.state));
            let mut hashes = Vec::from_iter(identity.iter().chain(&state).map(Key::digest));
            hashes.sort_unstable();
            hashes
        });
        for key in old_keys.iter().filter(|key| new_keys.binary_search(key).is_err()) {
            self.index.remove(&(*key, Some(name.clone())));
        }
        for key in new_keys.iter().filter(|key| old_keys.binary_search(key).is_err()) {
            self.index.insert((*key, Some(name.clone())));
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

impl<'a> Key<'a> {
    fn service(name: &str) -> Self {
        Self::Service(name.to_ascii_lowercase())
    }

    fn item(service: Option<&str>, list: &'a str, item: &str) -> Self {
        Self::Item { service: service.map(str::to_ascii_lowercase), list, item: item.to_ascii_lowercase() }
    }

    fn digest(&self) -> u64 {
        BuildHasherDefault::<DefaultHasher>::new().hash_one(self)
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

/// Whether two versions of a member agree in all that [`identity_keys`] reads, as they do after most changes.
fn has_same_identity(old: &Member, new: &Member) -> bool {
    (old.is_self, old.is_local(), &old.attributes) == (new.is_self, new.is_local(), &new.attributes)
        && old.topologies.iter().map(|it| &it.name).eq(new.topologies.iter().map(|it| &it.name))
}

/// Returns the keys that lead to a member, apart from its state.
fn identity_keys(member: &Member) -> Vec<Key<'_>> {
    let mut keys = Vec::from_iter(member.labels().map(Key::Label));
    keys.extend(member.is_self.then_some(Key::Own));
    keys.extend(member.is_local().then_some(Key::Local));
    keys.extend(member.topologies.iter().map(|report| Key::Topology(&report.name)));
    keys.extend(member.services().map(Key::service));
    keys.extend(member.attributes.get(DAEMON_ATTRIBUTE).map(Key::Daemon));

    let service = member.attributes.get(SERVICE_ATTRIBUTE);
    for list in LISTS {
        keys.extend(member.attributes.list(list).map(|item| Key::item(service, list, item)));
    }
    keys
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    /// `a.b` and `a-b` have the same DNS label, but are different services.
    const SERVICES: [&str; 4] = ["web", "WEB", "a.b", "a-b"];

    /// The `version` decides the member's state, tags and topology.
    fn member(number: u16, service: &str, version: usize) -> Arc<Member> {
        let since = "2026-01-01T00:00:00Z";
        let report = json!({
            "name": format!("t{}", version % 5), "connection": (["none", "down"][version / 30]), "since": since,
            "reason": null, "removed_at": null,
        });
        let member = json!({
            "name": format!("n{}@h{number}", number % 7), "self": number == 0, "state": MemberState::ALL[version % 4],
            "incarnation": null, "addresses": [], "topologies": [report], "since": since, "reason": null,
            "attributes": { "service": service, "tags": (["x", "y, X,x", "y"][version % 3]) },
        });
        Arc::new(serde_json::from_str(&member.to_string()).unwrap())
    }

    fn names<'a>(members: impl Iterator<Item = &'a Arc<Member>>) -> Vec<&'a NodeName> {
        members.map(|member| &member.name).collect()
    }

    proptest! {
        #[test]
        fn the_index_the_counts_and_the_differences_agree_with_a_scan(
            batches in prop::collection::vec(prop::collection::vec((0..600_u16, 0..=SERVICES.len(), 0..60_usize), 0..40), 1..8),
        ) {
            let mut map = MemberMap::from_iter((0..500).map(|number| member(number, "web", 1)));
            for batch in batches {
                let old = map.clone();
                for (number, service, version) in batch {
                    match SERVICES.get(service) {
                        Some(service) => map.insert(member(number, service, version)),
                        None => map.remove(&member(number, "", 0).name),
                    }
                }

                for service in SERVICES {
                    let is_instance = |it: &&Arc<Member>| it.attributes.get("service").unwrap().eq_ignore_ascii_case(service);
                    prop_assert_eq!(names(map.instances(service)), names(map.values().filter(is_instance)));
                    prop_assert_eq!(map.census().service(service).instances, map.instances(service).count());
                    let tagged = map.instances(service).filter(|it| it.attributes.lists("tags", "x"));
                    prop_assert_eq!(names(map.listing(Some(service), "tags", "X")), names(tagged));
                }
                let topology: TopologyName = "t2".parse().unwrap();
                let reported = names(map.values().filter(|it| it.topologies[0].name == topology));
                prop_assert_eq!(map.census().topology(&topology).states.total(), reported.len());
                prop_assert_eq!(names(map.reported_by(&topology)), reported);
                for (state, count) in map.census().states().iter() {
                    prop_assert_eq!(count, map.values().filter(|it| it.state == state).count());
                }
                prop_assert_eq!(names(map.not_up().into_iter()), names(map.values().filter(|it| !it.is_up())));
                // Nothing is left over from earlier versions of the members.
                prop_assert!(map == map.values().cloned().collect());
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
