//! `check_registry` passes a correct registry, and names the rule that a faulty one breaks.
#![cfg(test)]

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use cluster_sdk::{
    Node, Registry, Result,
    anyhow::{bail, ensure},
    schemars::JsonSchema,
    serde::Deserialize,
    testing::check_registry,
    tokio::time::{Instant, sleep},
};
use serde_json::json;

/// The store of each fault, with its entries by cluster and name.
static STORES: Mutex<BTreeMap<String, Entries>> = Mutex::new(BTreeMap::new());

type Entries = BTreeMap<(String, String), (Node, Instant)>;

#[derive(Deserialize, JsonSchema)]
struct Config {
    fault: String,
}

struct Memory {
    fault: String,
    cluster: String,
    /// The nodes that this connection has written.
    written: Vec<String>,
}

/// With sessions, an entry ends with its connection, as ZooKeeper's ephemeral znodes do.
impl Drop for Memory {
    fn drop(&mut self) {
        if let Some(entries) = STORES.lock().unwrap().get_mut(&self.fault)
            && self.fault == "uses sessions"
        {
            entries.retain(|(cluster, name), _| *cluster != self.cluster || !self.written.contains(name));
        }
    }
}

impl Registry for Memory {
    const NAME: &'static str = "memory";
    type Config = Config;

    async fn connect(config: &Config, cluster: &str) -> Result<Self> {
        Ok(Self { fault: config.fault.clone(), cluster: cluster.to_owned(), written: Vec::new() })
    }

    async fn announce(&mut self, node: &Node, ttl: Duration) -> Result<()> {
        let node = match self.fault.as_str() {
            "keeps only names" => Node::new(node.name().clone()),
            "ignores a leave" if node.has_left() => return Ok(()),
            _ => node.clone(),
        };
        if self.fault == "is slow" {
            sleep(Duration::from_secs(6)).await;
        }
        self.written.push(node.name().to_string());
        let ttl = if matches!(self.fault.as_str(), "never expires" | "uses sessions") {
            Duration::from_secs(3600)
        } else {
            ttl
        };

        let mut stores = STORES.lock().unwrap();
        let entries = stores.entry(self.fault.clone()).or_default();
        let key = (self.cluster.clone(), node.name().to_string());
        let is_older = entries.get(&key).is_some_and(|(known, _)| known.incarnation() > node.incarnation());
        if !is_older || self.fault == "last write wins" {
            entries.insert(key, (node, Instant::now() + ttl));
        }
        Ok(())
    }

    async fn list(&mut self) -> Result<Vec<Result<Node>>> {
        let mut stores = STORES.lock().unwrap();
        let entries = stores.entry(self.fault.clone()).or_default();
        ensure!(self.fault != "needs its bucket" || !entries.is_empty(), "no such bucket");

        entries.retain(|_, (_, expiry)| Instant::now() < *expiry);
        let is_visible = |cluster: &str| {
            cluster == self.cluster
                || (self.fault == "matches a prefix" && cluster.starts_with(&self.cluster))
        };
        Ok(entries
            .iter()
            .filter(|((cluster, _), _)| is_visible(cluster))
            .map(|(_, (node, _))| Ok(node.clone()))
            .collect())
    }

    async fn changed(&mut self) -> Result<()> {
        match self.fault.as_str() {
            "refuses the watch" => bail!("no watches here"),
            "misreads a notification" if !self.written.is_empty() => panic!("unknown event"),
            "notifies for nothing" => Ok(()),
            "notifies now and then" => {
                sleep(Duration::from_millis(100)).await;
                Ok(())
            }
            "blocks in the watch" => loop {
                std::thread::park();
            },
            _ => std::future::pending().await,
        }
    }
}

fn check(fault: &str) -> Result<()> {
    check_registry::<Memory>(json!({ "fault": fault }))
}

#[test]
fn a_correct_registry_passes() {
    check("none").unwrap();
    check("uses sessions").unwrap();
    check("notifies now and then").unwrap();
}

#[test]
fn a_broken_watch_is_named() {
    std::thread::scope(|scope| {
        for (fault, cause) in [
            ("refuses the watch", "`changed` failed: no watches here"),
            ("misreads a notification", "`changed` panicked: unknown event"),
            ("notifies for nothing", "it keeps returning although nothing has changed"),
            ("blocks in the watch", "`changed` blocks its thread"),
        ] {
            scope.spawn(move || {
                let error = format!("{:#}", check(fault).unwrap_err());
                assert!(error.contains(cause), "{fault}: {error}");
            });
        }
    });
}

#[test]
fn a_wrong_answer_names_its_rule() {
    for (fault, rule) in [
        ("needs its bucket", "`list` runs before `announce`"),
        ("matches a prefix", "clusters with different names"),
        ("last write wins", "an older incarnation"),
    ] {
        let error = check(fault).unwrap_err().to_string();
        assert!(error.starts_with(rule), "{fault}: {error}");
    }
}

#[test]
#[ignore = "make test-long"]
fn long_a_change_that_never_comes_names_its_rule() {
    std::thread::scope(|scope| {
        for (fault, rule) in [
            ("keeps only names", "two nodes must see each other"),
            ("is slow", "two nodes must see each other"),
            ("ignores a leave", "a node that leaves"),
            ("never expires", "an entry must expire"),
        ] {
            scope.spawn(move || assert!(check(fault).unwrap_err().to_string().starts_with(rule), "{fault}"));
        }
    });
}
