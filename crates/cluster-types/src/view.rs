//! What strategies report: a complete or partial list of nodes (`Reset`), or incremental changes (`Apply`).

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc, time::Duration};

use crate::{
    name::NodeName,
    node::{LIST_BYTES_MAX, Node, NodeError, NodeRef, Readiness},
};

/// Maximum number of parts of a source, such as namespaces, DNS names or hosts. Each part's list is compared with all
/// of the topology's nodes.
pub const PARTS_MAX: usize = 4096;
/// Suggested fix for a list that has more nodes than its topology's `members_max`.
pub const MEMBERS_MAX_HELP: &str = "correct the list, or raise members_max of the topology";

/// Whether a list contains all nodes of the topology.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Completeness {
    /// The list contains all nodes. A node that is absent is missing, and is removed later.
    Complete,
    /// The list contains some of the nodes. Nodes that are absent do not change, and missing ones stay for now.
    Partial,
}

/// The nodes that a strategy has found.
///
/// ```
/// use cluster_types::{Node, View};
///
/// let view = View::complete([Node::try_new("b@h")?, Node::try_new("a@h")?]);
/// assert_eq!(view.names(), ["a@h", "b@h"]);
/// // An empty partial view changes no member. An empty complete view means that there are no nodes.
/// assert_ne!(View::partial([]), View::complete([]));
/// # Ok::<(), cluster_types::NameError>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct View {
    /// Part of the source that the list describes, such as a namespace or a DNS name. `None` means the whole
    /// source. A source either always has parts or never. For a part that fails or hasn't answered yet, report an
    /// empty partial list.
    pub part: Option<Arc<str>>,
    /// Whether the list contains all nodes.
    pub completeness: Completeness,
    /// Time to live: a node that is not reported again within it is silent, which means `down` without a
    /// connector. Choose several heartbeat intervals, so that one lost heartbeat does no harm. `None` means
    /// that reports do not expire.
    pub ttl: Option<Duration>,
    /// Nodes that were found.
    pub nodes: NodeList,
}

/// Changes since the previous report, for sources that report incrementally.
///
/// ```
/// # use cluster_types::{Changes, Node};
/// // The node a@h has left, and b@h has appeared.
/// let changes = Changes::default().with_removals([Node::try_new("a@h")?]).with_upserts([Node::try_new("b@h")?]);
/// assert_eq!((changes.removals.len(), changes.upserts.len()), (1, 1));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Changes {
    /// Part of the source that has changed. See [`View::part`].
    pub part: Option<Arc<str>>,
    /// Time after which a node is silent if it is not reported again. If there are `upserts`, it replaces the time
    /// of all nodes; see also [`Node::with_ttl`]. `None` means that reports do not expire.
    pub ttl: Option<Duration>,
    /// Nodes that are new or changed, or that sent a heartbeat.
    pub upserts: NodeList,
    /// Nodes that have left the part, or without a part, the complete source. They are removed immediately,
    /// unless another part reports them. A node that is merely missing does not belong here.
    pub removals: NodeList,
    /// Nodes that the strategy has lost without a leave message, as when their announcements have expired. They
    /// are silent until they are reported again, as after the end of `ttl`. Unknown nodes are ignored.
    pub silent: NodeList,
}

/// Report of a strategy: a new list of nodes, or changes to the last one.
///
/// A strategy reports what it finds, and the membership computes the differences. If a lookup fails, the
/// strategy sends no report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Report {
    /// A list of nodes. If it is complete, it replaces the earlier reports of its part.
    Reset(View),
    /// Changes to the earlier reports.
    Apply(Changes),
}

/// List of encoded nodes, sorted by name, with each name once. [`Node`](crate::Node) describes the encoding.
///
/// If several nodes share a name, the list keeps the last one that is ready and not leaving, if there is one. See
/// [`NodeList::conflicts`]. Two lists are equal if they contain the same nodes.
///
/// ```
/// use cluster_types::{Node, NodeList};
///
/// let list: NodeList = [Node::try_new("a@h")?.address("10.0.0.7")].into_iter().collect();
/// assert_eq!((list.len(), list.is_empty()), (1, false));
/// // Plugins and other processes exchange the bytes.
/// assert_eq!(NodeList::parse(list.as_bytes().to_owned())?, list);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Default)]
pub struct NodeList {
    /// Every record, including duplicates, so that whoever receives the bytes finds the same conflicts.
    bytes: Vec<u8>,
    /// Offset of each record, sorted by name.
    index: Vec<u32>,
    conflicts: BTreeMap<NodeName, usize>,
}

impl View {
    /// Creates a complete view. Nodes that it does not contain are missing, and are removed later.
    pub fn complete(nodes: impl IntoIterator<Item = Node>) -> Self {
        Self {
            part: None,
            completeness: Completeness::Complete,
            ttl: None,
            nodes: nodes.into_iter().collect(),
        }
    }

    /// Creates a partial view. A node that it lacks stays until it says goodbye, is forgotten, or has been down for an
    /// hour. A partial view without any nodes reports a failure, and changes nothing.
    pub fn partial(nodes: impl IntoIterator<Item = Node>) -> Self {
        Self { completeness: Completeness::Partial, ..Self::complete(nodes) }
    }

    /// Returns the names of the nodes, sorted.
    #[must_use]
    pub fn names(&self) -> Vec<&str> {
        self.nodes.iter().map(|record| str::from_utf8(record.name).unwrap_or_default()).collect()
    }

    /// Limits the view to a part of the source. A complete view of a part removes no node of another part.
    #[must_use]
    pub fn of_part(mut self, part: &str) -> Self {
        self.part = Some(part.into());
        self
    }

    /// Sets the time after which a node is silent if it is not reported again.
    #[must_use]
    pub fn with_ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self
    }
}

impl Changes {
    /// Sets [`Changes::upserts`].
    #[must_use]
    pub fn with_upserts(mut self, nodes: impl IntoIterator<Item = Node>) -> Self {
        self.upserts = nodes.into_iter().collect();
        self
    }

    /// Sets [`Changes::removals`].
    #[must_use]
    pub fn with_removals(mut self, nodes: impl IntoIterator<Item = Node>) -> Self {
        self.removals = nodes.into_iter().collect();
        self
    }

    /// Sets [`Changes::silent`].
    #[must_use]
    pub fn with_silent(mut self, nodes: impl IntoIterator<Item = Node>) -> Self {
        self.silent = nodes.into_iter().collect();
        self
    }

    /// Sets [`Changes::ttl`].
    #[must_use]
    pub fn with_ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self
    }
}

impl NodeList {
    /// Creates a list from encoded nodes.
    ///
    /// This only checks the framing. [`NodeRef::to_node`] validates a node's name and entries, so unchanged nodes
    /// needn't be validated again.
    ///
    /// # Errors
    /// [`NodeError`] if the bytes are malformed or exceed a limit.
    pub fn parse(bytes: Vec<u8>) -> Result<Self, NodeError> {
        if bytes.len() > LIST_BYTES_MAX {
            return Err(NodeError::ListTooLarge(bytes.len()));
        }

        let mut index = Vec::new();
        let mut rest = bytes.as_slice();
        while !rest.is_empty() {
            let offset = bytes.len().saturating_sub(rest.len());
            (_, rest) = NodeRef::split(rest, offset)?;
            index.push(u32::try_from(offset).unwrap_or(u32::MAX));
        }
        Ok(Self::indexed(bytes, index))
    }

    /// Creates a list from records and their offsets. It sorts the offsets, and keeps one of each name.
    fn indexed(bytes: Vec<u8>, mut offsets: Vec<u32>) -> Self {
        let mut list = Self { bytes, ..Self::default() };
        // Ranking reads all of a node's entries, so we only do it to break ties.
        let preference = |offset: &u32| (list.at(*offset).rank(), Reverse(*offset));
        offsets.sort_by(|a, b| {
            list.at(*a).name.cmp(list.at(*b).name).then_with(|| preference(a).cmp(&preference(b)))
        });

        let mut index = Vec::with_capacity(offsets.len());
        let mut conflicts = BTreeMap::new();
        for same in offsets.chunk_by(|a, b| list.at(*a).name == list.at(*b).name) {
            let [first, others @ ..] = same else { continue };
            index.push(*first);
            let rivals = others.iter().filter(|offset| list.at(**offset).rank() == Readiness::Ready).count();
            if rivals > 0
                && let Ok(name) = list.at(*first).to_name()
            {
                conflicts.insert(name, rivals + 1);
            }
        }

        list.index = index;
        list.conflicts = conflicts;
        list
    }

    fn at(&self, offset: u32) -> NodeRef<'_> {
        usize::try_from(offset)
            .ok()
            .and_then(|offset| NodeRef::split_any(self.bytes.get(offset..)?))
            .map_or(NodeRef { name: &[], entries: &[] }, |(record, _)| record)
    }

    /// Returns the records, sorted by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = NodeRef<'_>> {
        self.index.iter().map(|offset| self.at(*offset))
    }

    /// Returns the number of nodes.
    #[must_use]
    pub fn len(&self) -> usize {
        self.index.len()
    }

    /// Whether the list contains no nodes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.index.is_empty()
    }

    /// Returns the names that several nodes use, with the number of these nodes. A node that is leaving or
    /// not ready does not count, because its successor may already have its name.
    ///
    /// ```
    /// use cluster_types::{Node, NodeList};
    ///
    /// let (a, b) = (Node::try_new("a@h")?, Node::try_new("b@h")?);
    /// let list: NodeList = [a.clone(), a, b.clone(), b.with_leaving()].into_iter().collect();
    /// assert_eq!((list.len(), list.conflicts()), (2, &[("a@h".parse()?, 2)].into()));
    /// # Ok::<(), cluster_types::NameError>(())
    /// ```
    #[must_use]
    pub fn conflicts(&self) -> &BTreeMap<NodeName, usize> {
        &self.conflicts
    }

    /// Returns the encoded nodes.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }
}

/// Lists are equal if they contain the same nodes, in any order of the bytes.
impl PartialEq for NodeList {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().eq(other.iter())
    }
}

impl Eq for NodeList {}

impl std::fmt::Debug for NodeList {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.iter().map(|record| record.to_node())).finish()
    }
}

impl FromIterator<Node> for NodeList {
    /// Sorts the nodes, and keeps one of each name. A node that exceeds a limit stays in the list, for the
    /// receiver to [clean](NodeList::clean).
    fn from_iter<I: IntoIterator<Item = Node>>(nodes: I) -> Self {
        let mut nodes: Vec<_> = nodes.into_iter().collect();
        nodes.sort_by(|a, b| a.name().cmp(b.name()));
        let mut bytes = Vec::new();
        let mut index = Vec::new();
        for node in nodes {
            index.push(u32::try_from(bytes.len()).unwrap_or(u32::MAX));
            node.encode(&mut bytes);
        }
        Self::indexed(bytes, index)
    }
}

#[cfg(test)]
mod tests;
