//! What a running daemon already knows about its own health and its cluster's.
//!
//! `status` prints this. `doctor` includes it, and adds the checks that take time because they probe the network.

use std::sync::Arc;

use cluster_client::{Client, Error as ClientError, Hook, Members, RestartRisk, Topology};
use cluster_core::{Health, MAINTENANCE_ATTRIBUTE, Member, MemberState, Obstacle, Reason, ReasonCode};
use cluster_sdk::Check;

use super::{hooks, services::Service};

/// The daemon's answers to a few cheap requests.
#[derive(Debug)]
pub(super) struct Overview {
    pub(super) members: Members,
    pub(super) topologies: Vec<Topology>,
    pub(super) services: Vec<Service>,
    /// What keeps `disconnect_after` from taking effect. `None` if the option isn't set.
    obstacles: Option<Vec<Obstacle>>,
    restart_risks: Vec<RestartRisk>,
    hooks: Vec<Hook>,
}

impl Overview {
    pub(super) async fn read(client: &Client, members: Members) -> Result<Self, ClientError> {
        let obstacles = match &members.local_node {
            // A node that is just starting has a name, but isn't a member yet.
            Some(name) => client.explain(name).await.ok().and_then(|it| it.disconnect_obstacles),
            None => None,
        };

        Ok(Self {
            topologies: client.topologies().await?.topologies,
            services: Service::read_all(client, &members).await?,
            restart_risks: client.restart_risks().await?,
            hooks: client.hooks().await?.hooks,
            obstacles,
            members,
        })
    }

    pub(super) fn local_node(&self) -> Option<&Arc<Member>> {
        self.members.members.iter().find(|member| member.is_self)
    }

    /// Checks the daemon and its own node.
    pub(super) fn check_daemon(&self) -> Vec<Check> {
        let mut checks = vec![self.check_local_node()];

        for risk in &self.restart_risks {
            checks.push(Check::fail("restart", &risk.reason, &risk.help));
        }
        checks.extend(self.check_disconnect());

        if self.members.isolated {
            let fix = "check this machine's network, unless it is the last one running";
            checks.push(Check::warn("isolated", "no other member answers", fix));
        }

        for hook in &self.hooks {
            if let Some(reason) = hooks::current_failure(hook) {
                let details = format!("{} is failing: {reason}", hook.name);
                checks.push(Check::warn("hook", details, "'cluster-host hooks' shows how far behind it is"));
            }
        }
        checks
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
}

/// Checks the health that a topology's strategy reports.
pub(super) fn check_health(topology: &Topology) -> Check {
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
    let fix = fix
        .unwrap_or("'cluster-host topologies' shows its counters, and 'cluster-host doctor' tests each step");
    Check::fail("health", details, fix)
}
