//! Cleans a source's list, so that one bad entry spoils only itself.
//!
//! | An entry that has … | is |
//! |---|---|
//! | an impossible name, or can't be decoded | skipped |
//! | an address that nobody can connect to | kept without that address |
//! | more bytes or entries than a node may have | kept without its largest attributes, or its last addresses |
//!
//! A node with an incarnation has described itself, so its name and addresses are facts, whatever they look like.

use std::collections::HashSet;

use crate::{
    host::{Address, Host},
    name::NodeName,
    node::{
        ADDRESS, INCARNATION, NODE_BYTES_MAX, NODE_ENTRIES_MAX, Node, NodeError, NodeRef, invalid_key,
        text_entries,
    },
    reason::Reason,
    view::NodeList,
};

/// How many flaws are described. The others are only counted.
const FLAWS_SHOWN_MAX: usize = 3;
/// How many of an oversized node's addresses take precedence over its attributes.
const PREFERRED_ADDRESSES: usize = NODE_ENTRIES_MAX / 2;
/// The bytes that encode the length of a name, a key or a value.
const LENGTH_BYTES: usize = 2;

/// What was wrong with a list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Flaws {
    /// The first few, each with its node, unless that was skipped.
    shown: Vec<(Option<NodeName>, Reason)>,
    more: usize,
    has_skipped: bool,
    has_lost_addresses: bool,
}

/// One of a node's addresses, attributes or marks.
type Entry<'a> = (&'a str, &'a str);

impl NodeList {
    /// Creates a list from the encoded nodes that a source has reported, and mends or skips those that are flawed.
    ///
    /// ```
    /// use cluster_types::{Node, NodeList};
    ///
    /// let nodes = [Node::try_new("web@null")?, Node::try_new("web@10.0.0.1")?.address("0.0.0.0:80")];
    /// let (list, flaws) = NodeList::clean(NodeList::from_iter(nodes).as_bytes().to_vec())?;
    /// assert_eq!(list, NodeList::from_iter([Node::try_new("web@10.0.0.1")?]));
    /// assert!(flaws.reason().is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// [`NodeError`] if the bytes can't be split into records.
    pub fn clean(bytes: Vec<u8>) -> Result<(Self, Flaws), NodeError> {
        let mut flaws = Flaws::default();
        // Nearly every list is sound, so we only start a copy at the first flaw.
        let mut copy: Option<Vec<u8>> = None;
        let mut rest = bytes.as_slice();
        while !rest.is_empty() {
            let offset = bytes.len() - rest.len();
            let (record, after) = NodeRef::split_any(rest).ok_or(NodeError::Malformed(offset))?;
            if !is_sound(record) {
                let copy = copy.get_or_insert_with(|| bytes.split_at(offset).0.to_vec());
                if let Some(node) = flaws.mend(record) {
                    node.encode(copy);
                }
            } else if let Some(copy) = &mut copy {
                copy.extend_from_slice(rest.split_at(rest.len() - after.len()).0);
            }
            rest = after;
        }
        Ok((Self::parse(copy.unwrap_or(bytes))?, flaws))
    }
}

/// Returns an encoded node without as many of its largest attributes as it takes to fit in `bytes_max`.
#[doc(hidden)]
#[must_use]
pub fn shorten_record(record: &[u8], bytes_max: usize) -> Vec<u8> {
    let mut shortened = Vec::new();
    if let Some((record, _)) = NodeRef::split_any(record)
        && let Ok(name) = record.to_name()
    {
        let entries = text_entries(record.entries).collect();
        let (kept, _) = fit(&name, entries, bytes_max.saturating_sub(size_of::<u32>()), usize::MAX);
        Node::from_entries(name, kept).encode(&mut shortened);
    }
    shortened
}

impl Flaws {
    /// Describes the flaws, if there are any.
    #[must_use]
    pub fn reason(&self) -> Option<Reason> {
        let more = (self.more > 0).then(|| format!("and {} more", self.more).into());
        Reason::join(self.shown.iter().map(|(_, reason)| reason.clone()).chain(more))
    }

    /// Whether an entry was skipped. If that leaves none, the list is a failure rather than an empty answer.
    #[must_use]
    pub fn has_skipped(&self) -> bool {
        self.has_skipped
    }

    /// Whether a node has lost addresses that clients could have used.
    #[must_use]
    pub fn has_lost_addresses(&self) -> bool {
        self.has_lost_addresses
    }

    /// Forgets the flaws of a node that has changed since.
    pub fn forget(&mut self, node: &NodeName) {
        self.shown.retain(|(name, _)| name.as_ref() != Some(node));
        if self.shown.is_empty() {
            *self = Self::default();
        }
    }

    /// Adds the flaws of a later change.
    pub fn extend(&mut self, later: Self) {
        for flaw in later.shown {
            // A node that is reported again and again has the same flaw each time.
            if self.shown.len() < FLAWS_SHOWN_MAX && !self.shown.contains(&flaw) {
                self.shown.push(flaw);
            }
        }
        self.has_lost_addresses |= later.has_lost_addresses;
    }

    /// Returns what can be saved of a flawed record.
    fn mend(&mut self, record: NodeRef<'_>) -> Option<Node> {
        let name = match name_of(record) {
            Ok(name) => name,
            Err(reason) => {
                self.has_skipped = true;
                self.add(None, || reason.context("an entry is skipped"));
                return None;
            }
        };

        let is_self_described = has_incarnation(record);
        let mut entries = Vec::new();
        let mut bad_address = None;
        for (key, value) in text_entries(record.entries) {
            let is_checked = key == ADDRESS && !is_self_described;
            match is_checked.then(|| Address::try_new(value)) {
                Some(Err(error)) => bad_address = Some(error),
                _ => entries.push((key, value)),
            }
        }
        if let Some(error) = bad_address {
            // A URL can have a password in it, so the address isn't quoted.
            let message = || format!("{name} has lost an address that {error}");
            self.add(Some(&name), || Reason::new(message()).with_help(error.help()));
        }

        let (kept, dropped) = fit(&name, entries, NODE_BYTES_MAX, NODE_ENTRIES_MAX);
        if !dropped.is_empty() {
            self.has_lost_addresses |= dropped.iter().any(|(key, _)| *key == ADDRESS);
            self.add(Some(&name), || oversized(&name, &dropped));
        }
        Some(Node::from_entries(name, kept))
    }

    fn add(&mut self, node: Option<&NodeName>, reason: impl FnOnce() -> Reason) {
        if self.shown.len() < FLAWS_SHOWN_MAX {
            self.shown.push((node.cloned(), reason()));
        } else {
            self.more += 1;
        }
    }
}

/// Whether a record is fine as it is. This runs for every node of every list, so it doesn't allocate.
fn is_sound(record: NodeRef<'_>) -> bool {
    let Ok(name) = str::from_utf8(record.name) else { return false };
    let fits = LENGTH_BYTES + name.len() + record.entries.len() <= NODE_BYTES_MAX
        && text_entries(record.entries).nth(NODE_ENTRIES_MAX).is_none();
    if !fits || NodeName::check(name).is_err() || invalid_key(record.entries) != Ok(None) {
        return false;
    }

    let mut addresses = text_entries(record.entries).filter(|(key, _)| *key == ADDRESS);
    let is_possible = name.split_once('@').is_some_and(|(name, host)| Host::of_parts(name, host).is_ok())
        && addresses.all(|(_, address)| Address::try_new(address).is_ok());
    is_possible || has_incarnation(record)
}

/// Returns a record's name, or why the record has to be skipped.
fn name_of(record: NodeRef<'_>) -> Result<NodeName, Reason> {
    let name = record.to_name().map_err(|error| error.to_string())?;
    if let Some(key) = invalid_key(record.entries).map_err(|error| error.to_string())? {
        return Err(NodeError::BadEntry { node: name, key }.to_string().into());
    }
    match Host::of(&name) {
        Err(error) if !has_incarnation(record) => Err(error.reason(name.as_str())),
        _ => Ok(name),
    }
}

fn has_incarnation(record: NodeRef<'_>) -> bool {
    text_entries(record.entries).any(|(key, _)| key == INCARNATION)
}

/// Splits a node's entries into those that fit in the limits, in their order, and the rest.
fn fit<'a>(
    name: &NodeName,
    entries: Vec<Entry<'a>>,
    bytes_max: usize,
    entries_max: usize,
) -> (Vec<Entry<'a>>, Vec<Entry<'a>>) {
    // An attribute that a later one has replaced goes first, or losing the later one would bring it back.
    let mut keys = HashSet::new();
    let mut current = Vec::from_iter(
        entries.into_iter().rev().filter(|(key, _)| key.starts_with('.') || keys.insert(*key)),
    );
    current.reverse();

    // Marks such as `.leaving` come first, then the first addresses, the attributes by size, and the other addresses.
    let mut addresses = 0;
    let mut ranked = Vec::new();
    for (position, (key, value)) in current.into_iter().enumerate() {
        let bytes = 2 * LENGTH_BYTES + key.len() + value.len();
        addresses += usize::from(key == ADDRESS);
        let rank = match key {
            ADDRESS if addresses <= PREFERRED_ADDRESSES => (1, 0),
            ADDRESS => (3, 0),
            mark if mark.starts_with('.') => (0, 0),
            _attribute => (2, bytes),
        };
        ranked.push((rank, position, bytes, (key, value)));
    }
    ranked.sort_unstable();

    let mut room = bytes_max.saturating_sub(LENGTH_BYTES + name.as_str().len());
    let mut kept = Vec::new();
    let mut dropped = Vec::new();
    for (_, position, bytes, entry) in ranked {
        if bytes <= room && kept.len() < entries_max {
            room -= bytes;
            kept.push((position, entry));
        } else {
            dropped.push(entry);
        }
    }
    kept.sort_unstable();
    (kept.into_iter().map(|(_, entry)| entry).collect(), dropped)
}

fn oversized(name: &NodeName, dropped: &[Entry<'_>]) -> Reason {
    let has_addresses = dropped.iter().any(|(key, _)| *key == ADDRESS);
    let lost = if has_addresses { "last addresses" } else { "largest attributes" };
    Reason::new(format!("{name} is too large, and has lost its {lost}")).with_help(format!(
        "a node can have {NODE_ENTRIES_MAX} addresses and attributes, with {} KiB in all",
        NODE_BYTES_MAX / 1024
    ))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn node(name: &str) -> Node {
        Node::try_new(name).unwrap()
    }

    fn clean(nodes: impl IntoIterator<Item = Node>) -> (Vec<Node>, Flaws) {
        let (list, flaws) = NodeList::clean(NodeList::from_iter(nodes).as_bytes().to_vec()).unwrap();
        (list.iter().map(|record| record.to_node().unwrap()).collect(), flaws)
    }

    fn message(flaws: &Flaws) -> String {
        flaws.reason().unwrap().to_string()
    }

    #[test]
    fn an_impossible_name_is_skipped_and_the_others_stay() {
        let (nodes, flaws) = clean(["a@10.0.0.1", "b@null", "c@10.0.0.3"].map(node));
        assert_eq!(nodes, ["a@10.0.0.1", "c@10.0.0.3"].map(node));
        assert_eq!(message(&flaws), r#"an entry is skipped: "b@null" stands for a missing value"#);
        assert!(flaws.has_skipped());

        let (_, flaws) = clean((0..10).map(|number| node(&format!("n{number}@$IP"))));
        assert!(message(&flaws).ends_with("; and 7 more"));
    }

    #[test]
    fn a_bad_address_is_dropped_unquoted_and_its_node_stays() {
        for bad in ["http://me:hunter2@10.9.0.3:9000", "0.0.0.0:9000", "10.9.0.3:9000 ", "a:1,b:1", "None"] {
            let (nodes, flaws) = clean([node("a@h").address(bad).address("h:1").attribute("zone", "eu")]);
            assert_eq!(nodes, [node("a@h").address("h:1").attribute("zone", "eu")], "{bad}");
            assert!(message(&flaws).starts_with("a@h has lost an address") && !message(&flaws).contains(bad));
        }
    }

    /// Daemons that were started with such a name are members, and must not drop out during an upgrade.
    #[test]
    fn a_node_that_describes_itself_is_believed() {
        let odd = node("web@$POD_IP").address("0.0.0.0:80").with_incarnation(1);
        assert_eq!(clean([odd.clone()]), (vec![odd], Flaws::default()));
    }

    /// AWS allows 50 tags, with keys of 128 characters and values of 256.
    #[test]
    fn an_oversized_node_loses_its_largest_attributes() {
        let tag = |node: Node, number| node.attribute(&format!("{number:k>128}"), &"v".repeat(256));
        let large = (0..50).fold(node("b@h"), tag).attribute("zone", "eu").address("h:1").with_leaving();
        let (nodes, flaws) = clean([node("a@h"), large]);

        let [_, b] = nodes.as_slice() else { panic!("{nodes:?}") };
        assert!(b.is_leaving() && b.addresses().eq(["h:1"]) && b.attribute_map()["zone"] == "eu");
        assert_eq!(b.attributes().count(), 1 + 16 * 1024 / (128 + 256 + 4));
        assert_eq!(message(&flaws), "b@h is too large, and has lost its largest attributes");
    }

    #[test]
    fn many_addresses_leave_room_for_attributes() {
        let many = (1..=300).fold(node("a@h"), |node, port| node.address(&format!("h:{port}")));
        let (nodes, flaws) = clean([many.attribute("service", "web")]);
        let first = (1..=127).fold(node("a@h"), |node, port| node.address(&format!("h:{port}")));
        assert_eq!(nodes, [first.attribute("service", "web")]);
        assert!(flaws.has_lost_addresses());
    }

    #[test]
    fn losing_an_attribute_does_not_bring_back_the_one_that_it_replaced() {
        let (nodes, _) = clean([node("a@h").attribute("key", "old").attribute("key", &"x".repeat(20_000))]);
        assert_eq!(nodes, [node("a@h")]);
    }

    proptest! {
        #[test]
        fn whatever_is_left_of_a_list_can_be_decoded(
            name in "[a@ $]{0,5}",
            entries in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..4), 0..6),
        ) {
            let mut record = Vec::new();
            for text in [name.into_bytes()].into_iter().chain(entries) {
                record.extend(u16::try_from(text.len()).unwrap().to_le_bytes().into_iter().chain(text));
            }
            let bytes = [u32::try_from(record.len()).unwrap().to_le_bytes().to_vec(), record].concat();
            let (list, _) = NodeList::clean(bytes).unwrap();
            prop_assert!(list.iter().all(|record| record.to_node().is_ok()));
        }
    }
}
