//! `/v1/status`: everything that needs an operator's attention, as far as the daemon can tell quickly.
//!
//! `status`, `doctor` and the web page all show these checks, so they can't disagree.

mod causes;

use std::{
    cell::LazyCell,
    cmp::Reverse,
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use cluster_client::{Service, Status, StatusCheck, Topology, Verdict};
use cluster_core::{
    DisconnectObstacle, Health, Member, MemberState, NodeName, Reason, ReasonCode, SERVICE_ATTRIBUTE,
    Selected, Snapshot, TopologyName, WEIGHT_ATTRIBUTE, WEIGHT_HELP, parse_weight,
};
use cluster_loader::{PluginRegistry, Source};
use cluster_sdk::{Check, CheckResult};
use libcluster_engine::{ProblemKind, RequestedServices, Subjects};
use semver::Version;

use self::causes::REASONS_MAX;
use super::backend::Backend;
use crate::{
    clock,
    net::Interfaces,
    status::{
        PluginUse,
        counters::INCOMPLETE_ANSWER_HELP,
        holds,
        local_nodes::{self, Local},
        plugin_list,
    },
    text::{count, few, prefixed},
};

/// The checks so far.
#[derive(Default)]
struct Checks(Vec<StatusCheck>);

pub(super) async fn status(backend: &Arc<dyn Backend>) -> Status {
    // This can take a second, so it comes before the snapshot, which would otherwise be out of date.
    let file_checks = backend.check_files().await;
    let (_, snapshot) = backend.log().snapshot();
    let mut checks = Checks::default();

    let machine_hold = backend.machine_hold();
    checks.add_local_nodes(backend, machine_hold.clone(), &snapshot);
    // The warnings about a hold or a drain already explain why the node isn't ready.
    let is_withdrawn = snapshot.local().is_some_and(|node| is_withdrawn(node));

    if let Some(node) = snapshot.local() {
        let explanation = backend.explain(node.name.clone()).await;
        if let Some(obstacles) = explanation.and_then(|it| it.disconnect_obstacles) {
            checks.add_disconnect(&obstacles);
        }
    }
    for check in file_checks {
        checks.add(check);
    }
    for (kind, subjects) in backend.counters().engine.problems.current() {
        checks.add_problem(kind, &subjects);
    }
    checks.add_daemon(backend).await;
    let requested = backend.counters().engine.requested_services().among(&snapshot);
    for topology in backend.topologies() {
        checks.add_topology(&topology);
    }
    checks.add_members(&snapshot, machine_hold.is_some());

    let services = services(&snapshot);
    let has_proxies = requested != RequestedServices::None;
    checks.add_services(&services, has_proxies);

    if !is_withdrawn && let Err(not_ready) = backend.ready() {
        checks.add(Check::warn(
            "readiness",
            not_ready.to_string(),
            "that is normal just after a start; otherwise, see the topologies' health and the conditions in [ready]",
        ));
    }

    let requested_names = match requested {
        RequestedServices::Named(names) => Vec::from_iter(names),
        RequestedServices::None | RequestedServices::Any => Vec::new(),
    };
    let states = snapshot.members.census().states().iter().filter(|(_, count)| *count > 0);
    Status::builder()
        .member_counts(states.map(|(state, count)| (state.to_string(), count)).collect())
        .services(services)
        .requested_services(requested_names)
        .checks(checks.with_widest_cause_first())
        .build()
}

pub(super) fn services(snapshot: &Snapshot) -> Vec<Service> {
    let now = clock::now().instant;
    let mut not_up = BTreeMap::<_, Vec<NodeName>>::new();
    for member in snapshot.members.not_up() {
        if let Some(service) = member.attributes.get(SERVICE_ATTRIBUTE) {
            not_up.entry(service.to_ascii_lowercase()).or_default().push(member.name.clone());
        }
    }

    let mut roles = BTreeMap::<_, BTreeMap<_, _>>::new();
    for (service, role) in snapshot.members.census().roles() {
        roles.entry(service).or_default().insert(role.to_owned(), snapshot.role_holders(service, role));
    }

    let mut services = Vec::new();
    for (name, instances) in snapshot.members.census().declared_services() {
        let count = Selected::count(snapshot, name, now).ok();
        services.push(
            Service::builder()
                .up(instances.of(MemberState::Up))
                .not_up(not_up.remove(name).unwrap_or_default())
                .endpoints(count.map(|it| it.endpoints))
                .stale(count.is_some_and(|it| it.is_stale))
                .roles(roles.remove(name).unwrap_or_default())
                .name(name.to_owned())
                .build(),
        );
    }
    services
}

impl Checks {
    /// Returns the checks. Those that keep members from being up trade places, so that they are in order.
    fn with_widest_cause_first(self) -> Vec<StatusCheck> {
        let mut causes = Vec::from_iter(self.0.iter().filter(|check| check.affected > 0).cloned());
        causes.sort_by_key(|cause| Reverse(cause.affected));
        let mut causes = causes.into_iter();
        self.0
            .into_iter()
            .filter_map(|check| if check.affected > 0 { causes.next() } else { Some(check) })
            .collect()
    }

    fn add(&mut self, check: Check) {
        self.add_for(None, check);
    }

    fn add_for(&mut self, topology: Option<&TopologyName>, check: Check) {
        self.push(topology, check, 0);
    }

    /// Adds the reason why a number of members aren't up.
    fn add_cause(&mut self, check: Check, affected: usize) {
        self.push(None, check, affected);
    }

    fn push(&mut self, topology: Option<&TopologyName>, check: Check, affected: usize) {
        let result = match check.result {
            CheckResult::Fail => Verdict::Fail,
            CheckResult::Warn => Verdict::Warn,
            _ => Verdict::Pass,
        };
        let Check { name, message, help, .. } = check;
        self.0.push(
            StatusCheck::builder()
                .name(name)
                .topology(topology.cloned())
                .result(result)
                .message(message)
                .help(help)
                .affected(affected)
                .build(),
        );
    }

    /// Checks the daemon's own node and its services, with their holds and drains.
    fn add_local_nodes(
        &mut self,
        backend: &Arc<dyn Backend>,
        machine_hold: Option<String>,
        snapshot: &Snapshot,
    ) {
        let not_up = local_nodes::all(snapshot).filter(|node| !node.member.is_up()).count();
        for warning in holds::warnings(&holds::current(machine_hold, None), None, None) {
            self.add_cause(warning, not_up);
        }

        let daemon = backend.daemon_name();
        for node in local_nodes::all(snapshot) {
            let own = holds::current(None, Some(node));
            let mut checks = holds::warnings(&own, Some(node.member), node.selector(daemon.as_deref()));
            if !is_withdrawn(node.member) {
                checks.push(check_local_node(node));
            }
            for check in checks {
                self.add_cause(check, usize::from(!node.member.is_up()));
            }
            if let Some(warning) = check_weight(node) {
                self.add(warning);
            }
        }

        let hosts = LazyCell::new(|| Interfaces::read().hosts);
        for warning in holds::unused(backend.hold_files(), snapshot, |member| member.is_nearby(&hosts)) {
            self.add(warning);
        }
    }

    fn add_disconnect(&mut self, obstacles: &[DisconnectObstacle]) {
        const NAME: &str = "disconnect_after";

        if obstacles.is_empty() {
            self.add(Check::pass(NAME, "it is in effect"));
        }
        for DisconnectObstacle { node, reason, help, .. } in obstacles {
            self.add(Check::fail(NAME, format!("{node} prevents it: {reason}"), help));
        }
    }

    /// Adds one warning for the subjects that have the same details.
    fn add_problem(&mut self, kind: &ProblemKind, subjects: &Subjects) {
        let mut by_details = BTreeMap::<_, Vec<_>>::new();
        for (subject, details) in subjects {
            let details = details.as_ref().map(|it| (it.message(), it.help()));
            by_details.entry(details).or_default().push(subject);
        }

        let mut groups = by_details.into_iter();
        for (details, names) in groups.by_ref().take(REASONS_MAX) {
            let cause = details.map(|(message, _)| format!(" ({message})")).unwrap_or_default();
            let help = details.and_then(|(_, help)| help).unwrap_or(kind.help);
            self.add(Check::warn(kind.check, format!("{}: {}{cause}", kind.message, few(names)), help));
        }
        let remaining = few(groups.flat_map(|(_, names)| names));
        if !remaining.is_empty() {
            let details = format!("{}: {remaining} (for other reasons)", kind.message);
            self.add(Check::warn(kind.check, details, kind.help));
        }
    }

    /// Checks the daemon's plugins, hooks and DNS server.
    async fn add_daemon(&mut self, backend: &Arc<dyn Backend>) {
        let (registry, uses) = backend.plugins().await;
        for plugin in plugin_list(&registry, None).plugins {
            if let Some(rejected) = plugin.rejected {
                let details =
                    format!("{} was rejected: {}", plugin.file.unwrap_or_default(), rejected.reason);
                self.add(Check::warn("plugin", details, rejected.help.unwrap_or_default()));
            }
        }

        for part in &uses {
            if let Some(warning) = check_version(&registry, part) {
                self.add_for(part.user.topology(), warning);
            }
        }

        let used = Vec::from_iter(uses.iter().map(|part| part.name.as_str()));
        for (_, reason) in registry.stray_pins(&used) {
            self.add(Check::warn("plugin", reason.message(), reason.help().unwrap_or_default()));
        }

        for hook in backend.hooks() {
            if let Some(reason) = hook.current_failure() {
                let details = format!("{} is failing: {reason}", hook.name);
                self.add(Check::warn("hook", details, "'cluster-host hooks' shows how far behind it is"));
            }
        }

        if backend.counters().unresolved_hosts.load(Relaxed) > 0 {
            let details =
                "some members have a host name that doesn't resolve, so DNS can't return their addresses";
            self.add(Check::warn(
                "dns",
                details,
                "the daemon's log has the names; fix them, or use IP addresses",
            ));
        }
        if let Some(details) = backend.counters().incomplete_answer() {
            self.add(Check::warn("dns", details, INCOMPLETE_ANSWER_HELP));
        }
    }

    fn add_topology(&mut self, topology: &Topology) {
        let name = Some(&topology.name);
        self.add_for(name, check_health(topology));

        // Every other unhealthy state already has its own warning, with the reason.
        if topology.status.health == Health::Starting {
            let details = "the strategy hasn't answered yet, so members may be missing";
            self.add_for(name, Check::warn("members", details, "if that lasts, run 'cluster-host doctor'"));
        }
        // No source has listed a member that was learned from seeds. If it's gone, it counts as not up.
        if !topology.status.missing.is_empty() && topology.status.seeds_answer.is_none() {
            let names = few(topology.status.missing.iter().map(|missing| &missing.name));
            let fix = "'cluster-host topologies' shows why, and when they will be removed";
            self.add_for(name, Check::warn("members", format!("missing from the source: {names}"), fix));
        }
    }

    fn add_members(&mut self, snapshot: &Snapshot, is_machine_held: bool) {
        if snapshot.is_isolated {
            let fix = "check this machine's network, unless it is the last one running";
            self.add(Check::warn("isolated", "no other member answers", fix));
        }

        let mut others = snapshot.members.not_up();
        others.retain(|member| !member.is_local());
        if is_machine_held {
            // One warning covers all of this machine's services.
            let hosts = Interfaces::read().hosts;
            others.retain(|it| it.reason_code() != Some(ReasonCode::Draining) || !it.is_nearby(&hosts));
        }
        for (check, affected) in causes::explain(others) {
            self.add_cause(check, affected);
        }
    }

    /// Adds one warning for the services that are down or uncertain in the same way, as a dead machine's are.
    fn add_services(&mut self, services: &[Service], has_proxies: bool) {
        let mut groups = BTreeMap::<_, Vec<&str>>::new();
        // Uncertain endpoints are normal for a few seconds after a start, so they're only news if someone is asking.
        for service in
            services.iter().filter(|it| it.up == 0 || (has_proxies && (it.stale || it.endpoints.is_none())))
        {
            let served = match service.endpoints {
                None => "an error, and keep the servers that they have".to_owned(),
                Some(endpoints @ 1..) if service.stale => count(endpoints, "stale endpoint"),
                Some(endpoints) => count(endpoints, "endpoint"),
            };
            groups.entry((service.up > 0, served)).or_default().push(&service.name);
        }

        for ((is_up, served), names) in groups {
            let name = if let [only] = names[..] { only } else { "NAME" };
            let names = few(names);
            self.add(if is_up {
                let details = format!("the endpoints of {names} are uncertain; proxies receive {served}");
                Check::warn("service", details, format!("'cluster-host services {name}' has the details"))
            } else {
                let fix = format!("'cluster-host members --service {name}' shows the state of each instance");
                Check::fail("service", format!("no instance of {names} is up; proxies receive {served}"), fix)
            });
        }
    }
}

/// Whether a local node is out of rotation because of a hold or a drain.
fn is_withdrawn(node: &Member) -> bool {
    node.reason_code() == Some(ReasonCode::Draining)
}

/// Warns if a new plugin file has no effect, because another version of it comes first.
fn check_version(registry: &PluginRegistry, part: &PluginUse) -> Option<Check> {
    let used = registry.find(part.kind, &part.name).ok()?;
    let unused = registry.replaced(part.kind, &part.name)?;
    let is_other_version = unused.path().is_some()
        && unused.manifest().name == used.manifest().name
        && unused.manifest().version != used.manifest().version;

    // Don't warn if a newer file overrides an older one. That's how an upgrade is dropped in, and the old file may be
    // part of an image.
    let version = |source: Source<'_>| Version::parse(&source.manifest().version).ok();
    let is_upgrade = !used.is_shipped() && version(unused).is_some_and(|old| Some(old) < version(used));

    (is_other_version && !is_upgrade).then(|| {
        let details = format!("{unused} isn't used, because {used} has another version and comes first");
        Check::warn("plugin", details, "remove the version that you don't want")
    })
}

/// Warns about a weight from a source or a command. One in the config file has a warning with its line.
fn check_weight(Local { status, member }: Local<'_>) -> Option<Check> {
    let weight = member.attributes.get(WEIGHT_ATTRIBUTE)?;
    let is_reported = status.found.as_ref().is_some_and(|it| it.node.entry(WEIGHT_ATTRIBUTE) == Some(weight));
    let is_set = status.overrides.runtime_attributes.iter().any(|key| key == WEIGHT_ATTRIBUTE);
    ((is_reported || is_set) && parse_weight(weight).is_none()).then(|| {
        Check::warn(
            "local node",
            format!("{} has the invalid weight {weight:.40?}", member.name),
            WEIGHT_HELP,
        )
    })
}

fn check_local_node(Local { status, member: node }: Local<'_>) -> Check {
    if node.is_up() {
        return Check::pass("local node", format!("{} is up", node.name));
    }
    if node.reason_code() == Some(ReasonCode::Terminating) {
        let details =
            format!("{} is leaving: its source has removed it, or says that it is about to stop", node.name);
        return Check::warn(
            "local node",
            details,
            "if the node must stay, add it to the source of its topology",
        );
    }
    let reason = node.reason.as_ref().map_or("no reason given", Reason::message);
    let default_fix = match &status.found {
        Some(found) => format!("look at it in the source of the service {}", found.finder),
        None => format!("start {}", node.name),
    };
    let fix = node.reason.as_ref().and_then(Reason::help).map_or(default_fix, str::to_owned);
    Check::fail("local node", format!("{} is {}: {reason}", node.name, node.state), fix)
}

/// Checks the health that a topology's strategy reports.
fn check_health(topology: &Topology) -> Check {
    let reason = topology.status.reason.as_ref();
    let health = topology.status.health;
    if let (Health::Running, Some(note)) = (health, reason) {
        let fix = note.help().unwrap_or("remove the cause of this note, unless it is intended");
        return Check::warn("health", format!("the daemon reports {health}: {}", note.message()), fix);
    }
    if matches!(health, Health::Running | Health::Starting) {
        let reason = prefixed(": ", reason);
        return Check::pass("health", format!("the daemon reports {health}{reason}"));
    }
    let details =
        format!("the daemon reports {health}: {}", reason.map_or("no reason given", Reason::message));
    let fix = reason.and_then(Reason::help);
    let fix = fix
        .unwrap_or("'cluster-host topologies' shows its counters, and 'cluster-host doctor' tests each step");
    Check::fail("health", details, fix)
}
