//! [`Host`]: the engine, together with the servers, hooks and files that make it a daemon.

mod api_backend;
mod api_server;
mod builder;
mod handle;
pub(crate) mod holds;
mod parts;
pub(crate) mod readiness;
mod restart_risks;
pub(crate) mod roles;
pub(crate) mod systemd;

use std::sync::Arc;

use cluster_loader::PluginRegistry;
use libcluster_engine::{Engine, Stop};
use tokio::{sync::watch, task::JoinHandle};

pub use self::api_server::ApiServer;
use self::parts::Parts;
pub(crate) use self::{
    builder::{HostBuilder, SidecarPaths},
    handle::HostHandle,
};
use crate::{config::Config, hooks::HookRunner};

/// A running host. To stop it, call [`Host::stop`] or drop it.
#[derive(Debug)]
pub(crate) struct Host {
    handle: HostHandle,
    engine: Engine,
    hooks: Arc<HookRunner>,
    /// The servers stop when this is dropped.
    serving: watch::Sender<()>,
    servers: Vec<JoinHandle<()>>,
    parts: Parts,
}

impl Host {
    /// Creates a builder for a host.
    #[must_use]
    pub(crate) fn builder(config: Config, registry: PluginRegistry) -> HostBuilder {
        HostBuilder::new(config, registry)
    }

    /// Returns a handle that you can clone and pass to other tasks.
    #[must_use]
    pub(crate) fn handle(&self) -> &HostHandle {
        &self.handle
    }

    /// Waits until the controller or a server has died, and returns its name. In a healthy host, that never happens.
    ///
    /// The remaining parts would keep serving members that no longer change, so stop the host and start a new one.
    pub(crate) async fn wait_failed(&self) -> &'static str {
        tokio::select! {
            () = self.engine.wait_ended() => "controller",
            part = self.parts.wait_ended() => part,
        }
    }

    /// Stops the API, then the strategies, connectors and hooks. Each part gets two seconds to finish.
    ///
    /// The strategies announce that the node is leaving, unless it is a separate process that keeps running: one that
    /// passes a final health check and is neither draining nor terminating.
    pub(crate) async fn stop(self) {
        self.stop_for(Stop::Automatic).await;
    }

    /// Like [`Host::stop`], but always announces that the node is leaving.
    pub(crate) async fn leave(self) {
        self.stop_for(Stop::Leave).await;
    }

    /// Like [`Host::stop`], but announces nothing, because the node may be back soon.
    pub(crate) async fn stop_for_restart(self) {
        self.stop_for(Stop::Restart).await;
    }

    async fn stop_for(self, reason: Stop) {
        let Self { handle, engine, hooks, serving, servers, .. } = self;
        drop(serving);
        engine.stop(reason).await;
        if let Some(files) = &handle.holds {
            files.flush().await;
        }
        hooks.stop().await;
        for server in servers {
            let _result = server.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use cluster_core::Snapshot;
    use futures_util::FutureExt as _;
    use test_support::DEADLINE;
    use tokio::time::timeout;

    use super::*;
    use crate::net::Listener;

    #[tokio::test]
    async fn the_death_of_the_controller_or_a_server_is_reported() {
        for part in ["controller", "api"] {
            let listener = Listener::bind(&"127.0.0.1:0".parse().unwrap()).unwrap();
            let host = Host::builder(
                Config { cluster: "shop".to_owned(), ..Config::default() },
                PluginRegistry::new(),
            )
            .listen(listener)
            .start()
            .unwrap();
            assert_eq!(host.wait_failed().now_or_never(), None);

            if part == "api" {
                host.servers[0].abort();
            } else {
                host.engine.stop(Stop::Restart).await;
            }

            assert_eq!(timeout(DEADLINE, host.wait_failed()).await, Ok(part));
            timeout(DEADLINE, host.stop_for_restart()).await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_reload_finishes_after_its_caller_has_gone() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("cluster.toml");
        fs::write(&file, "node.name = 'app@127.0.0.1'").unwrap();
        let config = Config::load(&file, &|_| None).unwrap().config;
        let host = Host::builder(config, PluginRegistry::new()).reload_from(&file).start().unwrap();

        fs::write(&file, "node = { name = 'app@127.0.0.1', attributes.zone = 'eu' }").unwrap();
        assert!(host.handle().reload().now_or_never().is_none());

        let has_zone = |snapshot: &Snapshot| snapshot.up().any(|it| it.attributes.get("zone").is_some());
        timeout(DEADLINE, host.handle().engine.log().wait_until(has_zone)).await.unwrap().unwrap();
    }
}
