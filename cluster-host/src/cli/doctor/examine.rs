//! Runs all checks, from the configuration to the connections.
//!
//! ```text
//! config ─ plugin ─ name ─ interfaces ─ [strategy] ─ discovery ─ [connector] ─ resolution ─ connections ─ daemon ─ clocks
//! ```
//!
//! None of the checks needs the daemon: each strategy runs on its own, and strategies and connectors bring their own
//! checks. They announce nothing and leave no connection open.
//!
//! They do send test traffic. Each strategy makes its usual requests, and gossip sends a multicast probe. The `tcp`
//! connector opens a connection to each node that it tests, and the `erlang` connector asks epmd and makes a handshake.
//! Other connectors send nothing, unless they define checks of their own.

use anyhow::{Result, ensure};
use cluster_client::Instance;
use cluster_loader::PluginRegistry;
use cluster_sdk::Check;
use futures_util::future::join_all;

use super::{
    DoctorArgs,
    configuration::{self, ConfigSource},
    daemon::Daemon,
    finder, machine,
    report::{Phase, Report, ReportEntry},
    topology::TopologyCheck,
};
use crate::text::joined;

/// Runs the checks. Without a configuration, only the running daemon is checked.
pub(super) async fn examine(
    args: &DoctorArgs,
    instance: Option<&Instance>,
    source: Option<ConfigSource<'_>>,
    registry: &mut PluginRegistry,
) -> Result<Report> {
    let mut report = Report::default();
    let Some(source) = source else {
        let daemon = Daemon::check(args, instance, None, &mut report).await;
        for node in daemon.explanations.keys() {
            if let Some(check) = daemon.check_connection(node) {
                report.add_for_node(node, Phase::Topologies, check);
            }
        }
        if let Some(node) = &args.node {
            report.add_for_node(node, Phase::Services, daemon.check_member(node));
        }
        report.add(Phase::Rest, Check::skipped("other checks", "they need --config"));
        return Ok(report);
    };

    let Some(loaded) = &configuration::check(&source, registry, &mut report) else {
        report.add(Phase::Rest, Check::skipped("other checks", "they need a valid configuration"));
        return Ok(report);
    };
    let topologies = &loaded.config.topologies;
    if let Some(requested) = &args.topology {
        ensure!(
            topologies.keys().any(|name| args.selects(name)),
            "{} has no topology {requested:?}; it has: {}",
            loaded.file().display(),
            joined(topologies.keys(), ", ")
        );
    }

    let daemon = &Daemon::check(args, instance, Some(loaded), &mut report).await;
    let registry = &*registry;
    let mut checks = Vec::new();
    for (name, topology) in topologies.iter().filter(|(name, _)| args.selects(name)) {
        checks.push(TopologyCheck {
            args,
            loaded,
            registry,
            daemon,
            name,
            topology,
            report: Report::default(),
        });
    }
    let nodes = join_all(checks.iter_mut().map(TopologyCheck::run)).await;
    for check in checks {
        for entry in check.report.entries {
            report.entries.push(ReportEntry { topology: Some(check.name.clone()), ..entry });
        }
    }

    if args.topology.is_none() && args.node.is_none() {
        let config = &loaded.config;
        let sources =
            config.services.iter().map(|it| finder::check(config, it, registry, args.timeout.get()));
        for check in join_all(sources).await.into_iter().flatten() {
            report.add(Phase::Discovery, check);
        }
    }

    if let Some(node) = &args.node
        && !args.without_daemon
    {
        report.add_for_node(node, Phase::Services, daemon.check_member(node));
    }

    let hosts = nodes.iter().flatten().map(|node| node.host().to_owned());
    machine::check(loaded, &Vec::from_iter(hosts.chain(daemon.detector_hosts())), &mut report).await;
    if !report.entries.iter().any(|entry| entry.check.name == "clocks") {
        let reason = "no strategy or connector knows the time of another machine; compare 'date -u' on both";
        report.add(Phase::Clocks, Check::skipped("clocks", reason));
    }
    Ok(report)
}
