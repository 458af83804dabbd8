//! The member table.

use std::{
    collections::BTreeMap,
    io::{self, Write},
    sync::Arc,
    time::SystemTime,
};

use cluster_core::{ConnectionState, Member, MemberTopology, NodeName};

use super::output::{Cell, Colour, Table, age, plain, removal};
use crate::text::joined;

const TITLES: [&str; 6] = ["NAME", "STATE", "SINCE", "TOPOLOGIES", "ADDRESSES", "REASON"];

/// Prints the whole table. If the daemons' `versions` are known, they get a column before the reason.
pub(super) fn print(
    out: &mut dyn Write,
    members: &[Arc<Member>],
    versions: &BTreeMap<NodeName, String>,
    now: SystemTime,
    colour: Colour,
) -> io::Result<()> {
    let mut titles = Vec::from(TITLES);
    let column = (!versions.is_empty()).then_some(TITLES.len() - 1);
    if let Some(column) = column {
        titles.insert(column, "VERSION");
    }
    let mut table = Table::new(titles);
    for member in members {
        let mut cells = Vec::from(cells(member, now));
        if let Some(column) = column {
            cells.insert(column, plain(versions.get(&member.name).map_or("", String::as_str)).into());
        }
        table.row(cells);
    }
    table.print(out, colour)
}

/// Returns a member's row.
fn cells(member: &Member, now: SystemTime) -> [Cell; TITLES.len()] {
    let this = if member.is_self { " (self)" } else { "" };
    [
        format!("{}{this}", member.name).into(),
        Cell::word(member.state.as_str()),
        age(member.since, now).into(),
        topologies(&member.topologies).into(),
        plain(&member.addresses.join(" ")).into(),
        plain(&reason(member, now)).into(),
    ]
}

/// Lists the topologies, each with its connection state if it has one: `gossip erlang=up`.
fn topologies(topologies: &[MemberTopology]) -> String {
    let shown = topologies.iter().map(|topology| match topology.connection {
        ConnectionState::None => topology.name.to_string(),
        connection => format!("{}={connection}", topology.name),
    });
    joined(shown, " ")
}

/// Returns the member's own reason, falling back to its topologies' reasons.
fn reason(member: &Member, now: SystemTime) -> String {
    if let Some(reason) = &member.reason {
        let removed_at = member.topologies.iter().map(|topology| topology.removed_at).max().flatten();
        return format!("{reason}{}", removal(removed_at, now));
    }
    let of_topologies = member.topologies.iter().filter_map(|topology| {
        let reason = topology.reason.as_ref()?;
        Some(format!("{}: {reason}{}", topology.name, removal(topology.removed_at, now)))
    });
    joined(of_topologies, "; ")
}
