//! Previews a reload: runs each new or changed strategy on its own, and compares what it finds with the
//! current members.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use cluster_client::Preview;
use cluster_core::{Completeness, EventLog, NodeName, Snapshot, TopologyName};
use cluster_loader::{Discovered, DryRun};
use cluster_sdk::LocalNode;
use futures_util::future::join_all;
use libcluster_engine::ResolvedPlugin;

use super::diff::ConfigDiff;
use crate::resolved::ResolvedConfig;

/// How long a strategy gets to produce its first result.
const PREVIEW_MAX: Duration = Duration::from_secs(10);

/// Returns which nodes would join or leave each new, changed or removed topology. The strategies of the new
/// and changed ones run concurrently.
pub(crate) async fn dry_run(
    resolved: &ResolvedConfig,
    diff: &ConfigDiff,
    log: &EventLog,
    local: Option<&NodeName>,
) -> BTreeMap<TopologyName, Preview> {
    let (_, snapshot) = log.snapshot();

    let names = diff.added.iter().chain(&diff.changed);
    let topologies = names.filter_map(|name| Some((name, resolved.desired.topologies.get(name)?)));
    let previews = topologies.map(async |(name, topology)| {
        let before = members_of(&snapshot, name);
        let allow = &topology.allow;
        let excluded = Vec::from_iter(before.iter().filter(|name| !allow.contains(name.host())).cloned());
        let unknown = Preview::builder().leaves(excluded).partial(true).build();
        let Some(strategy) = &topology.strategy else { return (name.clone(), unknown) };
        let preview = match discover(name, strategy, resolved.config.local_node(0)).await {
            // Seeds aren't members, and changing them removes none.
            Ok(_) if topology.seeds.are_reported() => unknown,
            Ok(mut discovered) => {
                discovered.nodes.retain(|name, _| allow.contains(name.host()));
                compare(&before, discovered, local)
            }
            Err(error) => Preview::builder().error(Some(error)).build(),
        };
        (name.clone(), preview)
    });

    let removed = diff.removed.iter().map(|name| {
        let leaves = members_of(&snapshot, name).into_iter().collect();
        (name.clone(), Preview::builder().leaves(leaves).build())
    });
    join_all(previews).await.into_iter().chain(removed).collect()
}

/// Returns the members that a topology's strategy currently reports.
fn members_of(snapshot: &Snapshot, topology: &TopologyName) -> BTreeSet<NodeName> {
    let members =
        snapshot.members.values().filter(|member| member.topologies.iter().any(|it| it.name == *topology));
    members.map(|member| member.name.clone()).collect()
}

fn compare(before: &BTreeSet<NodeName>, discovered: Discovered, local: Option<&NodeName>) -> Preview {
    let partial = discovered.completeness == Completeness::Partial;
    let after: BTreeSet<_> = discovered.nodes.into_keys().filter(|name| Some(name) != local).collect();

    // A partial result says nothing about the nodes that it omits.
    let leaves = if partial { Vec::new() } else { before.difference(&after).cloned().collect() };
    Preview::builder()
        .joins(after.difference(before).cloned().collect())
        .leaves(leaves)
        .partial(partial)
        .error(None)
        .build()
}

/// Runs one topology's strategy until its first result.
async fn discover(
    topology: &TopologyName,
    plugin: &ResolvedPlugin,
    local: LocalNode,
) -> Result<Discovered, String> {
    let label = format!("dry run of {topology}");
    let dry_run = DryRun::new(plugin.kind, &plugin.name, plugin.config.clone(), &label, local);
    let result = dry_run.run(&*plugin.handle, PREVIEW_MAX).await;
    let result = result.map_err(|error| format!("cannot start the strategy: {error}"))?;

    let reason = result.reason().map(|reason| reason.to_string());
    result
        .discovered
        .ok_or_else(|| reason.unwrap_or_else(|| format!("no result within {} s", PREVIEW_MAX.as_secs())))
}
