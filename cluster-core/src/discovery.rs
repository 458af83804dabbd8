//! Tracks what the strategies report.
//!
//! Sources lag, fail and lose heartbeats, so a node that drops out of the reports isn't necessarily gone. Each topology
//! therefore keeps the nodes that its source currently reports, which are *confirmed*, along with those that it has
//! stopped reporting and why. The [crate documentation](crate#terms) defines sources, parts and heartbeats.
//!
//! | a known node … | becomes |
//! |---|---|
//! | is reported | `Confirmed` |
//! | answers the failure detector, after it was learned from a seed | `Confirmed`, until it stops answering |
//! | is a [service](services) whose daemon answers | `Confirmed`, whatever the lists say |
//! | is missing from a complete answer | `Missing`; if it was leaving or not ready, it has left |
//! | is lacking from any list, complete or not | *unlisted* too, which lets a goodbye, an operator or an hour down remove it |
//! | is not reported again within its time to live | `Silent` |
//! | was known before the daemon restarted | `Restored` |
//! | was reported by a source that was replaced | `Replaced` |
//!
//! The membership decides what that means for the member, and when the topology removes it. A missing node's time only
//! runs while its part keeps answering in full.
//!
//! The local node goes through the same states, so that its daemon sees what the others see. But it doesn't count toward
//! `members_max`, and is never shown as missing.

mod answers;
mod first_probes;
mod learning;
mod node_table;
mod parts;
mod prune;
mod report;
mod reported_node;
mod services;
mod topology;

pub use self::{
    first_probes::SERVICES_WAIT_MAX,
    learning::SeedEvent,
    prune::PrunePolicy,
    report::ReportRefused,
    reported_node::FORGET_AFTER,
    topology::{SeedStatus, TopologyMode, TopologySpec},
};
pub(crate) use self::{
    report::LiveIncarnation,
    reported_node::{Absence, ReportedNode, Status},
    topology::{NodeChange, Topology},
};
