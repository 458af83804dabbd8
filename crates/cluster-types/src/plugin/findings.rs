//! What the host finds wrong with a strategy's lists: flawed entries, and nodes that share a name.
//!
//! Looking for them in the host means that every command shows them, for strategies written in any language.

use std::{collections::BTreeMap, sync::Arc};

use super::InstanceStatus;
use crate::{Completeness, Flaws, Health, NodeName, PARTS_MAX, Reason, Report};

/// How many conflicts, or parts with flaws, a reason lists.
const SHOWN_MAX: usize = 3;

/// What is wrong with one strategy's lists, by the part of its source. A sound part has no entry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Findings(BTreeMap<Option<Arc<str>>, PartFindings>);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct PartFindings {
    /// How many nodes use each name. Only one of them can be a member.
    conflicts: BTreeMap<NodeName, usize>,
    flaws: Flaws,
    /// Whether every entry was skipped.
    is_junk: bool,
}

impl Findings {
    /// Returns the findings after a report whose nodes had these flaws. A list replaces those of its part, and a change
    /// to a node replaces those of that node.
    ///
    /// A list of which nothing is left becomes partial, since it's no sign that the nodes are gone.
    #[must_use]
    pub fn after(&self, report: &mut Report, flaws: Flaws) -> Self {
        let mut parts = self.0.clone();
        match report {
            Report::Reset(view) => {
                let is_junk = flaws.has_skipped() && view.nodes.is_empty();
                if is_junk {
                    view.completeness = Completeness::Partial;
                }
                let conflicts = view.nodes.conflicts().clone();
                parts.insert(view.part.clone(), PartFindings { conflicts, flaws, is_junk });
            }
            Report::Apply(changes) => {
                for (part, found) in &mut parts {
                    if changes.part.is_none() || *part == changes.part {
                        let changed = changes.upserts.iter().chain(changes.removals.iter());
                        for name in changed.filter_map(|record| record.to_name().ok()) {
                            found.conflicts.remove(&name);
                            found.flaws.forget(&name);
                        }
                        found.is_junk &= changes.upserts.is_empty();
                    }
                }
                parts.entry(changes.part.clone()).or_default().flaws.extend(flaws);
            }
        }
        parts.retain(|_, found| *found != PartFindings::default());
        if parts.len() > PARTS_MAX { self.clone() } else { Self(parts) }
    }

    /// Adds the findings to the status that the strategy reported. Flaws are only a note, as long as they cost no
    /// valid node or address.
    #[must_use]
    pub fn add_to(&self, mut status: InstanceStatus) -> InstanceStatus {
        if self.0.is_empty() {
            return status;
        }

        let counts: BTreeMap<_, _> = self.0.values().flat_map(|found| &found.conflicts).collect();
        let conflicts = counts.iter().take(SHOWN_MAX).map(|(name, count)| {
            Reason::new(format!("{count} nodes use the name {name}"))
                .with_help("give each node its own name, for example with its port or its ID")
        });
        let more = counts.len().saturating_sub(SHOWN_MAX);
        let more = (more > 0).then(|| format!("and {more} more").into());
        let flaws = self.0.values().filter_map(PartFindings::flaws).take(SHOWN_MAX);
        status.reason = Reason::join(status.reason.into_iter().chain(conflicts).chain(more).chain(flaws));

        if status.health != Health::Denied && self.0.values().any(PartFindings::is_problem) {
            status.health = Health::Degraded;
        }
        status
    }
}

impl PartFindings {
    fn flaws(&self) -> Option<Reason> {
        let reason = self.flaws.reason()?;
        Some(if self.is_junk { reason.context("no entry is valid") } else { reason })
    }

    fn is_problem(&self) -> bool {
        !self.conflicts.is_empty() || self.is_junk || self.flaws.has_lost_addresses()
    }
}
