//! Converts the result of a reload to JSON.

use cluster_client::Reload;

use crate::reload::Reloaded;

/// Describes what a reload changed, or would change.
pub(super) fn reload_result(dry_run: bool, reloaded: Reloaded) -> Reload {
    let Reloaded { changes, plugin_files, warnings, service_errors, previews } = reloaded;
    let topologies = changes.lists().into_iter().map(|(change, names)| (change.to_owned(), names.to_vec()));
    let [hooks, services] = [&changes.hooks, &changes.services].map(|changes| {
        changes.lists().into_iter().map(|(change, names)| (change.to_owned(), names.to_vec()))
    });
    Reload::builder()
        .dry_run(dry_run)
        .topologies(topologies.collect())
        .hooks(hooks.collect())
        .services(services.filter(|(_, names)| !names.is_empty()).collect())
        .service_errors(service_errors)
        .tables(changes.tables.iter().map(|table| (*table).to_owned()).collect())
        .plugin_files(plugin_files)
        .warnings(warnings)
        .previews(previews)
        .build()
}
