//! Takes over what was saved before 0.3, when each table in `[services]` had its own daemon, and each daemon its own kind of
//! hold. It runs before the engine gets the nodes, which then only finds today's holds.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use cluster_core::{HoldName, LocalKey, MAINTENANCE_ATTRIBUTE, Member, SERVICE_ATTRIBUTE};
use libcluster_engine::{
    DesiredNode, DesiredState, SavedNode,
    hold_file::{self, Entry},
};
use tokio::{task::spawn_blocking, time::timeout};
use tracing::{info, warn};

use super::{HoldFiles, JournalContent, StoreKey, default_directory, saver::WRITE_MAX};
use crate::{config::legacy_state_home, io::atomic_file::remove_if_present};

/// The holds that earlier releases may have stored for a daemon's nodes.
pub(crate) struct LegacyHolds<'a> {
    pub(crate) files: &'a HoldFiles,
    pub(crate) cluster: &'a str,
}

impl LegacyHolds<'_> {
    /// Moves all nodes' holds to their current files. `daemon` is the name in the file of the anchor's hold, if that wasn't
    /// its service or basename. This blocks.
    pub(crate) fn import(&self, desired: &DesiredState, saved: &[SavedNode], daemon: Option<&str>) {
        // Without `[node]`, a connector may have found the node.
        let configured = desired.anchor().and_then(|node| node.local_node().description());
        let found = || Some(saved.iter().find(|it| it.member.is_self)?.member.own_description());
        if let Some(node) = configured.or_else(found) {
            let owner =
                daemon.or_else(|| node.entry(SERVICE_ATTRIBUTE)).unwrap_or_else(|| node.name().basename());
            self.import_file(owner, &HoldName::of(&node, None));
        }
        self.import_tables(&desired.locals);

        for SavedNode { member, .. } in saved {
            self.import_from_journal(member);
        }
    }

    /// Moves the holds of the services that a reload adds.
    pub(crate) async fn import_added(&self, running: &DesiredState, desired: &DesiredState) {
        let mut added = desired.locals.clone();
        added.retain(|key, _| !running.locals.contains_key(key));
        if added.is_empty() {
            return;
        }

        let (files, cluster) = (self.files.clone(), self.cluster.to_owned());
        let import = move || LegacyHolds { files: &files, cluster: &cluster }.import_tables(&added);
        let _disk_hangs = timeout(WRITE_MAX, spawn_blocking(import)).await;
    }

    fn import_tables(&self, nodes: &BTreeMap<LocalKey, DesiredNode>) {
        for (key, node) in nodes {
            if let Some((table, node)) = key.instance().zip(node.local_node().description()) {
                self.import_file(table, &HoldName::of(&node, Some(table)));
            }
        }
    }

    /// Takes over the file `OWNER@CLUSTER.hold`.
    fn import_file(&self, owner: &str, name: &HoldName) {
        let file_name = format!("{owner}@{}.hold", self.cluster).replace('/', "_");
        for legacy in self.files.directories().map(|directory| directory.join(&file_name)) {
            if let Some(Entry::Hold(reason)) = hold_file::read(&legacy, None) {
                let is_saved = self.files.import(name.clone(), reason);
                if is_saved && let Err(error) = remove_if_present(&legacy) {
                    let help = "delete it, or the hold returns when the daemon restarts";
                    warn!(file = %legacy.display(), err = %error, help, "cannot remove a hold's legacy file");
                }
            }
        }
    }

    /// Takes a hold out of a journal, which is its only record in release 0.1. It gets the name that the node had then, and
    /// the engine moves it from there like any other.
    fn import_from_journal(&self, saved: &Member) {
        if saved.evidence.held
            && !saved.evidence.hold_is_stored
            && let Some(reason) = saved.attributes.get(MAINTENANCE_ATTRIBUTE)
        {
            let name = HoldName::of(&saved.own_description(), None).without_host();
            self.files.import(name, reason.to_owned());
        }
    }
}

/// Returns the services as their own daemons have saved them, apart from the `known` ones. Their journals stay as they are.
pub(super) fn legacy_nodes(
    home: &Path,
    key: &StoreKey,
    desired: &DesiredState,
    known: &[SavedNode],
) -> Vec<SavedNode> {
    let mut nodes = Vec::new();
    for (table, node) in desired.locals.iter().filter_map(|(key, node)| Some((key.instance()?, node))) {
        if known.iter().any(|saved| saved.member.name == node.name) {
            continue;
        }
        let directory = default_directory(&legacy_state_home(home, table), &key.cluster, node.name.as_str());
        let Some(JournalContent { snapshot, is_same_boot, .. }) =
            JournalContent::of_other_daemon(&directory, key)
        else {
            continue;
        };
        if let Some(member) = snapshot.local() {
            info!(node = %member.name, directory = %directory.display(), "service taken over from its own daemon");
            nodes.push(SavedNode { member: Arc::clone(member), is_same_boot });
        }
    }
    nodes
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::state::HoldDirectories;

    #[test]
    fn the_file_of_an_earlier_release_is_only_removed_once_its_hold_is_saved() {
        let home = tempfile::tempdir().unwrap();
        let (configured, legacy) = (home.path().join("state"), home.path().join("web@shop.hold"));
        fs::write(&legacy, "restoring a backup\n").unwrap();
        fs::write(&configured, "a file is in the way").unwrap();
        let web = HoldName::parse("hold.web.8080").unwrap();
        let import = |configured| {
            let files =
                HoldFiles::open(HoldDirectories { machine: Some(home.path().to_owned()), configured })
                    .unwrap();
            LegacyHolds { files: &files, cluster: "shop" }.import_file("web", &web);
            files.reason(&web)
        };

        assert_eq!(
            (import(Some(configured)).as_deref(), legacy.exists()),
            (Some("restoring a backup"), true)
        );

        import(None);
        assert_eq!(fs::read_to_string(home.path().join("hold.web.8080")).unwrap(), "restoring a backup\n");
        assert!(!legacy.exists());
    }
}
