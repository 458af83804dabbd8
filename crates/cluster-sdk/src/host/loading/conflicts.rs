//! Name conflicts, where several nodes in one list share a name. Only one of them can be a member, so the
//! topology is degraded.
//!
//! Detecting them in the host means that every command shows them, for strategies written in any language.

use std::{collections::BTreeMap, sync::Arc};

use cluster_core::{Health, NodeName, PARTS_MAX, Reason, Report};

use crate::host::InstanceStatus;

/// How many names a reason lists.
const NAMES_SHOWN_MAX: usize = 3;

/// How many nodes use each name.
type Counts = BTreeMap<NodeName, usize>;

/// One strategy's conflicts, keyed by the part of its source. Parts without conflicts have no entry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Conflicts(BTreeMap<Option<Arc<str>>, Counts>);

impl Conflicts {
    /// Returns the conflicts that remain after a report. A list replaces its part's conflicts, and a change to a node
    /// clears that node's conflict.
    pub(super) fn after(&self, report: &Report) -> Self {
        let mut parts = self.0.clone();
        match report {
            Report::Reset(view) if parts.len() < PARTS_MAX || parts.contains_key(&view.part) => {
                parts.insert(view.part.clone(), view.nodes.conflicts().clone());
            }
            Report::Reset(_) => {}
            Report::Apply(changes) => {
                for (_, counts) in
                    parts.iter_mut().filter(|(part, _)| changes.part.is_none() || **part == changes.part)
                {
                    let changed = changes.upserts.iter().chain(changes.removals.iter());
                    for name in changed.filter_map(|record| record.to_name().ok()) {
                        counts.remove(&name);
                    }
                }
            }
        }
        parts.retain(|_, counts| !counts.is_empty());
        Self(parts)
    }

    /// Adds the conflicts to the status that the strategy reported.
    pub(super) fn add_to(&self, mut status: InstanceStatus) -> InstanceStatus {
        let counts: BTreeMap<_, _> = self.0.values().flatten().collect();
        if counts.is_empty() {
            return status;
        }
        let shown = counts.iter().take(NAMES_SHOWN_MAX).map(|(name, count)| {
            Reason::new(format!("{count} nodes use the name {name}"))
                .with_help("give each node its own name, for example with its port or its ID")
        });
        let more = counts.len().saturating_sub(NAMES_SHOWN_MAX);
        let more = (more > 0).then(|| format!("and {more} more").into());
        status.reason = Reason::join(status.reason.into_iter().chain(shown).chain(more));
        if status.health != Health::Denied {
            status.health = Health::Degraded;
        }
        status
    }
}
