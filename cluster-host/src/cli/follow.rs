//! Receives the events of the daemon, and reconnects when the daemon restarts.

use std::{io, time::Duration};

use cluster_client::{Error as ClientError, Events, Message};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::print_error;

/// Time between two checks of the standard output.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// An event, or a change of the connection.
#[derive(Debug)]
pub(super) enum StreamItem {
    Event(Message),
    /// The connection is lost, or an attempt to reconnect has failed.
    Lost(ClientError),
    /// The stream continues after the last event, or with a resync.
    Found,
}

/// Prints each connection error once.
#[derive(Debug, Default)]
pub(super) struct ErrorLog(Option<String>);

/// Waits for the next item. The stream never ends.
pub(super) async fn next_item(events: &mut Events) -> StreamItem {
    if events.is_connected() {
        events.next_message().await.map_or_else(StreamItem::Lost, StreamItem::Event)
    } else {
        events.connect().await.map_or_else(StreamItem::Lost, |()| StreamItem::Found)
    }
}

impl ErrorLog {
    pub(super) fn lost(&mut self, error: &ClientError) {
        let why = error.to_string();
        if self.0.as_ref() != Some(&why) {
            print_error(&format!("{why}; trying again"));
            self.0 = Some(why);
        }
    }

    pub(super) fn found(&mut self) {
        if self.0.take().is_some() {
            print_error(&"connected to the daemon again");
        }
    }
}

/// Waits until the reader of the standard output has ended. Otherwise a command would only detect this at the
/// next event.
pub(super) async fn stdout_closed() {
    let mut checks = tokio::time::interval(CHECK_INTERVAL);
    loop {
        checks.tick().await;
        let stdout = io::stdout();
        let mut watched = [PollFd::new(&stdout, PollFlags::HUP)];
        let polled = poll(&mut watched, Some(&Timespec::default()));
        // macOS reports `NVAL` for a terminal, which is not its end.
        let is_closed = |stdout: &PollFd<'_>| stdout.revents().intersects(PollFlags::HUP | PollFlags::ERR);
        if polled.is_ok() && watched.iter().any(is_closed) {
            return;
        }
    }
}
