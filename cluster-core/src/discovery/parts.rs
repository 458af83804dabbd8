//! The parts of a source, such as regions or DNS names, and what each has last said.
//!
//! A source without parts counts as having one, which has no name.

use std::{
    collections::{BTreeMap, BTreeSet},
    slice,
    sync::Arc,
    time::Instant,
};

use cluster_types::{PARTS_MAX, Reason};

/// The parts that the running strategy has reported.
#[derive(Debug, Default)]
pub(super) struct Parts {
    parts: Vec<Part>,
    ids: BTreeMap<Option<Arc<str>>, PartId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PartId(usize);

#[derive(Debug)]
pub(super) struct Part {
    pub(super) answer: PartAnswer,
    /// Time of the last complete list, or else of the first report.
    pub(super) answered_at: Instant,
    /// Why its last list was refused.
    pub(super) refusal: Option<Reason>,
}

/// A part's last list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PartAnswer {
    /// The part has only been announced, by empty partial lists.
    Awaited,
    /// The list was partial or refused, so it doesn't say who is gone.
    Incomplete,
    /// It was complete, and had no nodes.
    Empty,
    /// It was complete, and had nodes.
    Nodes,
}

/// The parts that list a node. A missing node keeps the last one that did.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ListedBy {
    /// The node comes from an earlier run of the daemon or the strategy, so any part may have it.
    Unknown,
    One(PartId),
    Several(Vec<PartId>),
}

impl Parts {
    /// Returns a part, if it has sent a report.
    pub(super) fn find(&self, name: Option<&Arc<str>>) -> Option<PartId> {
        self.ids.get(&name.cloned()).copied()
    }

    /// Returns a part, after adding it if it's new. Returns `None` if there is no room.
    ///
    /// Parts come and go, as the hosts in a file do. So at the limit, a new one takes the place of an empty one that
    /// none of the `nodes` refers to.
    pub(super) fn find_or_add<'a>(
        &mut self,
        name: Option<&Arc<str>>,
        nodes: impl Iterator<Item = &'a ListedBy>,
        now: Instant,
    ) -> Option<PartId> {
        if let Some(id) = self.find(name) {
            return Some(id);
        }

        let part = Part { answer: PartAnswer::Awaited, answered_at: now, refusal: None };
        let id = if self.parts.len() < PARTS_MAX {
            self.parts.push(part);
            PartId(self.parts.len() - 1)
        } else {
            let used = BTreeSet::from_iter(nodes.flat_map(ListedBy::ids));
            let (id, _) =
                self.iter().find(|(id, it)| it.answer == PartAnswer::Empty && !used.contains(id))?;
            self.ids.retain(|_, other| *other != id);
            *self.get_mut(id)? = part;
            id
        };
        self.ids.insert(name.cloned(), id);
        Some(id)
    }

    pub(super) fn get(&self, id: PartId) -> Option<&Part> {
        self.parts.get(id.0)
    }

    pub(super) fn get_mut(&mut self, id: PartId) -> Option<&mut Part> {
        self.parts.get_mut(id.0)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (PartId, &Part)> {
        self.parts.iter().enumerate().map(|(index, part)| (PartId(index), part))
    }

    pub(super) fn answers(&self) -> impl Iterator<Item = PartAnswer> {
        self.parts.iter().map(|part| part.answer)
    }

    /// Whether the source has answered, and the last list of each of its parts was complete.
    pub(super) fn are_complete(&self) -> bool {
        !self.parts.is_empty() && self.answers().all(PartAnswer::is_complete)
    }

    /// Whether a part other than `except` lists a node, or still might.
    pub(super) fn is_elsewhere(&self, node: &ListedBy, except: PartId) -> bool {
        match node {
            ListedBy::Unknown => self.iter().any(|(id, part)| id != except && !part.answer.is_complete()),
            known => known.ids().iter().any(|id| *id != except),
        }
    }
}

impl PartAnswer {
    pub(super) fn is_complete(self) -> bool {
        matches!(self, Self::Empty | Self::Nodes)
    }
}

impl ListedBy {
    /// Returns the parts that are known to list the node.
    pub(super) fn ids(&self) -> &[PartId] {
        match self {
            Self::Unknown => &[],
            Self::One(id) => slice::from_ref(id),
            Self::Several(ids) => ids,
        }
    }

    pub(super) fn contains(&self, id: PartId) -> bool {
        self.ids().contains(&id)
    }

    /// Whether a part's answers have a bearing on the node.
    pub(super) fn may_contain(&self, id: PartId) -> bool {
        *self == Self::Unknown || self.contains(id)
    }

    pub(super) fn insert(&mut self, id: PartId) {
        match self {
            Self::Unknown => *self = Self::One(id),
            known if known.contains(id) => {}
            known => *known = Self::Several([known.ids(), &[id]].concat()),
        }
    }

    /// Removes a part, unless it's the last one.
    pub(super) fn remove(&mut self, id: PartId) {
        if let Self::Several(ids) = self {
            ids.retain(|other| *other != id);
            if let [last] = **ids {
                *self = Self::One(last);
            }
        }
    }
}
