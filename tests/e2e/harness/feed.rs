//! Follows the event stream of a daemon, and applies the events to a copy of the member list.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    io::BufRead as _,
    path::PathBuf,
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak},
    thread,
    time::Duration,
};

use serde_json::Value;

use test_support::{http::Client, pause};

use crate::harness::contract;

/// The received events, and the members that result from them.
#[derive(Debug, Clone, Default)]
pub(crate) struct View {
    /// Members by name.
    pub(crate) members: BTreeMap<String, Value>,
    /// All events since the start of the daemon.
    pub(crate) events: Vec<Value>,
    pub(crate) epoch: String,
    pub(crate) revision: u64,
    /// First error in the stream, such as a missing revision.
    pub(crate) broken: Option<String>,
    /// Whether the stream has ended.
    pub(crate) ended: bool,
}

/// A [`View`] that a thread updates.
#[derive(Default)]
pub(crate) struct Feed {
    view: Mutex<View>,
    changed: Condvar,
}

/// Owner of a feed. The thread ends when the stream ends or this value is dropped.
pub(crate) struct Follower(Arc<Feed>);

impl Follower {
    /// Follows the daemon at a socket. The socket may be created later.
    pub(crate) fn start(socket: PathBuf) -> Self {
        let feed = Arc::new(Feed::default());
        let weak = Arc::downgrade(&feed);
        thread::spawn(move || follow(&Client::socket(socket), &weak));
        Self(feed)
    }

    pub(crate) fn feed(&self) -> &Feed {
        &self.0
    }
}

fn follow(client: &Client, feed: &Weak<Feed>) {
    let mut stream = loop {
        match client.stream("/v1/events?since=0") {
            Ok(stream) => break stream,
            // The daemon does not listen yet, or an earlier daemon left this socket.
            Err(_) if feed.strong_count() > 0 => pause(),
            Err(_) => return,
        }
    };
    let mut line = String::new();
    loop {
        line.clear();
        let has_line = matches!(stream.read_line(&mut line), Ok(bytes) if bytes > 0);
        let Some(feed) = feed.upgrade() else { return };
        let mut view = feed.lock();
        if !has_line {
            view.ended = true;
        } else if let Some(data) = line.strip_prefix("data: ") {
            view.apply(data);
        }
        drop(view);
        feed.changed.notify_all();
        if !has_line {
            return;
        }
    }
}

impl Feed {
    pub(crate) fn lock(&self) -> MutexGuard<'_, View> {
        self.view.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for a change, at most for `timeout`.
    pub(crate) fn wait<'a>(&self, view: MutexGuard<'a, View>, timeout: Duration) -> MutexGuard<'a, View> {
        self.changed.wait_timeout(view, timeout).unwrap_or_else(PoisonError::into_inner).0
    }
}

impl View {
    /// Returns the names of the members that are up.
    pub(crate) fn up(&self) -> BTreeSet<&str> {
        let up = self.members.values().filter(|member| member["state"] == "up");
        up.filter_map(|member| member["name"].as_str()).collect()
    }

    pub(crate) fn state(&self, node: &str) -> Option<&str> {
        self.members.get(node)?["state"].as_str()
    }

    pub(crate) fn incarnation(&self, node: &str) -> Option<u64> {
        self.members.get(node)?["incarnation"].as_u64()
    }

    /// Returns the events of a type about a node.
    pub(crate) fn events_of<'a>(&'a self, kind: &'a str, node: &'a str) -> impl Iterator<Item = &'a Value> {
        self.events.iter().filter(move |event| event["type"] == kind && event["node"] == node)
    }

    /// Returns the number of events of a type.
    pub(crate) fn count(&self, kind: &str) -> usize {
        self.events.iter().filter(|event| event["type"] == kind).count()
    }

    fn apply(&mut self, data: &str) {
        if let Err(broken) = self.try_apply(data) {
            self.broken.get_or_insert(broken);
        }
    }

    /// Applies an event. Fails if the event is invalid, or does not follow the previous event.
    pub(crate) fn try_apply(&mut self, data: &str) -> Result<(), String> {
        let event: Value = serde_json::from_str(data).map_err(|error| format!("{error}: {data}"))?;
        contract::check_event(&event)?;
        let revision = event["revision"].as_u64().ok_or_else(|| format!("no revision: {data}"))?;
        let epoch = event["epoch"].as_str().ok_or_else(|| format!("no epoch: {data}"))?;
        if self.events.is_empty() {
            self.epoch = epoch.to_owned();
        }
        if event["type"] == "resync" {
            let members = event["members"].as_array().ok_or_else(|| format!("no members: {data}"))?;
            let named = |member: &Value| Some((member["name"].as_str()?.to_owned(), member.clone()));
            self.members = members.iter().filter_map(named).collect();
            self.epoch = epoch.to_owned();
        } else if revision != self.revision + 1 || epoch != self.epoch {
            return Err(format!(
                "expected the revision after {} of epoch {}, but received {data}",
                self.revision, self.epoch
            ));
        } else if let Some(node) = event["node"].as_str() {
            match &event["member"] {
                Value::Null => self.members.remove(node),
                member => self.members.insert(node.to_owned(), member.clone()),
            };
        }
        self.revision = revision;
        self.events.push(event);
        Ok(())
    }
}

impl fmt::Display for View {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let skipped = self.events.len().saturating_sub(40);
        for event in &self.events[skipped..] {
            writeln!(f, "{event}")?;
        }
        writeln!(f, "{} events, revision {}", self.events.len(), self.revision)?;
        for member in self.members.values() {
            writeln!(f, "{member}")?;
        }
        Ok(())
    }
}
