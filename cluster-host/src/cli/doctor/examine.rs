//! Runs all checks, from the configuration to the connections.
//!
//! ```text
//! config ─ plugin ─ name ─ interfaces ─ [strategy] ─ discovery ─ [connector] ─ resolution ─ connections ─ daemon ─ clocks
//! ```
//!
//! None of the checks needs the daemon: each strategy runs on its own, and strategies and connectors bring their own
//! checks. They announce nothing and leave no connection open.

use std::{os::unix::net::UnixStream, path::Path};

use anyhow::{Result, bail};
use cluster_client::{Address, Client};
use cluster_core::TopologyName;
use cluster_plugin::PluginRegistry;
use cluster_sdk::Check;
use futures_util::future::join_all;

use super::{
    DoctorArgs, configuration,
    daemon::Daemon,
    machine,
    report::{Phase, Report},
    topology::TopologyCheck,
};
use crate::{
    cli::machine::resolve,
    config::{Config, LoadedConfig, service_of},
    text::joined,
};

/// Runs the checks. Without `config`, only the running daemon is checked.
pub(super) async fn examine(
    args: &DoctorArgs,
    config: Option<&Path>,
    registry: &mut PluginRegistry,
) -> Result<Report> {
    let mut report = Report::default();
    let Some(config) = config else {
        read_daemon(args, None).await.check_without_config(&mut report);
        report.sort();
        report.add_general(Phase::Daemon, Check::skipped("other checks", "they need --config"));
        return Ok(report);
    };
    let service = service_of(resolve(args.api.instance.as_ref()).await.as_ref(), config);
    let Some(loaded) = configuration::check(config, service.as_deref(), registry, &mut report) else {
        let skipped = Check::skipped("other checks", "they need a valid configuration");
        report.add_general(Phase::Daemon, skipped);
        return Ok(report);
    };
    let topologies = select_topologies(args, &loaded)?;
    let daemon = read_daemon(args, Some(&loaded.config)).await;
    let check = TopologyCheck {
        loaded: &loaded,
        registry,
        daemon: &daemon,
        node: args.node.as_ref(),
        time_limit: args.timeout.get(),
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
        report.add_general(Phase::Clocks, Check::skipped("clocks", reason));
    }
    report.sort();
    Ok(report)
}

async fn read_daemon(args: &DoctorArgs, config: Option<&Config>) -> Daemon {
    if args.without_daemon {
        return Daemon::Skipped;
    }
    let instance = resolve(args.api.instance.as_ref()).await;
    // A daemon that listens on a port still has its socket, which needs no token.
    let has_socket = matches!(Client::local(instance.as_ref()).address(), Address::Unix(path) if UnixStream::connect(path).is_ok());
    let configured = config.and_then(|it| it.api.listen.clone()).map(Address::from);
    let configured = configured.filter(|it| matches!(it, Address::Unix(_)) || !has_socket);
    match args.api.client_or(configured).await {
        Ok(client) => Daemon::read(&client, config.and_then(|it| Some(&it.node.as_ref()?.name))).await,
        Err(error) => Daemon::Unreachable(error.to_string().into()),
    }
}

fn select_topologies(args: &DoctorArgs, loaded: &LoadedConfig) -> Result<Vec<TopologyName>> {
    let all = loaded.config.topologies.keys();
    let Some(requested) = &args.topology else { return Ok(all.cloned().collect()) };
    match all.clone().find(|name| name.as_str() == requested) {
        Some(name) => Ok(vec![name.clone()]),
        None => {
            bail!("{} has no topology {requested:?}; it has: {}", loaded.file().display(), joined(all, ", "))
        }
    }
}
