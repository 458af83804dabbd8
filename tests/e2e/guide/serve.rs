use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};

async fn serve(cluster: libcluster::Cluster) -> Result<(), Box<dyn std::error::Error>> {
    // systemd, Docker and Kubernetes all stop a program with SIGTERM.
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;

    // Start your server and warm it up here.
    let mut caches = cluster.watch("cache");
    let _first = tokio::time::timeout(Duration::from_secs(5), caches.next()).await;
    cluster.set_ready(true);

    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    cluster.set_draining(true).await?;
    tokio::time::sleep(Duration::from_secs(1)).await;
    // Let your server finish the requests in flight here.

    cluster.leave().await;
    Ok(())
}
