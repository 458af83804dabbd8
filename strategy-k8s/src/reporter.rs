//! Combines the namespace watchers' results, and reports the topology's nodes and health.

use std::sync::Arc;

use cluster_sdk::{Changes, Completeness, Context, Node, NodeName, Reason, ReportError, View};

use crate::{
    object::{Object, ObjectKey, Scope},
    pod_table::{NodeChanges, PodTable},
};

/// Where reports go: the daemon, or a test.
pub(crate) trait ReportSink {
    /// See [`Context::report`].
    fn report(&self, view: View) -> Result<(), ReportError>;
    /// See [`Context::apply`].
    fn apply(&self, changes: Changes) -> Result<(), ReportError>;
    /// Sets the health of the topology. Called only when it has changed.
    fn health(&self, health: &Health);
    /// See [`Context::count`].
    fn count(&self, counter: &'static str);
}

/// Health of a watcher or of the topology.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) enum Health {
    /// No list has been received yet.
    #[default]
    Starting,
    /// The watcher works. The reason is a note, such as a missing permission that has an alternative.
    Healthy(Option<Reason>),
    /// The watcher fails. The known nodes stay.
    Degraded(Reason),
    /// The API server refuses access. The known nodes stay.
    Denied(Reason),
}

/// Index of a watcher.
pub(crate) type WatcherId = usize;

/// Reporter of one topology.
#[derive(Debug)]
pub(crate) struct Reporter<H> {
    pub(crate) sink: H,
    pub(crate) table: PodTable,
    watchers: Vec<WatcherState>,
    /// Why the daemon refused our last report. The next one must then be a complete view.
    refused: Option<ReportError>,
    shown: Health,
}

#[derive(Debug)]
struct WatcherState {
    /// `None` for all namespaces.
    namespace: Option<String>,
    health: Health,
    is_listed: bool,
    /// Whether it has failed since its last list, so that we don't know who is gone from the namespace.
    is_failing: bool,
}

impl<H: ReportSink> Reporter<H> {
    /// Creates a reporter with a watcher for each namespace.
    pub(crate) fn new(sink: H, table: PodTable, namespaces: impl Iterator<Item = Option<String>>) -> Self {
        let watcher = |namespace| WatcherState {
            namespace,
            health: Health::Starting,
            is_listed: false,
            is_failing: false,
        };
        let watchers = namespaces.map(watcher).collect();
        Self { sink, table, watchers, refused: None, shown: Health::Starting }
    }

    /// Handles the list of all objects in a watcher's namespace.
    pub(crate) fn handle_list<O: Object>(&mut self, id: WatcherId, objects: Vec<O>) {
        let Some(watcher) = self.watchers.get_mut(id) else { return };
        watcher.is_listed = true;
        watcher.is_failing = false;
        let update = self.table.handle_list(Scope::of(watcher.namespace.as_deref()), objects);
        tracing::debug!(
            namespace = watcher.namespace,
            changed = update.changed.len(),
            left = update.left.len(),
            missing = update.missing.len(),
            "received a list"
        );
        self.report_left(update.left);
        self.report_all();
    }

    /// Handles a new or changed object from a watch.
    pub(crate) fn handle_object<O: Object>(&mut self, object: O) {
        let was_empty = self.table.is_empty();
        let key = object.key();
        let update = self.table.handle_object(object);
        self.report(update, was_empty, &key.namespace);
    }

    /// Handles the deletion of an object from a watch.
    pub(crate) fn handle_deletion(&mut self, key: &ObjectKey) {
        let update = self.table.handle_deletion(key);
        self.report(update, false, &key.namespace);
    }

    /// Handles a new name of the local node.
    pub(crate) fn handle_own_name(&mut self, name: Option<NodeName>) {
        if self.table.handle_own_name(name) {
            self.report_all();
        }
    }

    /// Handles the health of a watcher.
    pub(crate) fn handle_health(&mut self, id: WatcherId, health: Health) {
        let has_parts = self.watchers.len() > 1;
        let Some(watcher) = self.watchers.get_mut(id) else { return };
        let is_failing = matches!(health, Health::Degraded(_) | Health::Denied(_));
        let has_changed = std::mem::replace(&mut watcher.is_failing, is_failing) != is_failing;
        watcher.health = health;

        // The topology's health doesn't tell the daemon which namespace fails.
        if has_parts && has_changed && watcher.is_listed { self.report_all() } else { self.show() }
    }

    /// Reports every namespace's full list of nodes, which is partial while it fails. Those that haven't been listed yet
    /// go first, as empty partial views. Otherwise the daemon would take the other views for the whole topology, and count
    /// the remaining nodes as missing.
    fn report_all(&mut self) {
        let mut watchers: Vec<_> = self.watchers.iter().collect();
        watchers.sort_by_key(|watcher| watcher.is_listed);

        let mut refused = None;
        for watcher in watchers {
            let namespace = watcher.namespace.as_deref();
            let mut view =
                if watcher.is_listed { self.table.view(Scope::of(namespace)) } else { View::partial([]) };
            view.part = self.part(namespace);
            if view.part.is_some() && watcher.is_failing {
                view.completeness = Completeness::Partial;
            }
            // A rejected namespace does not stop the others.
            let error = self.sink.report(view).err();
            refused = refused.or(error);
        }
        self.refused = refused;
        self.show();
    }

    /// Reports a change, incrementally if possible.
    ///
    /// Nodes that have left are removed at once. Nodes that are merely missing are omitted from a complete
    /// view instead, so that the daemon waits before removing them, in case a Service was deleted by
    /// accident. After an empty view it waits much longer, until it gets a complete view with nodes, so the
    /// first node to return is also reported that way.
    fn report(&mut self, update: NodeChanges, was_empty: bool, namespace: &str) {
        let NodeChanges { changed, left, missing, has_conflict } = update;
        let needs_view = self.refused.is_some()
            || has_conflict
            || !missing.is_empty()
            || (was_empty && !changed.is_empty());
        self.report_left(left);
        if needs_view {
            return self.report_all();
        }

        let mut changes = Changes::default().with_upserts(self.table.nodes(&changed));
        changes.part = self.part(Some(namespace));
        self.apply(changes);
    }

    /// Removes nodes that no namespace has any more. The report names no part, so they leave all of them.
    fn report_left(&mut self, left: Vec<NodeName>) {
        self.apply(Changes::default().with_removals(left.into_iter().map(Node::new)));
    }

    fn apply(&mut self, changes: Changes) {
        // After a refusal only a complete view is accepted.
        if self.refused.is_some() || (changes.upserts.is_empty() && changes.removals.is_empty()) {
            return;
        }
        self.refused = self.sink.apply(changes).err();
        self.show();
    }

    /// Reports the worst health of all watchers if it has changed.
    fn show(&mut self) {
        let health = self.health();
        if health != self.shown && health != Health::Starting {
            self.sink.health(&health);
            self.shown = health;
        }
    }

    /// Returns the [`View::part`] for a namespace. Only a topology with several namespaces has parts.
    fn part(&self, namespace: Option<&str>) -> Option<Arc<str>> {
        if self.watchers.len() > 1 { namespace.map(Arc::from) } else { None }
    }

    /// Combines the watchers' health into the topology's. The worst kind wins.
    fn health(&self) -> Health {
        let mut denied = Vec::new();
        let mut degraded = Vec::new();
        let mut notes = Vec::new();
        let mut is_starting = false;
        for watcher in &self.watchers {
            match &watcher.health {
                Health::Denied(reason) => denied.push(reason),
                Health::Degraded(reason) => degraded.push(reason),
                Health::Healthy(note) => notes.extend(note),
                Health::Starting => is_starting = true,
            }
        }

        if let Some(reason) = summarize(&denied) {
            Health::Denied(reason)
        } else if let Some(reason) = summarize(&degraded) {
            Health::Degraded(reason)
        } else if let Some(refused) = self.refused {
            Health::Degraded(refused.to_string().into())
        } else if is_starting {
            Health::Starting
        } else {
            Health::Healthy(Reason::join(self.table.note().into_iter().chain(summarize(&notes))))
        }
    }
}

/// Returns the first namespace's reason, and only counts the others, because they usually share its cause.
fn summarize(reasons: &[&Reason]) -> Option<Reason> {
    let first = (*reasons.first()?).clone();
    Some(match reasons.len() - 1 {
        0 => first,
        others => first.map_message(|message| format!("{message} (same in {others} other namespaces)")),
    })
}

impl ReportSink for Context {
    fn report(&self, view: View) -> Result<(), ReportError> {
        Self::report(self, view)
    }

    fn apply(&self, changes: Changes) -> Result<(), ReportError> {
        Self::apply(self, changes)
    }

    fn health(&self, health: &Health) {
        match health {
            Health::Starting => {}
            Health::Healthy(None) => self.healthy(),
            Health::Healthy(Some(note)) => self.healthy_with_note(note.clone()),
            Health::Degraded(reason) => self.degraded(reason.clone()),
            Health::Denied(reason) => self.denied(reason.clone()),
        }
    }

    fn count(&self, counter: &'static str) {
        Self::count(self, counter, 1);
    }
}
