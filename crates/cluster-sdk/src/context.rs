//! Handle through which strategies report to the daemon.

use std::{
    collections::BTreeMap,
    fmt,
    future::Future,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use anyhow::{Error, Result};
use cluster_core::{Changes, Node, Reason, Report, View};
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};

use crate::{
    abi::{host_client::HostClient, table::HealthCode},
    error_reason::error_reason,
    local::LocalNode,
    report_error::ReportError,
};

/// Maximum number of different counters of one instance. Further counters are ignored.
pub const COUNTERS_MAX: usize = 64;

/// Handle to the daemon for a [`Strategy`](crate::Strategy) or a [`Discover`](crate::Discover). Clones are
/// cheap, and other threads may use them. After the end of the instance, all methods do nothing.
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
///         // First the complete list, then changes.
///         ctx.report(View::complete([Node::try_new("a@h")?, Node::try_new("b@h")?]))?;
///         ctx.apply(Changes::default().with_removals([Node::try_new("a@h")?]))?;
///         ctx.count("changes", 1);
///         ctx.degraded("the source has ended its stream");
///         // Waits for the stop, to clean up.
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
    /// Version of the local node that this clone has returned.
    seen: AtomicU64,
}

/// Reason why an instance is stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum StopReason {
    /// The local node leaves the cluster. Announce this to other nodes, if possible.
    Leave,
    /// Another instance follows, or the daemon restarts. The local node stays in the cluster.
    Restart,
}

/// State that all clones of a context share.
#[derive(Debug)]
pub(crate) struct SharedState {
    pub(crate) topology: String,
    pub(crate) host: HostClient,
    pub(crate) stop: watch::Sender<Option<Stop>>,
    /// Whether `Context::stopping` was called, so that `run` has time to clean up.
    pub(crate) awaits_stop: AtomicBool,
    /// Wakes the task that sends the counters.
    pub(crate) counted: Notify,
    local: watch::Sender<(u64, LocalNode)>,
    status: Mutex<Status>,
}

/// Request to stop.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Stop {
    pub(crate) reason: StopReason,
    pub(crate) deadline: Instant,
}

#[derive(Debug)]
struct Status {
    health: HealthCode,
    reason: Option<Reason>,
    /// Whether a lookup of a `Discover` is in flight. The health is then stored in `deferred`, and not sent.
    is_deferring: bool,
    deferred: Option<(HealthCode, Option<Reason>)>,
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

    /// Returns the name of the topology.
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

    /// Waits until the local node differs from the last result of [`Context::local`], or from its state at
    /// the start.
    pub async fn local_changed(&self) {
        let mut local = self.shared.local.subscribe();
        let seen = self.seen.load(Ordering::Relaxed);
        let number = local.wait_for(|(number, _)| *number != seen).await.map(|local| local.0);
        match number {
            Ok(number) => self.seen.store(number, Ordering::Relaxed),
            Err(_closed) => std::future::pending().await,
        }
    }

    /// Reports a list of nodes that replaces all earlier reports. Does not block.
    ///
    /// If a lookup fails, do not report an empty view, because it removes all members. Call
    /// [`Context::degraded`], or return an error from `run`.
    ///
    /// List each node once. If several ready nodes have one name, the last one is the member, and the daemon
    /// shows the topology as degraded.
    ///
    /// # Errors
    /// [`ReportError`] if the view exceeds a limit or has an invalid node, or the instance is stopping. The
    /// earlier reports stay valid, and the daemon shows the reason at the topology.
    pub fn report(&self, view: View) -> Result<(), ReportError> {
        self.shared.host.report(&Report::Reset(view))
    }

    /// Reports added, changed and removed nodes. Does not block.
    ///
    /// # Errors
    /// Same as [`Context::report`].
    pub fn apply(&self, changes: Changes) -> Result<(), ReportError> {
        self.shared.host.report(&Report::Apply(changes))
    }

    /// Reports that there is no problem, and that the nodes of the source are known. A first list with nodes,
    /// or a complete one, does the same. A strategy that waits for messages of the nodes calls this method
    /// when each node had the time to send one.
    pub fn healthy(&self) {
        self.shared.set_health(HealthCode::RUNNING, None);
    }

    /// Reports that there is no problem, with a note that is shown at the topology.
    pub fn healthy_with_note(&self, note: impl Into<Reason>) {
        self.shared.set_health(HealthCode::RUNNING, Some(note.into()));
    }

    /// Reports a problem. The reported nodes stay members. Repeated calls with the same reason have no
    /// effect.
    pub fn degraded(&self, reason: impl Into<Reason>) {
        self.shared.set_health(HealthCode::DEGRADED, Some(reason.into()));
    }

    /// Reports that the source denies access, as with the HTTP status 401 or 403. The reported nodes stay
    /// members.
    pub fn denied(&self, reason: impl Into<Reason>) {
        self.shared.set_health(HealthCode::DENIED, Some(reason.into()));
    }

    /// Returns the view for a lookup in several steps. Without an error, the view is complete. With an
    /// error, the view is partial, and the error is reported with [`Context::degraded`].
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
    /// // The nodes of the other zone stay members.
    /// let host = TestHost::discover::<Halves>(serde_json::json!({}))?;
    /// assert_eq!(host.next_view()?.completeness, Completeness::Partial);
    /// host.wait_for_status(|status| status.reason == Some("the other half does not answer".into()))?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// The error, if there are no nodes.
    pub fn view_unless_failed(&self, nodes: Vec<Node>, error: Option<Error>) -> Result<View> {
        match error {
            None => Ok(View::complete(nodes)),
            Some(err) if nodes.is_empty() => Err(err),
            Some(err) => {
                self.degraded(error_reason(&err));
                Ok(View::partial(nodes))
            }
        }
    }

    /// Adds to a monotonic counter, which starts at 0 with each instance. Use a name in snake case. The
    /// daemon receives the counters at most once a second, and exports them as `cluster_plugin_counts_total`.
    /// The call is cheap enough for each received datagram.
    pub fn count(&self, counter: &'static str, add: u64) {
        let mut status = self.shared.status();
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

    /// Waits until the instance is stopped. If this method was called, `run` has a grace period of 2 s to
    /// finish. Otherwise, its future is dropped immediately.
    pub fn stopping(&self) -> impl Future<Output = StopReason> + Send + use<> {
        self.shared.awaits_stop.store(true, Ordering::SeqCst);
        let mut stop = self.shared.stop.subscribe();
        async move {
            match stop.wait_for(Option::is_some).await.map(|stop| *stop) {
                Ok(Some(stop)) => stop.reason,
                Ok(None) | Err(_) => std::future::pending().await,
            }
        }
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
    pub(crate) fn new(topology: String, local: LocalNode, host: HostClient) -> Self {
        let status = Status {
            health: HealthCode::STARTING,
            reason: None,
            is_deferring: false,
            deferred: None,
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
        }
    }

    pub(crate) fn update(&self, local: LocalNode) {
        self.local.send_modify(|current| *current = (current.0.wrapping_add(1), local));
    }

    /// Sends the counters that changed.
    pub(crate) fn send_counters(&self) {
        let mut status = self.status();
        if !status.counters_sent {
            self.send_status(&mut status);
        }
    }

    fn status(&self) -> MutexGuard<'_, Status> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn defer_health(&self) {
        self.status().is_deferring = true;
    }

    /// Ends [`Self::defer_health`], and returns the last health since that call.
    pub(crate) fn take_deferred_health(&self) -> Option<(HealthCode, Option<Reason>)> {
        let mut status = self.status();
        status.is_deferring = false;
        status.deferred.take()
    }

    pub(crate) fn set_health(&self, health: HealthCode, reason: Option<Reason>) {
        let mut status = self.status();
        if status.is_deferring {
            status.deferred = Some((health, reason));
        } else if status.health != health || status.reason != reason {
            status.health = health;
            status.reason = reason;
            self.send_status(&mut status);
        }
    }

    /// Requires the lock, so that changes arrive in order.
    fn send_status(&self, status: &mut Status) {
        status.counters_sent = true;
        let counters = serde_json::to_string(&status.counters).unwrap_or_default();
        self.host.status(status.health, status.reason.as_ref(), &counters);
    }
}
