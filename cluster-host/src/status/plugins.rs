//! Plugins, and the topologies that use them.

use cluster_client::{Plugin, PluginIdentity, PluginRejection, PluginTrust, Plugins};
use cluster_loader::{InspectedPlugin, PluginManifest, PluginRegistry, Source};
use cluster_sdk::ExportKind;

use crate::config::PluginUser;

/// A strategy or a connector that a topology or a service uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PluginUse {
    pub(crate) user: PluginUser,
    pub(crate) kind: ExportKind,
    /// The strategy's or connector's name.
    pub(crate) name: String,
}

/// Lists all plugins. If `uses` is given, each entry also names the tables that use the plugin.
pub(crate) fn plugin_list(registry: &PluginRegistry, uses: Option<&[PluginUse]>) -> Plugins {
    let users = |source: Source<'_>| {
        let is_from = |part: &&PluginUse| registry.provides(source, part.kind, &part.name);
        Vec::from_iter(uses.unwrap_or_default().iter().filter(is_from).map(|part| &part.user))
    };
    let used_by = |source: Source<'_>| {
        let mut topologies =
            Vec::from_iter(users(source).into_iter().filter_map(PluginUser::topology).cloned());
        topologies.dedup();
        uses.and(Some(topologies))
    };
    let services = |source: Source<'_>| {
        let name =
            |user: &PluginUser| if let PluginUser::Service(name) = user { Some(name.clone()) } else { None };
        users(source).into_iter().filter_map(name).collect()
    };
    let builtins = registry.builtins().iter().map(|builtin| {
        Plugin::builder()
            .file(None)
            .identity(Some(identity(&builtin.manifest)))
            .rejected(None)
            .trust(None)
            .used_by(used_by(Source::Builtin(builtin)))
            .used_by_services(services(Source::Builtin(builtin)))
            .build()
    });
    let files = registry.files().iter().map(|file| {
        let path = Some(file.path.display().to_string());
        match &file.result {
            Ok(inspected) => Plugin::builder()
                .file(path)
                .identity(Some(identity(&inspected.manifest)))
                .rejected(None)
                .trust(Some(trust(inspected)))
                .used_by(used_by(Source::File(inspected)))
                .used_by_services(services(Source::File(inspected)))
                .build(),
            Err(rejected) => Plugin::builder()
                .file(path)
                .identity(None)
                .rejected(Some(
                    PluginRejection::builder()
                        .reason(rejected.reason.to_string())
                        .help(rejected.help())
                        .build(),
                ))
                .trust(None)
                .used_by(uses.map(|_| Vec::new()))
                .build(),
        }
    });
    Plugins::builder()
        .directories(registry.directories().iter().map(|it| it.display().to_string()).collect())
        .problem(registry.directory_error().map(ToString::to_string))
        .plugins(builtins.chain(files).collect())
        .build()
}

fn trust(plugin: &InspectedPlugin) -> PluginTrust {
    if !plugin.is_pinned {
        return PluginTrust::builder().trust("unpinned".to_owned()).sha256(None).build();
    }
    let sha256 = plugin.content_hash().ok().map(|hash| hash.to_string());
    PluginTrust::builder().trust("pinned".to_owned()).sha256(sha256).build()
}

fn identity(manifest: &PluginManifest) -> PluginIdentity {
    let names = |kind| manifest.names(kind).into_iter().map(str::to_owned).collect();
    PluginIdentity::builder()
        .plugin(manifest.name.clone())
        .version(manifest.version.clone())
        .sdk(manifest.sdk.clone())
        .rustc(manifest.rustc.clone())
        .target(manifest.target.clone())
        .abi(manifest.abi())
        .strategies(names(ExportKind::Strategy))
        .connectors(names(ExportKind::Connector))
        .build()
}
