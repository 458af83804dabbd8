//! What the host finds wrong with a strategy's lists: flawed entries, nodes that share a name, and lists that it
//! had to refuse.
//!
//! Looking for them in the host means that every command shows them, for strategies written in any language.

use std::{collections::BTreeMap, sync::Arc};

use super::InstanceStatus;
use crate::{Changes, Completeness, Flaws, Health, NodeName, PARTS_MAX, Reason, Report, View};

/// How many conflicts, or parts with flaws, a reason lists.
const SHOWN_MAX: usize = 3;
/// How many of a part's conflicts are remembered. A source that repeats its pages has one for every node.
const CONFLICTS_MAX: usize = 64;

/// What is wrong with one instance's lists.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Findings {
    /// By the part of the source. A sound part has no entry.
    parts: BTreeMap<Option<Arc<str>>, PartFindings>,
    /// Why the last list was refused, along with its part if it had named one by then.
    refusal: Option<(Option<Arc<str>>, Reason)>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct PartFindings {
    /// How many nodes use each name. Only one of them can be a member.
    conflicts: BTreeMap<NodeName, usize>,
    /// How many further names are in conflict.
    more_conflicts: usize,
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
        let (Report::Reset(View { part, .. }) | Report::Apply(Changes { part, .. })) = &*report;
        let refusal = self.refusal.clone().filter(|(refused, _)| refused.is_some() && refused != part);

        let mut parts = self.parts.clone();
        match report {
            Report::Reset(view) => {
                let is_junk = flaws.has_skipped() && view.nodes.is_empty();
                if is_junk {
                    view.completeness = Completeness::Partial;
                }
                let all = view.nodes.conflicts();
                let conflicts =
                    all.iter().take(CONFLICTS_MAX).map(|(name, count)| (name.clone(), *count)).collect();
                let more_conflicts = all.len().saturating_sub(CONFLICTS_MAX);
                parts.insert(view.part.clone(), PartFindings { conflicts, more_conflicts, flaws, is_junk });
            }
            Report::Apply(changes) => {
                for (part, found) in &mut parts {
                    if changes.part.is_none() || *part == changes.part {
                        let changed = changes.upserts.iter().chain(changes.removals.iter());
                        for name in changed.filter_map(|record| record.to_name().ok()) {
                            found.conflicts.remove(&name);
                            found.flaws.forget(&name);
                        }
                        if found.conflicts.is_empty() {
                            found.more_conflicts = 0;
                        }
                        found.is_junk &= changes.upserts.is_empty();
                    }
                }
                parts.entry(changes.part.clone()).or_default().flaws.extend(flaws);
            }
        }
        parts.retain(|_, found| *found != PartFindings::default());
        if parts.len() > PARTS_MAX {
            parts.clone_from(&self.parts);
        }
        Self { parts, refusal }
    }

    /// Returns the findings after a list was refused. That lasts until one is accepted for the same part.
    #[must_use]
    pub fn after_refusal(&self, part: Option<Arc<str>>, reason: Reason) -> Self {
        Self { parts: self.parts.clone(), refusal: Some((part, reason)) }
    }

    /// Adds the findings to the status that the strategy reported. Flaws are only a note, as long as they cost no
    /// valid node or address.
    #[must_use]
    pub fn add_to(&self, mut status: InstanceStatus) -> InstanceStatus {
        if self.parts.is_empty() && self.refusal.is_none() {
            return status;
        }

        let counts: BTreeMap<_, _> = self.parts.values().flat_map(|found| &found.conflicts).collect();
        let conflicts = counts.iter().take(SHOWN_MAX).map(|(name, count)| {
            Reason::new(format!("{count} nodes use the name {name}"))
                .with_help("give each node its own name, for example with its port or its ID")
        });
        let more = counts.len().saturating_sub(SHOWN_MAX)
            + self.parts.values().map(|found| found.more_conflicts).sum::<usize>();
        let more = (more > 0).then(|| format!("and {more} more").into());
        let flaws = self.parts.values().filter_map(PartFindings::flaws).take(SHOWN_MAX);
        let refusal = self.refusal.iter().map(|(_, reason)| reason.clone());
        status.reason = Reason::join(refusal.chain(status.reason).chain(conflicts).chain(more).chain(flaws));

        // Without its list, we don't know who is gone, just as if the source had failed.
        status.is_failing |= self.refusal.is_some();
        let has_problem = self.refusal.is_some() || self.parts.values().any(PartFindings::is_problem);
        if status.health != Health::Denied && has_problem {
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
