//! Joins with chitchat, and prints the number of live nodes at each change.

use std::{
    env,
    time::{Duration, UNIX_EPOCH},
};

use anyhow::{Result, bail};
use chitchat::{
    ChitchatConfig, ChitchatId, FailureDetectorConfig, ProtocolVersion, spawn_chitchat,
    transport::UdpTransport,
};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments = Vec::from_iter(env::args().skip(1));
    let [address, seed, tuning @ ..] = arguments.as_slice() else {
        bail!("usage: chitchat-node IP:PORT SEED [GOSSIP_INTERVAL_MS [PHI_THRESHOLD]]");
    };

    // The interval has no public default. This is the one in the `Default` that chitchat defines for its own tests.
    let mut gossip_interval = Duration::from_secs(1);
    let mut detector = FailureDetectorConfig::default();
    if let Some(milliseconds) = tuning.first() {
        gossip_interval = Duration::from_millis(milliseconds.parse()?);
        // Otherwise, the initial estimate of 5 s would slow down a young cluster's reports.
        detector.initial_interval = gossip_interval;
    }
    if let Some(threshold) = tuning.get(1) {
        detector.phi_threshold = threshold.parse()?;
    }

    let listen_addr = address.parse()?;
    let config = ChitchatConfig {
        chitchat_id: ChitchatId::new(address.as_str(), UNIX_EPOCH.elapsed()?.as_secs(), listen_addr),
        cluster_id: "bench".to_owned(),
        gossip_interval,
        listen_addr,
        seed_nodes: vec![seed.clone()],
        failure_detector_config: detector,
        marked_for_deletion_grace_period: Duration::from_secs(15 * 60),
        catchup_callback: None,
        extra_liveness_predicate: None,
        protocol_version: ProtocolVersion::V1,
    };
    let service = vec![("bench".to_owned(), "8080".to_owned())];
    let handle = spawn_chitchat(config, service, &UdpTransport).await?;

    let mut nodes = handle.with_chitchat(|chitchat| chitchat.live_nodes_watcher()).await;
    loop {
        println!("nodes: {}", nodes.borrow_and_update().len());
        nodes.changed().await?;
    }
}
