//! Sends the parent process the endpoints that it has asked for, and each change to them.

use std::{collections::HashMap, io, thread};

use cluster_core::{Endpoints, ServiceQuery, Unknown};
use cluster_loader::connectors::stdio::send;
use futures_util::{
    StreamExt as _,
    stream::{self, BoxStream, SelectAll},
};
use libcluster_engine::clock::Timer;
use serde::{Deserialize, Serialize};
use tokio::{runtime::Handle, sync::mpsc};

use crate::host::HostHandle;

/// A `watch` message. Each answer repeats it, so that the parent process can tell its queries apart.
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

/// Starts the thread that sends the answers. While the parent process doesn't read, it skips to the latest ones.
pub(super) fn start(runtime: Handle, host: HostHandle) -> io::Result<mpsc::UnboundedSender<Query>> {
    let (sender, mut queries) = mpsc::unbounded_channel::<Query>();
    // This thread can outlive the runtime, whose own timers would then panic.
    let timer = Timer::On(runtime.clone());
    let send_answers = async move {
        let mut all = SelectAll::new();
        let mut watched = HashMap::new();
        loop {
            tokio::select! {
                Some(query) = queries.recv() => {
                    let (answers, handle) = stream::abortable(answers(&host, query.clone(), timer.clone()));
                    all.push(answers);
                    if let Some(replaced) = watched.insert(query, handle) {
                        replaced.abort();
                    }
                }
                Some(answer) = all.next() => send(&answer)?,
                else => return io::Result::Ok(()),
            }
        }
    };
    thread::Builder::new()
        .name("stdio endpoints".to_owned())
        .spawn(move || runtime.block_on(send_answers))?;
    Ok(sender)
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
