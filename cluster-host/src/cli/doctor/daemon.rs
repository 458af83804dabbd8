//! Checks the daemon: whether it is running, with which configuration, and what it reports.

use std::{collections::BTreeMap, sync::Arc};

use cluster_client::{Client, Error as ClientError, Members, Reload, SecretHolder, StatusCheck, Verdict};
use cluster_core::{Explanation, Member, NodeName, Reason, TopologyName};
use cluster_sdk::Check;

use super::{
    failure_detector,
    machine::is_own,
    report::{Phase, Report, Subject},
};
use crate::{
    cli::output::few,
    config::{FailureDetectorConfig, LoadedConfig},
    net::{host_and_port, neighbor_table_warning},
    text::{joined, prefixed},
};

/// The maximum number of members to fetch details for.
const EXPLAINED_MAX: usize = 256;

#[derive(Debug)]
pub(super) enum Daemon {
    /// `--without-daemon` was passed.
    Skipped,
    Unreachable(Reason),
    /// The daemon's local node isn't the one in the config file, so its state is irrelevant.
    OtherNode {
        address: String,
        node: NodeName,
        configured: NodeName,
    },
    Running(Box<DaemonState>),
}

/// What the daemon told us.
#[derive(Debug)]
pub(super) struct DaemonState {
    address: String,
    members: Members,
    /// The daemon's own checks.
    checks: Vec<StatusCheck>,
    /// Details about members. Those that aren't up are fetched first.
    explanations: BTreeMap<NodeName, Explanation>,
    /// The result of a dry-run reload.
    reload: Result<Reload, ClientError>,
    secrets: Vec<SecretHolder>,
}

impl Daemon {
    /// Reads the state of the daemon whose local node is `configured`.
    pub(super) async fn read(client: &Client, configured: Option<&NodeName>) -> Self {
        let read = Self::try_read(client, configured).await;
        read.unwrap_or_else(|error| Self::Unreachable(reason(&error)))
    }

    async fn try_read(client: &Client, configured: Option<&NodeName>) -> Result<Self, ClientError> {
        let members = client.members().await?;
        if let (Some(configured), Some(node)) = (configured, &members.local_node)
            && configured != node
        {
            let (address, node) = (client.address().to_string(), node.clone());
            return Ok(Self::OtherNode { address, node, configured: configured.clone() });
        }
        Ok(Self::Running(Box::new(DaemonState::read(client, members).await?)))
    }

    fn state(&self) -> Option<&DaemonState> {
        match self {
            Self::Running(state) => Some(state),
            Self::Skipped | Self::Unreachable(_) | Self::OtherNode { .. } => None,
        }
    }

    /// Returns the local node's incarnation.
    pub(super) fn incarnation(&self) -> Option<u64> {
        self.state()?.local_node()?.incarnation
    }

    /// Returns the members that a topology reports, excluding the local node.
    pub(super) fn members_of(&self, topology: &str) -> impl Iterator<Item = &Arc<Member>> {
        let members = self.state().into_iter().flat_map(|state| &state.members.members);
        members.filter(move |member| {
            !member.is_self && member.topologies.iter().any(|reported| reported.name.as_str() == topology)
        })
    }

    /// Returns the IP addresses at which the failure detector reaches the members.
    pub(super) fn detector_hosts(&self) -> impl Iterator<Item = String> {
        let explanations = self.state().into_iter().flat_map(|state| state.explanations.values());
        explanations
            .filter_map(|it| Some(it.failure_detector_address?.ip()))
            .filter(|ip| !is_own(*ip))
            .map(|ip| ip.to_string())
    }

    /// Returns whether a topology reports a node.
    pub(super) fn has_member(&self, subject: &Subject) -> bool {
        self.member(subject).is_some()
    }

    /// Returns whether a topology's member is up.
    pub(super) fn is_up(&self, subject: &Subject) -> bool {
        self.member(subject).is_some_and(|member| member.is_up())
    }

    fn member(&self, subject: &Subject) -> Option<&Arc<Member>> {
        let (topology, node) = (subject.topology.as_deref()?, subject.node.as_deref()?);
        self.members_of(topology).find(|member| member.name.as_str() == node)
    }

    /// Returns a failed check if the connection to a node is down.
    pub(super) fn check_connection(&self, node: &NodeName) -> Option<Check> {
        let explanation = self.state()?.explanations.get(node)?;
        explanation.member.as_ref().filter(|member| !member.is_up())?;
        let connection = explanation.connections.iter().find(|connection| !connection.state.is_certain())?;
        let attempt = connection.attempts.iter().rev().find(|attempt| attempt.failure.is_some());
        let reason = attempt.and_then(|attempt| attempt.failure.as_ref());
        let failure = reason.map_or("no attempt has failed yet", Reason::message);
        let failures = match connection.failures {
            0 => String::new(),
            1 => " after 1 failure".to_owned(),
            many => format!(" after {many} failures"),
        };
        let details = format!("{} is {}{failures}: {failure}", connection.connector, connection.state);
        let fix = reason.and_then(Reason::help);
        let fix = fix.unwrap_or("fix the failed checks above; the daemon reconnects automatically");
        Some(Check::fail("connection", details, fix))
    }

    /// Adds the checks that work without a config file. The Elixir package's daemon doesn't have one.
    pub(super) fn check_without_config(&self, report: &mut Report) {
        if let Self::Unreachable(reason) = self {
            let check =
                Check::fail("daemon", reason.message(), "set --api to the address of a running daemon");
            report.add_general(Phase::Daemon, check);
        }
        let Some(state) = self.state() else { return };

        let responds = Check::pass("daemon", format!("it responds at {}", state.address));
        report.add_general(Phase::Daemon, responds);
        state.add_status(|_| true, report);

        for node in state.explanations.keys() {
            if let Some(check) = self.check_connection(node) {
                report.add(
                    Phase::Topologies,
                    &Subject { topology: None, node: Some(node.to_string()) },
                    check,
                );
            }
        }
    }

    /// Adds the daemon checks, and the health that the daemon reports for `topologies`.
    pub(super) async fn check(
        &self,
        loaded: &LoadedConfig,
        topologies: &[TopologyName],
        report: &mut Report,
    ) {
        let mut add = |check| report.add_general(Phase::Daemon, check);
        match self {
            Self::Skipped => add(Check::skipped("daemon", "--without-daemon is set")),
            Self::Unreachable(reason) => {
                let file = loaded.file().display();
                let start = format!(
                    "run 'cluster-host run --config {file}', or set --api to the address of the daemon"
                );
                add(Check::fail("daemon", reason.message(), reason.help().map_or(start, str::to_owned)));
            }
            Self::OtherNode { address, node, configured } => {
                let details =
                    format!("the local node of the daemon at {address} is {node}, not {configured}");
                let fix = "set --instance or --api to the daemon of this configuration, or --config to the file of that daemon; if the file uses environment variables, set them as they are for the daemon";
                add(Check::fail("daemon", details, fix));
            }
            Self::Running(state) => {
                add(state.check_config(loaded));
                state.add_status(|name| topologies.contains(name), report);

                if let Some(config) = &loaded.config.failure_detector {
                    for check in state.check_failure_detector(config, &loaded.config.cluster).await {
                        report.add_general(Phase::Daemon, check);
                    }
                }
            }
        }
    }
}

impl DaemonState {
    async fn read(client: &Client, members: Members) -> Result<Self, ClientError> {
        let mut explanations = BTreeMap::new();
        let mut others: Vec<_> = members.members.iter().filter(|member| !member.is_self).collect();
        others.sort_by_key(|member| member.is_up());
        for member in others.into_iter().take(EXPLAINED_MAX) {
            // The member may have been removed in the meantime.
            if let Ok(explanation) = client.explain(&member.name).await {
                explanations.insert(member.name.clone(), explanation);
            }
        }

        Ok(Self {
            address: client.address().to_string(),
            members,
            secrets: client.secrets().await?,
            checks: client.status().await?.checks,
            explanations,
            reload: client.reload_dry_run().await,
        })
    }

    /// Adds the daemon's own checks, leaving out those about topologies that aren't selected.
    fn add_status(&self, is_selected: impl Fn(&TopologyName) -> bool, report: &mut Report) {
        if self.local_node().is_none() {
            let skipped = Check::skipped("local node", "the daemon has no local node");
            report.add_general(Phase::Daemon, skipped);
        }

        for StatusCheck { name, topology, result, message, help, .. } in &self.checks {
            let phase = match name.as_str() {
                // `doctor` examines these itself, in more detail.
                "config" | "plugin" | "members" | "readiness" => continue,
                "health" => Phase::Topologies,
                "service" => Phase::Services,
                _ => Phase::Daemon,
            };
            let help = help.clone().unwrap_or_default();
            let check = match result {
                Verdict::Pass => Check::pass(name, message),
                Verdict::Warn => Check::warn(name, message, help),
                Verdict::Fail => Check::fail(name, message, help),
            };

            if topology.as_ref().is_none_or(&is_selected) {
                report.add(
                    phase,
                    &Subject { topology: topology.as_ref().map(ToString::to_string), node: None },
                    check,
                );
            }
        }

        if let Some(check) = self.check_secrets() {
            report.add_general(Phase::Daemon, check);
        }
    }

    fn local_node(&self) -> Option<&Arc<Member>> {
        self.members.members.iter().find(|member| member.is_self)
    }

    /// Checks that the daemon is running the current configuration.
    fn check_config(&self, loaded: &LoadedConfig) -> Check {
        let address = &self.address;
        let reload = match &self.reload {
            Ok(reload) => reload,
            Err(error) => {
                let reason = reason(error);
                let details = format!("the daemon at {address} cannot reload its configuration: {reason}");
                let fix = reason.help().unwrap_or("fix the configuration, or restart the daemon");
                return Check::warn("daemon", details, fix);
            }
        };
        let changed =
            reload.topologies.iter().filter(|(key, names)| *key != "unchanged" && !names.is_empty());
        let changed: Vec<String> =
            changed.map(|(key, names)| format!("{key}: {}", joined(names, ", "))).collect();
        if !changed.is_empty() {
            let changed = changed.join("; ");
            let details = format!(
                "the configuration file has changed since the daemon at {address} read it ({changed})"
            );
            return Check::fail("daemon", details, "run 'cluster-host reload'");
        }
        let configured = loaded.config.topologies.keys();
        let missing =
            configured.filter(|name| self.checks.iter().all(|it| it.topology.as_ref() != Some(name)));
        let missing = joined(missing, ", ");
        if !missing.is_empty() {
            let details = format!("the daemon at {address} has no topology {missing}");
            let fix =
                format!("if it runs another file, restart it with --config {}", loaded.file().display());
            return Check::fail("daemon", details, fix);
        }
        Check::pass("daemon", format!("it responds at {address} and runs the current configuration"))
    }

    async fn check_failure_detector(&self, config: &FailureDetectorConfig, cluster: &str) -> Vec<Check> {
        let local = self.members.local_node.as_ref();
        let checks = failure_detector::check((config, cluster), local, &self.explanations).await;

        // Only some members of a large cluster have an explanation, so take the addresses from the member list.
        let addresses = self.members.members.iter().filter_map(|member| {
            member.addresses_or_host().find_map(|address| host_and_port(address).0.parse().ok())
        });
        let crowded = neighbor_table_warning(&addresses.collect())
            .map(|reason| Check::warn("neighbor table", reason.message(), reason.help().unwrap_or_default()));

        crowded.into_iter().chain(checks).collect()
    }

    /// Detects an unfinished secret rotation. Daemons that don't answer are covered by other checks.
    fn check_secrets(&self) -> Option<Check> {
        let own = &self.secrets.first()?.secrets;
        let differing = self.secrets.iter().filter(|it| !it.secrets.is_empty() && it.secrets != *own);
        let names = Vec::from_iter(differing.map(|holder| holder.daemon.as_str()));
        (!names.is_empty()).then(|| {
            let details = format!("these daemons hold different secrets from this one: {}", few(&names));
            Check::warn(
                "secrets",
                details,
                "run 'cluster-host secrets', and finish this step of the rotation",
            )
        })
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
