//! Tells a daemon that is starting, and `check`, which services ran last.

use std::{
    cell::OnceCell,
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use cluster_core::{Member, NodeName};
use libcluster_engine::SavedNode;

use super::{
    JournalContent, Lineage, StoreKey,
    directory::{default_directory_of, is_in_use, is_named_after_a_file},
    services_file::{self, Purpose},
};
use crate::{
    config::{Config, Running, RunningService, ServiceSources},
    platform,
};

/// What the daemon with one config file has last run.
#[derive(Debug)]
pub(crate) struct SavedServices<'a> {
    config_file: &'a Path,
    /// The directory that has the default state directories.
    home: Option<PathBuf>,
    purpose: Purpose,
    /// A journal can be large, so it's only read if it's needed.
    nodes: OnceCell<Vec<SavedNode>>,
}

impl<'a> SavedServices<'a> {
    /// Returns the services for a daemon that is starting.
    pub(crate) fn to_run(config_file: &'a Path, home: Option<PathBuf>) -> Self {
        Self { config_file, home, purpose: Purpose::Run, nodes: OnceCell::new() }
    }

    /// Returns them for a command that predicts what the daemon would do.
    pub(crate) fn to_check(config_file: &'a Path, home: Option<PathBuf>) -> Self {
        Self { purpose: Purpose::Check, ..Self::to_run(config_file, home) }
    }

    /// Runs a query on the daemon's state, unless it has none.
    fn with_lineage<T>(&self, config: &Config, query: impl FnOnce(Lineage<'_>) -> Option<T>) -> Option<T> {
        if !config.state.enabled {
            return None;
        }
        let default = || Some(default_directory_of(self.home.as_ref()?, config, self.config_file));
        let own = config.state.directory.clone().or_else(default)?;
        let key = StoreKey { cluster: config.cluster.clone(), node: None, boot_id: platform::boot_id().ok() };
        query(Lineage {
            own: &own,
            home: self.home.as_deref(),
            config_file: Some(self.config_file),
            key: &key,
        })
    }

    /// Finds the options that this daemon saved last, which may have been in another directory.
    fn sources(&self, config: &Config, lineage: &Lineage<'_>) -> Option<ServiceSources> {
        let read = |directory: &Path| {
            services_file::read(directory, self.purpose).filter(|it| it.cluster == config.cluster)
        };
        let newer =
            Vec::from_iter(lineage.newer_directories().into_iter().filter_map(|it| Some((read(&it)?, it))));

        // Adding, removing or renaming `[node]` changes the directory, but not the config file.
        let path = std::path::absolute(self.config_file).ok()?;
        let has_same_file =
            |(sources, _): &&(ServiceSources, PathBuf)| Path::new(&sources.config_file) == path;
        // Without `[node]`, so does moving the config file, as to the directory of a new release.
        let has_moved = |(sources, directory): &&(ServiceSources, PathBuf)| {
            config.node.is_none()
                && is_named_after_a_file(directory, &config.cluster)
                && sources.has_file_name_of(&path)
                && !is_in_use(directory)
        };
        let of_same_file = newer.iter().find(has_same_file).map(|(sources, _)| sources.clone());
        of_same_file
            .or_else(|| read(lineage.own))
            .or_else(|| newer.iter().find(has_moved).map(|(sources, _)| sources.clone()))
    }
}

impl Running for SavedServices<'_> {
    fn services(&self, config: &Config) -> BTreeMap<String, RunningService> {
        let services = self.with_lineage(config, |lineage| {
            if let Some(sources) = self.sources(config, &lineage) {
                return Some(RunningService::all(&sources));
            }
            // Release 0.3 didn't save any options, but its journal shows who has won each clash.
            let journal = JournalContent::of_other_daemon(lineage.own, lineage.key)?;
            let names = journal.snapshot.locals().filter_map(|member| member.evidence.instance.as_deref());
            Some(names.map(|name| (name.to_owned(), RunningService::default())).collect())
        });
        services.unwrap_or_default()
    }

    fn member(&self, config: &Config, name: &NodeName) -> Option<Arc<Member>> {
        let nodes = self.nodes.get_or_init(|| {
            let nodes = self.with_lineage(config, |lineage| {
                let own = JournalContent::of_other_daemon(lineage.own, lineage.key).unwrap_or_default();
                Some(lineage.nodes(&own, |_| true))
            });
            nodes.unwrap_or_default()
        });
        let saved = nodes.iter().find(|saved| saved.member.name == *name)?;
        saved.is_same_boot.then(|| Arc::clone(&saved.member))
    }
}
