//! Metrics in the Prometheus text format.
//!
//! Only things that can't be read from the current state have counters ([`Counters`](crate::Counters)); everything else
//! is read at scrape time. No metric contains a node's name or address. `docs/operations/monitoring.md` lists all
//! metrics, and `deploy` has alert rules and a dashboard.
//!
//! **Invariant:** label cardinality is bounded. Label values are constants, topology names ([`TOPOLOGIES_MAX`]), as
//! many service names and roles, and plugin counter names made of lower-case letters, digits and `_`
//! ([`COUNTER_NAME_BYTES_MAX`]).

mod exposition;
mod member_hashes;

use std::{collections::BTreeMap, sync::atomic::Ordering::Relaxed, time::SystemTime};

use cluster_client::{Hook, Topology};
use cluster_core::{Health, MemberState, MissingCause, MissingNode, Selected, Snapshot, TopologyName};

pub(super) use self::member_hashes::MemberHashes;
use self::{
    exposition::{Exposition, float},
    member_hashes::Hashes,
};
use super::Backend;
use crate::{
    clock, io::log_queue::LOG_QUEUE, platform::resident_bytes, state::StateHealth, status::local_nodes,
};

/// The content type of [`exposition`]'s output.
pub(crate) const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";
/// How many topologies get metrics at most. The same limit applies to services.
pub(crate) const TOPOLOGIES_MAX: usize = 256;
/// The maximum length of a plugin counter's name. Counters with longer names are omitted.
pub(crate) const COUNTER_NAME_BYTES_MAX: usize = 64;

/// The prefix of the `gossip` strategy's counters for received datagrams.
const DATAGRAMS: &str = "datagrams_";
const HEALTHS: [Health; 5] =
    [Health::Starting, Health::Running, Health::Degraded, Health::Denied, Health::Stopped];

/// Returns all metrics as text.
///
/// # Errors
/// Fails if a name is invalid, which would be a bug.
pub(super) fn exposition(backend: &dyn Backend, hashes: &MemberHashes) -> Result<String, prometheus::Error> {
    let (_, snapshot) = backend.log().snapshot();
    let mut topologies = backend.topologies();
    topologies.truncate(TOPOLOGIES_MAX);
    let mut metrics = Exposition::default();
    add_daemon(&mut metrics, backend);
    add_members(&mut metrics, backend, &snapshot);
    add_services(&mut metrics, backend, &snapshot);
    add_topology_members(&mut metrics, backend, &snapshot, hashes.of(&snapshot, &topologies));
    add_topologies(&mut metrics, &topologies);
    add_discovery(&mut metrics, &topologies);
    add_counters(&mut metrics, &topologies);
    add_events(&mut metrics, backend);
    add_plugins(&mut metrics, backend, &topologies);
    add_hooks(&mut metrics, &backend.hooks());
    add_state(&mut metrics, &backend.state());
    metrics.into_text()
}

fn add_daemon(metrics: &mut Exposition, backend: &dyn Backend) {
    let counters = backend.counters();
    let build = [("version", env!("CARGO_PKG_VERSION")), ("cluster", counters.cluster.as_str())];
    metrics.gauge("cluster_build_info", "Version of cluster-host, and name of the cluster.", [(build, 1.0)]);
    metrics.single_gauge(
        "process_start_time_seconds",
        "Start time of cluster-host, in seconds since 1970.",
        seconds(counters.started),
    );
    let resident = resident_bytes().map(|bytes| ([], float(bytes)));
    metrics.gauge("process_resident_memory_bytes", "Resident memory of cluster-host.", resident);
    let is_ready = backend.ready().is_ok();
    let help = "1 if cluster-host is ready, as in /ready.";
    match backend.node() {
        Some(node) => metrics.gauge("cluster_ready", help, [([("node", node.as_str())], is_ready)]),
        None => metrics.single_gauge("cluster_ready", help, is_ready),
    }
    metrics.counter_by(
        "cluster_reloads_total",
        "Reloads of the configuration and the plugins, by result.",
        "result",
        counters.reloads.counts(),
    );
    metrics.counter_by(
        "cluster_failure_detector_datagrams_total",
        "Datagrams of the failure detector: sent, unsent, accepted, handshake, unreadable, duplicate, unknown_session, \
         unknown_message, unsupported_version or discarded.",
        "result",
        counters.engine.datagrams.counts(),
    );
    metrics.counter_by(
        "cluster_failure_detector_suspicions_total",
        "Suspicions of the failure detector: raised, refuted or confirmed.",
        "event",
        counters.engine.suspicions.counts(),
    );
    metrics.counter_by(
        "cluster_dns_queries_total",
        "Queries to the DNS interface: noerror, nxdomain, servfail, refused, malformed or dropped.",
        "result",
        counters.queries.counts(),
    );
    metrics.single_gauge(
        "cluster_dns_unresolved_hosts",
        "Host names of members that the DNS interface cannot resolve.",
        float(counters.unresolved_hosts.load(Relaxed)),
    );
    metrics.counter(
        "cluster_log_lines_dropped_total",
        "Log lines that were dropped because the log was not being read.",
        [([], LOG_QUEUE.dropped())],
    );
    let refused = counters.is_refused.load(Relaxed);
    metrics.single_gauge(
        "cluster_reload_rejected",
        "1 if the last reload was rejected, and the previous configuration stays active.",
        refused,
    );
    metrics.single_gauge(
        "cluster_service_errors",
        "Errors in the tables and files of services, which keep their last good options or aren't running.",
        float(counters.service_errors.load(Relaxed)),
    );
    let problems = counters.engine.problems.current().into_iter();
    metrics.gauge(
        "cluster_problems",
        "Nodes, services or files that have a lasting problem, by its kind. `cluster-host status` names them.",
        problems.map(|(kind, subjects)| ([("kind", kind.label)], float(subjects.len() as u64))),
    );
    metrics.single_gauge(
        "cluster_restart_at_risk",
        "1 if a restart of the daemon would fail, or would not give back the same cluster.",
        counters.is_restart_at_risk.load(Relaxed),
    );
}

fn add_members(metrics: &mut Exposition, backend: &dyn Backend, snapshot: &Snapshot) {
    let counts = snapshot.members.census().states();
    let samples = counts.iter().map(|(state, count)| ([("state", state.as_str())], float(count as u64)));
    metrics.gauge("cluster_members", "Members by state, including the local node.", samples);
    let held = snapshot.members.census().held();
    let samples = [MemberState::Discovered, MemberState::Down, MemberState::Leaving]
        .map(|state| ([("state", state.as_str())], float(held.of(state) as u64)));
    metrics.gauge("cluster_members_held", "Members that are held for maintenance, by state.", samples);
    let is_machine_held = backend.machine_hold().is_some();
    let nodes = || local_nodes::all(snapshot).map(|node| ([("node", node.member.name.as_str())], node));
    metrics.gauge(
        "cluster_local_node_held",
        "1 if one of the daemon's nodes is held for maintenance.",
        nodes().map(|(labels, node)| (labels, node.status.overrides.hold.is_some() || is_machine_held)),
    );
    metrics.gauge(
        "cluster_local_node_up",
        "1 if one of the daemon's nodes is up. There is one sample for its own node, and one for each service.",
        nodes().map(|(labels, node)| (labels, node.member.is_up())),
    );
    metrics.single_gauge(
        "cluster_isolated",
        "1 if other members answered before, none does now, and the last one did not leave.",
        snapshot.is_isolated,
    );
    let revision = float(backend.log().revision());
    metrics.single_gauge(
        "cluster_revision",
        "Revision of the event log. It grows with each event.",
        revision,
    );
}

fn add_services(metrics: &mut Exposition, backend: &dyn Backend, snapshot: &Snapshot) {
    let finders = backend.finders();
    metrics.gauge(
        "cluster_service_source_up",
        "1 if the strategy in a service's table has answered, and hasn't failed since.",
        finders.iter().map(|(name, finder)| ([("source", name.as_str())], finder.is_up)),
    );

    let cluster = backend.counters().cluster.as_str();
    let census = snapshot.members.census();
    let mut samples = Vec::new();
    for (name, instances) in census.declared_services().take(TOPOLOGIES_MAX) {
        for (state, count) in instances.iter() {
            let labels = [("cluster", cluster), ("service", name), ("state", state.as_str())];
            samples.push((labels, float(count as u64)));
        }
    }
    metrics.gauge("cluster_service_instances", "Members with the attribute service, by state.", samples);
    let samples = census.declared_services().take(TOPOLOGIES_MAX).map(|(name, _)| {
        let is_withheld = snapshot.members.instances(name).all(|it| it.hold().is_some() && !it.has_been_up());
        ([("cluster", cluster), ("service", name)], is_withheld)
    });
    metrics.gauge(
        "cluster_service_withheld",
        "1 if all instances of the service are held, and none has been up yet.",
        samples,
    );
    let samples = census.roles().take(TOPOLOGIES_MAX).map(|(name, role)| {
        (
            [("cluster", cluster), ("service", name), ("role", role)],
            float(snapshot.role_holders(name, role) as u64),
        )
    });
    metrics.gauge(
        "cluster_service_role_holders",
        "Instances that are up and hold a role, for each configured role.",
        samples,
    );
    let samples = census.services().take(TOPOLOGIES_MAX).map(|name| {
        let count = Selected::count(snapshot, name, clock::now().instant);
        ([("cluster", cluster), ("service", name)], count.map_or(true, |it| it.is_stale))
    });
    metrics.gauge(
        "cluster_service_stale",
        "1 if the endpoints of the service are stale or unknown.",
        samples,
    );
}

fn add_topology_members(
    metrics: &mut Exposition,
    backend: &dyn Backend,
    snapshot: &Snapshot,
    topologies: BTreeMap<&TopologyName, Hashes>,
) {
    let cluster = backend.counters().cluster.as_str();
    let mut members = Vec::new();
    let mut hashes = Vec::new();
    let mut listed_hashes = Vec::new();
    let mut daemons_hashes = Vec::new();
    for (name, hash) in topologies {
        for (state, count) in snapshot.members.census().topology(name).states.iter() {
            members.push(([("topology", name.as_str()), ("state", state.as_str())], float(count as u64)));
        }
        let labels = [("cluster", cluster), ("topology", name.as_str())];
        hashes.push((labels, float(hash.members)));
        listed_hashes.push((labels, float(hash.listed)));
        daemons_hashes.push((labels, float(hash.daemons)));
    }
    metrics.gauge(
        "cluster_topology_members",
        "Members that a topology reports, by state, without the local node.",
        members,
    );
    metrics.gauge(
        "cluster_topology_members_hash",
        "Hash that is the same on all nodes that see the same members up in a topology.",
        hashes,
    );
    metrics.gauge(
        "cluster_topology_listed_hash",
        "Like the members hash, but without the local node unless the strategy lists it.",
        listed_hashes,
    );
    metrics.gauge(
        "cluster_topology_daemons_hash",
        "Like the members hash, but without the services of daemons.",
        daemons_hashes,
    );
}

fn add_topologies(metrics: &mut Exposition, topologies: &[Topology]) {
    let health = topologies.iter().flat_map(|topology| {
        let of = |health: Health| {
            (
                [("topology", topology.name.as_str()), ("health", health.as_str())],
                topology.status.health == health,
            )
        };
        HEALTHS.map(of)
    });
    metrics.gauge(
        "cluster_topology_health",
        "1 for the current health of a topology, 0 for the others.",
        health,
    );
    let seeds = topologies.iter().filter_map(|it| Some((topology_label(it), it.status.seeds_answer?)));
    metrics.gauge(
        "cluster_topology_seeds_answering",
        "1 if a seed of the topology answers; absent without seeds.",
        seeds,
    );
    let missing = topologies.iter().map(|topology| {
        let is_missing =
            |node: &&MissingNode| matches!(node.cause, MissingCause::NotListed | MissingCause::NoNodes);
        let count = topology.status.missing.iter().filter(is_missing).count();
        (topology_label(topology), float(count as u64))
    });
    metrics.gauge(
        "cluster_topology_members_missing",
        "Members that the strategy no longer reports and that are not removed yet, at most 100 per topology.",
        missing,
    );
}

fn add_discovery(metrics: &mut Exposition, topologies: &[Topology]) {
    let views = topologies
        .iter()
        .filter_map(|topology| Some((topology_label(topology), seconds(topology.last_success?))));
    metrics.gauge(
        "cluster_discovery_last_success_timestamp_seconds",
        "Time of the last accepted report of the strategy, in seconds since 1970. A strategy that watches its source \
         reports only changes.",
        views,
    );
    let errors = topologies.iter().flat_map(|topology| {
        let errors = topology.errors;
        let kinds = [
            ("degraded", errors.degraded),
            ("denied", errors.denied),
            ("rejected", errors.rejected),
            ("exited", errors.exited),
        ];
        kinds.map(|(kind, count)| ([("topology", topology.name.as_str()), ("kind", kind)], count))
    });
    metrics.counter(
        "cluster_discovery_errors_total",
        "Errors of the discovery: degraded or denied status, rejected report, exited strategy. A repeated status \
         counts once.",
        errors,
    );
}

fn add_counters(metrics: &mut Exposition, topologies: &[Topology]) {
    let mut datagrams = Vec::new();
    let mut others = Vec::new();
    for topology in topologies {
        let named = topology.counters.iter().filter(|(name, _)| is_name(name));
        for (name, count) in named {
            let (list, label) = match name.strip_prefix(DATAGRAMS) {
                Some(result) => (&mut datagrams, ("result", result)),
                None => (&mut others, ("counter", name.as_str())),
            };
            list.push(([("topology", topology.name.as_str()), label], *count));
        }
    }
    metrics.counter(
        "cluster_gossip_datagrams_total",
        "Datagrams that a gossip strategy received, by result.",
        datagrams,
    );
    metrics.counter("cluster_plugin_counts_total", "Counters of plugins.", others);
}

fn add_events(metrics: &mut Exposition, backend: &dyn Backend) {
    let counters = backend.counters();
    metrics.counter_by("cluster_events_total", "Events, by type.", "type", counters.engine.events.counts());
    metrics.counter_by(
        "cluster_connect_attempts_total",
        "Attempts to connect to a node, by result.",
        "result",
        counters.engine.dials(),
    );
    metrics.single_gauge(
        "cluster_subscribers",
        "Subscribers of the events.",
        float(backend.log().subscribers() as u64),
    );
    let api = backend.api_counters();
    metrics.single_gauge(
        "cluster_subscriber_lag_events",
        "Events that the slowest subscriber of the API has not received yet.",
        float(api.lag_max(backend.log().revision())),
    );
    let requests = api.requests();
    metrics.counter_by(
        "cluster_api_requests_total",
        "Requests to the API, by result.",
        "result",
        requests.map(|(outcome, count)| (outcome.as_str(), count)),
    );
}

fn add_plugins(metrics: &mut Exposition, backend: &dyn Backend, topologies: &[Topology]) {
    let counters = backend.counters();
    let connectors = counters.engine.connector_restarts();
    let strategies = topologies.iter().map(|topology| {
        ([("kind", "strategy"), ("name", topology.name.as_str())], u64::from(topology.restarts))
    });
    let connectors =
        connectors.iter().map(|(name, count)| ([("kind", "connector"), ("name", name.as_str())], *count));
    metrics.counter(
        "cluster_restarts_total",
        "Restarts of strategies, by topology, and of connectors.",
        strategies.chain(connectors),
    );
    let versions = topologies.iter().filter_map(|it| {
        Some((
            [
                ("topology", it.name.as_str()),
                ("strategy", &it.strategy),
                ("version", it.plugin_version.as_ref()?),
            ],
            1.0,
        ))
    });
    metrics.gauge(
        "cluster_plugin_info",
        "Always 1. The labels have the version of the plugin of a strategy.",
        versions,
    );
    let files = counters.plugin_files.lock().clone();
    let refused = files.refused.values().sum();
    let states = [("usable", files.usable), ("rejected", refused)];
    metrics.gauge(
        "cluster_plugin_files",
        "Files in the plugin directory, usable or rejected.",
        states.map(|(state, count)| ([("state", state)], float(count))),
    );
    metrics.gauge(
        "cluster_plugin_files_rejected",
        "Rejected files in the plugin directory, by reason.",
        files.refused.iter().map(|(reason, count)| ([("reason", *reason)], float(*count))),
    );
}

fn add_hooks(metrics: &mut Exposition, hooks: &[Hook]) {
    let named = || hooks.iter().map(|hook| (hook.name.as_str(), hook));
    let tries = named().flat_map(|(name, hook)| {
        let results = [("delivered", hook.delivered), ("failed", hook.failed)];
        results.map(|(result, count)| ([("hook", name), ("result", result)], count))
    });
    metrics.counter(
        "cluster_hook_attempts_total",
        "Attempts of a hook to deliver an event, by result.",
        tries,
    );
    let given_up = named().map(|(name, hook)| (name, hook.given_up));
    metrics.counter_by(
        "cluster_hook_given_up_total",
        "Events that a hook never delivered.",
        "hook",
        given_up,
    );
    let lag = named().filter_map(|(name, hook)| Some(([("hook", name)], float(hook.lag?))));
    metrics.gauge(
        "cluster_hook_lag_events",
        "Events that a hook has not processed yet; absent if a resync replaces them.",
        lag,
    );
    let unsaved = named().map(|(name, hook)| ([("hook", name)], hook.save_error.is_some()));
    metrics.gauge("cluster_hook_save_failed", "1 if the position of a hook cannot be saved.", unsaved);
}

fn add_state(metrics: &mut Exposition, state: &StateHealth) {
    let health = ["off", "saved", "slow", "failing"].map(|word| ([("health", word)], state.as_str() == word));
    metrics.gauge(
        "cluster_state_health",
        "1 for the current health of the state directory: off, saved, slow or failing.",
        health,
    );
}

fn topology_label(topology: &Topology) -> [(&'static str, &str); 1] {
    [("topology", topology.name.as_str())]
}

fn is_name(name: &str) -> bool {
    let is_fit = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
    !name.is_empty() && name.len() <= COUNTER_NAME_BYTES_MAX && name.bytes().all(is_fit)
}

fn seconds(time: SystemTime) -> f64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}

#[cfg(test)]
mod tests;
