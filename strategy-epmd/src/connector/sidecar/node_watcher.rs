//! A process on the local BEAM node that reports its connections as they come and go.
//!
//! The process runs in `erl_eval`, so we load no code on the node. It exits when our connection ends, and
//! never opens a new one.

use std::time::Duration;

use crate::dist::{
    rpc::{Rpc, RpcError},
    term::{Pid, Term},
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
    /// List of all connected nodes.
    Nodes {
        watcher: Pid,
        visible: Vec<String>,
        hidden: Vec<String>,
    },
    Up {
        node: String,
        is_hidden: bool,
    },
    Down {
        node: String,
        reason: String,
    },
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
pub(super) fn request_list(rpc: &Rpc, watcher: &Pid) -> Result<(), RpcError> {
    rpc.send(watcher, &Term::atom("tell")).map_err(RpcError::from)
}

impl NodeEvent {
    /// Parses a message. Returns `None` if the process did not send it.
    pub(super) fn from_term(term: &Term) -> Option<Self> {
        let elements = term.as_tuple()?;
        let (word, rest) = elements.split_first()?;
        match (word.as_atom()?, rest) {
            ("nodes", [Term::Pid(watcher), visible, hidden]) => {
                let visible = names(visible)?;
                let hidden = names(hidden)?;
                Some(Self::Nodes { watcher: watcher.clone(), visible, hidden })
            }
            ("nodeup", [node, kind]) => {
                Some(Self::Up { node: node.as_atom()?.to_owned(), is_hidden: kind.is_atom("hidden") })
            }
            ("nodedown", [node, reason]) => {
                Some(Self::Down { node: node.as_atom()?.to_owned(), reason: reason.summary() })
            }
            _ => None,
        }
    }
}

fn names(list: &Term) -> Option<Vec<String>> {
    list.as_list()?.iter().map(|name| name.as_atom().map(str::to_owned)).collect()
}
