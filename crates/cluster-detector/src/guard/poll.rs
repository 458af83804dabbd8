//! Poll of one daemon: the test of its own node, and the answers of other daemons.

use std::{collections::BTreeMap, time::Instant};

use cluster_core::NodeName;

use crate::message::{Group, NodeId, Summary};

/// Result of a ping on each visible connection of a node.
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
    /// Daemons that were sent the request.
    answers: BTreeMap<NodeId, Option<Summary>>,
}

impl Poll {
    pub(super) fn new(number: u32, is_vote: bool, deadline: Instant) -> Self {
        Self { number, is_vote, deadline, local: None, answers: BTreeMap::new() }
    }

    /// Adds daemons to the poll. Returns those that need the request.
    pub(super) fn add(&mut self, mut ids: Vec<NodeId>) -> Vec<NodeId> {
        ids.retain(|id| !self.answers.contains_key(id) && self.answers.insert(*id, None).is_none());
        ids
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
