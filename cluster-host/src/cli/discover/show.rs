//! Prints the result of `cluster-host discover`, as text or as JSON.

use std::{
    collections::BTreeMap,
    io::{self, Write},
};

use cluster_core::{Completeness, Node, Reason};
use cluster_plugin::{Discovered, DryRunResult};
use cluster_sdk::ConfigDuration;
use serde::Serialize;

use crate::{
    cli::output::{Cell, Colour, Table, count, pairs, plain, print_json},
    text::{joined, prefixed},
};

#[derive(Serialize)]
struct ViewJson<'a> {
    strategy: &'a str,
    completeness: &'static str,
    /// How long the result stays valid, or `null` if it never expires.
    ttl_ms: Option<u128>,
    health: Option<&'static str>,
    reason: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    help: Option<&'a str>,
    nodes: Vec<NodeJson<'a>>,
}

#[derive(Serialize)]
struct NodeJson<'a> {
    name: &'a str,
    addresses: Vec<&'a str>,
    attributes: BTreeMap<String, String>,
    incarnation: Option<u64>,
    leaving: bool,
    ready: bool,
}

pub(super) fn json(
    strategy: &str,
    view: &Discovered,
    result: &DryRunResult,
    out: &mut dyn Write,
) -> anyhow::Result<()> {
    let status = result.status.as_ref();
    let reason = status.and_then(|status| status.reason.as_ref());
    let view = ViewJson {
        strategy,
        completeness: completeness(view),
        ttl_ms: view.ttl.map(|ttl| ttl.as_millis()),
        health: status.map(|status| status.health.as_str()),
        reason: reason.map(Reason::message),
        help: reason.and_then(Reason::help),
        nodes: view.nodes.values().map(NodeJson::of).collect(),
    };
    print_json(out, &view)
}

pub(super) fn text(view: &Discovered, result: &DryRunResult, out: &mut dyn Write) -> io::Result<()> {
    let colour = Colour::of_stdout();
    let ttl = prefixed(", for ", view.ttl.map(ConfigDuration::from));
    writeln!(out, "{} view: {}{ttl}", completeness(view), count(view.nodes.len(), "node"))?;
    if let Some(status) = &result.status
        && let Some(reason) = &status.reason
    {
        writeln!(out, "{}: {}", colour.word(status.health.as_str()), self::reason(reason))?;
    }
    if view.nodes.is_empty() {
        return Ok(());
    }
    let mut table = Table::new(["NAME", "ADDRESSES", "INCARNATION", "ATTRIBUTES"]);
    for node in view.nodes.values() {
        let leaving = if node.is_leaving() { " (leaving)" } else { "" };
        let not_ready = if node.is_ready() { "" } else { " (not ready)" };
        let incarnation = node.incarnation().map(|incarnation| incarnation.to_string()).unwrap_or_default();
        table.row([
            Cell::from(format!("{}{leaving}{not_ready}", node.name())),
            plain(&joined(node.addresses(), " ")).into(),
            incarnation.into(),
            plain(&pairs(node.attribute_map())).into(),
        ]);
    }
    table.print(out, colour)
}

/// Returns a reason and its suggested fix. The fix is not indented, because it may be a file to copy.
pub(super) fn reason(reason: &Reason) -> String {
    let help = reason.help().into_iter().flat_map(|help| help.trim_end().lines());
    joined(std::iter::once(reason.message()).chain(help).map(plain), "\n")
}

fn completeness(view: &Discovered) -> &'static str {
    match view.completeness {
        Completeness::Complete => "complete",
        Completeness::Partial => "partial",
    }
}

impl<'a> NodeJson<'a> {
    fn of(node: &'a Node) -> Self {
        Self {
            name: node.name().as_str(),
            addresses: node.addresses().collect(),
            attributes: node.attribute_map(),
            incarnation: node.incarnation(),
            leaving: node.is_leaving(),
            ready: node.is_ready(),
        }
    }
}
