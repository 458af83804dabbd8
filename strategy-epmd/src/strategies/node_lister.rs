//! Lists the visible nodes that are registered at an epmd.

use std::{collections::BTreeSet, net::SocketAddr, time::Duration};

use cluster_erlang::{EpmdClient, EpmdError, NodeKind};
use cluster_sdk::Node;
use futures_util::{StreamExt as _, stream};
use tokio::time::Instant;

use super::{hidden_nodes::HiddenNodes, shell_names::is_shell};

/// Maximum number of concurrent queries to one epmd.
const LOOKUPS_MAX: usize = 8;

/// Lists visible nodes, and remembers between rounds which ones are hidden.
#[derive(Debug, Default)]
pub(super) struct NodeLister {
    /// Our name when we ask a node whether it is hidden.
    pub(super) query_name: String,
    pub(super) hidden_nodes: HiddenNodes,
}

impl NodeLister {
    /// Returns the nodes at an epmd without hidden nodes and shells. `host` is the host part of their names.
    ///
    /// A node that stops in the meantime is left out. Any other error fails the whole list, because an
    /// incomplete one would remove nodes.
    pub(super) async fn members(
        &self,
        epmd: &EpmdClient,
        host: &str,
        within: Duration,
    ) -> Result<Vec<Node>, EpmdError> {
        let deadline = Instant::now() + within;
        let (names, address) = epmd.names_and_address(within).await?;

        // Forget the nodes that are gone from this epmd, but not those of other hosts.
        let names_and_ports: BTreeSet<_> = names.iter().map(|name| (name.port, name.alive.clone())).collect();
        self.hidden_nodes.retain(|at, alive| {
            at.ip() != address || names_and_ports.contains(&(at.port(), alive.to_owned()))
        });

        // Use the address that has answered, so that the lookups don't resolve the host again.
        let epmd = EpmdClient { host: address.to_string(), port: epmd.port };
        let candidates = names.iter().filter(|name| !is_shell(&name.alive));
        let queries = candidates.map(|name| self.visible_node(&epmd, &name.alive, host, deadline));
        let answers: Vec<_> = stream::iter(queries).buffer_unordered(LOOKUPS_MAX).collect().await;

        let mut members = Vec::new();
        for answer in answers {
            match answer {
                Ok(member) => members.extend(member),
                // The node has stopped since epmd listed it.
                Err(EpmdError::NotRegistered { .. }) => {}
                Err(err) => return Err(err),
            }
        }
        Ok(members)
    }

    /// Returns the node that is registered as `alive`, unless it is hidden.
    async fn visible_node(
        &self,
        epmd: &EpmdClient,
        alive: &str,
        host: &str,
        deadline: Instant,
    ) -> Result<Option<Node>, EpmdError> {
        // epmd accepts names that no node can have, such as one with a space.
        let Ok(node) = Node::try_new(&format!("{alive}@{host}")) else { return Ok(None) };
        let found = epmd.lookup(alive, deadline.saturating_duration_since(Instant::now())).await?;

        // Only programs other than the BEAM register as hidden. A BEAM node has to be asked.
        let at = SocketAddr::new(found.address, found.port);
        let is_hidden =
            found.kind == NodeKind::Hidden || self.hidden_nodes.is_hidden(at, alive, &self.query_name).await;
        Ok((!is_hidden).then_some(node))
    }
}

#[cfg(test)]
mod tests;
