//! Keeps the local nodes' addresses current as networks come and go.
//!
//! A service can be waiting for any interface, even a container bridge, but most changes concern none of them. So after
//! each change, we read the configuration again, and only reload if that gives the nodes something new.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use tokio::{task::spawn_blocking, time::sleep};
use tracing::info;

use crate::{
    config::{self, DiagnosticOrigin, LoadedConfig, NodeConfig, state_home},
    host::HostHandle,
    net::InterfaceAddress,
    platform,
    state::SavedServices,
};

/// How often to look at the machine's addresses.
pub(super) const ADDRESS_CHANGE_INTERVAL: Duration = Duration::from_secs(3);

/// The machine's addresses, and what they have made of the configuration.
pub(super) struct NetworkWatch {
    file: PathBuf,
    addresses: Vec<InterfaceAddress>,
    /// `None` if the configuration couldn't be used with these addresses.
    nodes: Option<DerivedNodes>,
}

/// The part of a configuration in which a reload follows the machine's addresses.
#[derive(PartialEq)]
struct DerivedNodes {
    services: BTreeMap<String, NodeConfig>,
    /// The daemon's node, if it announces all addresses. Otherwise, it takes a restart to move it.
    own: Option<NodeConfig>,
    /// How many services lack an address.
    waiting: usize,
}

impl NetworkWatch {
    /// Starts from a configuration. Read the `addresses` before you load it, or one that arrives in between is missed.
    pub(super) fn new(file: &Path, addresses: Vec<InterfaceAddress>, loaded: &LoadedConfig) -> Self {
        Self { file: file.to_owned(), addresses, nodes: Some(DerivedNodes::of(loaded)) }
    }

    /// Reloads whenever the machine's addresses change a node. `in_name` is the address in the name of the daemon's node.
    pub(super) async fn reload_on_changes(mut self, handle: HostHandle, in_name: Option<IpAddr>) {
        loop {
            sleep(ADDRESS_CHANGE_INTERVAL).await;
            let addresses = usable_addresses();
            // A reload would fail if it had to rename the node.
            let keeps_name = in_name.is_none_or(|own| addresses.iter().any(|it| it.address.addr() == own));
            if addresses == self.addresses || !keeps_name {
                continue;
            }

            self.addresses = addresses;
            let file = self.file.clone();
            let nodes = spawn_blocking(move || DerivedNodes::read(&file)).await.unwrap_or_default();
            let earlier = std::mem::replace(&mut self.nodes, nodes);
            if self.nodes.is_some() && self.nodes != earlier {
                let addresses = Vec::from_iter(self.addresses.iter().map(|it| it.address.addr()));
                info!(?addresses, "addresses of the machine changed; reloading");
                // The reload logs its own result.
                drop(handle.reload().await);
            }
        }
    }
}

/// Reads the configuration with the machine's current addresses. A service with a bad file has its last good options.
pub(super) fn load_as_a_start_would(file: &Path) -> Option<LoadedConfig> {
    let saved = SavedServices::to_run(file, state_home(&platform::variable));
    config::load_file(file, &saved, &platform::variable, None).ok()
}

/// Returns the machine's addresses, without the link-local one that each container's `veth` adds.
pub(super) fn usable_addresses() -> Vec<InterfaceAddress> {
    let mut all = InterfaceAddress::all();
    all.retain(|it| !matches!(it.address.addr(), IpAddr::V6(ip) if ip.is_unicast_link_local()));
    all
}

impl DerivedNodes {
    /// Returns `None` if the configuration has errors or yields no node, as it does without any network. This blocks.
    fn read(file: &Path) -> Option<Self> {
        let loaded = load_as_a_start_would(file)?;
        loaded.config.own_node().is_some().then(|| Self::of(&loaded))
    }

    fn of(loaded: &LoadedConfig) -> Self {
        let announces_all = loaded.derived_address.as_ref().is_some_and(|derived| derived.announces_all);
        let origins = loaded.service_errors.iter().map(|it| it.error.origin);
        Self {
            services: loaded.config.services.clone(),
            own: if announces_all { loaded.config.own_node().cloned() } else { None },
            waiting: origins.filter(|origin| *origin == DiagnosticOrigin::Network).count(),
        }
    }
}
