//! Gives the HTTP API access to the running host.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use cluster_client::{
    Daemon, Forgotten, Hook, NodeUpdate, SecretHolder, ServiceQuery, Topology, UpdatedNode,
};
use cluster_core::{Event, EventLog, Explanation, LocalKey, NodeName};
use cluster_loader::PluginRegistry;
use cluster_sdk::{Check, ExportKind};
use futures_util::stream::BoxStream;
use libcluster_engine::{EndpointUpdate, FinderStats, HoldName, UpdateError};

use super::{HostHandle, holds, restart_risks};
use crate::{
    api::{ApiCounters, Backend, BoxFuture},
    clock,
    config::PluginUser,
    reload::{ReloadError, Reloaded},
    state::StateHealth,
    status::{Counters, NotReady, PluginUse, Ready, local_nodes},
};

impl Backend for HostHandle {
    fn log(&self) -> &EventLog {
        self.engine.log()
    }

    fn wait_complete(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.wait_complete())
    }

    fn follow(&self, query: ServiceQuery) -> BoxStream<'static, Arc<EndpointUpdate>> {
        self.engine.follow(query)
    }

    fn api_counters(&self) -> &Arc<ApiCounters> {
        &self.api_counters
    }

    fn node(&self) -> Option<NodeName> {
        self.node()
    }

    fn state(&self) -> StateHealth {
        self.state.health()
    }

    fn topologies(&self) -> Vec<Topology> {
        self.topologies()
    }

    fn finders(&self) -> BTreeMap<String, FinderStats> {
        self.engine.finders()
    }

    fn hooks(&self) -> Vec<Hook> {
        self.hooks()
    }

    fn daemon(&self) -> BoxFuture<'_, Daemon> {
        let absolute = |path: &Path| Some(std::path::absolute(path).ok()?.to_str()?.to_owned());
        Box::pin(async move {
            let mut member_versions = self.engine.versions().await;
            let snapshot = self.members();
            let services = Vec::from_iter(
                local_nodes::all(&snapshot)
                    .filter_map(|node| Some((node.status.key.instance()?, node.member))),
            );
            if !member_versions.is_empty() {
                let version = || env!("CARGO_PKG_VERSION").to_owned();
                member_versions.extend(services.iter().map(|(_, member)| (member.name.clone(), version())));
            }
            member_versions.retain(|name, _| snapshot.members.contains_key(name));
            let found_by = snapshot.local_nodes().filter_map(|(status, _)| {
                Some((status.key.instance()?.to_owned(), status.found.as_ref()?.finder.to_string()))
            });
            Daemon::builder()
                .found_by(found_by.collect())
                .version(env!("CARGO_PKG_VERSION").to_owned())
                .config_file(self.reloader.as_ref().and_then(|reloader| absolute(&reloader.config)))
                .plugin_directories(
                    self.registry.directories().iter().filter_map(|it| absolute(it)).collect(),
                )
                .member_versions(member_versions)
                .instances(
                    services.iter().map(|(name, member)| ((*name).to_owned(), member.name.clone())).collect(),
                )
                .build()
        })
    }

    fn check_files(&self) -> BoxFuture<'_, Vec<Check>> {
        Box::pin(async {
            let findings = self.inspect().await;
            [findings.risks, findings.warnings].concat()
        })
    }

    fn secrets(&self) -> BoxFuture<'_, Vec<SecretHolder>> {
        Box::pin(async move {
            let mut holders = self.secrets(clock::now().instant).await;
            if let Some((local, reloader)) = holders.first_mut().zip(self.reloader.as_ref()) {
                local.outdated = match restart_risks::secrets_on_disk(reloader).await {
                    Some(values) => !self.engine.uses_secrets(values).await,
                    None => true,
                };
            }
            holders
        })
    }

    fn explain(&self, name: NodeName) -> BoxFuture<'_, Option<Explanation>> {
        Box::pin(self.engine.explain(name))
    }

    fn last_events(&self, wanted: &str) -> Vec<Event> {
        self.last_events(wanted)
    }

    fn forget(&self, name: NodeName) -> BoxFuture<'_, Option<Forgotten>> {
        Box::pin(self.engine.forget(name))
    }

    fn update_node(
        &self,
        key: LocalKey,
        update: NodeUpdate,
    ) -> BoxFuture<'_, Result<UpdatedNode, UpdateError>> {
        Box::pin(holds::update_node(self, key, update))
    }

    fn daemon_name(&self) -> Option<String> {
        self.reloader.as_ref()?.daemon_name()
    }

    fn machine_hold(&self) -> Option<String> {
        match &self.holds {
            Some(files) => files.reason(&HoldName::Machine),
            // A node that is part of its application has no other hold.
            None => {
                self.members().local()?.attributes.get(cluster_core::MAINTENANCE_ATTRIBUTE).map(str::to_owned)
            }
        }
    }

    fn hold_files(&self) -> Vec<(HoldName, PathBuf)> {
        let Some(files) = &self.holds else { return Vec::new() };
        files.current().into_keys().filter_map(|name| Some((name.clone(), files.path(&name)?))).collect()
    }

    fn set_machine_hold(&self, reason: Option<String>) -> BoxFuture<'_, Result<Option<String>, UpdateError>> {
        Box::pin(holds::set_machine(self, reason))
    }

    fn plugins(&self) -> BoxFuture<'_, (Arc<PluginRegistry>, Vec<PluginUse>)> {
        Box::pin(async move {
            let registry = match &self.reloader {
                Some(reloader) => reloader.active.registry().await,
                None => Arc::clone(&self.registry),
            };
            let uses = self.engine.topologies().into_iter().flat_map(|(topology, stats)| {
                let parts =
                    [(ExportKind::Strategy, stats.strategy), (ExportKind::Connector, stats.connector)];
                parts.map(|(kind, name)| PluginUse {
                    user: PluginUser::Topology(topology.clone()),
                    kind,
                    name,
                })
            });
            let of_services = self.engine.finders().into_iter().map(|(name, stats)| PluginUse {
                user: PluginUser::Service(name),
                kind: ExportKind::Strategy,
                name: stats.strategy,
            });
            (registry, uses.chain(of_services).collect())
        })
    }

    fn reload(&self, dry_run: bool) -> BoxFuture<'_, Result<Reloaded, ReloadError>> {
        Box::pin(async move { if dry_run { self.dry_run().await } else { Self::reload(self).await } })
    }

    fn alive(&self) -> BoxFuture<'_, bool> {
        Box::pin(self.engine.is_alive())
    }

    fn ready(&self) -> Result<Ready, NotReady> {
        self.ready()
    }

    fn service_ready(&self, service: &NodeName) -> Result<Ready, NotReady> {
        self.ready_as(Some(service))
    }

    fn counters(&self) -> &Counters {
        &self.counters
    }
}
