//! Strategies whose nodes meet in a store that fails, hangs, and notifies for no reason.
#![cfg(test)]

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use cluster_sdk::{
    Health, Node, Registry, Report, Result, StopReason, View,
    anyhow::bail,
    schemars::JsonSchema,
    serde::Deserialize,
    testing::{TestHost, TestOptions},
};
use serde_json::json;

#[derive(Clone, Copy, Default, PartialEq)]
enum Mode {
    #[default]
    Works,
    Fails,
    Hangs,
    /// Notifies all the time.
    Babbles,
    /// Refuses every watch.
    RefusesWatches,
    /// Ends one watch, and then works.
    DropsOneWatch,
}

#[derive(Default)]
struct Store {
    mode: Mode,
    entries: BTreeMap<String, Node>,
    clusters: Vec<String>,
    announcements: usize,
    lists: usize,
}

/// The store of each test, by its name in the config.
static STORES: Mutex<BTreeMap<String, Store>> = Mutex::new(BTreeMap::new());

#[derive(Deserialize, JsonSchema)]
struct Config {
    store: String,
}

struct Memory {
    store: String,
}

impl Memory {
    async fn answer<T>(&self, answer: impl FnOnce(&mut Store) -> T) -> Result<T> {
        let mode = change(&self.store, |store| store.mode);
        match mode {
            Mode::Fails => bail!("the disk is full"),
            Mode::Hangs => std::future::pending().await,
            _ => Ok(change(&self.store, answer)),
        }
    }
}

impl Registry for Memory {
    const NAME: &'static str = "memory";
    type Config = Config;

    async fn connect(config: &Config, cluster: &str) -> Result<Self> {
        let memory = Self { store: config.store.clone() };
        memory.answer(|store| store.clusters.push(cluster.to_owned())).await?;
        Ok(memory)
    }

    async fn announce(&mut self, node: &Node, _: Duration) -> Result<()> {
        let write = |store: &mut Store| {
            store.announcements += 1;
            store.entries.insert(node.name().to_string(), node.clone());
        };
        self.answer(write).await
    }

    async fn list(&mut self) -> Result<Vec<Result<Node>>> {
        let read = |store: &mut Store| {
            store.lists += 1;
            store.entries.values().cloned().map(Ok).collect()
        };
        self.answer(read).await
    }

    async fn changed(&mut self) -> Result<()> {
        match change(&self.store, |store| store.mode) {
            Mode::Babbles => Ok(()),
            Mode::RefusesWatches => bail!("no watches here"),
            Mode::DropsOneWatch => {
                change(&self.store, |store| store.mode = Mode::Works);
                bail!("the connection was idle")
            }
            _ => std::future::pending().await,
        }
    }
}

fn stores() -> MutexGuard<'static, BTreeMap<String, Store>> {
    STORES.lock().unwrap()
}

fn change<T>(store: &str, change: impl FnOnce(&mut Store) -> T) -> T {
    change(stores().entry(store.to_owned()).or_default())
}

/// Starts the strategy with a store that has the node `b@h`.
fn start(store: &str, options: &TestOptions) -> TestHost {
    change(store, |store| store.entries.insert("b@h".to_owned(), Node::try_new("b@h").unwrap()));
    options.registry::<Memory>(json!({ "store": store })).unwrap()
}

fn names(report: &Report) -> Vec<String> {
    let nodes = match report {
        Report::Reset(view) => &view.nodes,
        Report::Apply(changes) => &changes.upserts,
    };
    nodes.iter().map(|node| node.to_name().unwrap().to_string()).collect()
}

/// While the store fails or hangs, no report pretends that a node was seen, and the last one has no time to
/// live.
#[test]
fn an_outage_is_reported_and_silences_no_node() {
    for (name, mode, reason) in [
        ("fails", Mode::Fails, "the disk is full"),
        ("hangs", Mode::Hangs, "timed out: the store did not answer within 5 s"),
    ] {
        let host = start(name, &TestOptions::with_fake_clock());
        assert_eq!(host.next_view().unwrap().names(), ["b@h"]);
        change(name, |store| store.mode = mode);
        let status = host.wait_for_status(|status| status.reason.is_some()).unwrap();
        let message = status.reason.unwrap().to_string();
        // Either call may be the first after the store has changed.
        assert_eq!(message.replace("`list` ", "").replace("`announce` ", ""), reason);
        host.run_for(Duration::from_secs(1)).unwrap();
        assert_eq!(host.reports().last(), Some(&Report::Reset(View::partial([]))));
        host.run_for(Duration::from_secs(120)).unwrap();
        assert_eq!(host.reports(), []);
        change(name, |store| store.mode = Mode::Works);
        host.wait_for_status(|status| status.reason.is_none()).unwrap();
        assert_eq!(change(name, |store| store.clusters[0].clone()), "test");
    }
}

#[test]
fn an_invalid_node_is_skipped_and_an_oversized_one_is_trimmed() {
    let node = || Node::try_new("bad@h").unwrap();
    for (name, node, expected) in [
        ("key", node().attribute("", "no key"), &["b@h"][..]),
        ("size", node().attribute("large", &"x".repeat(20_000)), &["b@h", "bad@h"]),
        ("count", (0..200).fold(node(), |node, _| node.address("h:1")), &["b@h", "bad@h"]),
    ] {
        change(name, |store| store.entries.insert("bad@h".to_owned(), node));
        let host = start(name, &TestOptions::with_fake_clock());
        assert_eq!(host.next_view().unwrap().names(), expected);
        let note = host.wait_for_status(|status| status.reason.is_some()).unwrap().reason.unwrap();
        assert!(note.message().contains("bad@h"), "{note}");
    }
}

#[test]
fn needless_notifications_do_not_flood_the_store() {
    let host = start("babbles", &TestOptions::with_fake_clock());
    change("babbles", |store| store.mode = Mode::Babbles);
    host.run_for(Duration::from_secs(60)).unwrap();
    let lists = change("babbles", |store| store.lists);
    assert!((20..=700).contains(&lists), "{lists}");
}

#[test]
fn a_timeout_names_the_call_that_hung() {
    change("hung", |store| store.mode = Mode::Hangs);
    let host = start("hung", &TestOptions::with_fake_clock());
    let reason = host.wait_for_status(|status| status.reason.is_some()).unwrap().reason.unwrap();
    assert!(reason.message().starts_with("`connect` timed out"), "{reason}");
}

#[test]
fn a_watch_that_keeps_failing_degrades_the_topology_and_backs_off_until_it_works() {
    change("no watches", |store| store.mode = Mode::RefusesWatches);
    let host = start("no watches", &TestOptions::with_fake_clock());
    let status = host.wait_for_status(|status| status.reason.is_some()).unwrap();
    assert_eq!(status.health, Health::Degraded);
    assert_eq!(status.reason.unwrap().message(), "the watch keeps failing: no watches here");

    let connections = || change("no watches", |store| store.clusters.len());
    let before = connections();
    change("no watches", |store| store.entries.insert("c@h".to_owned(), Node::try_new("c@h").unwrap()));
    host.run_for(Duration::from_secs(60)).unwrap();
    assert!(connections() - before <= 21, "at most one per interval, but {}", connections() - before);
    assert!(host.reports().iter().any(|report| names(report).contains(&"c@h".to_owned())), "lists go on");
    assert_eq!(host.status().unwrap().health, Health::Degraded);

    change("no watches", |store| store.mode = Mode::Works);
    host.run_for(Duration::from_secs(10)).unwrap();
    assert_eq!(host.status().unwrap().health, Health::Running);
}

#[test]
fn a_watch_that_ends_now_and_then_is_no_problem() {
    let host = start("idle", &TestOptions::with_fake_clock());
    for _ in 0..5 {
        change("idle", |store| store.mode = Mode::DropsOneWatch);
        for _ in 0..15 {
            host.run_for(Duration::from_secs(1)).unwrap();
            assert_eq!(host.status().unwrap().reason, None);
        }
    }
    assert_eq!(change("idle", |store| store.clusters.len()), 6);
}

#[test]
fn only_a_node_that_leaves_is_withdrawn() {
    for (name, reason, leaves) in
        [("leave", StopReason::Leave, true), ("restart", StopReason::Restart, false)]
    {
        let host = start(name, &TestOptions::default());
        let entry = || change(name, |store| store.entries.get("test@127.0.0.1").cloned());
        host.wait_for_report(|report| {
            names(report).contains(&"test@127.0.0.1".to_owned()) || entry().is_some()
        })
        .unwrap();
        host.request_stop(reason, Duration::from_secs(2));
        assert_eq!(host.exit().unwrap().reason, None);
        assert_eq!(entry().unwrap().has_left(), leaves);
    }
}

/// This is how `cluster-host discover` runs strategies.
#[test]
fn a_node_that_is_not_part_of_the_cluster_writes_nothing() {
    let mut options = TestOptions::with_fake_clock();
    options.local = options.local.with_present(false);
    let host = start("absent", &options);
    assert_eq!(host.next_view().unwrap().names(), ["b@h"]);
    host.run_for(Duration::from_secs(60)).unwrap();
    host.stop().unwrap();
    assert_eq!(change("absent", |store| store.announcements), 0);
}

/// A store that needs 8 s for a list.
struct Distant;

impl Registry for Distant {
    const NAME: &'static str = "distant";
    type Config = Config;
    const TIMEOUT: Duration = Duration::from_secs(10);

    async fn connect(_: &Config, _: &str) -> Result<Self> {
        Ok(Self)
    }

    async fn announce(&mut self, _: &Node, _: Duration) -> Result<()> {
        Ok(())
    }

    async fn list(&mut self) -> Result<Vec<Result<Node>>> {
        tokio::time::sleep(Duration::from_secs(8)).await;
        Ok(vec![Ok(Node::try_new("b@h")?)])
    }
}

#[test]
fn a_registry_can_give_its_store_more_time() {
    let host = TestOptions::with_fake_clock().registry::<Distant>(json!({ "store": "" })).unwrap();
    assert_eq!(host.next_view().unwrap().names(), ["b@h"]);
}
