//! Combines the namespace watchers' results, and reports the topology's nodes and health.

use std::{cell::RefCell, collections::BTreeMap, sync::Arc};

use cluster_sdk::{Changes, Context, Node, NodeName, Reason, ReportError, View};

use crate::{
    config::IpFamily,
    object::{Object, ObjectKey},
    pod_table::{NodeChanges, PodTable, Scope},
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

/// The namespace that a report covers, if the topology has several.
type Part = Option<Arc<str>>;

/// Reporter of one topology.
#[derive(Debug)]
pub(crate) struct Reporter<H> {
    sink: H,
    state: RefCell<State>,
}

#[derive(Debug)]
struct State {
    table: PodTable,
    watchers: BTreeMap<WatcherId, WatcherState>,
    /// Why the daemon refused our last report. The next one must then be a complete view.
    refused: Option<ReportError>,
    shown: Health,
}

#[derive(Debug)]
struct WatcherState {
    scope: Scope,
    health: Health,
    is_listed: bool,
}

impl<H: ReportSink> Reporter<H> {
    /// Creates a reporter with a watcher for each scope.
    pub(crate) fn new(sink: H, table: PodTable, scopes: impl IntoIterator<Item = Scope>) -> Self {
        let watcher = |scope| WatcherState { scope, health: Health::Starting, is_listed: false };
        let watchers = scopes.into_iter().map(watcher).enumerate().collect();
        let state = State { table, watchers, refused: None, shown: Health::Starting };
        Self { sink, state: RefCell::new(state) }
    }

    pub(crate) fn count(&self, counter: &'static str) {
        self.sink.count(counter);
    }

    /// Whether objects of a scope are known.
    pub(crate) fn has_objects_in(&self, scope: &Scope) -> bool {
        self.state.borrow().table.has_objects_in(scope)
    }

    /// See [`PodTable::missing_family`].
    pub(crate) fn missing_family<O: Object>(&self, scope: &Scope, objects: &[O]) -> Option<IpFamily> {
        self.state.borrow().table.missing_family(scope, objects)
    }

    /// Handles the list of all objects in the scope of a watcher.
    pub(crate) fn handle_list<O: Object>(&self, id: WatcherId, scope: &Scope, objects: Vec<O>) {
        let state = &mut *self.state.borrow_mut();
        let update = state.table.handle_list(scope, objects);
        tracing::debug!(
            ?scope,
            changed = update.changed.len(),
            left = update.left.len(),
            missing = update.missing.len(),
            "received a list"
        );
        if let Some(watcher) = state.watchers.get_mut(&id) {
            watcher.is_listed = true;
        }
        self.report_left(state, update.left);
        self.report_all(state);
    }

    /// Handles a new or changed object from a watch.
    pub(crate) fn handle_object<O: Object>(&self, object: O) {
        let state = &mut *self.state.borrow_mut();
        let was_empty = state.table.is_empty();
        let part = state.part(&Scope::Namespace(object.key().namespace));
        let update = state.table.handle_object(object);
        self.report(state, update, was_empty, part);
    }

    /// Handles the deletion of an object from a watch.
    pub(crate) fn handle_deletion(&self, key: &ObjectKey) {
        let state = &mut *self.state.borrow_mut();
        let part = state.part(&Scope::Namespace(Arc::clone(&key.namespace)));
        let update = state.table.handle_deletion(key);
        self.report(state, update, false, part);
    }

    /// Handles a new name of the local node.
    pub(crate) fn handle_own_name(&self, name: Option<NodeName>) {
        let state = &mut *self.state.borrow_mut();
        if state.table.handle_own_name(name) {
            self.report_all(state);
        }
    }

    /// Handles the health of a watcher.
    pub(crate) fn handle_health(&self, id: WatcherId, health: Health) {
        let state = &mut *self.state.borrow_mut();
        if let Some(watcher) = state.watchers.get_mut(&id) {
            watcher.health = health;
        }
        self.show(state);
    }

    /// Reports every namespace's full list of nodes. Namespaces that haven't been listed yet go first, as
    /// empty partial views. Otherwise the daemon would take the other views for the whole topology, and count
    /// the remaining nodes as missing.
    fn report_all(&self, state: &mut State) {
        let (listed, unlisted): (Vec<_>, Vec<_>) =
            state.watchers.values().partition(|watcher| watcher.is_listed);
        let unlisted = unlisted.into_iter().map(|watcher| (watcher, View::partial([])));
        let listed = listed.into_iter().map(|watcher| (watcher, state.table.view(&watcher.scope)));
        let views = unlisted.chain(listed).map(|(watcher, mut view)| {
            view.part = state.part(&watcher.scope);
            view
        });
        // A rejected namespace does not stop the others.
        let errors: Vec<ReportError> = views.filter_map(|view| self.sink.report(view).err()).collect();
        state.refused = errors.into_iter().next();
        self.show(state);
    }

    /// Reports a change, incrementally if possible.
    ///
    /// Nodes that have left are removed at once. Nodes that are merely missing are omitted from a complete
    /// view instead, so that the daemon waits before removing them, in case a Service was deleted by
    /// accident. After an empty view it waits much longer, until it gets a complete view with nodes, so the
    /// first node to return is also reported that way.
    fn report(&self, state: &mut State, update: NodeChanges, was_empty: bool, part: Part) {
        let NodeChanges { changed, left, missing, has_conflict } = update;
        if state.refused.is_some()
            || has_conflict
            || !missing.is_empty()
            || (was_empty && !changed.is_empty())
        {
            self.report_left(state, left);
            return self.report_all(state);
        }

        let mut changes = Changes::default().with_upserts(state.table.nodes(&changed));
        changes.part = part;
        self.report_left(state, left);
        self.apply(state, changes);
    }

    /// Removes nodes that no namespace has any more. The report names no part, so they leave all of them.
    fn report_left(&self, state: &mut State, left: Vec<NodeName>) {
        self.apply(state, Changes::default().with_removals(left.into_iter().map(Node::new)));
    }

    fn apply(&self, state: &mut State, changes: Changes) {
        // After a refusal only a complete view is accepted.
        if state.refused.is_some() || (changes.upserts.is_empty() && changes.removals.is_empty()) {
            return;
        }
        state.refused = self.sink.apply(changes).err();
        self.show(state);
    }

    /// Reports the worst health of all watchers if it has changed.
    fn show(&self, state: &mut State) {
        let health = state.health();
        if health != state.shown && health != Health::Starting {
            self.sink.health(&health);
            state.shown = health;
        }
    }
}

impl State {
    /// Returns the [`View::part`] for a scope: its namespace if the topology has several, and otherwise
    /// `None`.
    fn part(&self, scope: &Scope) -> Part {
        match scope {
            Scope::Namespace(namespace) if self.watchers.len() > 1 => Some(Arc::clone(namespace)),
            Scope::Namespace(_) | Scope::All => None,
        }
    }

    /// Combines the watchers' health into the topology's. The worst kind wins.
    fn health(&self) -> Health {
        let mut denied = Vec::new();
        let mut degraded = Vec::new();
        let mut notes = Vec::new();
        let mut is_starting = false;
        for watcher in self.watchers.values() {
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
