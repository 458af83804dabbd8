//! Runs all checks, from the configuration to the connections.
//!
//! ```text
//! config ─ plugin ─ name ─ interfaces ─ [strategy] ─ discovery ─ [connector] ─ resolution ─ connections ─ daemon ─ clocks
//! ```
//!
//! None of the checks needs the daemon: each strategy runs on its own, and strategies and connectors bring their own
//! checks. They announce nothing and leave no connection open.

use std::{os::unix::net::UnixStream, path::PathBuf, time::Duration};

use cluster_client::{Address, Client, Instance};
use cluster_core::{NodeName, TopologyName};
use cluster_plugin::PluginRegistry;
use cluster_sdk::Check;
use futures_util::future::join_all;

use super::{
    configuration,
    daemon::Daemon,
    machine,
    report::{Phase, Report, Subject},
    topology::TopologyCheck,
};
use crate::{
    config::{Config, LoadedConfig},
    net::CredentialFiles,
};

/// The options for `doctor`.
#[derive(Debug)]
pub(super) struct DoctorRequest {
    /// `None` if only the running daemon is checked.
    pub(super) config: Option<PathBuf>,
    /// Check only this topology.
    pub(super) topology: Option<String>,
    /// Check only this node.
    pub(super) node: Option<NodeName>,
    /// The daemon's address, if it differs from the configured one.
    pub(super) api: Option<Address>,
    pub(super) instance: Option<Instance>,
    pub(super) credentials: CredentialFiles,
    pub(super) without_daemon: bool,
    /// The timeout for each strategy and each connector check.
    pub(super) time_limit: Duration,
}

#[derive(Debug, thiserror::Error)]
#[error("{} has no topology {requested:?}; it has: {}", file.display(), topologies.join(", "))]
pub(super) struct UnknownTopology {
    requested: String,
    file: PathBuf,
    topologies: Vec<String>,
}

pub(super) async fn examine(
    request: &DoctorRequest,
    registry: &mut PluginRegistry,
) -> Result<Report, UnknownTopology> {
    let mut report = Report::default();
    let Some(config) = &request.config else {
        read_daemon(request, None).await.check_without_config(&mut report);
        report.sort();
        report.add(Phase::Daemon, &Subject::default(), Check::skipped("other checks", "they need --config"));
        return Ok(report);
    };
    let Some(loaded) = configuration::check(config, registry, &mut report) else {
        let skipped = Check::skipped("other checks", "they need a valid configuration");
        report.add(Phase::Daemon, &Subject::default(), skipped);
        return Ok(report);
    };
    let topologies = select_topologies(request, &loaded)?;
    let daemon = read_daemon(request, Some(&loaded.config)).await;
    let DoctorRequest { node, time_limit, .. } = request;
    let check = TopologyCheck {
        loaded: &loaded,
        registry,
        daemon: &daemon,
        node: node.as_ref(),
        time_limit: *time_limit,
    };
    let mut hosts = Vec::new();
    for result in join_all(topologies.iter().map(|name| check.run(name))).await {
        hosts.extend(result.nodes.iter().map(|node| node.host().to_owned()));
        report.extend(result.report);
    }
    hosts.extend(daemon.detector_hosts());
    machine::check(&loaded, &hosts, &mut report).await;
    daemon.check(&loaded, &topologies, &mut report).await;
    if !report.has("clocks") {
        let reason = "no strategy or connector knows the time of another machine; compare 'date -u' on both";
        report.add(Phase::Clocks, &Subject::default(), Check::skipped("clocks", reason));
    }
    report.sort();
    Ok(report)
}

async fn read_daemon(request: &DoctorRequest, config: Option<&Config>) -> Daemon {
    if request.without_daemon {
        return Daemon::Skipped;
    }
    let instance = request.instance.as_ref();
    // A daemon that listens on a port still has its socket, which needs no token.
    let has_socket =
        matches!(Client::local(instance).address(), Address::Unix(path) if UnixStream::connect(path).is_ok());
    let configured = config.and_then(|it| it.api.listen.clone()).map(Address::from);
    let configured = configured.filter(|it| matches!(it, Address::Unix(_)) || !has_socket);
    match request.credentials.client(request.api.clone().or(configured), instance) {
        Ok(client) => Daemon::read(&client, config.and_then(|it| Some(&it.node.as_ref()?.name))).await,
        Err(error) => Daemon::Unreachable(error.to_string().into()),
    }
}

fn select_topologies(
    request: &DoctorRequest,
    loaded: &LoadedConfig,
) -> Result<Vec<TopologyName>, UnknownTopology> {
    let all = loaded.config.topologies.keys();
    let Some(requested) = &request.topology else { return Ok(all.cloned().collect()) };
    match all.clone().find(|name| name.as_str() == requested) {
        Some(name) => Ok(vec![name.clone()]),
        None => Err(UnknownTopology {
            requested: requested.clone(),
            file: loaded.file().to_owned(),
            topologies: all.map(ToString::to_string).collect(),
        }),
    }
}
