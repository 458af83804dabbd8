//! How much a host accepts from one instance.

use crate::LIST_BYTES_MAX;

/// The least that a list may have. Even a small topology can have a long list, which `allow` then shortens.
const LIST_BYTES_MIN: usize = 32 << 20;
/// The room for each member. Few nodes have that many attributes.
const BYTES_PER_MEMBER: usize = 1024;
/// The least that an entry counts for, since a decoded node takes about this much however short its record is.
const BYTES_PER_ENTRY: usize = 128;
/// How many calls a second any instance may make. A busy loop makes tens of times as many.
const CALLS_PER_SECOND_MIN: usize = 10_000;

/// The limits on an instance's calls, which grow with the number of nodes that it may have.
///
/// ```
/// use cluster_types::plugin::CallLimits;
///
/// assert_eq!(CallLimits::for_members(1_000).list_bytes_max, 32 << 20);
/// assert_eq!(CallLimits::for_members(102_400).list_bytes_max, 100 << 20);
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct CallLimits {
    /// The size of one report, or of one list of connections.
    pub list_bytes_max: usize,
    /// The number of entries in it.
    pub list_entries_max: usize,
    /// The rate beyond which the instance is slowed down.
    pub calls_per_second_max: usize,
}

impl CallLimits {
    /// Returns the limits for a strategy whose topology has this `members_max`, or a connector whose topologies do.
    #[must_use]
    pub fn for_members(members_max: usize) -> Self {
        let list_bytes_max =
            members_max.saturating_mul(BYTES_PER_MEMBER).clamp(LIST_BYTES_MIN, LIST_BYTES_MAX);
        Self {
            list_bytes_max,
            list_entries_max: list_bytes_max / BYTES_PER_ENTRY,
            calls_per_second_max: members_max.saturating_add(CALLS_PER_SECOND_MIN),
        }
    }
}
