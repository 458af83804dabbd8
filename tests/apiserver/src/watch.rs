//! Open watches.

use std::{future::pending, io, time::Duration};

use futures_util::stream;
use serde_json::json;
use tokio::{
    sync::mpsc::{UnboundedSender, unbounded_channel},
    time::{Instant, timeout_at},
};

use crate::{
    kind::Kind,
    request::SeenRequest,
    response::{Body, streamed},
    server::ApiServer,
};

/// Duration of a watch without `timeoutSeconds`: the default of `--min-request-timeout`.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(1_800);

/// An open watch. Dropping it ends the response.
#[derive(Debug)]
pub(crate) struct Watch {
    pub(crate) request: SeenRequest,
    signals: UnboundedSender<Signal>,
}

#[derive(Debug, Clone)]
pub(crate) enum Signal {
    /// Sends a line, which includes the line break.
    Line(String),
    /// Breaks the connection.
    Tear,
    /// Sends nothing more, and does not end the response.
    Mute,
}

impl Watch {
    /// Returns the watch and the body of its response. At its time-out, the body ends with a bookmark.
    pub(crate) fn open(server: ApiServer, kind: Kind, request: SeenRequest) -> (Self, Body) {
        let seconds = request.query_value("timeoutSeconds").parse();
        let deadline = Instant::now() + seconds.map_or(TIMEOUT_DEFAULT, Duration::from_secs);
        let (signals, receiver) = unbounded_channel();
        let lines = stream::unfold(Some((receiver, server)), move |open| async move {
            let (mut receiver, server) = open?;
            let signal = match timeout_at(deadline, receiver.recv()).await {
                Ok(signal) => signal?,
                Err(_elapsed) => {
                    // The lock keeps the bookmark from passing an event that was not sent yet.
                    let state = server.state();
                    match receiver.try_recv() {
                        Ok(signal) => signal,
                        Err(_empty) => return Some((Ok(bookmark(kind, state.store.version).into()), None)),
                    }
                }
            };
            match signal {
                Signal::Line(line) => Some((Ok(line.into()), Some((receiver, server)))),
                Signal::Tear => Some((Err(io::ErrorKind::ConnectionReset.into()), None)),
                Signal::Mute => pending().await,
            }
        });
        (Self { request, signals }, streamed(lines))
    }

    pub(crate) fn send(&self, signal: Signal) {
        // This fails only if the client has disconnected.
        drop(self.signals.send(signal));
    }

    pub(crate) fn is_open(&self) -> bool {
        !self.signals.is_closed()
    }
}

fn bookmark(kind: Kind, version: u64) -> String {
    let metadata = json!({ "resourceVersion": version.to_string() });
    let object = json!({ "kind": kind.name(), "apiVersion": kind.api_version(), "metadata": metadata });
    format!("{}\n", json!({ "type": "BOOKMARK", "object": object }))
}
