//! The data that the API serves. Tests replace the running host with a fake.

use std::{collections::BTreeMap, future::Future, path::PathBuf, pin::Pin, sync::Arc};

use cluster_client::{
    Daemon, Forgotten, Hook, NodeUpdate, SecretHolder, ServiceQuery, Topology, UpdatedNode,
};
use cluster_core::{Event, EventLog, Explanation, LocalKey, NodeName};
use cluster_loader::PluginRegistry;
use cluster_sdk::Check;
use futures_util::stream::{self, BoxStream};
use libcluster_engine::{EndpointUpdate, FinderStats, HoldName, UpdateError};

use super::counters::ApiCounters;
use crate::{
    reload::{ReloadError, Reloaded},
    state::StateHealth,
    status::{Counters, NotReady, PluginUse, Ready, history::EventIndex},
};

/// The future type that a [`Backend`] returns.
pub(crate) type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The API's data source. [`HostHandle`](crate::host::HostHandle) implements it.
pub(crate) trait Backend: Send + Sync + 'static {
    /// Returns the event log with the current snapshot.
    fn log(&self) -> &EventLog;

    /// Waits until the member list is complete, or will not be soon. See
    /// [`Snapshot::is_complete`](cluster_core::Snapshot::is_complete).
    fn wait_complete(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    /// Yields a service's endpoints now and after each change.
    fn follow(&self, _query: ServiceQuery) -> BoxStream<'static, Arc<EndpointUpdate>> {
        Box::pin(stream::pending())
    }

    /// Returns the API's counters.
    fn api_counters(&self) -> &Arc<ApiCounters>;

    /// Returns the local node's name, if known.
    fn node(&self) -> Option<NodeName>;

    /// Returns the topologies, sorted by name.
    fn topologies(&self) -> Vec<Topology>;

    /// Returns the services' tables that have a strategy.
    fn finders(&self) -> BTreeMap<String, FinderStats> {
        BTreeMap::new()
    }

    /// Returns the hooks, sorted by name.
    fn hooks(&self) -> Vec<Hook>;

    /// Returns the daemon's version and file paths.
    fn daemon(&self) -> BoxFuture<'_, Daemon> {
        Box::pin(async { Daemon::default() })
    }

    /// Returns the restart risks and the warnings about the config file. During a secret rotation, this asks the other
    /// daemons, which takes a second if one of them is silent.
    fn check_files(&self) -> BoxFuture<'_, Vec<Check>> {
        Box::pin(async { Vec::new() })
    }

    /// Returns which secrets the daemons hold.
    fn secrets(&self) -> BoxFuture<'_, Vec<SecretHolder>> {
        Box::pin(async { Vec::new() })
    }

    /// Returns the state directory's health.
    fn state(&self) -> StateHealth {
        StateHealth::Off
    }

    /// Returns what is known about a node, or `None` if it is unknown.
    fn explain(&self, name: NodeName) -> BoxFuture<'_, Option<Explanation>>;

    /// Returns the last events of the node with this name, or of the latest nodes at this address.
    fn last_events(&self, wanted: &str) -> Vec<Event> {
        EventIndex::default().last_events(self.log(), wanted)
    }

    /// Removes a node from the topologies that no longer report it. Returns `None` if the node is unknown.
    fn forget(&self, name: NodeName) -> BoxFuture<'_, Option<Forgotten>>;

    /// Drains a local node, or changes its attributes.
    fn update_node(
        &self,
        key: LocalKey,
        update: NodeUpdate,
    ) -> BoxFuture<'_, Result<UpdatedNode, UpdateError>>;

    /// Returns the daemon's `--instance`, if its configuration reveals that.
    fn daemon_name(&self) -> Option<String> {
        None
    }

    /// Returns why the machine is held, if it is.
    fn machine_hold(&self) -> Option<String> {
        None
    }

    /// Returns all of the machine's holds, each with its file.
    fn hold_files(&self) -> Vec<(HoldName, PathBuf)> {
        Vec::new()
    }

    /// Holds the machine, or releases it with `None`. If that has taken effect but isn't saved, returns why.
    fn set_machine_hold(&self, reason: Option<String>) -> BoxFuture<'_, Result<Option<String>, UpdateError>>;

    /// Returns the plugins as of the last start or reload, and the tables that use them.
    fn plugins(&self) -> BoxFuture<'_, (Arc<PluginRegistry>, Vec<PluginUse>)>;

    /// Reloads the configuration and the plugins, or returns what a reload would change.
    fn reload(&self, dry_run: bool) -> BoxFuture<'_, Result<Reloaded, ReloadError>>;

    /// Returns whether the controller is running. If it hangs, the future never completes.
    fn alive(&self) -> BoxFuture<'_, bool>;

    /// Checks whether the host is ready.
    ///
    /// # Errors
    /// Returns the conditions that aren't met.
    fn ready(&self) -> Result<Ready, NotReady>;

    /// Checks whether one of the daemon's services is ready.
    ///
    /// # Errors
    /// Returns the conditions that aren't met.
    fn service_ready(&self, _service: &NodeName) -> Result<Ready, NotReady> {
        self.ready()
    }

    /// Returns the host's counters.
    fn counters(&self) -> &Counters;
}
