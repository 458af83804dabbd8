//! Checks the daemon: whether it is running, with which configuration, and what it reports.

use std::{collections::BTreeMap, os::unix::net::UnixStream, sync::Arc};

use cluster_client::{
    Address, Client, Error as ClientError, Instance, SecretHolder, Status, StatusCheck, Verdict,
};
use cluster_core::{Explanation, Member, NodeName, Reason, TopologyName};
use cluster_sdk::Check;
use libcluster_engine::RequestedServices;

use super::{
    DoctorArgs, failure_detector,
    machine::is_own,
    report::{Phase, Report, ReportEntry},
};
use crate::{
    cli::output::quoted,
    config::LoadedConfig,
    net::{host_and_port, neighbor_table_warning},
    text::{few, joined, prefixed},
};

/// The maximum number of members to fetch details for.
const EXPLAINED_MAX: usize = 256;
/// The daemon's own checks that still matter with `--node`. The others are about other members, or about none.
const CHECKS_FOR_ONE_NODE: [&str; 3] = ["health", "isolated", "local node"];

/// What the daemon knows about the members. It's empty if the daemon is skipped, unreachable, or that of another node.
#[derive(Default)]
pub(super) struct Daemon {
    members: Vec<Arc<Member>>,
    /// Details about members. Those that aren't up are fetched first.
    pub(super) explanations: BTreeMap<NodeName, Explanation>,
}

impl Daemon {
    /// Finds the daemon, and adds the checks about it.
    pub(super) async fn check(
        args: &DoctorArgs,
        instance: Option<&Instance>,
        loaded: Option<&LoadedConfig>,
        report: &mut Report,
    ) -> Self {
        if args.without_daemon {
            report.add(Phase::Daemon, Check::skipped("daemon", "--without-daemon is set"));
            return Self::default();
        }

        // A daemon that listens on a port still has its socket, which needs no token.
        let has_socket = matches!(Client::local(instance).address(), Address::Unix(path) if UnixStream::connect(path).is_ok());
        let configured = loaded.and_then(|it| it.config.api.listen.clone()).map(Address::from);
        let configured = configured.filter(|it| matches!(it, Address::Unix(_)) || !has_socket);
        let reason = match args.api.client_or(configured).await {
            Ok(client) => match Self::examine(&client, args, loaded, report).await {
                Ok(daemon) => return daemon,
                Err(error) => reason(&error),
            },
            Err(error) => Reason::new(error.to_string()),
        };

        let fix: &str = match (loaded, reason.help()) {
            (None, _) => "set --api to the address of a running daemon",
            (_, Some(help)) => help,
            (Some(loaded), None) => &format!(
                "run 'cluster-host run --config {}', or set --api to the address of the daemon",
                loaded.file().display()
            ),
        };
        report.add(Phase::Daemon, Check::fail("daemon", reason.message(), fix));
        Self::default()
    }

    async fn examine(
        client: &Client,
        args: &DoctorArgs,
        loaded: Option<&LoadedConfig>,
        report: &mut Report,
    ) -> Result<Self, ClientError> {
        let address = client.address();
        let list = client.members().await?;
        let local = list.local_node.as_ref();
        if let Some(node) = local
            && let Some(configured) = loaded.and_then(|it| it.config.node.as_ref())
            && configured.name != *node
        {
            let details =
                format!("the local node of the daemon at {address} is {node}, not {}", configured.name);
            let fix = "set --instance or --api to the daemon of this configuration, or --config to the file of that daemon; if the file uses environment variables, set them as they are for the daemon";
            report.add(Phase::Daemon, Check::fail("daemon", details, fix));
            return Ok(Self::default());
        }

        let daemon = Self { explanations: explain(client, args, &list.members).await, members: list.members };
        let secrets = client.secrets().await?;
        let Status { checks: mut status, requested_services, .. } = client.status().await?;

        let check = match loaded {
            Some(loaded) if !args.stdio => check_config(client, loaded, &status).await,
            _ => Check::pass("daemon", format!("it responds at {address}")),
        };
        report.add(Phase::Daemon, check);
        if daemon.local_node().is_none() {
            report.add(Phase::Daemon, Check::skipped("local node", "the daemon has no local node"));
        }

        if let Some(loaded) = loaded {
            let is_selected =
                |name: &TopologyName| loaded.config.topologies.contains_key(name) && args.selects(name);
            status.retain(|check| check.topology.as_ref().is_none_or(is_selected));
        }
        if args.node.is_some() {
            status.retain(|check| CHECKS_FOR_ONE_NODE.contains(&check.name.as_str()));
        }
        report.entries.extend(status.into_iter().filter_map(status_entry));
        check_secrets(&secrets, args.node.as_ref(), report);

        if let Some(loaded) = loaded
            && let Some(detector) = &loaded.config.failure_detector
        {
            daemon.check_neighbor_table(report);
            let requested = RequestedServices::Named(requested_services.into_iter().collect());
            let needed = requested.needed(daemon.members.iter().map(AsRef::as_ref));
            let cluster = &loaded.config.cluster;
            failure_detector::check(detector, cluster, local, &daemon.explanations, &needed, report).await;
        }
        Ok(daemon)
    }

    fn check_neighbor_table(&self, report: &mut Report) {
        // Only some members of a large cluster have an explanation, so take the addresses from the member list.
        let addresses = self.members.iter().filter_map(|member| {
            member.addresses_or_host().find_map(|address| host_and_port(address).0.parse().ok())
        });
        if let Some(reason) = neighbor_table_warning(&addresses.collect()) {
            let help = reason.help().unwrap_or_default();
            report.add(Phase::Daemon, Check::warn("neighbor table", reason.message(), help));
        }
    }

    pub(super) fn local_node(&self) -> Option<&Arc<Member>> {
        self.members.iter().find(|member| member.is_self)
    }

    /// Returns the members that a topology reports, excluding the local node.
    pub(super) fn members_of(&self, topology: &TopologyName) -> impl Iterator<Item = &Arc<Member>> {
        self.members.iter().filter(move |member| {
            !member.is_self && member.topologies.iter().any(|reported| reported.name == *topology)
        })
    }

    /// Returns the IP addresses at which the failure detector reaches the members.
    pub(super) fn detector_hosts(&self) -> impl Iterator<Item = String> {
        let addresses = self.explanations.values().filter_map(|it| Some(it.failure_detector_address?.ip()));
        addresses.filter(|ip| !is_own(*ip)).map(|ip| ip.to_string())
    }

    pub(super) fn has_member(&self, node: &NodeName) -> bool {
        self.members.iter().any(|member| member.name == *node)
    }

    /// Returns the daemon's verdict on the node that `--node` names.
    pub(super) fn check_member(&self, node: &NodeName) -> Check {
        let Some(member) = self.members.iter().find(|member| member.name == *node) else {
            let fix = format!(
                "run 'cluster-host explain {}' for its last events and similar names",
                quoted(node.as_str())
            );
            return Check::fail("member", "the daemon has no such member", fix);
        };
        let details = format!("it is {}{}", member.state, prefixed(": ", member.reason.as_ref()));
        if member.is_up() {
            return Check::pass("member", details);
        }
        let help = member.reason.as_ref().and_then(Reason::help);
        Check::fail("member", details, help.unwrap_or("run 'cluster-host status' on its machine"))
    }

    /// Returns a failed check if the connection to a node is down.
    pub(super) fn check_connection(&self, node: &NodeName) -> Option<Check> {
        let explanation = self.explanations.get(node)?;
        explanation.member.as_ref().filter(|member| !member.is_up())?;
        let connection = explanation.connections.iter().find(|connection| !connection.state.is_certain())?;
        let reason = connection.attempts.iter().rev().find_map(|attempt| attempt.failure.as_ref());
        let failure = reason.map_or("no attempt has failed yet", Reason::message);
        let failures = match connection.failures {
            0 => String::new(),
            1 => " after 1 failure".to_owned(),
            many => format!(" after {many} failures"),
        };
        let details = format!("{} is {}{failures}: {failure}", connection.connector, connection.state);
        let general_fix = format!(
            "check that {node} is running, and that it accepts connections from this machine; the daemon keeps trying"
        );
        let fix = reason.and_then(Reason::help).unwrap_or(&general_fix);
        Some(Check::fail("connection", details, fix))
    }
}

async fn explain(
    client: &Client,
    args: &DoctorArgs,
    members: &[Arc<Member>],
) -> BTreeMap<NodeName, Explanation> {
    // A service has no path of its own to test, so it's only examined if it's asked for.
    let is_examined = |member: &Member| args.node.is_some() || member.daemon_node().is_none();
    let mut others: Vec<_> = members
        .iter()
        .filter(|member| !member.is_self && is_examined(member) && args.selects_node(&member.name))
        .collect();
    others.sort_by_key(|member| member.is_up());

    let mut explanations = BTreeMap::new();
    for member in others.into_iter().take(EXPLAINED_MAX) {
        // The member may have been removed in the meantime.
        if let Ok(explanation) = client.explain(&member.name).await {
            explanations.insert(member.name.clone(), explanation);
        }
    }
    explanations
}

/// Checks that the daemon is running the current configuration.
async fn check_config(client: &Client, loaded: &LoadedConfig, status: &[StatusCheck]) -> Check {
    let address = client.address();
    let reload = match client.reload_dry_run().await {
        Ok(reload) => reload,
        Err(error) => {
            let reason = reason(&error);
            let details = format!("the daemon at {address} cannot reload its configuration: {reason}");
            // A start checks the same files, so advising a restart could take the daemon down for good.
            let fix = reason
                .help()
                .unwrap_or("fix that first; `cluster-host check` shows whether the daemon would start");
            return Check::warn("daemon", details, fix);
        }
    };

    let changes = reload.topologies.iter().filter(|(key, names)| *key != "unchanged" && !names.is_empty());
    let changed = joined(changes.map(|(key, names)| format!("{key}: {}", joined(names, ", "))), "; ");
    if !changed.is_empty() {
        let details =
            format!("the configuration file has changed since the daemon at {address} read it ({changed})");
        return Check::fail("daemon", details, "run 'cluster-host reload'");
    }

    let configured = loaded.config.topologies.keys();
    let missing =
        joined(configured.filter(|name| status.iter().all(|it| it.topology.as_ref() != Some(name))), ", ");
    if !missing.is_empty() {
        let details = format!("the daemon at {address} has no topology {missing}");
        let fix = format!("if it runs another file, restart it with --config {}", loaded.file().display());
        return Check::fail("daemon", details, fix);
    }
    Check::pass("daemon", format!("it responds at {address} and runs the current configuration"))
}

/// Converts one of the daemon's own checks, unless `doctor` examines the same thing in more detail.
fn status_entry(
    StatusCheck { name, topology, result, message, help, .. }: StatusCheck,
) -> Option<ReportEntry> {
    let phase = match name.as_str() {
        "config" | "plugin" | "members" | "readiness" => return None,
        "health" => Phase::Topologies,
        "service" => Phase::Services,
        _ => Phase::Daemon,
    };
    let help = help.unwrap_or_default();
    let check = match result {
        Verdict::Pass => Check::pass(&name, message),
        // The cluster works, so `status` only warns. But the setup is wrong, and that's what `doctor` looks for.
        Verdict::Warn if name != "addresses" => Check::warn(&name, message, help),
        Verdict::Warn | Verdict::Fail => Check::fail(&name, message, help),
    };
    Some(ReportEntry { topology, node: None, phase, check })
}

/// Detects an unfinished secret rotation. Daemons that don't answer are covered by other checks.
fn check_secrets(holders: &[SecretHolder], only: Option<&NodeName>, report: &mut Report) {
    let Some(own) = holders.first() else { return };
    let selected = holders.iter().filter(|it| only.is_none_or(|node| it.daemon == node.as_str()));
    let differing = selected.filter(|it| !it.secrets.is_empty() && it.secrets != own.secrets);
    let names = few(differing.map(|holder| &holder.daemon));
    if !names.is_empty() {
        let details = format!("these daemons hold different secrets from this one: {names}");
        let fix = "run 'cluster-host secrets', and finish this step of the rotation";
        report.add(Phase::Daemon, Check::warn("secrets", details, fix));
    }
}

/// Converts a client error into a check's reason.
fn reason(error: &ClientError) -> Reason {
    let reason = Reason::new(format!("{}{}", error.message, prefixed(": ", error.cause.as_ref())));
    match &error.help {
        Some(help) => reason.with_help(help.as_str()),
        None => reason,
    }
}
