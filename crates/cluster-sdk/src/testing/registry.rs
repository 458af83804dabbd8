//! A ready-made test for a [`Registry`].

use std::{thread, time::Duration};

use anyhow::{Context as _, Result, anyhow, ensure};
use cluster_types::Node;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::WAIT_MAX;
use crate::{Registry, options::config};

/// The TTL for entries that must outlast the test.
const LONG_TTL: Duration = Duration::from_secs(300);
/// The TTL for the entry that must expire. Some stores only count whole seconds.
const SHORT_TTL: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Checks a [`Registry`] against its real store, which `config` points to. It takes a few seconds, and blocks the thread.
///
/// It calls the registry in the order in which the daemon does, and checks that:
///
/// 1. a store that no node has written to can be listed,
/// 2. two nodes see each other with all their details, and another cluster sees neither,
/// 3. an older incarnation of a node doesn't replace a newer one,
/// 4. a node that leaves is listed as having left, and can come back,
/// 5. the entry of a node that has died expires, whether by its `ttl` or with its connection.
///
/// As in the daemon, each call has 5 s.
///
/// Use a fresh store, or the first step proves little. The entries have a random cluster name, and expire after five minutes.
///
/// ```no_run
/// # fn test<MyRegistry: cluster_sdk::Registry>() {
/// let config = serde_json::json!({ "url": "http://127.0.0.1:2379" });
/// cluster_sdk::testing::check_registry::<MyRegistry>(config).unwrap();
/// # }
/// ```
///
/// # Errors
/// Returns the first rule that the registry breaks, along with the cause.
pub fn check_registry<R: Registry>(config: Value) -> Result<()> {
    // The caller may be an async test, whose thread already has a runtime.
    let checked = thread::spawn(move || {
        let config =
            config::parse(config).map_err(|errors| anyhow!("the config is not valid: {errors:?}"))?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        // As in the daemon, a registry may use `spawn_local`.
        tokio::task::LocalSet::new().block_on(&runtime, check::<R>(&config))
    });
    checked.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

async fn check<R: Registry>(config: &R::Config) -> Result<()> {
    let cluster = format!("check-{:08x}", fastrand::u32(..));
    let alice =
        Node::try_new("alice@10.0.0.1")?.address("10.0.0.1:9000").attribute("zone", "eu").with_incarnation(2);
    let bob = Node::try_new("bob@10.0.0.2")?.with_incarnation(1);

    let (mut first, mut second) =
        step("`list` runs before `announce`, so an empty store must give an empty list", async {
            Ok((connect::<R>(config, &cluster).await?, connect::<R>(config, &cluster).await?))
        })
        .await?;

    step("two nodes must see each other, with their addresses, attributes and incarnations", async {
        first.announce(&alice, LONG_TTL).await?;
        second.announce(&bob, LONG_TTL).await?;
        wait_for(&mut first, &bob).await?;
        wait_for(&mut second, &alice).await
    })
    .await?;

    // The other cluster's name starts with this one's, which catches a careless prefix search in the next step.
    let stranger = Node::try_new("stranger@10.0.0.9")?.with_incarnation(1);
    step("clusters with different names must not see each other", async {
        let mut other = connect::<R>(config, &format!("{cluster}-other")).await?;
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
        in_time(R::TIMEOUT, "withdraw", second.0.withdraw(&bob, LONG_TTL)).await?;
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
        let mut last = Timed(in_time(R::TIMEOUT, "connect", R::connect(config, &cluster)).await?);
        last.announce(&mortal, SHORT_TTL).await?;
        drop(last);
        while entry(&mut second, &mortal).await?.is_some() {
            // Some stores only remove expired entries when a live node renews its own.
            first.announce(&alice, LONG_TTL).await?;
            sleep(POLL_INTERVAL).await;
        }
        wait_for(&mut second, &alice).await
    })
    .await
}

/// Runs one step with a time limit, and names its rule if it fails.
async fn step<T>(rule: &'static str, work: impl Future<Output = Result<T>>) -> Result<T> {
    let result = timeout(WAIT_MAX, work).await;
    result.unwrap_or_else(|_| Err(anyhow!("this didn't happen within {WAIT_MAX:?}"))).context(rule)
}

/// A registry whose calls have the daemon's time limit.
struct Timed<R>(R);

impl<R: Registry> Timed<R> {
    async fn announce(&mut self, node: &Node, ttl: Duration) -> Result<()> {
        in_time(R::TIMEOUT, "announce", self.0.announce(node, ttl)).await
    }
}

async fn in_time<T>(limit: Duration, method: &str, call: impl Future<Output = Result<T>>) -> Result<T> {
    let result = timeout(limit, call).await;
    let result = result.unwrap_or_else(|_| Err(anyhow!("the daemon waits only {limit:?}")));
    result.with_context(|| format!("`{method}` failed"))
}

/// Connects to a cluster that has no nodes yet, and lists it as the daemon would.
async fn connect<R: Registry>(config: &R::Config, cluster: &str) -> Result<Timed<R>> {
    let mut store = in_time(R::TIMEOUT, "connect", R::connect(config, cluster)).await?;
    let entries = in_time(R::TIMEOUT, "list", store.list()).await?;
    ensure!(entries.is_empty(), "a new cluster has the entries {entries:?}");
    Ok(Timed(store))
}

/// Returns the listed entry that has the same name as `node`.
async fn entry<R: Registry>(store: &mut Timed<R>, node: &Node) -> Result<Option<Node>> {
    let nodes = in_time(R::TIMEOUT, "list", store.0.list()).await?.into_iter().collect::<Result<Vec<_>>>()?;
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
