//! Checks a service's table that has a strategy: runs that on its own, and shows which of its nodes would be skipped.

use std::time::Duration;

use cluster_core::Reason;
use cluster_loader::{DryRun, PluginRegistry};
use cluster_sdk::Check;

use crate::{
    config::{Config, NodeConfig, Template},
    text::{count, few, prefixed},
};

const NAME: &str = "source";
/// How many skipped nodes get a check of their own.
const SKIPPED_MAX: usize = 8;

/// Returns no checks for an ordinary service, or for a plugin whose problem is among the config's errors.
pub(super) async fn check(
    config: &Config,
    (name, service): (&String, &NodeConfig),
    registry: &PluginRegistry,
    time_limit: Duration,
) -> Vec<Check> {
    let (Some(finder), Some(template)) = (&service.finder, Template::of(service, config.node.as_ref()))
    else {
        return Vec::new();
    };
    let (plugin, None) = finder.plugin().resolve_finder(registry, &config.surroundings()) else {
        return Vec::new();
    };
    let default_fix = format!("check its options: cluster-host strategies {}", plugin.name);
    let fix = |reason: &Reason| reason.help().unwrap_or(&default_fix).to_owned();

    let dry_run = DryRun::new(plugin.kind, &plugin.name, plugin.config, name, config.local_node(0));
    let result = match dry_run.run(&*plugin.handle, time_limit).await {
        Ok(result) => result,
        Err(error) => return vec![Check::fail(NAME, format!("{name}: {error}"), default_fix)],
    };
    let problem = result.problem().and_then(|status| status.reason.clone());
    let (Some(discovered), None) = (&result.discovered, &problem) else {
        let reason = problem.or_else(|| result.reason()).unwrap_or_else(|| "no answer in time".into());
        return vec![Check::fail(NAME, format!("{name}: {reason}"), fix(&reason))];
    };

    let mut checks = Vec::new();
    let mut found = Vec::new();
    for node in discovered.nodes.values() {
        let instance = node.name().basename();
        match template.service(node) {
            Ok(_) => found.push(instance),
            Err(reason) if checks.len() < SKIPPED_MAX => {
                checks.push(Check::warn(
                    NAME,
                    format!("{name}/{instance} is skipped: {reason}"),
                    fix(&reason),
                ));
            }
            Err(_) => {}
        }
    }
    if let Some(note) = result.status.as_ref().and_then(|status| status.reason.as_ref()) {
        checks.push(Check::warn(NAME, format!("{name}: {note}"), fix(note)));
    }
    let names = prefixed(": ", (!found.is_empty()).then(|| few(&found)));
    checks.insert(0, Check::pass(NAME, format!("{name} finds {}{names}", count(found.len(), "service"))));
    checks
}
