//! [`Host`]: an in-process `cluster-host`, built from a configuration and plugins.

mod api_backend;
mod builder;
mod handle;
mod parts;
mod restart_risks;
pub(crate) mod systemd;

use cluster_core::{Event, Snapshot, Subscription};
use cluster_plugin::PluginRegistry;
use tokio::{sync::watch, task::JoinHandle};

use self::parts::Parts;
pub use self::{builder::HostBuilder, handle::HostHandle};
use crate::{config::Config, controller::Stop};

/// A running host. To stop it, call [`Host::stop`] or drop it.
///
/// ```
/// use cluster_host::{Config, Host, PluginRegistry};
/// use serde_json::json;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let config = Config::from_json(json!({ "node": { "name": "app@127.0.0.1" } }))?;
/// let host = Host::builder(config, PluginRegistry::new()).start()?;
/// let members = host.wait_up(1).await.ok_or("the host has stopped")?;
/// assert_eq!(members.up().map(|member| member.name.as_str()).collect::<Vec<_>>(), ["app@127.0.0.1"]);
/// assert_eq!(host.members().members.len(), 1);
/// host.stop().await;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Host {
    handle: HostHandle,
    stop: watch::Sender<Option<Stop>>,
    controller: JoinHandle<()>,
    servers: Vec<JoinHandle<()>>,
    parts: Parts,
}

impl Host {
    /// Creates a builder for a host.
    #[must_use]
    pub fn builder(config: Config, registry: PluginRegistry) -> HostBuilder {
        HostBuilder::new(config, registry)
    }

    /// Returns a handle that you can clone and pass to other tasks.
    #[must_use]
    pub fn handle(&self) -> &HostHandle {
        &self.handle
    }

    /// Returns the current members. Same as [`HostHandle::members`].
    #[must_use]
    pub fn members(&self) -> Snapshot {
        self.handle.members()
    }

    /// Subscribes to events. Same as [`HostHandle::subscribe`].
    #[must_use]
    pub fn subscribe(&self) -> Subscription<Event, Snapshot> {
        self.handle.subscribe()
    }

    /// Waits until at least this many members are up. Same as [`HostHandle::wait_up`].
    pub async fn wait_up(&self, members: usize) -> Option<Snapshot> {
        self.handle.wait_up(members).await
    }

    /// Waits until the controller or a server has died, and returns its name. In a healthy host, that never happens.
    ///
    /// The remaining parts would keep serving members that no longer change, so stop the host and start a new one.
    pub async fn wait_failed(&self) -> &'static str {
        self.parts.wait_ended().await
    }

    /// Stops the API, then the strategies, connectors and hooks. Each part gets two seconds to finish.
    ///
    /// The strategies announce that the node is leaving, unless it is a separate process that keeps running: one that
    /// passes a final health check and is neither draining nor terminating.
    pub async fn stop(self) {
        self.stop_for(Stop::Daemon).await;
    }

    /// Like [`Host::stop`], but always announces that the node is leaving.
    pub async fn leave(self) {
        self.stop_for(Stop::Leave).await;
    }

    /// Like [`Host::stop`], but announces nothing, because the node may be back soon.
    pub async fn stop_for_restart(self) {
        self.stop_for(Stop::Restart).await;
    }

    async fn stop_for(self, reason: Stop) {
        let Self { stop, controller, servers, .. } = self;
        let _stopped_already = stop.send(Some(reason));
        for server in servers {
            let _result = server.await;
        }
        let _result = controller.await;
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use futures_util::FutureExt as _;
    use test_support::DEADLINE;
    use tokio::time::timeout;

    use super::*;
    use crate::net::Listener;

    #[tokio::test]
    async fn the_death_of_the_controller_or_a_server_is_reported() {
        for part in ["controller", "api"] {
            let listener = Listener::bind(&"127.0.0.1:0".parse().unwrap()).unwrap();
            let host =
                Host::builder(Config::default(), PluginRegistry::new()).listen(listener).start().unwrap();
            assert_eq!(host.wait_failed().now_or_never(), None);

            let task = if part == "api" { &host.servers[0] } else { &host.controller };
            task.abort();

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
        timeout(DEADLINE, host.handle().wait_until(has_zone)).await.unwrap().unwrap();
    }
}
