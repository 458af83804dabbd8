//! One daemon's poll: its own node's test, and the other daemons' answers.
//!
//! Before the [guard](super) closes or opens a connection, it has the nodes involved ping their connections, and
//! collects the results in a poll. A poll that decides on closing is a *vote*.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    time::Instant,
};

use cluster_core::NodeName;

use crate::message::{Group, NodeId, Summary};

/// The result of pinging each of a node's visible connections.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConnectionTest {
    /// Visible nodes that are connected.
    pub connected: Vec<NodeName>,
    /// Nodes that have not answered. The test includes nodes that only a peer is connected to, through that peer.
    pub silent: Vec<NodeName>,
}

/// The connections that one node would close, and those that it would keep.
#[derive(Debug, Clone)]
pub(super) struct Ballot {
    pub(super) closing: Vec<NodeName>,
    pub(super) voters: Vec<NodeName>,
    /// The voters and the node itself.
    pub(super) group: Group,
}

#[derive(Debug)]
pub(super) struct Poll {
    pub(super) number: u32,
    pub(super) is_vote: bool,
    pub(super) deadline: Instant,
    pub(super) local: Option<(ConnectionTest, Ballot)>,
    /// The daemons that we've asked, with their answers so far.
    answers: BTreeMap<NodeId, Option<Summary>>,
}

impl Poll {
    pub(super) fn new(number: u32, is_vote: bool, deadline: Instant) -> Self {
        Self { number, is_vote, deadline, local: None, answers: BTreeMap::new() }
    }

    /// Adds daemons to the poll. Returns those that need the request.
    pub(super) fn add(&mut self, ids: Vec<NodeId>) -> Vec<NodeId> {
        let mut new = Vec::new();
        for id in ids {
            if let Entry::Vacant(entry) = self.answers.entry(id) {
                entry.insert(None);
                new.push(id);
            }
        }
        new
    }

    pub(super) fn handle_answer(&mut self, sender: NodeId, summary: Summary) {
        if let Some(answer) = self.answers.get_mut(&sender) {
            *answer = Some(summary);
        }
    }

    pub(super) fn answer(&self, name: &NodeName) -> Option<Summary> {
        *self.answers.get(&NodeId::of(name))?
    }

    pub(super) fn is_complete(&self) -> bool {
        self.local.is_some() && self.answers.values().all(Option::is_some)
    }
}
