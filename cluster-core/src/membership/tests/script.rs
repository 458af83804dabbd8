//! Operations of test scripts.
//!
//! Nodes are written `NAME[/INCARNATION][:ADDRESS][~ZONE][!][?]`, where `!` means leaving and `?` means not ready. The
//! local node is `me`.

use std::{fmt, time::Duration};

use super::super::{ConnectorId, Outcome, PrunePolicy};
use crate::{name::NodeName, node::Node, view::NodeList};

/// Connector that starts two attempts at the same time. Its connections end with it, and a node with a new address is
/// connected again.
pub(super) const TCP: Option<ConnectorId> = Some(ConnectorId(1));
/// Connector whose connections outlive it. Its list is requested every 30 s.
pub(super) const ERL: Option<ConnectorId> = Some(ConnectorId(2));

/// Result that stands for [`Outcome::Retained`].
pub(super) const RETAINED: &str = "kept";

/// Operation of a script.
#[derive(Debug, Clone)]
pub(super) enum Op {
    /// Adds a topology.
    Topology(&'static str, Option<ConnectorId>, PrunePolicy),
    /// Adds a topology without a connector and with at most three members.
    Small(&'static str),
    /// Changes the connector or the prune policy of a topology.
    Change(&'static str, Option<ConnectorId>, PrunePolicy),
    /// Replaces the source of a topology.
    ReplaceSource(&'static str),
    /// Restarts the daemon with its saved members, without these topologies.
    Restart(&'static [&'static str]),
    /// Removes a topology.
    Remove(&'static str),
    /// Reports a complete list.
    Complete(&'static str, String, Option<u64>),
    /// Reports a partial list.
    Partial(&'static str, String, Option<u64>),
    /// Reports a complete list of a part of the source.
    Part(&'static str, &'static str, String),
    /// Reports changes: upserts and removals.
    Apply(&'static str, String, String, Option<u64>),
    /// Stops or starts the strategy of a topology.
    Stop(&'static str),
    Start(&'static str),
    Forget(&'static str),
    /// Sets the health of a topology.
    Degraded(&'static str, &'static str),
    /// Writes the explanation of a node, or the unmanaged connections of a topology.
    Explain(&'static str),
    Unmanaged(&'static str),
    RemoveConnector(ConnectorId),
    /// Reports of a connector without a request, with their generation.
    Up(ConnectorId, u64, String),
    Down(ConnectorId, u64, String),
    Connections(ConnectorId, u64, String),
    /// Answers the current request for the list of connections.
    List(ConnectorId, u64, String),
    /// Ends the request for the list without a list.
    NoList(ConnectorId, Result<(), &'static str>),
    /// Ends the last operation for a node, even if it has already ended.
    Answer(ConnectorId, &'static str, Result<(), &'static str>),
    /// Changes the state of a connector.
    Started(ConnectorId),
    Stopped(ConnectorId),
    Unavailable(ConnectorId, &'static str),
    Available(ConnectorId),
    /// Sets or clears a problem of a connector.
    Problem(ConnectorId, Option<&'static str>),
    /// Sets how a connector answers all operations from now on, if at all.
    AnswerAll(ConnectorId, Option<Result<(), &'static str>>),
    /// Changes the local node.
    Local(String),
    /// Sets whether the local node is up, or why not.
    Presence(Result<(), &'static str>),
    /// Advances the time.
    Wait(Duration),
}

pub(super) fn topology(name: &'static str, connector: Option<ConnectorId>) -> Op {
    Op::Topology(name, connector, PrunePolicy::default())
}

pub(super) fn complete(topology: &'static str, nodes: &str) -> Op {
    Op::Complete(topology, nodes.to_owned(), None)
}

pub(super) fn partial(topology: &'static str, nodes: &str) -> Op {
    Op::Partial(topology, nodes.to_owned(), None)
}

/// Reports changes. Each node starts with `+` or `-`.
pub(super) fn apply(topology: &'static str, changes: &str) -> Op {
    let pick = |sign: char| {
        let nodes: Vec<_> = changes.split_whitespace().filter_map(|node| node.strip_prefix(sign)).collect();
        nodes.join(" ")
    };
    Op::Apply(topology, pick('+'), pick('-'), None)
}

pub(super) fn up(connector: Option<ConnectorId>, nodes: &str) -> Op {
    Op::Up(connector.unwrap(), 1, nodes.to_owned())
}

pub(super) fn down(connector: Option<ConnectorId>, nodes: &str) -> Op {
    Op::Down(connector.unwrap(), 1, nodes.to_owned())
}

pub(super) fn connections(connector: Option<ConnectorId>, nodes: &str) -> Op {
    Op::Connections(connector.unwrap(), 1, nodes.to_owned())
}

pub(super) fn list(connector: Option<ConnectorId>, nodes: &str) -> Op {
    Op::List(connector.unwrap(), 1, nodes.to_owned())
}

pub(super) fn ok(connector: Option<ConnectorId>, node: &'static str) -> Op {
    Op::Answer(connector.unwrap(), node, Ok(()))
}

pub(super) fn fail(connector: Option<ConnectorId>, node: &'static str, reason: &'static str) -> Op {
    Op::Answer(connector.unwrap(), node, Err(reason))
}

/// Ends the last operation of a node: the connector refuses to disconnect it.
pub(super) fn retains(connector: Option<ConnectorId>, node: &'static str) -> Op {
    Op::Answer(connector.unwrap(), node, Err(RETAINED))
}

pub(super) fn accept_all(connector: Option<ConnectorId>) -> Op {
    Op::AnswerAll(connector.unwrap(), Some(Ok(())))
}

pub(super) fn reject_all(connector: Option<ConnectorId>, reason: &'static str) -> Op {
    Op::AnswerAll(connector.unwrap(), Some(Err(reason)))
}

pub(super) fn answer_none(connector: Option<ConnectorId>) -> Op {
    Op::AnswerAll(connector.unwrap(), None)
}

pub(super) fn started(connector: Option<ConnectorId>) -> Op {
    Op::Started(connector.unwrap())
}

pub(super) fn stopped(connector: Option<ConnectorId>) -> Op {
    Op::Stopped(connector.unwrap())
}

pub(super) fn wait(seconds: u64) -> Op {
    Op::Wait(Duration::from_secs(seconds))
}

impl Op {
    /// Returns the same operation with a time to live in seconds, or with another generation of connections.
    pub(super) fn with(mut self, number: u64) -> Self {
        match &mut self {
            Self::Complete(_, _, ttl) | Self::Partial(_, _, ttl) | Self::Apply(_, _, _, ttl) => {
                *ttl = Some(number);
            }
            Self::Up(_, generation, _)
            | Self::Down(_, generation, _)
            | Self::Connections(_, generation, _)
            | Self::List(_, generation, _) => *generation = number,
            other => panic!("{other} has no number"),
        }
        self
    }
}

/// Returns the name of a node in a script.
pub(super) fn name(text: &str) -> NodeName {
    NodeName::try_new(&format!("{text}@h")).unwrap()
}

/// Returns the short name of a node, as in scripts.
pub(super) fn short(name: &NodeName) -> &str {
    name.as_str().trim_end_matches("@h")
}

/// Parses a node of a script.
pub(super) fn node(text: &str) -> Node {
    let end = text.find(['/', ':', '~', '!', '?']).unwrap_or(text.len());
    let (name_text, mut rest) = text.split_at(end);
    let mut node = Node::new(name(name_text));
    while let Some(sign) = rest.chars().next() {
        let value = rest.get(1..).unwrap();
        let end = value.find(['/', ':', '~', '!', '?']).unwrap_or(value.len());
        let (value, after) = value.split_at(end);
        node = match sign {
            '/' => node.with_incarnation(value.parse().unwrap()),
            ':' => node.address(value),
            '~' => node.attribute("zone", value),
            '?' => node.with_not_ready(),
            _ => node.with_leaving(),
        };
        rest = after;
    }
    node
}

/// Parses the nodes of a script. `?` alone is a record with an invalid name.
pub(super) fn nodes(text: &str) -> NodeList {
    let mut bytes = Vec::new();
    for text in text.split_whitespace() {
        if text == "?" {
            bytes.extend_from_slice(&[4, 0, 0, 0, 2, 0, b'n', b'o']);
        } else {
            node(text).encode(&mut bytes);
        }
    }
    NodeList::parse(bytes).unwrap()
}

/// Returns the outcome of an operation.
pub(super) fn outcome(result: Result<(), &'static str>) -> Outcome {
    match result {
        Ok(()) => Outcome::Done,
        Err(RETAINED) => Outcome::Retained("it would cost others".into()),
        Err(reason) => Outcome::Failed(reason.into()),
    }
}

/// Returns the name of a connector.
pub(super) fn connector(id: ConnectorId) -> &'static str {
    if Some(id) == TCP { "tcp" } else { "erl" }
}

impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ttl = |ttl: &Option<u64>| ttl.map_or_else(String::new, |ttl| format!(" for {ttl} s"));
        let generation = |generation: &u64| match generation {
            1 => String::new(),
            other => format!(" (generation {other})"),
        };
        let outcome = |outcome: &Result<(), &'static str>| match outcome {
            Ok(()) => "ok".to_owned(),
            Err(RETAINED) => RETAINED.to_owned(),
            Err(reason) => format!("failed: {reason}"),
        };
        match self {
            Self::Topology(name, id, policy) | Self::Change(name, id, policy) => {
                let verb = if matches!(self, Self::Change(..)) { "changed " } else { "" };
                write!(f, "{verb}topology {name} by {}", id.map_or("none", connector))?;
                let default = PrunePolicy::default();
                if policy.never {
                    f.write_str(", prune never")
                } else if *policy == default {
                    Ok(())
                } else {
                    write!(f, ", {policy:?}")
                }
            }
            Self::Small(name) => write!(f, "small topology {name}"),
            Self::ReplaceSource(name) => write!(f, "{name} has another source"),
            Self::Restart([]) => write!(f, "the host is restarted"),
            Self::Restart(without) => write!(f, "the host is restarted without {}", without.join(" ")),
            Self::Remove(name) => write!(f, "remove {name}"),
            Self::Complete(name, nodes, time) => write!(f, "{name} is [{nodes}]{}", ttl(time)),
            Self::Partial(name, nodes, time) => write!(f, "{name} has [{nodes}]{}", ttl(time)),
            Self::Part(name, part, nodes) => write!(f, "{name} is [{nodes}] in {part}"),
            Self::Apply(name, upserts, removals, time) => {
                write!(f, "{name} +[{upserts}] -[{removals}]{}", ttl(time))
            }
            Self::Stop(name) => write!(f, "strategy of {name} stops"),
            Self::Start(name) => write!(f, "strategy of {name} starts"),
            Self::Forget(name) => write!(f, "forget {name}"),
            Self::Degraded(name, reason) => write!(f, "{name} degraded: {reason}"),
            Self::Explain(name) => write!(f, "explain {name}"),
            Self::Unmanaged(name) => write!(f, "unmanaged of {name}"),
            Self::RemoveConnector(id) => write!(f, "remove {}", connector(*id)),
            Self::Up(id, number, nodes) => write!(f, "{} up {nodes}{}", connector(*id), generation(number)),
            Self::Down(id, number, nodes) => {
                write!(f, "{} down {nodes}{}", connector(*id), generation(number))
            }
            Self::List(id, number, nodes) => {
                write!(f, "{} lists [{nodes}]{}", connector(*id), generation(number))
            }
            Self::Connections(id, number, nodes) => {
                write!(f, "{} reports [{nodes}]{}", connector(*id), generation(number))
            }
            Self::NoList(id, result) => write!(f, "{} gives no list, {}", connector(*id), outcome(result)),
            Self::Answer(id, node, result) => {
                write!(f, "{} answers {node} {}", connector(*id), outcome(result))
            }
            Self::Started(id) => write!(f, "{} starts", connector(*id)),
            Self::Stopped(id) => write!(f, "{} stops", connector(*id)),
            Self::Unavailable(id, reason) => write!(f, "{} unavailable: {reason}", connector(*id)),
            Self::Available(id) => write!(f, "{} available", connector(*id)),
            Self::Problem(id, problem) => {
                write!(f, "{} problem: {}", connector(*id), problem.unwrap_or("none"))
            }
            Self::AnswerAll(id, None) => write!(f, "{} will be silent", connector(*id)),
            Self::AnswerAll(id, Some(result)) => {
                write!(f, "{} will answer {}", connector(*id), outcome(result))
            }
            Self::Local(node) => write!(f, "local {node}"),
            Self::Presence(Ok(())) => f.write_str("present"),
            Self::Presence(Err(reason)) => write!(f, "absent: {reason}"),
            Self::Wait(time) => write!(f, "wait {} s", time.as_secs_f64()),
        }
    }
}
