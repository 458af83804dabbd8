//! The member table.

use std::{
    collections::BTreeMap,
    fmt::Display,
    io::{self, Write},
    sync::Arc,
    time::SystemTime,
};

use cluster_core::{ConnectionState, Member, MemberTopology, NodeName};

use super::output::{Colour, Table, age, removal};
use crate::text::joined;

/// Prints the whole table. If the daemons' `versions` are known, they get a column before the reason.
pub(super) fn print(
    out: &mut dyn Write,
    members: &[Arc<Member>],
    versions: &BTreeMap<NodeName, String>,
    now: SystemTime,
    colour: Colour,
) -> io::Result<()> {
    let mut titles = vec!["NAME", "STATE", "SINCE", "TOPOLOGIES", "ADDRESSES"];
    if !versions.is_empty() {
        titles.push("VERSION");
    }
    titles.push("REASON");

    let mut table = Table::new(&titles, colour);
    for member in members {
        let name = format!("{}{}", member.name, if member.is_self { " (self)" } else { "" });
        let since = age(member.since, now);
        let topologies = topologies(&member.topologies);
        let addresses = member.addresses.join(" ");
        let version = versions.get(&member.name).map_or("", String::as_str);
        let reason = reason(member, now);

        let mut cells: Vec<&dyn Display> = vec![&name, &member.state, &since, &topologies, &addresses];
        if !versions.is_empty() {
            cells.push(&version);
        }
        cells.push(&reason);
        table.row(&cells);
    }
    table.print(out)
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
