//! A source that lists the running nodes, as DNS or the API of a cloud does.

use std::time::Duration;

use cluster_core::Node;

use crate::host::Host;

/// Time between an answer and the next request.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Behaviour of the source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// Answers list the running nodes.
    Correct,
    /// Answers list all machines, whether they run or not, and a node that never ran.
    Fixed,
    /// Answers take 20 s, so they are outdated.
    Slow,
    /// Requests fail.
    Failing,
    /// Answers are empty.
    Empty,
    /// Answers omit half of the nodes, and contain a node that does not exist.
    Wrong,
    /// Answers list the running nodes, except for `n1@h`.
    WithoutOne,
}

impl Source {
    /// Returns how long a request takes.
    pub(crate) fn delay(self) -> Duration {
        if self == Self::Slow { Duration::from_secs(20) } else { Duration::from_millis(10) }
    }

    /// Returns the answer to a request, or `None` if the request fails.
    pub(crate) fn answer(self, hosts: &[Host], random: &mut fastrand::Rng) -> Option<Vec<Node>> {
        let listed = hosts.iter().filter(|host| !host.is_replaced);
        let running = listed.clone().filter(|host| host.daemon().is_some()).map(Host::node);
        match self {
            Self::Fixed => Some(listed.map(Host::node).chain(Node::try_new("invented@h")).collect()),
            Self::Correct | Self::Slow => Some(running.collect()),
            Self::WithoutOne => Some(running.filter(|node| node.name().as_str() != "n1@h").collect()),
            Self::Failing => None,
            Self::Empty => Some(Vec::new()),
            Self::Wrong => {
                Some(running.filter(|_| random.bool()).chain(Node::try_new("invented@h")).collect())
            }
        }
    }
}
