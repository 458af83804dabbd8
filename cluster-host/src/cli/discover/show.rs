//! Prints the result of `cluster-host discover`, as text or as JSON.

use std::io::{self, Write};

use cluster_core::{Completeness, Reason};
use cluster_loader::{Discovered, DryRunResult};
use cluster_sdk::ConfigDuration;
use serde_json::json;

use crate::{
    cli::output::{Colour, Table, count, pairs, plain, plain_lines, print_json},
    text::{joined, prefixed},
};

pub(super) fn json(
    strategy: &str,
    view: &Discovered,
    result: &DryRunResult,
    out: &mut dyn Write,
) -> anyhow::Result<()> {
    let status = result.status.as_ref();
    let reason = status.and_then(|status| status.reason.as_ref());
    let nodes = view.nodes.values().map(|node| {
        json!({
            "name": node.name(),
            "addresses": Vec::from_iter(node.addresses()),
            "attributes": node.attribute_map(),
            "incarnation": node.incarnation(),
            "leaving": node.is_leaving(),
            "ready": node.is_ready(),
        })
    });
    let mut json = json!({
        "strategy": strategy,
        "completeness": completeness(view),
        "ttl_ms": view.ttl.map(|ttl| ttl.as_millis()),
        "health": status.map(|status| status.health.as_str()),
        "reason": reason.map(Reason::message),
        "nodes": Vec::from_iter(nodes),
    });
    if let Some(help) = reason.and_then(Reason::help)
        && let Some(fields) = json.as_object_mut()
    {
        fields.insert("help".to_owned(), help.into());
    }
    print_json(out, &json)
}

pub(super) fn text(
    view: &Discovered,
    result: &DryRunResult,
    out: &mut dyn Write,
    colour: Colour,
) -> io::Result<()> {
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
    let mut table = Table::new(&["NAME", "ADDRESSES", "INCARNATION", "ATTRIBUTES"], colour);
    for node in view.nodes.values() {
        let leaving = if node.is_leaving() { " (leaving)" } else { "" };
        let not_ready = if node.is_ready() { "" } else { " (not ready)" };
        let incarnation = node.incarnation().map(|incarnation| incarnation.to_string()).unwrap_or_default();
        table.row(&[
            &format!("{}{leaving}{not_ready}", node.name()),
            &joined(node.addresses(), " "),
            &incarnation,
            &pairs(node.attribute_map()),
        ]);
    }
    table.print(out)
}

/// Returns a reason, with its suggested fix on the following lines.
pub(super) fn reason(reason: &Reason) -> String {
    plain(reason.message()) + &prefixed("\n", reason.help().map(plain_lines))
}

fn completeness(view: &Discovered) -> &'static str {
    match view.completeness {
        Completeness::Complete => "complete",
        Completeness::Partial => "partial",
    }
}
