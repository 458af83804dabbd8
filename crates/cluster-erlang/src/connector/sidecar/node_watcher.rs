//! A process on the local BEAM node that reports its connections as they come and go.
//!
//! The process runs in `erl_eval`, so we load no code on the node. It exits when our connection ends, and
//! never opens a new one.

use std::{collections::BTreeMap, time::Duration};

use cluster_sdk::NodeName;

use crate::distribution::{
    control,
    rpc::{Rpc, RpcError},
    term::Term,
};

/// The process's source code. `N` is our node and `P` our pid. A single process sends all messages, so they
/// arrive in order.
const SOURCE: &str = "
process_flag(trap_exit, true),
erlang:monitor_node(N, true),
net_kernel:monitor_nodes(true, [{node_type, all}, nodedown_reason]),
T = fun(M) -> erlang:send(P, M, [noconnect]) end,
F = fun(G, W) ->
  case W of tell -> T({nodes, self(), erlang:nodes(visible), erlang:nodes(hidden)}); quiet -> ok end,
  receive
    {nodedown, N} -> bye;
    {nodedown, N, _} -> bye;
    {nodeup, X, I} -> T({nodeup, X, proplists:get_value(node_type, I)}), G(G, quiet);
    {nodedown, X, I} -> T({nodedown, X, proplists:get_value(nodedown_reason, I)}), G(G, quiet);
    tell -> G(G, tell);
    _ -> G(G, quiet)
  end
end,
F(F, tell).
";

/// A message from the process.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum NodeEvent {
    /// All connected nodes, and whether they are hidden. `watcher` is the process's pid.
    Nodes { watcher: Term, connected: BTreeMap<NodeName, bool> },
    /// A connection has opened.
    Up { node: NodeName, is_hidden: bool },
    /// A connection has closed.
    Down { node: NodeName, reason: String },
}

/// Starts the process. A first [`NodeEvent::Nodes`] follows.
pub(super) async fn start(rpc: &Rpc, within: Duration) -> Result<(), RpcError> {
    let unexpected =
        |value: &Term| RpcError::Failed { function: "erl_eval".to_owned(), reason: value.summary() };
    // The node scans and parses the source itself, which saves us from building its syntax tree.
    let scanned = rpc.call("erl_scan", "string", vec![Term::text(SOURCE)], within).await?;
    let Some([_, tokens, _]) = scanned.as_tuple() else {
        return Err(unexpected(&scanned));
    };

    let parsed = rpc.call("erl_parse", "parse_exprs", vec![tokens.clone()], within).await?;
    let expressions = match parsed.as_tuple() {
        Some([status, expressions]) if status.is_atom("ok") => expressions,
        _ => return Err(unexpected(&parsed)),
    };

    let bindings = Term::List(vec![
        Term::Tuple(vec![Term::atom("N"), Term::atom(&rpc.pid().node)]),
        Term::Tuple(vec![Term::atom("P"), Term::Pid(rpc.pid().clone())]),
    ]);
    let arguments = Term::List(vec![expressions.clone(), bindings]);
    rpc.call("erlang", "spawn", vec![Term::atom("erl_eval"), Term::atom("exprs"), arguments], within).await?;
    Ok(())
}

/// Requests a list of all connected nodes.
pub(super) fn request_list(rpc: &Rpc, watcher: &Term) -> Result<(), RpcError> {
    rpc.send(&control::send(watcher), &Term::atom("tell"))
}

impl NodeEvent {
    /// Parses a message. Returns `None` if the process did not send it, or if it is about a node with an invalid name.
    pub(super) fn from_term(term: &Term) -> Option<Self> {
        let (word, rest) = term.as_tuple()?.split_first()?;
        match (word.as_atom()?, rest) {
            ("nodes", [watcher @ Term::Pid(_), visible, hidden]) => {
                let mut connected = BTreeMap::new();
                for (list, is_hidden) in [(visible, false), (hidden, true)] {
                    for node in list.as_list()?.iter().filter_map(node_name) {
                        connected.insert(node, is_hidden);
                    }
                }
                Some(Self::Nodes { watcher: watcher.clone(), connected })
            }
            ("nodeup", [node, kind]) => {
                Some(Self::Up { node: node_name(node)?, is_hidden: kind.is_atom("hidden") })
            }
            ("nodedown", [node, reason]) => {
                Some(Self::Down { node: node_name(node)?, reason: reason.summary() })
            }
            _ => None,
        }
    }
}

/// Returns `None` for an invalid name, since such a node can't be a member.
fn node_name(term: &Term) -> Option<NodeName> {
    NodeName::try_new(term.as_atom()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::distribution::term::Pid;

    #[test]
    fn leaves_out_nodes_with_invalid_names() {
        let watcher = Term::Pid(Pid { node: "n@h".to_owned(), id: 1, serial: 0, creation: 1 });
        let visible = Term::List(vec![Term::atom("a@h"), Term::atom("no name")]);
        let hidden = Term::List(vec![Term::atom("x@h")]);
        let message = Term::Tuple(vec![Term::atom("nodes"), watcher.clone(), visible, hidden]);

        let connected = BTreeMap::from([("a@h".parse().unwrap(), false), ("x@h".parse().unwrap(), true)]);
        assert_eq!(NodeEvent::from_term(&message), Some(NodeEvent::Nodes { watcher, connected }));
    }
}
