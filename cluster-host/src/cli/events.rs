//! `cluster-host events`

use std::{
    io::{self, Write},
    pin::pin,
    time::Duration,
};

use clap::Args;
use cluster_client::{Message, Update};
use cluster_core::{Event, Reason};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::{
    ApiArgs, CommandError, Exit,
    filter::FilterArgs,
    output::{Colour, headline, members_summary, plain},
    print_error,
};
use crate::text::prefixed;

/// How often to check that someone is still reading the output.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Show which members joined, left or changed, one event per line
#[derive(Debug, Args)]
#[command(after_help = "\
The first event is a resync: the complete member list. With --since, the first event is the one
after the cursor, or a resync if the daemon no longer has those events.
With --follow, the command reconnects when the daemon restarts, and continues at the same position.
With a filter, the event with which a member leaves it is shown too.

Examples:
  cluster-host events --follow
  cluster-host events --json --since 0192a5c7d1e8f402:17
  cluster-host events --json --follow | jq -r 'select(.type == \"node_down\") | .node'")]
pub(super) struct EventsArgs {
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    /// Start after this position: the cursor of an event, or 0 for all events that the daemon still has
    #[arg(long, value_name = "CURSOR")]
    since: Option<String>,
    /// Wait for new events, until Ctrl-C
    #[arg(long)]
    follow: bool,
    #[command(flatten)]
    filter: FilterArgs,
    #[command(flatten)]
    api: ApiArgs,
}

pub(super) async fn run(args: EventsArgs, out: &mut dyn Write) -> Result<Exit, CommandError> {
    let colour = Colour::detect();
    let (client, filter) = (args.api.client().await?, args.filter.parse()?);
    let mut print_event = |event: &Message| -> Result<(), CommandError> {
        if args.json {
            writeln!(out, "{}", event.data)?;
        } else {
            print(out, event, &event.parse()?, colour)?;
        }
        // Whoever is reading from a pipe needs the line right away.
        Ok(out.flush()?)
    };
    if !args.follow {
        client.past_events(args.since.as_deref(), &filter).await?.iter().try_for_each(print_event)?;
        return Ok(Exit::Success);
    }
    let mut events = client.events(None).filter(filter);
    if let Some(since) = &args.since {
        events = events.since(since);
    }
    events.connect().await?;

    let mut last_error = None;
    let mut stdout_closed = pin!(stdout_closed());
    loop {
        // `None` means that we have reconnected. The stream resumes after the last event.
        let next = async {
            if events.is_connected() {
                events.next_message().await.map(Some)
            } else {
                events.connect().await.map(|()| None)
            }
        };
        let result = tokio::select! {
            () = &mut stdout_closed => return Ok(Exit::Success),
            result = next => result,
        };
        match result {
            Ok(Some(event)) => print_event(&event)?,
            Ok(None) => {
                last_error = None;
                print_error(&"connected to the daemon again");
            }
            // Retrying won't help, so give scripts an error.
            Err(error) if !error.is_transient() => return Err(error.into()),
            Err(error) => {
                let message = Some(error.to_string());
                if message != last_error {
                    print_error(&format!("{error}; trying again"));
                    last_error = message;
                }
            }
        }
    }
}

/// Waits until whoever reads standard output has exited. Without this, we would only notice at the next event.
async fn stdout_closed() {
    let mut checks = tokio::time::interval(CHECK_INTERVAL);
    loop {
        checks.tick().await;
        let stdout = io::stdout();
        let mut watched = [PollFd::new(&stdout, PollFlags::HUP)];
        let polled = poll(&mut watched, Some(&Timespec::default()));

        // macOS reports `NVAL` for a terminal, which doesn't mean that it's closed.
        let is_closed = |stdout: &PollFd<'_>| stdout.revents().intersects(PollFlags::HUP | PollFlags::ERR);
        if polled.is_ok() && watched.iter().any(is_closed) {
            return;
        }
    }
}

/// Prints one line: the time, the kind, the node, its new state, what changed, the topology, the reason and the cursor.
pub(super) fn print(
    out: &mut dyn Write,
    message: &Message,
    update: &Update,
    colour: Colour,
) -> io::Result<()> {
    let (at, details, reason, is_isolated) = match update {
        Update::Resync(resync) => {
            let summary = format!("  {}", members_summary(&resync.members));
            (resync.at, summary, resync.reason.as_deref(), resync.isolated)
        }
        Update::Event(event) => {
            (event.at, details(event, colour), event.reason.as_ref().map(Reason::message), event.is_isolated)
        }
    };

    let kind = &message.kind;
    let padding = " ".repeat("topology_changed".len().saturating_sub(kind.len()));
    write!(out, "{}  {}{padding}{details}", humantime::format_rfc3339_millis(at), colour.word(kind))?;
    if let Some(reason) = reason {
        write!(out, "  reason=\"{}\"", headline(reason))?;
    }
    let isolated = if is_isolated { "  isolated" } else { "" };
    writeln!(out, "{isolated}  cursor={}", message.id)
}

fn details(event: &Event, colour: Colour) -> String {
    let changed = (!event.changed.is_empty()).then(|| plain(&event.changed.join(",")));
    let parts = [
        prefixed("  ", event.node.as_ref()),
        prefixed("  ", event.member.as_ref().map(|member| colour.word(member.state.as_str()))),
        prefixed("  changed=", changed),
        prefixed("  ", event.status.as_ref().map(|status| colour.word(status.health.as_str()))),
        prefixed("  topology=", event.topology.as_ref()),
    ];
    parts.concat()
}
