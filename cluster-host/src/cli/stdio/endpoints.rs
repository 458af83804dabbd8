//! Sends the parent process the endpoints that it has asked for, and each change to them.

use std::{collections::HashMap, io, sync::Arc, thread};

use cluster_core::{Endpoints, ServiceQuery, Unknown};
use cluster_loader::connectors::stdio::send;
use futures_util::{
    StreamExt as _,
    stream::{self, AbortHandle, Abortable, BoxStream, SelectAll},
};
use libcluster_engine::clock::Timer;
use serde::{Deserialize, Serialize};
use tokio::{
    runtime::Handle,
    sync::{Notify, mpsc},
};

use crate::host::HostHandle;

/// The endpoints that a message is about. Each answer repeats it, so that the parent process can tell its queries apart.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Query {
    service: String,
    /// The parameters of `/v1/endpoints`.
    #[serde(default)]
    parameters: Vec<(String, String)>,
}

#[derive(Debug, Serialize)]
#[serde(tag = "type", rename = "endpoints")]
struct Answer {
    #[serde(flatten)]
    query: Query,
    #[serde(flatten)]
    outcome: Outcome,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum Outcome {
    List(Endpoints),
    Unknown(String),
    Invalid(String),
}

/// What the parent process asks for.
#[derive(Debug)]
pub(super) enum Request {
    Watch(Watch),
    /// It has read a paced query's answer.
    Next(Query),
}

/// A `watch` message.
#[derive(Debug, Deserialize)]
pub(super) struct Watch {
    #[serde(flatten)]
    query: Query,
    /// Whether each answer after the first waits for a `next` message. Erlang empties a pipe into a mailbox without
    /// limit, so a blocked write would never tell us that it's behind.
    #[serde(default)]
    paced: bool,
}

/// The queries that are being watched.
#[derive(Default)]
struct Watches {
    answers: SelectAll<Abortable<BoxStream<'static, Answer>>>,
    controls: HashMap<Query, Control>,
}

/// Controls one query's answers.
struct Control {
    end: AbortHandle,
    /// Lets a paced query send another answer.
    next: Arc<Notify>,
}

/// Starts the thread that sends the answers. While the parent process is behind, it skips to the latest ones.
pub(super) fn start(runtime: Handle, host: HostHandle) -> io::Result<mpsc::UnboundedSender<Request>> {
    let (sender, mut requests) = mpsc::unbounded_channel();
    // This thread can outlive the runtime, whose own timers would then panic.
    let timer = Timer::On(runtime.clone());
    let send_answers = async move {
        let mut watches = Watches::default();
        loop {
            tokio::select! {
                Some(request) = requests.recv() => match request {
                    Request::Watch(watch) => watches.add(watch, &host, timer.clone()),
                    Request::Next(query) => watches.allow_next(&query),
                },
                Some(answer) = watches.answers.next() => send(&answer)?,
                else => return io::Result::Ok(()),
            }
        }
    };
    thread::Builder::new()
        .name("stdio endpoints".to_owned())
        .spawn(move || runtime.block_on(send_answers))?;
    Ok(sender)
}

impl Watches {
    /// Starts a watch, which replaces an earlier one with the same query.
    fn add(&mut self, Watch { query, paced }: Watch, host: &HostHandle, timer: Timer) {
        let next = Arc::new(Notify::new());
        let all = answers(host, query.clone(), timer);
        let (answers, end) = stream::abortable(if paced { pace(all, Arc::clone(&next)) } else { all });

        self.answers.push(answers);
        if let Some(replaced) = self.controls.insert(query, Control { end, next }) {
            replaced.end.abort();
        }
    }

    fn allow_next(&self, query: &Query) {
        if let Some(control) = self.controls.get(query) {
            control.next.notify_one();
        }
    }
}

/// Yields the first answer, and another for each notification. An answer is only chosen then, so it's the newest.
fn pace(answers: BoxStream<'static, Answer>, next: Arc<Notify>) -> BoxStream<'static, Answer> {
    next.notify_one();
    let paced = stream::unfold((answers, next), |(mut answers, next)| async move {
        next.notified().await;
        Some((answers.next().await?, (answers, next)))
    });
    paced.boxed()
}

fn answers(host: &HostHandle, query: Query, timer: Timer) -> BoxStream<'static, Answer> {
    let outcomes = match ServiceQuery::from_parameters(&query.service, &query.parameters) {
        Ok(valid) => {
            host.engine.follow_with(valid, timer).map(|update| Outcome::from(update.result.clone())).boxed()
        }
        Err(error) => stream::iter([Outcome::Invalid(error.to_string())]).boxed(),
    };
    outcomes.map(move |outcome| Answer { query: query.clone(), outcome }).boxed()
}

impl From<Result<Endpoints, Unknown>> for Outcome {
    fn from(result: Result<Endpoints, Unknown>) -> Self {
        result.map_or_else(|unknown| Self::Unknown(unknown.to_string()), Self::List)
    }
}
