//! The type [`Host`]: a running `cluster-host` in this process, built from a configuration and plugins.

mod api_backend;
mod builder;
mod handle;
mod restart_risks;
pub(crate) mod systemd;

use std::io;

use cluster_core::{Event, Snapshot, Subscription};
use cluster_plugin::PluginRegistry;
use tokio::{sync::watch, task::JoinHandle};

pub use self::{builder::HostBuilder, handle::HostHandle};
use crate::{config::Config, controller::Stop};

/// Number of events that subscribers can catch up on.
pub const RETENTION_EVENTS_MAX: usize = 16_384;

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
    servers: Vec<JoinHandle<io::Result<()>>>,
}

impl Host {
    /// Creates a builder for a host.
    #[must_use]
    pub fn builder(config: Config, registry: PluginRegistry) -> HostBuilder {
        HostBuilder::new(config, registry)
    }

    /// Returns a handle, which can be cloned and given to other tasks.
    #[must_use]
    pub fn handle(&self) -> &HostHandle {
        &self.handle
    }

    /// Returns the current members. Same as [`HostHandle::members`].
    #[must_use]
    pub fn members(&self) -> Snapshot {
        self.handle.members()
    }

    /// Subscribes to the events. Same as [`HostHandle::subscribe`].
    #[must_use]
    pub fn subscribe(&self) -> Subscription<Event, Snapshot> {
        self.handle.subscribe()
    }

    /// Waits until this number of members is up. Same as [`HostHandle::wait_up`].
    pub async fn wait_up(&self, members: usize) -> Option<Snapshot> {
        self.handle.wait_up(members).await
    }

    /// Stops the API, then the strategies, the connectors and the hooks. The strategies announce that the
    /// node leaves, unless the node is a process of its own that runs on: it passes a last check, does not
    /// drain, and does not terminate. Each part has two seconds to finish.
    pub async fn stop(self) {
        self.stop_for(Stop::Daemon).await;
    }

    /// Stops like [`Host::stop`], and announces in any case that the node leaves.
    pub async fn leave(self) {
        self.stop_for(Stop::Leave).await;
    }

    /// Stops like [`Host::stop`], but announces nothing, because the node may run again soon.
    pub async fn stop_for_restart(self) {
        self.stop_for(Stop::Restart).await;
    }

    async fn stop_for(self, reason: Stop) {
        let Self { stop, controller, servers, handle: _ } = self;
        let _stopped_already = stop.send(Some(reason));
        for server in servers {
            let _result = server.await;
        }
        let _result = controller.await;
    }
}
