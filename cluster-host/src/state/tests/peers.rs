//! The file with the recent peers.

use std::{collections::BTreeMap, fs};

use cluster_core::TopologyName;
use cluster_detector::SavedPeers;

use crate::state::PeersFile;

fn content(peer: &str) -> BTreeMap<TopologyName, SavedPeers> {
    let peers = serde_json::json!([[peer, {"address": "10.0.0.4:7950", "has_left": true}, 24]]);
    serde_json::from_value(serde_json::json!({"lan": {"peers": peers}})).unwrap()
}

#[tokio::test]
async fn the_last_peers_survive_a_restart_even_during_a_write() {
    let directory = tempfile::tempdir().unwrap();
    let mut file = PeersFile::open(directory.path());
    assert!(file.content.is_empty());
    file.write(content("first@h"));
    file.close(content("last@h")).await;
    assert_eq!(PeersFile::open(directory.path()).content, content("last@h"));
}

#[tokio::test]
async fn a_damaged_file_has_no_peers_and_is_replaced() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("peers.json"), r#"{"lan": {"pe"#).unwrap();
    let file = PeersFile::open(directory.path());
    assert!(file.content.is_empty());
    file.close(content("a@h")).await;
    assert_eq!(PeersFile::open(directory.path()).content, content("a@h"));
}

#[tokio::test]
async fn a_daemon_without_seeds_writes_no_file() {
    let directory = tempfile::tempdir().unwrap();
    PeersFile::open(directory.path()).close(BTreeMap::new()).await;
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
}

#[test]
fn closing_repeats_a_write_that_has_failed() {
    let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build().unwrap();
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join("state");
    // A file in place of the directory makes the first write fail.
    fs::write(&directory, "").unwrap();
    runtime.block_on(async {
        let mut file = PeersFile::open(&directory);
        file.write(content("a@h"));
        // With one blocking thread, this runs after the write.
        tokio::task::spawn_blocking(|| ()).await.unwrap();
        fs::remove_file(&directory).unwrap();
        fs::create_dir(&directory).unwrap();
        file.close(content("a@h")).await;
    });
    assert_eq!(PeersFile::open(&directory).content, content("a@h"));
}
