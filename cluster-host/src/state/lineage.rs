//! Finds what a daemon's nodes were before it started.
//!
//! A default state directory is named after `[node]`, or else after the config file's path. Either can change while the
//! services stay the same, so a node continues from the newest journal that has its name, whichever directory that is in.

use std::{
    cmp::Reverse,
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::SystemTime,
};

use cluster_core::NodeName;
use libcluster_engine::{DesiredState, SavedNode};

use super::{
    JournalContent, StoreKey,
    directory::{JOURNAL, SERVICES, default_directories, default_directory, watcher_name},
    migration::legacy_nodes,
    services_file::{self, Purpose},
};
use crate::config::DAEMON_SERVICE;

/// How many other journals are read. Each release directory leaves one behind, and only the latest ones can matter.
const JOURNALS_MAX: usize = 16;

/// Where a daemon's nodes may have been saved.
#[derive(Debug)]
pub(crate) struct Lineage<'a> {
    /// The daemon's own state directory.
    pub(crate) own: &'a Path,
    /// The directory that has the default state directories.
    pub(crate) home: Option<&'a Path>,
    pub(crate) config_file: Option<&'a Path>,
    pub(crate) key: &'a StoreKey,
}

impl Lineage<'_> {
    /// Returns the nodes that a daemon continues from, the latest first. `own` is its own journal.
    pub(crate) fn saved_nodes(&self, own: &JournalContent, desired: &DesiredState) -> Vec<SavedNode> {
        let names = BTreeSet::from_iter(desired.locals.values().map(|node| &node.name));
        let mut nodes = self.nodes(own, |name| names.contains(name));

        // The journals from before 0.3 only count until this daemon has run services itself.
        let has_run_services =
            self.own.join(SERVICES).exists() || own.snapshot.locals().any(|it| !it.is_self);
        if let Some(home) = self.home
            && !has_run_services
        {
            nodes.extend(legacy_nodes(home, &self.any_node(), desired, &nodes));
        }
        nodes
    }

    /// Returns the nodes of the daemon's own journal, and of the newer ones that have any of the wanted ones.
    pub(super) fn nodes(
        &self,
        own: &JournalContent,
        is_wanted: impl Fn(&NodeName) -> bool,
    ) -> Vec<SavedNode> {
        let own = Generation::of(own);
        let newer = self.newer_directories().into_iter().filter_map(|it| self.generation(&it, &own));
        let mut generations = Vec::from_iter(newer.filter(|it| it.names.iter().any(&is_wanted)));
        generations.push(own);
        latest(generations)
    }

    /// Reads the journal in another directory.
    fn generation(&self, directory: &Path, own: &Generation) -> Option<Generation> {
        let mut generation = Generation::of(&JournalContent::of_other_daemon(directory, &self.any_node())?);

        let without_node = |(home, file)| default_directory(home, &self.key.cluster, &watcher_name(file));
        if self.home.zip(self.config_file).map(without_node).is_some_and(|it| it == directory) {
            // This daemon has run without `[node]` since, and maybe without any node.
            generation.names.extend(own.names.iter().cloned());
        } else if !self.has_same_file_name(directory) {
            // All of a machine's stand-ins have one name, so that alone doesn't tell a second daemon from this one.
            generation.names.retain(|name| name.basename() != DAEMON_SERVICE);
        }
        Some(generation)
    }

    fn has_same_file_name(&self, directory: &Path) -> bool {
        let saved = services_file::read(directory, Purpose::Check);
        saved.zip(self.config_file).is_some_and(|(saved, file)| saved.has_file_name_of(file))
    }

    /// Returns the directories whose journals were written after the daemon's own, the newest first.
    pub(super) fn newer_directories(&self) -> Vec<PathBuf> {
        let own = written_at(self.own);
        let all = self.home.into_iter().flat_map(|home| default_directories(home, &self.key.cluster));
        let mut newer =
            Vec::from_iter(all.map(|it| (Reverse(written_at(&it)), it)).filter(|(time, _)| time.0 > own));
        newer.sort();
        newer.into_iter().take(JOURNALS_MAX).map(|(_, directory)| directory).collect()
    }

    fn any_node(&self) -> StoreKey {
        StoreKey { node: None, ..self.key.clone() }
    }
}

/// The local nodes in one journal.
#[derive(Debug)]
struct Generation {
    nodes: Vec<SavedNode>,
    /// The names by which its daemon is recognized.
    names: BTreeSet<NodeName>,
}

impl Generation {
    fn of(journal: &JournalContent) -> Self {
        Self::new(SavedNode::all(&journal.snapshot, journal.is_same_boot))
    }

    fn new(nodes: Vec<SavedNode>) -> Self {
        Self { names: nodes.iter().map(|node| node.member.name.clone()).collect(), nodes }
    }
}

/// Merges the nodes of several journals, which begin with the newest.
///
/// Two journals that share a name are from the same daemon. So a node that only the older one has was removed, which has ended
/// its drain.
fn latest(generations: Vec<Generation>) -> Vec<SavedNode> {
    let mut seen = BTreeSet::new();
    let mut latest = Vec::new();
    for Generation { nodes, names } in generations {
        if seen.is_disjoint(&names) {
            latest.extend(nodes);
        }
        seen.extend(names);
    }
    latest
}

fn written_at(directory: &Path) -> Option<SystemTime> {
    directory.join(JOURNAL).metadata().and_then(|metadata| metadata.modified()).ok()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use cluster_core::{Attributes, Member, MemberState};

    use super::*;

    fn member(name: &str) -> Member {
        Member::builder()
            .name(name.parse().unwrap())
            .is_self(false)
            .state(MemberState::Leaving)
            .incarnation(None)
            .addresses([].into())
            .attributes(Attributes::default())
            .topologies([].into())
            .since(SystemTime::UNIX_EPOCH)
            .reason(None)
            .build()
    }

    #[test]
    fn a_node_that_its_daemon_has_since_run_without_does_not_continue() {
        let journal = |names: &[&str]| {
            let node = |name: &&str| SavedNode { member: Arc::new(member(name)), is_same_boot: true };
            Generation::new(names.iter().map(node).collect())
        };
        let newest_first =
            vec![journal(&["own@h", "v2@h"]), journal(&["second@h"]), journal(&["own@h", "v1@h"])];

        let continued = Vec::from_iter(latest(newest_first).into_iter().map(|it| it.member.name.to_string()));
        assert_eq!(continued, ["own@h", "v2@h", "second@h"]);
    }
}
