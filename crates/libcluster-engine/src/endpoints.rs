//! A running node's endpoints, once or as a stream.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock, Weak},
    time::Instant,
};

use bytes::Bytes;
use cluster_core::{
    Endpoint, Endpoints, EventLog, Instances, Selected, ServiceQuery, Snapshot, Unknown, host_and_port,
    named_port, with_port,
};
use futures_util::{Stream, stream};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::clock::{self, Timer};

/// One version of a service's endpoints, which all streams with the same query share.
#[derive(Debug)]
pub struct EndpointUpdate {
    /// The endpoints, or why they are unknown.
    pub result: Result<Endpoints, Unknown>,
    /// Room for an encoding of the result, so that a server with many streams encodes it only once.
    pub encoded: OnceLock<Bytes>,
}

/// Wakes the streams of endpoints, each only when its own list may have changed.
#[derive(Debug)]
pub(crate) struct Followers {
    log: EventLog,
    /// `None` once the host has stopped.
    waiting: Mutex<Option<Waiting>>,
}

#[derive(Debug)]
struct Waiting {
    /// The snapshot that the streams were last told about.
    snapshot: Snapshot,
    /// The services that have streams, by their names in lower case.
    by_service: BTreeMap<String, FollowedService>,
}

#[derive(Debug, Default)]
struct FollowedService {
    changes: watch::Sender<()>,
    /// One for each distinct query.
    lists: Vec<Weak<SharedList>>,
}

/// The answer to a query. After a change, the first stream to wake up computes it for all of them.
#[derive(Debug)]
struct SharedList {
    log: EventLog,
    query: ServiceQuery,
    cache: Mutex<ListCache>,
}

#[derive(Debug)]
struct ListCache {
    changes: watch::Receiver<()>,
    update: Option<Arc<EndpointUpdate>>,
    /// When the answer changes even though the members don't.
    expiry: Option<Instant>,
}

impl From<Result<Endpoints, Unknown>> for EndpointUpdate {
    fn from(result: Result<Endpoints, Unknown>) -> Self {
        Self { result, encoded: OnceLock::new() }
    }
}

impl Followers {
    pub(crate) fn new(log: EventLog) -> Arc<Self> {
        let waiting = Waiting { snapshot: log.snapshot().1, by_service: BTreeMap::new() };
        Arc::new(Self { log, waiting: Mutex::new(Some(waiting)) })
    }

    /// Wakes the streams that are affected by the log's new snapshot. Call it after each change to the log.
    pub(crate) fn notify(&self) {
        let mut waiting = self.waiting.lock();
        let Some(Waiting { snapshot, by_service }) = &mut *waiting else { return };
        let old = std::mem::replace(snapshot, self.log.snapshot().1);
        if by_service.is_empty() {
            return;
        }

        let wake = |service: &FollowedService| service.changes.send_replace(());
        match Selected::changed_services(&old, snapshot) {
            Some(services) => services.iter().filter_map(|name| by_service.get(name)).for_each(wake),
            None => by_service.values().for_each(wake),
        }

        let [old_attributes, new_attributes] =
            [&old, &*snapshot].map(|it| it.locals().map(|local| &local.attributes));
        if old_attributes.ne(new_attributes) {
            by_service.values().filter(|service| service.prefers_local_value()).for_each(wake);
        }
    }

    /// Ends all streams.
    pub(crate) fn close(&self) {
        self.waiting.lock().take();
    }

    /// Yields the current result and then every change, until the host stops. A slow reader skips results.
    pub(crate) fn follow(
        &self,
        query: ServiceQuery,
        timer: Timer,
    ) -> impl Stream<Item = Arc<EndpointUpdate>> + use<> {
        let (list, changes) = self.subscribe(query);
        stream::unfold((list, changes, timer, Weak::new()), |(list, mut changes, timer, last)| async move {
            loop {
                let (update, expiry) = list.latest();
                let version = Arc::downgrade(&update);
                if !version.ptr_eq(&last) {
                    return Some((update, (list, changes, timer, version)));
                }

                tokio::select! {
                    changed = changes.changed() => changed.ok()?,
                    () = timer.sleep_until(expiry) => {}
                }
            }
        })
    }

    fn subscribe(&self, query: ServiceQuery) -> (Arc<SharedList>, watch::Receiver<()>) {
        let mut waiting = self.waiting.lock();
        let Some(Waiting { by_service, .. }) = &mut *waiting else {
            // The channel closes right away, so the stream ends after its first result.
            return FollowedService::default().subscribe(query, &self.log);
        };

        by_service.retain(|_, service| !service.changes.is_closed());
        by_service.entry(query.service.to_ascii_lowercase()).or_default().subscribe(query, &self.log)
    }
}

impl FollowedService {
    /// Whether a query prefers the instances that share an attribute with the local nodes.
    fn prefers_local_value(&self) -> bool {
        let mut lists = self.lists.iter().filter_map(Weak::upgrade);
        lists.any(|list| list.query.prefer.as_ref().is_some_and(|preference| preference.value.is_none()))
    }

    fn subscribe(&mut self, query: ServiceQuery, log: &EventLog) -> (Arc<SharedList>, watch::Receiver<()>) {
        let changes = self.changes.subscribe();
        self.lists.retain(|list| list.strong_count() > 0);
        if let Some(list) = self.lists.iter().filter_map(Weak::upgrade).find(|list| list.query == query) {
            return (list, changes);
        }

        let cache = Mutex::new(ListCache { changes: changes.clone(), update: None, expiry: None });
        let list = Arc::new(SharedList { log: log.clone(), query, cache });
        self.lists.push(Arc::downgrade(&list));
        (list, changes)
    }
}

impl SharedList {
    /// Returns the current answer and its expiry. An answer that hasn't changed is the same allocation as before.
    fn latest(&self) -> (Arc<EndpointUpdate>, Option<Instant>) {
        let mut cache = self.cache.lock();
        let now = clock::now().instant;
        let has_changed = cache.changes.borrow_and_update().has_changed();
        let is_valid = !has_changed && cache.expiry.is_none_or(|expiry| now < expiry);
        if is_valid && let Some(update) = &cache.update {
            return (Arc::clone(update), cache.expiry);
        }

        let (_, snapshot) = self.log.snapshot();
        let result = select(&snapshot, &self.query, now);
        let update = match cache.update.take() {
            Some(update) if update.result == result => update,
            _ => Arc::new(result.into()),
        };
        cache.update = Some(Arc::clone(&update));
        cache.expiry = Selected::expiry(&snapshot, Instances::of(&self.query), now);
        (update, cache.expiry)
    }
}

/// Returns the endpoints according to a log's current snapshot.
///
/// # Errors
/// Fails while they are [`Unknown`].
pub fn current_endpoints(log: &EventLog, query: &ServiceQuery) -> Result<Endpoints, Unknown> {
    select(&log.snapshot().1, query, clock::now().instant)
}

fn select(snapshot: &Snapshot, query: &ServiceQuery, now: Instant) -> Result<Endpoints, Unknown> {
    let selected = Selected::for_query(snapshot, query, now)?;
    let endpoints = selected.endpoints.into_iter().filter_map(|(member, addresses)| {
        let address = addresses.into_iter().next()?;
        let address = match &query.port {
            Some(name) => with_port(host_and_port(address).0, named_port(&member.attributes, name)?),
            None => address.to_owned(),
        };
        Some(
            Endpoint::builder()
                .node(member.name.clone())
                .is_self(member.is_self)
                .incarnation(member.incarnation)
                .address(address)
                .attributes(member.attributes.clone())
                .build(),
        )
    });
    Ok(Endpoints::builder()
        .stale(selected.is_stale)
        .isolated(snapshot.is_isolated)
        .incomplete(!selected.is_complete)
        .endpoints(endpoints.collect())
        .build())
}

#[cfg(test)]
mod tests {
    use std::{
        pin::Pin,
        sync::atomic::{AtomicBool, Ordering::Relaxed},
        task::{Context, Wake, Waker},
        time::Duration,
    };

    use cluster_core::{
        Epoch, Liveness, LogOptions, Membership, Node, Now, Observation, Report, View,
        membership::{MembershipOptions, TopologySpec},
    };
    use futures_util::{FutureExt as _, StreamExt as _};
    use test_support::{DEADLINE, wait_until};

    use super::*;
    use crate::runtime_thread::RuntimeThread;

    /// A daemon with one instance each of `db`, `web` and `cache`, whose membership lives in the past.
    struct Daemon {
        membership: Membership,
        followers: Arc<Followers>,
    }

    #[derive(Default)]
    struct Woken(AtomicBool);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Relaxed);
        }
    }

    fn node(service: &str) -> Node {
        Node::try_new(&format!("{service}@{service}.test"))
            .unwrap()
            .attribute("service", service)
            .with_incarnation(1)
    }

    fn seconds_ago(seconds: u64) -> Now {
        let now = clock::now();
        Now { instant: now.instant.checked_sub(Duration::from_secs(seconds)).unwrap(), ..now }
    }

    impl Daemon {
        fn start() -> Self {
            let now = seconds_ago(40);
            let nodes = ["db", "web", "cache"].map(node);
            let mut spec = TopologySpec::new("list".parse().unwrap());
            spec.uses_failure_detector = true;

            let mut membership = Membership::new(MembershipOptions::default(), now);
            membership.add_topology(spec.clone(), now);
            membership.strategy_started(&spec.name, now);
            membership.handle_report(&spec.name, Report::Reset(View::complete(nodes.clone())), now).unwrap();
            for node in nodes {
                membership.handle_observation(&node.name().clone(), Observation::Alive(node), now);
            }

            let options = LogOptions { epoch: Epoch(1), revision: 0, retention_events_max: 16 };
            let followers = Followers::new(EventLog::new(options, membership.snapshot()));
            Self { membership, followers }
        }

        fn lose(&mut self, service: &str, now: Now) {
            let death = Observation::Dead { liveness: Liveness::Unreachable, incarnation: Some(1) };
            self.membership.handle_observation(node(service).name(), death, now);
            self.followers.log.publish([], self.membership.snapshot());
            self.followers.notify();
        }
    }

    /// Reads what a stream has, and returns the flag that its next wakeup sets.
    fn sleep(mut stream: Pin<&mut impl Stream>) -> Arc<Woken> {
        let woken = Arc::new(Woken::default());
        let waker = Waker::from(Arc::clone(&woken));
        while stream.as_mut().poll_next(&mut Context::from_waker(&waker)).is_ready() {}
        woken
    }

    #[tokio::test]
    async fn the_local_nodes_attributes_only_wake_the_streams_that_prefer_them() {
        let mut daemon = Daemon::start();
        let followers = Arc::clone(&daemon.followers);
        let mut set_zone = |zone| {
            daemon.membership.set_local(node("app").attribute("zone", zone), clock::now());
            daemon.followers.log.publish([], daemon.membership.snapshot());
            daemon.followers.notify();
        };
        set_zone("a");

        let mut plain = Box::pin(followers.follow("db".into(), Timer::Ambient));
        let mut nearby = Box::pin(followers.follow(ServiceQuery::from("web").prefer("zone"), Timer::Ambient));
        let woken = [sleep(plain.as_mut()), sleep(nearby.as_mut())];
        set_zone("b");
        assert_eq!(woken.map(|it| it.0.load(Relaxed)), [false, true]);
    }

    #[tokio::test]
    async fn a_stream_sleeps_through_changes_to_other_services_but_not_through_an_isolation() {
        let mut daemon = Daemon::start();
        let [mut db, mut other] =
            ["DB", "other"].map(|service| Box::pin(daemon.followers.follow(service.into(), Timer::Ambient)));
        let [db_woken, other_woken] = [sleep(db.as_mut()), sleep(other.as_mut())];

        daemon.lose("web", clock::now());
        assert!(!db_woken.0.load(Relaxed));
        daemon.lose("db", clock::now());
        assert!(db_woken.0.load(Relaxed) && !other_woken.0.load(Relaxed));
        daemon.lose("cache", clock::now());
        assert!(other_woken.0.load(Relaxed));
    }

    #[tokio::test]
    async fn streams_with_the_same_query_share_each_version_of_the_list() {
        let mut daemon = Daemon::start();
        let queries = ["db".into(), "db".into(), ServiceQuery::from("db").with_tag("primary")];
        let [mut first, mut second, mut tagged] =
            queries.map(|query| Box::pin(daemon.followers.follow(query, Timer::Ambient)));

        let before = first.next().await.unwrap();
        assert!(Arc::ptr_eq(&before, &second.next().await.unwrap()));
        assert_ne!(before.result, tagged.next().await.unwrap().result);

        daemon.lose("db", clock::now());
        let after = second.next().await.unwrap();
        assert_ne!(before.result, after.result);
        assert!(Arc::ptr_eq(&after, &first.next().await.unwrap()));
    }

    /// The last lost instances stay for 30 s.
    #[tokio::test]
    async fn a_stream_wakes_up_when_its_stale_answer_expires() {
        let mut daemon = Daemon::start();
        daemon.lose("db", seconds_ago(28));

        let lists = daemon
            .followers
            .follow("db".into(), Timer::Ambient)
            .map(|list| list.result.clone().unwrap().endpoints);
        let is_emptied = lists.any(async |endpoints| endpoints.is_empty());
        assert!(tokio::time::timeout(DEADLINE, is_emptied).await.unwrap());
    }

    #[test]
    fn a_stream_can_wait_for_an_expiry_outside_tokio() {
        let mut daemon = Daemon::start();
        daemon.lose("db", seconds_ago(28));

        let thread = RuntimeThread::start("timers").unwrap();
        let mut lists = Box::pin(daemon.followers.follow("db".into(), thread.timer()));
        let woken = sleep(lists.as_mut());
        wait_until("the expiry", || woken.0.load(Relaxed));

        let last = lists.next().now_or_never().unwrap().unwrap();
        assert_eq!(last.result.as_ref().unwrap().endpoints, []);
    }
}
