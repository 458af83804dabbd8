//! What a strategy gets for free when its source misbehaves.
#![cfg(test)]

use std::time::Duration;

use cluster_sdk::{
    Completeness::{Complete, Partial},
    Context, Discover, Node, Report, Result, View,
    anyhow::bail,
    discover_parts,
    host::InstanceStatus,
    schemars::JsonSchema,
    serde::Deserialize,
    testing::{TestHost, TestOptions},
    tokio::time::sleep,
};
use cluster_types::Health;
use serde_json::json;

#[derive(Deserialize, JsonSchema)]
struct Config {
    /// What the source says in each round. The last one repeats.
    rounds: Vec<String>,
}

impl Config {
    fn take(&self, round: &mut usize) -> &str {
        *round += 1;
        self.rounds.get(*round - 1).or_else(|| self.rounds.last()).unwrap()
    }
}

/// A round is a list of names separated by commas, or `fail`.
struct List(usize);

impl Discover for List {
    const NAME: &'static str = "list";
    type Config = Config;

    fn new(_: &Config) -> Result<Self> {
        Ok(Self(0))
    }

    async fn discover(&mut self, config: &Config, ctx: &Context) -> Result<View> {
        let round = config.take(&mut self.0);
        if round == "fail" {
            bail!("the source fails");
        }
        if round.contains("odd") {
            ctx.degraded("something is odd");
        }
        let node = |name: &str| {
            let large = if name.starts_with("large") { 8 } else { 0 };
            let node = Node::try_new(name)?.attribute("zone", "eu");
            Ok::<_, cluster_sdk::Error>(
                (0..large).fold(node, |it, key| it.attribute(&key.to_string(), &"x".repeat(60_000))),
            )
        };
        ctx.complete_view(Vec::from_iter(round.split(',')).into_iter().map(node))
    }
}

/// A round is a list of regions, or `fail`. Each region has one node, and answers after as many seconds as its name has
/// letters. One that ends in `!` fails.
struct Regions(usize);

impl Discover for Regions {
    const NAME: &'static str = "regions";
    type Config = Config;

    fn new(_: &Config) -> Result<Self> {
        Ok(Self(0))
    }

    async fn discover(&mut self, config: &Config, ctx: &Context) -> Result<View> {
        let round = config.take(&mut self.0);
        if round == "fail" {
            bail!("the regions are unknown");
        }
        let look_up = async |region: &str| {
            sleep(Duration::from_secs(region.len() as u64)).await;
            if round.contains(&format!("{region}!")) {
                bail!("{region} fails");
            }
            Ok(View::complete([Node::try_new(&format!("app@{region}"))?]))
        };
        discover_parts(ctx, round.split(',').map(|it| it.trim_end_matches('!')), look_up).await
    }
}

fn start<D: Discover>(rounds: &[&str]) -> TestHost {
    let options = TestOptions::with_fake_clock().with_members_max(5);
    options.discover::<D>(json!({ "rounds": rounds })).unwrap()
}

fn status_with_reason(host: &TestHost) -> (Health, String) {
    let InstanceStatus { health, reason, .. } = host.wait_for_status(|it| it.reason.is_some()).unwrap();
    (health, reason.unwrap().to_string())
}

/// Returns the next lists as `PART=NODES`, with a `?` if they are partial.
fn lists(host: &TestHost, count: usize) -> String {
    let show = |view: View| {
        let mark = if view.completeness == Partial { "?" } else { "" };
        format!("{}={}{mark}", view.part.as_deref().unwrap_or_default(), view.names().join(","))
    };
    Vec::from_iter((0..count).map(|_| show(host.next_view().unwrap()))).join(" ")
}

#[test]
fn junk_is_skipped_with_a_note() {
    for junk in ["b@null", "b@$POD_IP", "b@10.9.0.256", "no name"] {
        let host = start::<List>(&[&format!("a@h,{junk}")]);
        assert_eq!(lists(&host, 1), "=a@h");
        let (health, reason) = status_with_reason(&host);
        assert!(health == Health::Running && reason.contains(junk), "{reason}");
    }
}

#[test]
fn a_list_of_nothing_but_junk_is_a_failure() {
    for junk in ["a@null,b@None", "no name"] {
        let host = start::<List>(&[junk]);
        let (health, reason) = status_with_reason(&host);
        assert!(health == Health::Degraded && reason.starts_with("no entry is valid"), "{reason}");
        assert!(host.reports().iter().all(|it| *it == Report::Reset(View::partial([]))));
    }
}

/// This one doesn't even fit in a chunk of the ABI.
#[test]
fn an_oversized_node_keeps_its_place_and_its_small_attributes() {
    let host = start::<List>(&["a@h,large@h"]);
    let nodes = ["a@h", "large@h"].map(|name| Node::try_new(name).unwrap().attribute("zone", "eu"));
    assert_eq!(host.next_view().unwrap(), View::complete(nodes));
    let note = "large@h is too large, and has lost its largest attributes";
    assert_eq!(status_with_reason(&host), (Health::Running, note.to_owned()));
}

#[test]
fn a_list_of_ten_times_the_limit_is_not_sent() {
    let names = Vec::from_iter((0..50).map(|number| format!("a@h{number}")));
    let host = start::<List>(&[&names.join(",")]);
    let reason = "the list has at least 50 nodes, but members_max is 5";
    assert_eq!(status_with_reason(&host), (Health::Degraded, reason.to_owned()));
    assert_eq!(host.reports(), []);
}

/// Otherwise, the change of health says so.
#[test]
fn a_failure_is_reported_as_a_list_if_the_strategy_was_degraded_already() {
    let host = start::<List>(&["odd@h", "fail"]);
    assert_eq!(lists(&host, 2), "=odd@h =?");
    host.run_for(Duration::from_secs(600)).unwrap();
    assert_eq!(host.reports(), []);
}

#[test]
fn parts_are_announced_and_then_reported_as_each_ends() {
    let host = start::<Regions>(&["slowest,eu"]);
    assert_eq!(lists(&host, 3), "eu=? slowest=? eu=app@eu");
    assert_eq!(host.elapsed().as_secs(), 2);
    assert_eq!(lists(&host, 1), "slowest=app@slowest");
    assert_eq!(host.elapsed().as_secs(), 7, "the lookups overlap");
}

#[test]
fn a_failing_part_spoils_only_itself() {
    let host = start::<Regions>(&["eu,asia", "eu!,asia"]);
    assert_eq!(lists(&host, 4), "asia=? eu=? eu=app@eu asia=app@asia");
    assert_eq!(lists(&host, 3), "eu=? asia=app@asia asia=app@asia");
    assert_eq!(status_with_reason(&host), (Health::Degraded, "eu fails".to_owned()));
}

#[test]
fn every_part_fails_with_the_whole_lookup() {
    for failure in ["fail", "eu!,asia!"] {
        let host = start::<Regions>(&["eu,asia", failure]);
        lists(&host, 4);
        let mut failed = [0, 1].map(|_| lists(&host, 1));
        failed.sort();
        assert_eq!(failed, ["asia=?", "eu=?"]);
    }
}

#[test]
fn a_part_that_is_gone_is_empty() {
    let host = start::<Regions>(&["eu", "asia"]);
    assert_eq!(lists(&host, 5), "eu=app@eu asia=? eu= asia=app@asia asia=app@asia");
    assert_eq!(host.next_view().unwrap().completeness, Complete);
}
