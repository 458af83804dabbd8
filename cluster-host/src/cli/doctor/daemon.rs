//! The checks of the daemon: whether it runs, with which configuration, and what it reports.

use std::{collections::BTreeMap, sync::Arc};

use cluster_client::{Client, Error as ClientError, Members, Reload, RestartRisk, SecretHolder, Topology};
use cluster_core::{
    ConnectionDetails, ConnectionState, Explanation, Health, MAINTENANCE_ATTRIBUTE, Member, MemberState,
    NodeName, Obstacle, Reason, ReasonCode, TopologyName,
};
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
};

/// Limit of the members whose details are requested.
const EXPLAINED_MAX: usize = 256;

#[derive(Debug)]
pub(super) enum Daemon {
    /// The option `--without-daemon` is set.
    Skipped,
    Unreachable(Reason),
    /// The daemon has another local node than the configuration, so its state does not concern this one.
    OtherNode {
        address: String,
        node: NodeName,
        configured: NodeName,
    },
    Running(Box<DaemonState>),
}

/// Responses of the daemon.
#[derive(Debug)]
pub(super) struct DaemonState {
    address: String,
    members: Members,
    topologies: BTreeMap<TopologyName, Topology>,
    /// Details of members, first of those that are not up.
    explanations: BTreeMap<NodeName, Explanation>,
    /// `None` without `disconnect_after`.
    obstacles: Option<Vec<Obstacle>>,
    /// Result of a dry run of a reload.
    reload: Result<Reload, ClientError>,
    restart_risks: Vec<RestartRisk>,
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

    /// Returns the incarnation of the local node.
    pub(super) fn incarnation(&self) -> Option<u64> {
        self.state()?.local_node()?.incarnation
    }

    /// Returns the members that a topology reports, without the local node.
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

    /// Returns whether a member of a topology is up.
    pub(super) fn is_up(&self, subject: &Subject) -> bool {
        self.member(subject).is_some_and(|member| member.state == MemberState::Up)
    }

    fn member(&self, subject: &Subject) -> Option<&Arc<Member>> {
        let (topology, node) = (subject.topology.as_deref()?, subject.node.as_deref()?);
        self.members_of(topology).find(|member| member.name.as_str() == node)
    }

    /// Returns a failed check if the connection to a node is down.
    pub(super) fn check_connection(&self, node: &NodeName) -> Option<Check> {
        let explanation = self.state()?.explanations.get(node)?;
        explanation.member.as_ref().filter(|member| !member.is_up())?;
        let is_down = |connection: &&ConnectionDetails| {
            !matches!(connection.state, ConnectionState::Up | ConnectionState::None)
        };
        let connection = explanation.connections.iter().find(is_down)?;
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

    /// Adds the checks that need no configuration file. The daemon of the package for Elixir has none.
    pub(super) fn check_without_config(&self, report: &mut Report) {
        let mut add = |check| report.add(Phase::Daemon, &Subject::default(), check);
        if let Self::Unreachable(reason) = self {
            add(Check::fail("daemon", reason.message(), "set --api to the address of a running daemon"));
        }
        let Some(state) = self.state() else { return };
        add(Check::pass("daemon", format!("it responds at {}", state.address)));
        add(state.check_local_node());
        for check in state.check_disconnect().into_iter().chain(state.check_secrets()) {
            add(check);
        }
        for (name, topology) in &state.topologies {
            report.add(Phase::Daemon, &Subject::topology(name.as_str()), check_health(topology));
        }
        for node in state.explanations.keys() {
            if let Some(check) = self.check_connection(node) {
                report.add(Phase::Daemon, &Subject { topology: None, node: Some(node.to_string()) }, check);
            }
        }
    }

    /// Adds the checks of the daemon, and the health that it reports for these topologies.
    pub(super) async fn check(
        &self,
        loaded: &LoadedConfig,
        topologies: &[TopologyName],
        report: &mut Report,
    ) {
        let subject = Subject::default();
        let mut add = |check| report.add(Phase::Daemon, &subject, check);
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
                let fix = "set --instance or --api to the daemon of this configuration, or --config to the file of that daemon";
                add(Check::fail("daemon", details, fix));
            }
            Self::Running(state) => {
                add(state.check_config(loaded));
                add(state.check_local_node());
                for risk in &state.restart_risks {
                    add(Check::fail("restart", &risk.reason, &risk.help));
                }
                for check in state.check_disconnect().into_iter().chain(state.check_secrets()) {
                    add(check);
                }
                if let Some(config) = &loaded.config.failure_detector {
                    for check in state.check_failure_detector(config, &loaded.config.cluster).await {
                        add(check);
                    }
                }
                for name in topologies {
                    if let Some(topology) = state.topologies.get(name) {
                        let subject = Subject::topology(name.as_str());
                        report.add(Phase::Daemon, &subject, check_health(topology));
                    }
                }
            }
        }
    }
}

impl DaemonState {
    async fn read(client: &Client, members: Members) -> Result<Self, ClientError> {
        let topologies = client.topologies().await?;
        let mut explanations = BTreeMap::new();
        let mut others: Vec<_> = members.members.iter().filter(|member| !member.is_self).collect();
        others.sort_by_key(|member| member.is_up());
        for member in others.into_iter().take(EXPLAINED_MAX) {
            // The member may be removed in the meantime.
            if let Ok(explanation) = client.explain(&member.name).await {
                explanations.insert(member.name.clone(), explanation);
            }
        }
        let obstacles = match members.members.iter().find(|member| member.is_self) {
            Some(local) => client.explain(&local.name).await?.disconnect_obstacles,
            None => None,
        };
        let reload = client.reload_dry_run().await;
        let topologies = topologies.topologies.into_iter();
        Ok(Self {
            address: client.address().to_string(),
            members,
            topologies: topologies.map(|topology| (topology.name.clone(), topology)).collect(),
            explanations,
            obstacles,
            reload,
            // During an upgrade, the running daemon may be too old for these.
            restart_risks: client.restart_risks().await.unwrap_or_default(),
            secrets: client.secrets().await.unwrap_or_default(),
        })
    }

    fn local_node(&self) -> Option<&Arc<Member>> {
        self.members.members.iter().find(|member| member.is_self)
    }

    /// Checks that the daemon runs the current configuration.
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
        let changed: Vec<String> = changed
            .map(|(key, names)| {
                format!("{key}: {}", names.iter().map(TopologyName::as_str).collect::<Vec<_>>().join(", "))
            })
            .collect();
        if !changed.is_empty() {
            let changed = changed.join("; ");
            let details = format!(
                "the configuration file has changed since the daemon at {address} read it ({changed})"
            );
            return Check::fail("daemon", details, "run 'cluster-host reload'");
        }
        let configured = loaded.config.topologies.keys();
        let missing = configured.filter(|name| !self.topologies.contains_key(*name));
        let missing: Vec<&str> = missing.map(TopologyName::as_str).collect();
        if !missing.is_empty() {
            let details = format!("the daemon at {address} has no topology {}", missing.join(", "));
            let fix =
                format!("if it runs another file, restart it with --config {}", loaded.file().display());
            return Check::fail("daemon", details, fix);
        }
        Check::pass("daemon", format!("it responds at {address} and runs the current configuration"))
    }

    async fn check_failure_detector(&self, config: &FailureDetectorConfig, cluster: &str) -> Vec<Check> {
        let local = self.members.local_node.as_ref();
        let checks = failure_detector::check((config, cluster), local, &self.explanations).await;
        let isolated = self.members.isolated.then(|| {
            Check::warn(
                "isolated",
                "no other member answers",
                "check the network of this machine, unless it is the last survivor",
            )
        });

        // Only some members of a large cluster have an explanation, so take the addresses from the member list.
        let addresses = self.members.members.iter().filter_map(|member| {
            member.addresses_or_host().find_map(|address| host_and_port(address).0.parse().ok())
        });
        let crowded = neighbor_table_warning(&addresses.collect())
            .map(|reason| Check::warn("neighbor table", reason.message(), reason.help().unwrap_or_default()));

        isolated.into_iter().chain(crowded).chain(checks).collect()
    }

    /// Finds an unfinished rotation. Daemons that don't answer have their own checks.
    fn check_secrets(&self) -> Option<Check> {
        let own = &self.secrets.first()?.secrets;
        let differing = self.secrets.iter().filter(|it| !it.secrets.is_empty() && it.secrets != *own);
        let names = Vec::from_iter(differing.map(|holder| holder.daemon.as_str()));
        (!names.is_empty()).then(|| {
            let details = format!("other secrets than this daemon's are in use at {}", few(&names));
            Check::warn(
                "secrets",
                details,
                "run 'cluster-host secrets', and finish this step of the rotation",
            )
        })
    }

    /// Checks that `disconnect_after` is in effect, if it is set.
    fn check_disconnect(&self) -> Vec<Check> {
        const NAME: &str = "disconnect_after";
        let fail = |Obstacle { node, reason, help, .. }: &Obstacle| {
            Check::fail(NAME, format!("{node} prevents it: {reason}"), help)
        };
        match self.obstacles.as_deref() {
            None => Vec::new(),
            Some([]) => vec![Check::pass(NAME, "it is in effect")],
            Some(obstacles) => obstacles.iter().map(fail).collect(),
        }
    }

    /// Checks that the local node is up.
    fn check_local_node(&self) -> Check {
        let Some(node) = self.local_node() else {
            return Check::skipped("local node", "the daemon has no local node");
        };
        if node.state == MemberState::Up {
            return Check::pass("local node", format!("{} is up", node.name));
        }
        if node.reason_code() == Some(ReasonCode::Terminating) {
            let details =
                format!("{} is leaving: its source has removed it, or reports that it will end", node.name);
            return Check::warn(
                "local node",
                details,
                "if the node must stay, add it to the source of its topology",
            );
        }
        if node.state == MemberState::Leaving {
            let details = match node.attributes.get(MAINTENANCE_ATTRIBUTE) {
                Some(reason) => format!("{} is held for maintenance: {reason}", node.name),
                None => format!("{} is draining", node.name),
            };
            return Check::warn(
                "local node",
                details,
                "when it should serve again, run 'cluster-host drain --cancel'",
            );
        }
        let reason = node.reason.as_ref().map_or("no reason given", Reason::message);
        let fix = node
            .reason
            .as_ref()
            .and_then(Reason::help)
            .map_or_else(|| format!("start {}", node.name), str::to_owned);
        Check::fail("local node", format!("{} is {}: {reason}", node.name, node.state), fix)
    }
}

fn check_health(topology: &Topology) -> Check {
    let reason = topology.status.reason.as_ref();
    let health = topology.status.health;
    if let (Health::Running, Some(note)) = (health, reason) {
        let fix = note.help().unwrap_or("remove the cause of this note, unless it is intended");
        return Check::warn("health", format!("the daemon reports {health}: {}", note.message()), fix);
    }
    if matches!(health, Health::Running | Health::Starting) {
        let reason = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
        return Check::pass("health", format!("the daemon reports {health}{reason}"));
    }
    let details =
        format!("the daemon reports {health}: {}", reason.map_or("no reason given", Reason::message));
    let fix = reason.and_then(Reason::help);
    let fix = fix.unwrap_or("fix the failed checks above; 'cluster-host topologies' shows the counters");
    Check::fail("health", details, fix)
}

/// Returns an error of the client as the reason of a check.
fn reason(error: &ClientError) -> Reason {
    let message = match &error.cause {
        Some(cause) => format!("{}: {cause}", error.message),
        None => error.message.clone(),
    };
    match &error.help {
        Some(help) => Reason::new(message).with_help(help.as_str()),
        None => Reason::new(message),
    }
}
