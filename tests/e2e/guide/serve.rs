use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};

async fn serve(cluster: libcluster::Cluster) -> Result<(), Box<dyn std::error::Error>> {
    // systemd, Docker and Kubernetes all stop a program with SIGTERM.
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;

    // Start your server and warm it up here.
    let _first_list = tokio::time::timeout(Duration::from_secs(5), cluster.watch("cache").next()).await;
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
