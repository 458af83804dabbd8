//! A ready-made test for a [`Registry`].

use std::{
    sync::{Arc, Mutex, mpsc},
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use cluster_types::Node;
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use super::WAIT_MAX;
use crate::{
    Registry,
    interface::{mutex::lock, panics::catch_async_panic},
    options::config,
};

/// The TTL for entries that must outlast the test.
const LONG_TTL: Duration = Duration::from_secs(300);
/// The TTL for the entry that must expire. Some stores only count whole seconds.
const SHORT_TTL: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// In a debug build, each step keeps its own copies of the registry's futures on the stack, and those can be large.
const STACK_BYTES: usize = 64 << 20;
/// How long `changed` is awaited at a time.
const WATCH_TIME: Duration = Duration::from_millis(400);
/// How often it may return in that time. The test itself only makes a few changes.
const NOTIFICATIONS_MAX: u32 = 40;
/// How long a call may outlast its time limit before we conclude that it blocks the thread.
const BLOCKED_AFTER: Duration = Duration::from_secs(5);

/// Checks a [`Registry`] against its real store, which `config` points to. It takes a few seconds, and blocks the thread.
///
/// It calls the registry in the order in which the daemon does, and checks that:
///
/// 1. a store that no node has written to can be listed,
/// 2. two nodes see each other with all their details, and another cluster sees neither,
/// 3. an older incarnation of a node doesn't replace a newer one,
/// 4. a node that leaves is listed as having left, and can come back,
/// 5. the entry of a node that has died expires, whether by its `ttl` or with its connection,
/// 6. [`changed`](Registry::changed) doesn't fail during any of this, and waits while nothing changes.
///
/// As in the daemon, each call has the registry's [`TIMEOUT`](Registry::TIMEOUT).
///
/// Use a fresh store, or the first step proves little. The entries have a random cluster name, and expire after five minutes.
///
/// Some mistakes go unnoticed, so test for them yourself. `changed` may never return, return on renewals, or only fail
/// after a second or more. `announce` may use a fixed time instead of `ttl`, or keep an older incarnation from replacing
/// an entry that has left.
///
/// ```no_run
/// # fn test<MyRegistry: cluster_sdk::Registry>() {
/// let config = serde_json::json!({ "url": "http://127.0.0.1:2379" });
/// cluster_sdk::testing::check_registry::<MyRegistry>(config).unwrap();
/// # }
/// ```
///
/// # Errors
/// Returns the first rule that the registry breaks, along with the cause. A call that fails, hangs or panics is named.
pub fn check_registry<R: Registry>(config: Value) -> Result<()> {
    let calls = Calls::default();
    let (sender, checked) = mpsc::channel();

    // The caller may be an async test, whose thread already has a runtime.
    thread::Builder::new().stack_size(STACK_BYTES).spawn({
        let calls = calls.clone();
        move || sender.send(check_on_this_thread::<R>(config, &calls))
    })?;
    loop {
        match checked.recv_timeout(POLL_INTERVAL) {
            Ok(result) => return result,
            Err(mpsc::RecvTimeoutError::Timeout) => calls.ensure_not_blocked()?,
            Err(mpsc::RecvTimeoutError::Disconnected) => bail!("the registry panicked"),
        }
    }
}

fn check_on_this_thread<R: Registry>(config: Value, calls: &Calls) -> Result<()> {
    let config = config::parse(config).map_err(|errors| anyhow!("the config is not valid: {errors:?}"))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    // As in the daemon, a registry may use `spawn_local`.
    tokio::task::LocalSet::new().block_on(&runtime, check::<R>(&config, calls))
}

async fn check<R: Registry>(config: &R::Config, calls: &Calls) -> Result<()> {
    let cluster = format!("check-{:08x}", fastrand::u32(..));
    let alice =
        Node::try_new("alice@10.0.0.1")?.address("10.0.0.1:9000").attribute("zone", "eu").with_incarnation(2);
    let bob = Node::try_new("bob@10.0.0.2")?.with_incarnation(1);

    let (mut first, mut second) =
        step("`list` runs before `announce`, so an empty store must give an empty list", async {
            Ok((connect::<R>(config, &cluster, calls).await?, connect::<R>(config, &cluster, calls).await?))
        })
        .await?;
    watch(&mut first).await?;

    step("two nodes must see each other, with their addresses, attributes and incarnations", async {
        first.announce(&alice, LONG_TTL).await?;
        second.announce(&bob, LONG_TTL).await?;
        wait_for(&mut first, &bob).await?;
        wait_for(&mut second, &alice).await
    })
    .await?;
    watch(&mut first).await?;

    // The other cluster's name starts with this one's, which catches a careless prefix search in the next step.
    let stranger = Node::try_new("stranger@10.0.0.9")?.with_incarnation(1);
    step("clusters with different names must not see each other", async {
        let mut other = connect::<R>(config, &format!("{cluster}-other"), calls).await?;
        other.announce(&stranger, LONG_TTL).await?;
        wait_for(&mut other, &stranger).await?;
        ensure!(entry(&mut first, &stranger).await?.is_none(), "the list has a node of another cluster");
        Ok(())
    })
    .await?;

    step("an older incarnation must not replace a newer one", async {
        second.announce(&Node::new(alice.name().clone()).with_incarnation(1), LONG_TTL).await?;
        let found = entry(&mut second, &alice).await?;
        ensure!(found.as_ref().and_then(Node::incarnation) == Some(2), "the list has {found:?}");
        Ok(())
    })
    .await?;

    step("a node that leaves must be listed as having left", async {
        second.withdraw(&bob, LONG_TTL).await?;
        wait_for(&mut first, &bob.clone().with_left()).await
    })
    .await?;

    let returned = Node::new(bob.name().clone()).with_incarnation(2);
    step("a newer incarnation must replace the entry", async {
        second.announce(&returned, LONG_TTL).await?;
        wait_for(&mut first, &returned).await
    })
    .await?;

    step("an entry must expire after its `ttl`, or when its connection ends", async {
        let mortal = Node::try_new("carol@10.0.0.3")?.with_incarnation(1);
        let mut last = Timed::<R>::connect(config, &cluster, calls).await?;
        last.announce(&mortal, SHORT_TTL).await?;
        drop(last);
        while entry(&mut second, &mortal).await?.is_some() {
            // Some stores only remove expired entries when a live node renews its own.
            first.announce(&alice, LONG_TTL).await?;
            sleep(POLL_INTERVAL).await;
        }
        wait_for(&mut second, &alice).await
    })
    .await?;
    watch(&mut first).await
}

/// Follows the notifications as the daemon would, until `changed` has been waiting for a while.
async fn watch(store: &mut Timed<impl Registry>) -> Result<()> {
    step("`changed` must wait for a change, and only fail if the connection is lost", async {
        let mut left = WATCH_TIME;
        for _notification in 0..NOTIFICATIONS_MAX {
            let began = Instant::now();
            if !store.changed(left).await? {
                return Ok(());
            }
            left = left.saturating_sub(began.elapsed());
            store.list().await?;
        }
        bail!("it keeps returning although nothing has changed; without notifications, don't implement it")
    })
    .await
}

/// Runs one step with a time limit, and names its rule if it fails.
async fn step<T>(rule: &'static str, work: impl Future<Output = Result<T>>) -> Result<T> {
    let result = timeout(WAIT_MAX, work).await;
    result.unwrap_or_else(|_| Err(anyhow!("this didn't happen within {WAIT_MAX:?}"))).context(rule)
}

/// Makes the calls to the registry, and remembers the one in flight for the thread that waits for the test.
#[derive(Clone, Default)]
struct Calls(Arc<Mutex<Option<(&'static str, Instant)>>>);

impl Calls {
    /// Makes a call, and returns `None` if it's still waiting after `limit`.
    async fn wait<T>(
        &self,
        method: &'static str,
        limit: Duration,
        call: impl Future<Output = Result<T>>,
    ) -> Result<Option<T>> {
        *lock(&self.0) = Some((method, Instant::now() + limit));
        let result = timeout(limit, catch_async_panic(call)).await;
        *lock(&self.0) = None;

        match result {
            Ok(Ok(result)) => result.map(Some).with_context(|| format!("`{method}` failed")),
            Ok(Err(panicked)) => bail!("`{method}` panicked: {panicked}"),
            Err(_elapsed) => Ok(None),
        }
    }

    /// Makes a call that has to end within `limit`.
    async fn finish<T>(
        &self,
        method: &'static str,
        limit: Duration,
        call: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let answer = self.wait(method, limit, call).await?;
        answer.with_context(|| format!("`{method}` timed out: the daemon waits only {limit:?}"))
    }

    /// Fails if a call is overdue. No timeout can end one that never yields.
    fn ensure_not_blocked(&self) -> Result<()> {
        match *lock(&self.0) {
            Some((method, deadline)) if deadline.elapsed() > BLOCKED_AFTER => {
                bail!("`{method}` blocks its thread; await something in each loop, or use `spawn_blocking`")
            }
            _ => Ok(()),
        }
    }
}

/// A connection whose calls have the daemon's time limit.
struct Timed<R> {
    store: R,
    calls: Calls,
}

impl<R: Registry> Timed<R> {
    async fn connect(config: &R::Config, cluster: &str, calls: &Calls) -> Result<Self> {
        let store = calls.finish("connect", R::TIMEOUT, R::connect(config, cluster)).await?;
        Ok(Self { store, calls: calls.clone() })
    }

    async fn announce(&mut self, node: &Node, ttl: Duration) -> Result<()> {
        self.calls.finish("announce", R::TIMEOUT, self.store.announce(node, ttl)).await
    }

    async fn withdraw(&mut self, node: &Node, ttl: Duration) -> Result<()> {
        self.calls.finish("withdraw", R::TIMEOUT, self.store.withdraw(node, ttl)).await
    }

    async fn list(&mut self) -> Result<Vec<Result<Node>>> {
        self.calls.finish("list", R::TIMEOUT, self.store.list()).await
    }

    /// Returns whether a notification arrives within `limit`.
    async fn changed(&mut self, limit: Duration) -> Result<bool> {
        Ok(self.calls.wait("changed", limit, self.store.changed()).await?.is_some())
    }
}

/// Connects to a cluster that has no nodes yet, and lists it as the daemon would.
async fn connect<R: Registry>(config: &R::Config, cluster: &str, calls: &Calls) -> Result<Timed<R>> {
    let mut store = Timed::connect(config, cluster, calls).await?;
    let entries = store.list().await?;
    ensure!(entries.is_empty(), "a new cluster has the entries {entries:?}");
    Ok(store)
}

/// Returns the listed entry that has the same name as `node`.
async fn entry<R: Registry>(store: &mut Timed<R>, node: &Node) -> Result<Option<Node>> {
    let nodes = store.list().await?.into_iter().collect::<Result<Vec<_>>>()?;
    Ok(nodes.into_iter().find(|listed| listed.name() == node.name()))
}

async fn wait_for(store: &mut Timed<impl Registry>, node: &Node) -> Result<()> {
    let details = |it: &Node| {
        let addresses: Vec<_> = it.addresses().map(str::to_owned).collect();
        (addresses, it.attribute_map(), it.incarnation(), it.has_left())
    };
    while entry(store, node).await?.as_ref().map(details) != Some(details(node)) {
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
