//! The file `peers.json`: the recent peers of each topology with seeds. Unlike the members, they include the nodes
//! that have left, so a cluster that was shut down cleanly can form again without its seeds.
//!
//! ```json
//! {"default": {"peers": [["web@10.0.0.4", {"address": "10.0.0.4:7950", "has_left": false}, 24]]}}
//! ```

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use cluster_core::TopologyName;
use cluster_detector::SavedPeers;
use futures_util::future::BoxFuture;
use libcluster_engine::PeerStore;
use tokio::task::JoinSet;
use tracing::warn;

use super::directory::FILE_MODE;
use crate::io::atomic_file::atomic_write;

/// The file, which is written in the background.
#[derive(Debug)]
pub(crate) struct PeersFile {
    path: PathBuf,
    /// What the file contains, or will contain when the current write finishes.
    pub(crate) content: BTreeMap<TopologyName, SavedPeers>,
    writing: JoinSet<io::Result<()>>,
    has_failed: bool,
}

impl PeersFile {
    /// Reads the file in a state directory. A missing or damaged file yields no peers.
    pub(crate) fn open(directory: &Path) -> Self {
        let path = directory.join("peers.json");
        let content = fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        let content = content.unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                warn!(file = %path.display(), err = %error, "cannot read the saved peers");
            }
            BTreeMap::new()
        });
        Self { path, content, writing: JoinSet::new(), has_failed: false }
    }

    /// Starts writing `content` if it has changed, unless the disk is still busy. Call this every few seconds.
    pub(crate) fn write(&mut self, content: BTreeMap<TopologyName, SavedPeers>) {
        if let Some(Ok(result)) = self.writing.try_join_next() {
            self.handle_result(&result);
        }
        if self.writing.is_empty() && (content != self.content || self.has_failed) {
            let path = self.path.clone();
            self.content = content.clone();
            self.writing
                .spawn_blocking(move || atomic_write(&serde_json::to_vec(&content)?, &path, FILE_MODE));
        }
    }

    /// Writes the final content, and waits until it is on disk.
    pub(crate) async fn close(mut self, content: BTreeMap<TopologyName, SavedPeers>) {
        self.flush().await;
        self.write(content);
        self.flush().await;
    }

    async fn flush(&mut self) {
        if let Some(Ok(result)) = self.writing.join_next().await {
            self.handle_result(&result);
        }
    }

    fn handle_result(&mut self, result: &io::Result<()>) {
        if let (Err(error), false) = (result, self.has_failed) {
            warn!(file = %self.path.display(), err = %error, "cannot save the peers");
        }
        self.has_failed = result.is_err();
    }
}

impl PeerStore for PeersFile {
    fn saved(&self) -> BTreeMap<TopologyName, SavedPeers> {
        self.content.clone()
    }

    fn save(&mut self, peers: BTreeMap<TopologyName, SavedPeers>) {
        self.write(peers);
    }

    fn save_last(self: Box<Self>, peers: BTreeMap<TopologyName, SavedPeers>) -> BoxFuture<'static, ()> {
        Box::pin(self.close(peers))
    }
}
