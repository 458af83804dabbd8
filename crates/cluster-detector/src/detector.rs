//! The failure detector's state machine, which is made of one part for each concern.
//!
//! | Part | What it does |
//! |---|---|
//! | [`observing`] | picks the peers that we ping in every interval, and the one that pings us |
//! | [`probing`] | finds out whether a peer answers |
//! | [`news`] | tells the daemons that list us |
//! | [`repair`] | finds news that got lost |
//! | [`search`] | pings silent peers, in case they have come back |
//! | [`machines`] | tests whether a dead peer's machine still runs |
//! | [`leaving`] | says goodbye, and remembers the goodbyes of others |
//! | [`namesakes`] | notices two daemons with one name |
//! | [`backlog`] | notices that the daemon has fallen behind |
//!
//! Each part owns its state, and they share only the [`Context`]: the local node, the peers and the outputs. What one
//! part wants from another, it returns, and [`Detector`] passes it on. It does that in [`requests`], [`messages`] and
//! [`timers`], by the kind of input, and in [`verdicts`].
//!
//! Only a fresh ack makes a peer alive, and only our own probe finds it dead. Any other sign of life or death is
//! verified with a ping first. The [crate] documentation explains the protocol and defines its terms.

use std::{collections::VecDeque, time::Instant};

use self::{
    backlog::DatagramBacklog, context::Context, leaving::Leaving, machines::Machines, namesakes::Namesakes,
    news::News, observing::Observing, probing::Probing, repair::Repair, search::Search,
};
pub use self::{backlog::QueuedDatagrams, namesakes::NameConflict};
use crate::{message::NodeId, output::PeerEvent};

mod backlog;
mod context;
mod goodbye;
mod leaving;
mod machines;
mod messages;
mod namesakes;
mod news;
mod observing;
mod probing;
mod queries;
mod repair;
mod requests;
mod search;
mod timers;
mod turn;
mod verdicts;

/// One daemon's failure detector. The [crate] documentation describes the protocol.
///
/// A [`Protocol`](crate::Protocol) drives it. Other crates can only look at it.
#[derive(Debug)]
pub struct Detector {
    context: Context,

    observing: Observing,
    probing: Probing,
    news: News,
    repair: Repair,
    search: Search,
    machines: Machines,
    leaving: Leaving,
    namesakes: Namesakes,
    /// Set while datagrams arrive faster than we read them.
    backlog: Option<DatagramBacklog>,

    interval: Interval,
    /// When the current round ends. Rounds only run while there are probes, or copies of news.
    round_ends_at: Option<Instant>,
    /// When we last heard from any member.
    received_at: Instant,
    events: VecDeque<(NodeId, PeerEvent)>,
}

/// The current probe interval.
#[derive(Debug)]
struct Interval {
    number: u64,
    ends_at: Instant,
    /// Number of peers whose first ack has arrived in it.
    newcomers: usize,
}

#[cfg(test)]
mod tests;
