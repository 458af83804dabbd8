//! Lists the visible nodes that are registered at an epmd.

use std::{collections::BTreeSet, net::SocketAddr, panic::resume_unwind, time::Duration};

use cluster_sdk::Node;
use tokio::{task::JoinSet, time::Instant};

use super::{
    hidden_nodes::{HiddenNodes, default_query_name},
    shell_names::is_shell,
};
use crate::epmd::{EpmdClient, EpmdError, NodeKind};

/// Maximum number of concurrent queries to one epmd.
const LOOKUPS_MAX: usize = 8;

/// Lister of visible nodes. It stores which nodes are hidden.
#[derive(Debug, Clone, Default)]
pub(super) struct NodeLister {
    /// Name of this node for queries to other nodes.
    pub(super) query_name: String,
    pub(super) hidden_nodes: HiddenNodes,
}

impl NodeLister {
    /// Returns the nodes at an epmd without hidden nodes and shells. `host` is the host part of their names.
    ///
    /// A node that ends during the queries is left out. Any other error makes the complete result an error,
    /// because an incomplete list would remove nodes.
    pub(super) async fn members(
        &self,
        epmd: &EpmdClient,
        host: &str,
        within: Duration,
    ) -> Result<Vec<Node>, EpmdError> {
        let deadline = Instant::now() + within;
        let (names, address) = epmd.names_and_address(within).await?;
        let names_and_ports: BTreeSet<_> = names.iter().map(|name| (name.port, name.alive.clone())).collect();
        self.hidden_nodes.retain(|at, alive| {
            at.ip() != address || names_and_ports.contains(&(at.port(), alive.to_owned()))
        });
        let epmd = EpmdClient { host: address.to_string(), port: epmd.port };
        let queries = names.into_iter().filter(|name| !is_shell(&name.alive)).filter_map(|name| {
            // epmd registers names that no node can have, for example with a space. They are ignored.
            let node = Node::try_new(&format!("{}@{host}", name.alive)).ok()?;
            let (lister, epmd) = (self.clone(), epmd.clone());
            Some(async move {
                let left = deadline.saturating_duration_since(Instant::now());
                let found = epmd.lookup(&name.alive, left).await?;
                // Only programs other than BEAM register as hidden.
                let is_hidden = found.kind == NodeKind::Hidden || {
                    let at = SocketAddr::new(found.address, found.port);
                    lister.hidden_nodes.is_hidden(at, &name.alive, &lister.query_name).await
                };
                Ok((!is_hidden).then_some(node))
            })
        });
        let mut members = Vec::new();
        for answer in run_concurrently(LOOKUPS_MAX, queries).await {
            match answer {
                Ok(member) => members.extend(member),
                Err(EpmdError::NotRegistered { .. }) => {}
                Err(err) => return Err(err),
            }
        }
        Ok(members)
    }
}

/// Lists the nodes once, without storing which ones are hidden.
pub(crate) async fn members(epmd: &EpmdClient, host: &str, within: Duration) -> Result<Vec<Node>, EpmdError> {
    let lister =
        NodeLister { query_name: default_query_name("connector"), hidden_nodes: HiddenNodes::default() };
    lister.members(epmd, host, within).await
}

/// Runs all futures, with a maximum number at the same time. The results have no order.
pub(super) async fn run_concurrently<F>(
    count_max: usize,
    futures: impl IntoIterator<Item = F>,
) -> Vec<F::Output>
where
    F: Future<Output: Send> + Send + 'static,
{
    let mut running = JoinSet::new();
    let mut done = Vec::new();
    let mut futures = futures.into_iter();
    loop {
        while running.len() < count_max
            && let Some(future) = futures.next()
        {
            running.spawn(future);
        }
        match running.join_next().await {
            None => return done,
            Some(Ok(output)) => done.push(output),
            // No task is cancelled, so the error is a panic. It must end the strategy.
            Some(Err(err)) => {
                if let Ok(panic) = err.try_into_panic() {
                    resume_unwind(panic);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
