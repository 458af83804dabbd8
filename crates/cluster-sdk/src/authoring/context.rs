//! The handle that strategies use to report to the daemon.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::{Error, Result};
use cluster_types::{Changes, Completeness, Node, PARTS_MAX, Reason, Report, View};
use cluster_types::{LocalNode, ReportError, StopReason};
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};

use super::{
    error_reason::{error_reason, problem_health, throttling},
    host_client::HostClient,
};
use crate::{
    authoring::list_limit::ListLimit,
    interface::{mutex::lock, table::HealthCode},
};

/// The most counters that one instance can have. Any further ones are ignored.
pub const COUNTERS_MAX: usize = 64;

/// The handle through which a [`Strategy`](crate::Strategy) or [`Discover`](crate::Discover) talks to the daemon.
///
/// It is cheap to clone and can be used from other threads. Once the instance has exited, its methods have no effect.
///
/// ```
/// use cluster_sdk::{Changes, Context, Node, Result, Strategy, View, testing::TestHost};
///
/// # use cluster_sdk::{schemars, serde};
/// # #[derive(serde::Deserialize, schemars::JsonSchema)]
/// # #[serde(crate = "cluster_sdk::serde")]
/// # #[schemars(crate = "cluster_sdk::schemars")]
/// # struct Config {}
/// struct Watcher;
///
/// impl Strategy for Watcher {
///     const NAME: &'static str = "watcher";
///     type Config = Config;
///
///     async fn run(_: Config, ctx: Context) -> Result<()> {
///         // Report the complete list first, then changes.
///         ctx.report(View::complete([Node::try_new("a@h")?, Node::try_new("b@h")?]))?;
///         ctx.apply(Changes::default().with_removals([Node::try_new("a@h")?]))?;
///         ctx.count("changes", 1);
///         ctx.degraded("the source has ended its stream");
///         // Wait to be stopped, which leaves time to clean up.
///         ctx.stopping().await;
///         Ok(())
///     }
/// }
///
/// let host = TestHost::strategy::<Watcher>(serde_json::json!({}))?;
/// assert_eq!(host.next_view()?.names(), ["a@h", "b@h"]);
/// let status = host.wait_for_status(|status| status.reason.is_some())?;
/// assert_eq!(status.reason, Some("the source has ended its stream".into()));
/// host.stop()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Context {
    shared: Arc<SharedState>,
    /// The version of the local node that this clone last returned.
    seen: AtomicU64,
}

/// The state shared by all clones of a context.
#[derive(Debug)]
pub(crate) struct SharedState {
    pub(crate) topology: String,
    pub(crate) host: HostClient,
    pub(crate) stop: watch::Sender<Option<Stop>>,
    /// Whether `Context::stopping` has been called, which gives `run` time to clean up.
    pub(crate) awaits_stop: AtomicBool,
    /// Wakes the task that sends the counters.
    pub(crate) counted: Notify,
    local: watch::Sender<(u64, LocalNode)>,
    status: Mutex<Status>,
    limit: ListLimit,
    /// The last list of each part, or of the source if it has no parts.
    lists: Mutex<BTreeMap<Option<Arc<str>>, LastList>>,
    /// The longest wait that the source has asked for, if it has throttled a request since we last looked.
    throttling: Mutex<Option<Duration>>,
}

#[derive(Debug, Clone, Copy)]
struct LastList {
    completeness: Completeness,
    ttl: Option<Duration>,
    /// Whether the current lookup has sent it.
    is_fresh: bool,
}

/// A request to stop.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Stop {
    pub(crate) reason: StopReason,
    pub(crate) deadline: Instant,
}

#[derive(Debug)]
struct Status {
    health: HealthCode,
    reason: Option<Reason>,
    /// Whether a `Discover` lookup is in flight. While it is, health changes go to `deferred` instead of being sent.
    is_deferring: bool,
    deferred: Vec<(HealthCode, Option<Reason>)>,
    counters: BTreeMap<&'static str, u64>,
    counters_sent: bool,
}

impl Context {
    pub(crate) fn new(shared: Arc<SharedState>) -> Self {
        Self { shared, seen: AtomicU64::new(0) }
    }

    pub(crate) fn shared(&self) -> &Arc<SharedState> {
        &self.shared
    }

    /// Returns the topology's name.
    #[must_use]
    pub fn topology(&self) -> &str {
        &self.shared.topology
    }

    /// Returns the current state of the local node.
    #[must_use]
    pub fn local(&self) -> LocalNode {
        let local = self.shared.local.borrow();
        self.seen.store(local.0, Ordering::Relaxed);
        local.1.clone()
    }

    /// Waits until the local node has changed since the last call to [`Context::local`], or since the instance started.
    pub async fn local_changed(&self) {
        let mut local = self.shared.local.subscribe();
        let seen = self.seen.load(Ordering::Relaxed);
        let number = local.wait_for(|(number, _)| *number != seen).await.map(|local| local.0);
        match number {
            Ok(number) => self.seen.store(number, Ordering::Relaxed),
            Err(_closed) => std::future::pending().await,
        }
    }

    /// Reports a list of nodes. A complete view replaces the earlier reports for its part of the
    /// source, while a partial one only adds and updates nodes.
    ///
    /// This only blocks if you report faster than the daemon can follow.
    ///
    /// If a lookup fails, don't report an empty view, as that removes every member. Call [`Context::degraded`] or
    /// return an error from `run` instead.
    ///
    /// List each node once. If several ready nodes share a name, the last one becomes the member and the daemon marks
    /// the topology as degraded.
    ///
    /// The daemon skips a node whose host can't exist, drops an address that nobody can connect to, and takes the largest
    /// attributes off a node of more than 16 KiB. It refuses a list of more than `members_max` nodes. The topology's
    /// status says so in each case.
    ///
    /// # Errors
    /// Returns a [`ReportError`] if the view is too large to send, or if the instance has exited. Earlier reports stay
    /// in effect.
    pub fn report(&self, view: View) -> Result<(), ReportError> {
        let part = view.part.clone();
        let list = LastList { completeness: view.completeness, ttl: view.ttl, is_fresh: true };
        self.shared.host.report(&Report::Reset(view))?;

        let mut lists = lock(&self.shared.lists);
        if lists.len() < PARTS_MAX || lists.contains_key(&part) {
            lists.insert(part, list);
        }
        Ok(())
    }

    /// Returns the limit for a list, so that you can stop reading pages at it.
    ///
    /// There is none if the topology has `allow`, which can make a long list short, or if its nodes announce themselves.
    #[must_use]
    pub fn list_limit(&self) -> ListLimit {
        self.shared.limit
    }

    /// Returns a view, unless the daemon would refuse it. That saves sending it.
    pub(crate) fn within_limit(&self, view: View) -> Result<View, Reason> {
        self.list_limit().check(view.nodes.len()).map(|()| view)
    }

    /// Builds a complete view from the results of converting your source's entries.
    ///
    /// An entry that has failed is skipped, with a note in the topology's status.
    ///
    /// ```
    /// # use cluster_sdk::{Context, Node, Result, View};
    /// fn view(text: &str, ctx: &Context) -> Result<View> {
    ///     ctx.complete_view(text.lines().map(Node::try_new))
    /// }
    /// ```
    ///
    /// # Errors
    /// Fails if there are entries but none is valid, since that's no sign that the nodes are gone. It also stops and
    /// fails at the [limit](Context::list_limit).
    pub fn complete_view<E: Into<Error>>(
        &self,
        entries: impl IntoIterator<Item = Result<Node, E>>,
    ) -> Result<View> {
        let mut entries = entries.into_iter();
        let mut nodes = Vec::new();
        let mut skipped = 0_usize;
        let mut first_error = None;
        while let Some(entry) = entries.next() {
            match entry {
                Ok(node) => nodes.push(node),
                Err(err) => {
                    skipped += 1;
                    first_error.get_or_insert_with(|| error_reason(&err.into()));
                }
            }
            if self.list_limit().check(nodes.len()).is_err() {
                // Count the rest too, if that's free, to show how far off the limit is.
                self.list_limit().check(nodes.len().saturating_add(entries.size_hint().0))?;
            }
        }

        match first_error {
            Some(error) if nodes.is_empty() => return Err(error.context("no entry is valid").into()),
            Some(error) if skipped == 1 => self.healthy_with_note(error.context("an entry is skipped")),
            Some(error) => {
                self.healthy_with_note(error.context(format_args!("{skipped} entries are skipped")));
            }
            None => {}
        }
        Ok(View::complete(nodes))
    }

    /// Reports nodes that were added, changed or removed.
    ///
    /// # Errors
    /// Same as [`Context::report`].
    pub fn apply(&self, changes: Changes) -> Result<(), ReportError> {
        self.shared.host.report(&Report::Apply(changes))
    }

    /// Reports that the strategy is healthy and knows which nodes its source has.
    ///
    /// A first list that is complete or non-empty has the same effect. If your strategy waits to hear from nodes, call
    /// this once every node has had time to send a message.
    pub fn healthy(&self) {
        self.shared.set_health(HealthCode::RUNNING, None);
    }

    /// Reports that the strategy is healthy, with a note to show in the topology's status.
    pub fn healthy_with_note(&self, note: impl Into<Reason>) {
        self.shared.set_health(HealthCode::RUNNING, Some(note.into()));
    }

    /// Reports a problem. Nodes that were already reported remain members, although their TTLs keep running. Those that
    /// the last list lacked stay too, until your next report. Repeating the same reason has no effect.
    ///
    /// If the reason is [marked as denied](Reason::with_denied), this is the same as [`Context::denied`].
    pub fn degraded(&self, reason: impl Into<Reason>) {
        let reason = reason.into();
        self.shared.set_health(problem_health(&reason), Some(reason));
    }

    /// Reports that the source denied access, for example with HTTP status 401 or 403. Nodes that were
    /// already reported remain members, and a node that has never been ready waits until the source answers.
    ///
    /// Returning an error that is [marked as denied](Reason::with_denied) has the same effect.
    pub fn denied(&self, reason: impl Into<Reason>) {
        self.shared.set_health(HealthCode::DENIED, Some(reason.into()));
    }

    /// Reports that the source has throttled a request, so that the next lookup waits for the interval or for
    /// `retry_after`, whichever is longer. You don't need this if you return the HTTP client's error.
    pub fn throttled(&self, retry_after: Duration) {
        self.shared.throttle(retry_after);
    }

    /// Builds the view for a multi-step lookup that may have partly failed.
    ///
    /// If `error` is `None`, the view is complete. Otherwise it is partial, and the error is reported with
    /// [`Context::degraded`].
    ///
    /// # Examples
    ///
    /// ```
    /// use cluster_sdk::{Completeness, Context, Discover, Node, Result, View, anyhow, testing::TestHost};
    ///
    /// # use cluster_sdk::{schemars, serde};
    /// # #[derive(serde::Deserialize, schemars::JsonSchema)]
    /// # #[serde(crate = "cluster_sdk::serde")]
    /// # #[schemars(crate = "cluster_sdk::schemars")]
    /// # struct Config {}
    /// struct Halves;
    ///
    /// impl Discover for Halves {
    ///     const NAME: &'static str = "halves";
    ///     type Config = Config;
    ///
    ///     fn new(_: &Config) -> Result<Self> {
    ///         Ok(Self)
    ///     }
    ///
    ///     async fn discover(&mut self, _: &Config, ctx: &Context) -> Result<View> {
    ///         let (one, other) = (Node::try_new("a@h")?, anyhow::anyhow!("the other half does not answer"));
    ///         ctx.view_unless_failed(vec![one], Some(other))
    ///     }
    /// }
    ///
    /// // The nodes in the other half remain members.
    /// let host = TestHost::discover::<Halves>(serde_json::json!({}))?;
    /// assert_eq!(host.next_view()?.completeness, Completeness::Partial);
    /// host.wait_for_status(|status| status.reason == Some("the other half does not answer".into()))?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// Returns `error` if there is one and `nodes` is empty.
    pub fn view_unless_failed(&self, nodes: Vec<Node>, error: Option<Error>) -> Result<View> {
        match error {
            None => Ok(View::complete(nodes)),
            Some(err) if nodes.is_empty() => Err(err),
            Some(err) => {
                self.shared.notice_throttling(&err);
                self.degraded(error_reason(&err));
                Ok(View::partial(nodes))
            }
        }
    }

    /// Adds to a monotonic counter, which starts at 0 in each instance. Give it a `snake_case` name.
    ///
    /// Counters are sent to the daemon at most once a second, and exported as `cluster_plugin_counts_total`. This is
    /// cheap enough to call for every incoming datagram.
    pub fn count(&self, counter: &'static str, add: u64) {
        let mut status = lock(&self.shared.status);
        if let Some(count) = status.counters.get_mut(counter) {
            *count = count.saturating_add(add);
        } else if status.counters.len() < COUNTERS_MAX {
            status.counters.insert(counter, add);
        } else {
            return;
        }
        if std::mem::take(&mut status.counters_sent) {
            self.shared.counted.notify_one();
        }
    }

    /// Waits until the instance is asked to stop.
    ///
    /// Calling this method gives `run` a 2 s grace period to finish. Without it, the `run` future is
    /// dropped immediately.
    pub fn stopping(&self) -> impl Future<Output = StopReason> + Send + use<> {
        self.shared.awaits_stop.store(true, Ordering::SeqCst);
        let shared = Arc::clone(&self.shared);
        async move { shared.stop_requested().await.reason }
    }
}

impl Clone for Context {
    fn clone(&self) -> Self {
        let seen = AtomicU64::new(self.seen.load(Ordering::Relaxed));
        Self { shared: Arc::clone(&self.shared), seen }
    }
}

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context").field("topology", &self.shared.topology).finish_non_exhaustive()
    }
}

impl SharedState {
    pub(crate) fn new(topology: String, local: LocalNode, limit: ListLimit, host: HostClient) -> Self {
        let status = Status {
            health: HealthCode::STARTING,
            reason: None,
            is_deferring: false,
            deferred: Vec::new(),
            counters: BTreeMap::new(),
            counters_sent: true,
        };
        Self {
            topology,
            host,
            stop: watch::Sender::new(None),
            awaits_stop: AtomicBool::new(false),
            counted: Notify::new(),
            local: watch::Sender::new((0, local)),
            status: Mutex::new(status),
            limit,
            lists: Mutex::default(),
            throttling: Mutex::default(),
        }
    }

    pub(crate) fn update(&self, local: LocalNode) {
        self.local.send_modify(|current| *current = (current.0.wrapping_add(1), local));
    }

    /// Waits until the instance is asked to stop.
    pub(crate) async fn stop_requested(&self) -> Stop {
        let mut stop = self.stop.subscribe();
        match stop.wait_for(Option::is_some).await.map(|stop| *stop) {
            Ok(Some(stop)) => stop,
            Ok(None) | Err(_) => std::future::pending().await,
        }
    }

    /// Sends the counters if any have changed.
    pub(crate) fn send_counters(&self) {
        let mut status = lock(&self.status);
        if !status.counters_sent {
            self.send_status(&mut status);
        }
    }

    /// Begins a lookup. Its health is held back until its view is in, or the strategy would briefly look healthy with no
    /// nodes.
    pub(crate) fn begin_lookup(&self) {
        lock(&self.status).is_deferring = true;
        for list in lock(&self.lists).values_mut() {
            list.is_fresh = false;
        }
    }

    /// Ends a lookup, and returns the latest health that was set in the meantime.
    pub(crate) fn take_deferred_health(&self) -> Option<(HealthCode, Option<Reason>)> {
        let mut status = lock(&self.status);
        status.is_deferring = false;
        std::mem::take(&mut status.deferred).pop()
    }

    /// Takes every health that has been deferred so far.
    pub(crate) fn drain_deferred_health(&self) -> Vec<(HealthCode, Option<Reason>)> {
        std::mem::take(&mut lock(&self.status).deferred)
    }

    /// Whether the daemon was last told of a problem.
    pub(crate) fn has_problem(&self) -> bool {
        [HealthCode::DEGRADED, HealthCode::DENIED].contains(&lock(&self.status).health)
    }

    /// Returns the named parts that have been reported.
    pub(crate) fn parts(&self) -> BTreeSet<Arc<str>> {
        lock(&self.lists).keys().flatten().cloned().collect()
    }

    pub(crate) fn forget_part(&self, part: Option<&Arc<str>>) {
        lock(&self.lists).remove(&part.cloned());
    }

    /// Returns the parts whose last list was complete, but came from an earlier lookup.
    pub(crate) fn outdated_parts(&self) -> Vec<Option<Arc<str>>> {
        let lists = lock(&self.lists);
        let outdated =
            lists.iter().filter(|(_, it)| it.completeness == Completeness::Complete && !it.is_fresh);
        outdated.map(|(part, _)| part.clone()).collect()
    }

    /// Returns the list which says that a part fails. It keeps the part's time to live running.
    pub(crate) fn failure_of(&self, part: Option<Arc<str>>) -> View {
        let mut view = View::partial([]);
        view.ttl = lock(&self.lists).get(&part).and_then(|list| list.ttl);
        view.part = part;
        view
    }

    /// Whether a list could tell the daemon anything. An empty partial one can't, unless the last one was complete.
    pub(crate) fn is_news(&self, view: &View) -> bool {
        let was_partial = |list: &LastList| list.completeness == Completeness::Partial;
        let is_blank = view.completeness == Completeness::Partial && view.nodes.is_empty();
        !(is_blank && lock(&self.lists).get(&view.part).is_some_and(was_partial))
    }

    fn throttle(&self, retry_after: Duration) {
        let mut throttling = lock(&self.throttling);
        *throttling = Option::max(*throttling, Some(retry_after));
    }

    /// Remembers if an error says that the source has throttled us.
    pub(crate) fn notice_throttling(&self, error: &Error) {
        if let Some(retry_after) = throttling(error) {
            self.throttle(retry_after);
        }
    }

    /// Returns how long the source has asked us to wait, if it has throttled a request since the last call.
    pub(crate) fn take_throttling(&self) -> Option<Duration> {
        lock(&self.throttling).take()
    }

    pub(crate) fn set_health(&self, health: HealthCode, reason: Option<Reason>) {
        let mut status = lock(&self.status);
        if status.is_deferring {
            status.deferred.push((health, reason));
        } else if status.health != health || status.reason != reason {
            status.health = health;
            status.reason = reason;
            self.send_status(&mut status);
        }
    }

    /// Takes the locked status, so that changes arrive in order.
    fn send_status(&self, status: &mut Status) {
        status.counters_sent = true;
        let counters = serde_json::to_string(&status.counters).unwrap_or_default();
        self.host.status(status.health, status.reason.as_ref(), &counters);
    }
}
