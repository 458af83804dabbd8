//! Serves the daemon's API from an application that runs its own node.

use std::{io, sync::Arc};

use libcluster_engine::{EngineHandle, RuntimeThread};
use tokio::sync::oneshot;
use tracing::error;

use super::HostHandle;
use crate::{
    api::{self, Limits},
    config::Config,
    net::Listener,
};

/// Serves the HTTP API and the web page for an application's node, so that commands such as `cluster-host status` work.
///
/// It runs on a thread of its own, until it's dropped.
///
/// ```
/// use cluster_host::{ApiServer, Listener};
/// use libcluster::Cluster;
///
/// fn serve(cluster: &Cluster) -> Result<ApiServer, Box<dyn std::error::Error>> {
///     let listener = Listener::bind(&"unix:/run/cache/cluster.sock".parse()?)?;
///     Ok(ApiServer::start(cluster.engine(), listener)?)
/// }
/// ```
#[derive(Debug)]
#[must_use = "dropping the server stops it"]
pub struct ApiServer {
    _serving: oneshot::Sender<()>,
}

impl ApiServer {
    /// Starts serving.
    ///
    /// # Errors
    /// Fails if the system has run out of threads or open files.
    pub fn start(engine: &EngineHandle, listener: Listener) -> io::Result<Self> {
        let handle = HostHandle { is_embedded: true, ..HostHandle::new(engine.clone()) };
        handle.readiness.configure(&Config::default(), engine.node().is_some());

        let (serving, dropped) = oneshot::channel();
        let stopped = async move {
            let _closed = dropped.await;
        };
        RuntimeThread::start("api")?.run(async move {
            if let Err(error) = api::serve(listener, Arc::new(handle), Limits::default(), stopped).await {
                error!(server = "api", err = %error, "server failed");
            }
        });
        Ok(Self { _serving: serving })
    }
}
