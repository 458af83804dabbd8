//! The `kubernetes` strategy, which finds pods through the Kubernetes API.
//!
//! This is a plugin for [`cluster-host`](https://docs.rs/cluster-host). Put its shared library in the daemon's plugin
//! directory. To use it in a Rust program instead, give [`libcluster`](https://docs.rs/libcluster)'s builder
//! [`KubernetesOptions`].
//!
//! The default feature `ring` provides the cryptography for TLS. If your program uses another rustls provider, set
//! `default-features = false` and call `CryptoProvider::install_default` before the cluster starts.
//! With `ring`, kube makes rustls install it as the process's default provider, unless you have installed one.
//!
//! The strategy trusts what the API server lists, so anyone who can write the selected pods or their slices can add a
//! node to the list. That node still needs your Erlang cookie to connect.
//!
//! # How it works
//!
//! ```text
//! client ─► watcher (one per namespace: list, watch, poll) ─► reporter (one per topology) ─► daemon
//!                                                              pod_table: objects ─► nodes
//! ```
//!
//! An *object* is an API object that lists pods: an EndpointSlice (*slice* for short), an Endpoints object,
//! or a Pod. *Endpoint* and *watcher* have their Kubernetes meanings in this crate: an address in such an
//! object, and the task that follows the objects.

mod builder;
mod client;
mod config;
mod diagnosis;
mod endpoint;
mod environment;
mod error;
#[cfg(fuzzing)]
pub mod fuzz;
#[cfg(test)]
mod libcluster_tests;
mod naming;
mod object;
mod observation;
#[cfg(test)]
mod operations_tests;
mod pod_table;
mod policy;
mod query;
mod rbac;
mod reason;
mod reporter;
#[cfg(test)]
mod testing;
mod url;
mod watcher;

use std::{cell::RefCell, rc::Rc};

use cluster_sdk::{Check, ConfigError, Context, LocalNode, Reason, Result, Strategy, StrategyProperties};
use futures_util::future::{join, join_all};
use tokio::{sync::mpsc, time::sleep};

pub use self::builder::KubernetesOptions;
pub use self::config::{Include, IpFamily, KubernetesConfig, LookupMode, Mode, NAMESPACES_MAX, Namespaces};
use self::{
    client::ClientConfig,
    environment::PodEnvironment,
    pod_table::PodTable,
    policy::{OwnPod, Policy},
    query::ObjectQuery,
    reporter::Reporter,
    watcher::{BACKOFF, NamespaceClient, NamespaceWatcher},
};

/// Strategy `kubernetes`.
#[derive(Debug)]
pub struct Kubernetes;

cluster_sdk::export_plugin!(strategies: [Kubernetes]);

impl Strategy for Kubernetes {
    const NAME: &'static str = "kubernetes";
    type Config = KubernetesConfig;

    fn validate(config: &KubernetesConfig, local: &LocalNode) -> Vec<ConfigError> {
        config.for_node(local).errors()
    }

    fn properties(config: &KubernetesConfig, _local: &LocalNode) -> StrategyProperties {
        let mut properties = StrategyProperties::default();
        // kube-proxy stops using a pod as soon as its Service does.
        properties.missing_is_leaving = true;

        let help = match config.include() {
            Include::All => return properties,
            // Only the pod's readiness probe counts here, so changing the Service wouldn't help.
            Include::Serving => "set `include = \"all\"` in `config`",
            Include::Ready => {
                "set `include = \"all\"` in `config`, or set `publishNotReadyAddresses: true` in the headless Service"
            }
        };
        properties.lists_only_ready =
            Some(ConfigError::new("", "this strategy reports only ready pods").with_help(help));
        properties
    }

    async fn diagnose(config: &KubernetesConfig, _local: &LocalNode) -> Vec<Check> {
        Vec::from_iter(diagnosis::compare_clocks(config).await)
    }

    async fn run(config: KubernetesConfig, ctx: Context) -> Result<()> {
        let config = config.for_node(&ctx.local());
        let environment = PodEnvironment::read();
        let (client_config, clients) = create_clients_with_retry(&config, &environment, &ctx).await;
        let own = OwnPod {
            node: ctx.local().name,
            namespace: client_config.namespace.clone(),
            pod: config.pod_name.clone().or_else(|| environment.pod_name.clone()),
            address: config.pod_ip.or(environment.pod_ip),
        };
        let table = PodTable::new(Policy::new(&config, &environment, own));
        let namespaces = clients.iter().map(|client| client.namespace.clone());
        let reporter = Rc::new(RefCell::new(Reporter::new(ctx.clone(), table, namespaces)));

        let query = Rc::new(ObjectQuery { config, server: client_config.server() });
        let watchers = clients.into_iter().enumerate().map(|(id, client)| {
            NamespaceWatcher::new(id, client, Rc::clone(&reporter), Rc::clone(&query)).run()
        });

        // Whether our own pod is misnamed depends on the local node's name, which can change.
        let own_name = async {
            loop {
                ctx.local_changed().await;
                reporter.borrow_mut().handle_own_name(ctx.local().name);
            }
        };
        // Both run until the topology stops.
        join(join_all(watchers), own_name).await;
        Ok(())
    }
}

/// Creates a client for each namespace. This retries forever, because the service account's files may appear
/// later.
async fn create_clients_with_retry(
    config: &KubernetesConfig,
    environment: &PodEnvironment,
    ctx: &Context,
) -> (ClientConfig, Vec<NamespaceClient>) {
    let mut failures = 0_u32;
    loop {
        match create_clients(config, environment).await {
            Ok(clients) => return clients,
            Err(reason) => {
                failures = failures.saturating_add(1);
                ctx.degraded(reason);
                sleep(BACKOFF.wait(failures, fastrand::f64())).await;
            }
        }
    }
}

async fn create_clients(
    config: &KubernetesConfig,
    environment: &PodEnvironment,
) -> Result<(ClientConfig, Vec<NamespaceClient>), Reason> {
    let client_config = ClientConfig::resolve(config, environment).await?;
    let mut clients = Vec::new();
    for namespace in client_config.namespaces(config)? {
        let (sender, outcomes) = mpsc::unbounded_channel();
        let client = client_config.build(sender)?;
        clients.push(NamespaceClient { namespace, client, outcomes });
    }
    Ok((client_config, clients))
}
