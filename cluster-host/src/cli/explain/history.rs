//! Prints a node's last events.

use std::{
    io::{self, Write},
    time::SystemTime,
};

use cluster_core::{Event, EventKind, NodeName};

use crate::{
    cli::output::{Colour, age, headline, plain},
    text::prefixed,
};

/// Says when and why a node was removed, if its last event is that.
pub(super) fn departure(node: &NodeName, events: &[Event], now: SystemTime) -> Option<String> {
    let last = events.iter().rfind(|event| event.node.as_ref() == Some(node))?;
    let reason = prefixed(": ", last.reason.as_ref());
    (last.kind == EventKind::NodeLeft)
        .then(|| plain(&format!("{node} was removed {} ago{reason}.", age(last.at, now))))
}

pub(super) fn print(
    out: &mut dyn Write,
    node: &NodeName,
    events: &[Event],
    now: SystemTime,
    colour: Colour,
) -> io::Result<()> {
    let mut own = events.iter().filter(|event| event.node.as_ref() == Some(node)).peekable();
    if own.peek().is_some() {
        writeln!(out, "\nlast events")?;
    }
    for event in own {
        let changed = prefixed(" ", (!event.changed.is_empty()).then(|| plain(&event.changed.join(", "))));
        let reason = prefixed(": ", event.reason.as_ref().map(|reason| headline(reason.message())));
        writeln!(
            out,
            "  {:>5} ago  {}{changed}{reason}",
            age(event.at, now),
            colour.word(event.kind.as_str())
        )?;
    }
    Ok(())
}
