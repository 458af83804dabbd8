//! Reports of the strategies. Each topology has the nodes that its source confirms, and those that the source
//! no longer confirms.
//!
//! | a known node … | becomes | and is removed |
//! |---|---|---|
//! | is reported | `Confirmed` | |
//! | is missing from a complete answer | `Missing` | when its connection is down, at the latest after `prune.after`; after `prune.hold` while all answers are empty |
//! | is not reported again within its time to live | `Silent` | after [`FORGET_AFTER`] without a connection |
//! | was known before the daemon restarted | `Restored` | never: the next answer decides |
//! | was reported by a source that was replaced | `Replaced` | never: the next answer decides |
//! | was leaving or not ready, and is missing from a complete answer | | immediately |
//! | was leaving, and is not reported again within its time to live | | immediately |

mod prune;
mod report;
mod reported_node;
mod topology;

pub use self::{
    prune::PrunePolicy,
    report::{PARTS_MAX, ReportRefused},
    reported_node::FORGET_AFTER,
    topology::TopologySpec,
};
pub(crate) use self::{
    report::Accepted,
    reported_node::{Absence, ReportedNode},
    topology::{NodeChange, Topology},
};
