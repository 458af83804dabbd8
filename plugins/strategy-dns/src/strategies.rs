//! The three strategies. They differ in which names they look up, and in how they name the nodes.

mod dns;
mod kubernetes_dns;
mod kubernetes_dns_srv;
#[cfg(test)]
mod tests;

pub use dns::{Dns, DnsConfig};
pub use kubernetes_dns::{KubernetesDns, KubernetesDnsConfig};
pub use kubernetes_dns_srv::{KubernetesDnsSrv, KubernetesDnsSrvConfig};

use cluster_sdk::{ConfigError, StrategyProperties};

fn headless_service() -> StrategyProperties {
    let help = "set `publishNotReadyAddresses: true` in the headless Service";
    lists_only_ready("a headless Service has addresses only for ready pods", help)
}

fn lists_only_ready(cause: &str, help: &str) -> StrategyProperties {
    let mut properties = StrategyProperties::default();
    properties.lists_only_ready = Some(ConfigError::new("", cause).with_help(help));
    properties
}
