//! Operations of test scripts.
//!
//! Nodes are written `NAME[/INCARNATION][:ADDRESS][~ZONE][!][?][#][$][%][^]`, where `!` means leaving, `?` not ready,
//! `#` a failing check, `$` left, `%` not serving, and `^` no Erlang connections. The local node is `me`.

use std::{fmt, time::Duration};

use cluster_types::{Changes, Completeness, Node, NodeList, NodeName, View};

use super::super::{ConnectorId, Outcome, PrunePolicy, TopologyMode};

/// Connector that starts two attempts at the same time. Its connections end with it, and a node with a new
/// address is connected again.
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
    /// Sets whether the nodes of a topology send heartbeats.
    Heartbeats(&'static str, bool),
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

pub(super) fn accept_all(connector: Option<ConnectorId>) -> Op {
    Op::AnswerAll(connector.unwrap(), Some(Ok(())))
}

pub(super) fn reject_all(connector: Option<ConnectorId>, reason: &'static str) -> Op {
    Op::AnswerAll(connector.unwrap(), Some(Err(reason)))
}

pub(super) fn wait(seconds: u64) -> Op {
    Op::Wait(Duration::from_secs(seconds))
}

impl Op {
    /// Parses a line of a script. `Display` prints the same syntax.
    pub(super) fn parse(line: &'static str) -> Self {
        let (text, reason) = line.split_once(": ").unwrap_or((line, ""));
        let (text, ttl) = split_number(text, " for ", " s");
        let (text, generation) = split_number(text, " (generation ", ")");
        let generation = generation.unwrap_or(1);
        let list = |index: usize| text.split(['[', ']']).nth(index * 2 + 1).unwrap().to_owned();
        let id = |name| [TCP, ERL].into_iter().flatten().find(|id| connector(*id) == name);
        let result = |word| match word {
            "ok" => Ok(()),
            RETAINED => Err(RETAINED),
            _ => Err(reason),
        };
        let words: Vec<_> = text.split(' ').collect();
        match (id(words[0]), words.as_slice()) {
            (Some(id), [_, "up", nodes @ ..]) => Self::Up(id, generation, nodes.join(" ")),
            (Some(id), [_, "down", nodes @ ..]) => Self::Down(id, generation, nodes.join(" ")),
            (Some(id), [_, "reports", ..]) => Self::Connections(id, generation, list(0)),
            (Some(id), [_, "lists", ..]) => Self::List(id, generation, list(0)),
            (Some(id), [_, "gives", "no", "list,", word]) => Self::NoList(id, result(word)),
            (Some(id), [_, "answers", node, word]) => Self::Answer(id, node, result(word)),
            (Some(id), [_, "will", "answer", word]) => Self::AnswerAll(id, Some(result(word))),
            (Some(id), [_, "will", "be", "silent"]) => Self::AnswerAll(id, None),
            (Some(id), [_, "starts"]) => Self::Started(id),
            (Some(id), [_, "stops"]) => Self::Stopped(id),
            (Some(id), [_, "available"]) => Self::Available(id),
            (Some(id), [_, "unavailable"]) => Self::Unavailable(id, reason),
            (Some(id), [_, "problem"]) => Self::Problem(id, Some(reason).filter(|reason| *reason != "none")),
            (_, ["topology", name, "by", connector]) => topology(name, id(connector)),
            (_, [name, "receives", "heartbeats"]) => Self::Heartbeats(name, true),
            (_, ["small", "topology", name]) => Self::Small(name),
            (_, ["remove", name]) => id(name).map_or(Self::Remove(name), Self::RemoveConnector),
            (_, [name, "is", ..]) => Self::Complete(name, list(0), ttl),
            (_, [name, "has", ..]) => Self::Partial(name, list(0), ttl),
            (_, [name, first, ..]) if first.starts_with('+') => Self::Apply(name, list(0), list(1), ttl),
            (_, [name, "degraded"]) => Self::Degraded(name, reason),
            (_, ["strategy", "of", name, "starts"]) => Self::Start(name),
            (_, ["strategy", "of", name, "stops"]) => Self::Stop(name),
            (_, ["forget", node]) => Self::Forget(node),
            (_, ["explain", node]) => Self::Explain(node),
            (_, ["unmanaged", "of", name]) => Self::Unmanaged(name),
            (_, ["local", node]) => Self::Local((*node).to_owned()),
            (_, ["present"]) => Self::Presence(Ok(())),
            (_, ["absent"]) => Self::Presence(Err(reason)),
            (_, ["wait", seconds, "s"]) => Self::Wait(Duration::from_secs_f64(seconds.parse().unwrap())),
            _ => panic!("{line:?} is not an operation; add it to Op::parse"),
        }
    }
}

/// Splits off a number at the end of a line, which stands between two texts.
fn split_number(line: &'static str, before: &str, after: &str) -> (&'static str, Option<u64>) {
    let parts = line.strip_suffix(after).and_then(|line| line.rsplit_once(before));
    parts.map_or((line, None), |(rest, number)| (rest, Some(number.parse().unwrap())))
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
    let end = text.find(['/', ':', '~', '!', '?', '#', '$', '%', '^']).unwrap_or(text.len());
    let (name_text, mut rest) = text.split_at(end);
    let mut node = Node::new(name(name_text));
    while let Some(sign) = rest.chars().next() {
        let value = rest.get(1..).unwrap();
        let end = value.find(['/', ':', '~', '!', '?', '#', '$', '%', '^']).unwrap_or(value.len());
        let (value, after) = value.split_at(end);
        node = match sign {
            '/' => node.with_incarnation(value.parse().unwrap()),
            ':' => node.address(value),
            '~' => node.attribute("zone", value),
            '?' => node.with_not_ready(),
            '#' => node.with_failure("its check fails"),
            '$' => node.with_left(),
            '%' => node.with_not_serving(),
            '^' => node.with_erlang(false),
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

/// Returns a list of these [`nodes`].
pub(super) fn view(completeness: Completeness, text: &str) -> View {
    let mut view = View::complete([]);
    (view.completeness, view.nodes) = (completeness, nodes(text));
    view
}

/// Returns the changes that add and remove these nodes.
pub(super) fn changes(upserts: NodeList, removals: NodeList) -> Changes {
    let mut changes = Changes::default();
    (changes.upserts, changes.removals) = (upserts, removals);
    changes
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

fn shown(outcome: Result<(), &'static str>) -> String {
    match outcome {
        Ok(()) => "ok".to_owned(),
        Err(RETAINED) => RETAINED.to_owned(),
        Err(reason) => format!("failed: {reason}"),
    }
}

impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ttl = |ttl: &Option<u64>| ttl.map_or_else(String::new, |ttl| format!(" for {ttl} s"));
        let generation = |generation: &u64| match generation {
            1 => String::new(),
            other => format!(" (generation {other})"),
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
            Self::Heartbeats(name, true) => write!(f, "{name} receives heartbeats"),
            Self::Heartbeats(name, false) => write!(f, "{name} receives no heartbeats"),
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
            Self::List(id, number, nodes) | Self::Connections(id, number, nodes) => {
                let verb = if matches!(self, Self::List(..)) { "lists" } else { "reports" };
                write!(f, "{} {verb} [{nodes}]{}", connector(*id), generation(number))
            }
            Self::NoList(id, result) => write!(f, "{} gives no list, {}", connector(*id), shown(*result)),
            Self::Answer(id, node, result) => {
                write!(f, "{} answers {node} {}", connector(*id), shown(*result))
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
                write!(f, "{} will answer {}", connector(*id), shown(*result))
            }
            Self::Local(node) => write!(f, "local {node}"),
            Self::Presence(Ok(())) => f.write_str("present"),
            Self::Presence(Err(reason)) => write!(f, "absent: {reason}"),
            Self::Wait(time) => write!(f, "wait {} s", time.as_secs_f64()),
        }
    }
}

pub(super) fn mode(has_heartbeats: bool) -> TopologyMode {
    if has_heartbeats { TopologyMode::Heartbeats } else { TopologyMode::Lists }
}
