//! The `kubernetes_dns_srv` strategy, in which each pod of a headless Service is a node named after its hostname.

use std::time::Duration;

use cluster_sdk::{ConfigError, Context, Discover, LocalNode, Reason, Result, StrategyProperties, View};

use crate::{
    basename::Basename,
    domain::Domain,
    naming::Naming,
    options::dns_options,
    poll::{Coverage, Poller},
    query::Query,
};

/// The `kubernetes_dns_srv` strategy.
#[derive(Debug)]
pub struct KubernetesDnsSrv(Poller);

dns_options! {
    /// Each pod of a `StatefulSet` becomes the node `application_name@POD.service.namespace.svc.cluster.local`.
    #[non_exhaustive]
    pub struct KubernetesDnsSrvConfig {
        /// The `StatefulSet`'s headless Service, which needs a port.
        pub service: Domain,
        /// The Service's namespace.
        pub namespace: Domain,
        /// Node names' part before the `@`.
        pub application_name: Basename,
        /// Cluster domain. Default: `$CLUSTER_DOMAIN`, or "cluster.local".
        pub cluster_domain: Option<Domain>,
    }
}

impl KubernetesDnsSrvConfig {
    /// Returns the DNS name to look up. Its SRV records contain all ports. `environment` is the value of
    /// `CLUSTER_DOMAIN`.
    fn lookup_name(&self, environment: Option<String>) -> Result<Domain, Reason> {
        let option = self.cluster_domain.as_ref().map(ToString::to_string);
        let domain = option.or_else(|| environment.filter(|domain| !domain.is_empty()));
        let domain = domain.as_deref().unwrap_or("cluster.local");
        let [service, namespace] = [&self.service, &self.namespace].map(ToString::to_string);
        let parts = [service.as_str(), namespace.as_str(), "svc", domain].map(|part| part.trim_matches('.'));
        format!("{}.", parts.join(".")).parse()
    }
}

impl Discover for KubernetesDnsSrv {
    const NAME: &'static str = "kubernetes_dns_srv";
    type Config = KubernetesDnsSrvConfig;
    // Each query has its own timeout, and a lookup can need many of them in a row.
    const TIMEOUT: Duration = Duration::MAX;

    fn properties(_: &KubernetesDnsSrvConfig, _: &LocalNode) -> StrategyProperties {
        super::headless_service()
    }

    fn validate(config: &KubernetesDnsSrvConfig, _: &LocalNode) -> Vec<ConfigError> {
        let mut errors = config.common().errors();
        if let Err(err) = config.lookup_name(environment()) {
            errors.push(ConfigError::new("", format!("the DNS name {err}")));
        }
        errors
    }

    fn interval(config: &KubernetesDnsSrvConfig) -> Duration {
        config.polling_interval.get()
    }

    fn new(config: &KubernetesDnsSrvConfig) -> Result<Self> {
        let domain = config.lookup_name(environment())?;
        let query = Query { basename: Some(config.application_name.clone()), domain };
        Ok(Self(Poller::new(vec![query], Naming::Targets, Coverage::Service, config.common())))
    }

    async fn discover(&mut self, config: &KubernetesDnsSrvConfig, ctx: &Context) -> Result<View> {
        self.0.discover(config.common(), ctx).await
    }

    fn next_delay(&self, failures: u32, default: Duration) -> Duration {
        self.0.next_delay(failures, default)
    }
}

fn environment() -> Option<String> {
    std::env::var("CLUSTER_DOMAIN").ok()
}

#[cfg(test)]
mod tests {
    use cluster_sdk::{config, serde_json::json};

    use super::*;

    #[track_caller]
    fn check(cluster_domain: Option<&str>, environment: Option<&str>, expected: &str) {
        let mut options = json!({ "service": "app", "namespace": "prod", "application_name": "shop" });
        if let Some(domain) = cluster_domain {
            options["cluster_domain"] = domain.into();
        }
        let config: KubernetesDnsSrvConfig = config::parse(options).unwrap();
        assert_eq!(config.lookup_name(environment.map(str::to_owned)).unwrap().to_string(), expected);
    }

    /// Trailing dots have no effect.
    #[test]
    fn the_option_has_priority_over_the_environment() {
        check(None, None, "app.prod.svc.cluster.local.");
        check(None, Some(""), "app.prod.svc.cluster.local.");
        check(None, Some("k8s.example."), "app.prod.svc.k8s.example.");
        check(Some("here.example"), Some("k8s.example"), "app.prod.svc.here.example.");
        check(Some("here.example."), None, "app.prod.svc.here.example.");
    }

    #[test]
    fn refuses_options_that_are_too_long_together() {
        let long = ["a".repeat(60), "b".repeat(60), "c".repeat(60), "d".repeat(60)].join(".");
        let options = json!({ "service": "app", "namespace": "prod", "application_name": "shop", "cluster_domain": long });
        let config: KubernetesDnsSrvConfig = config::parse(options).unwrap();
        let errors = KubernetesDnsSrv::validate(&config, &LocalNode::default());
        assert!(errors[0].to_string().contains("at most 253"), "{errors:?}");
    }
}
