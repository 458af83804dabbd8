//! The API's JSON types, apart from those in `cluster-core`. New versions may add keys, but keep the existing ones.

use std::{collections::BTreeMap, sync::Arc, time::SystemTime};

use cluster_core::{
    Cursor, DiscoveryErrors, Epoch, Event, Isolation, Member, NodeName, Rfc3339, Rfc3339Option, Snapshot,
    TopologyName, TopologyStatus,
};
#[cfg(feature = "schemars")]
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use typed_builder::TypedBuilder;

/// Response of `/v1/members`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct Members {
    /// Epoch of the event log.
    pub epoch: Epoch,
    /// Revision of the last event that the list includes.
    pub revision: u64,
    /// Name of the local node of the daemon, if it has one.
    #[serde(rename = "self")]
    pub local_node: Option<NodeName>,
    /// Whether each topology has answered. If not, members may be missing.
    pub complete: bool,
    /// Whether other members answered before, none does now, and the last one did not leave. The daemon may be
    /// cut off, so their state `down` may be false. A last survivor looks the same.
    pub isolated: bool,
    /// Members that are `up` only because they were up before a restart or a reload of the daemon. Their first
    /// answer, heartbeat or connection confirms them, without an event. An empty list is absent.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unconfirmed: Vec<NodeName>,
    /// Members that are `up` by their heartbeats or their connection, and do not answer the failure detector. So
    /// their death is noticed late. An empty list is absent.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unwatched: Vec<NodeName>,
    /// Members in the order of their names.
    pub members: Vec<Arc<Member>>,
}

/// Response of `/v1/members/NAME/events`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct LastEvents {
    /// Up to ten events for each node, oldest first.
    pub events: Vec<Event>,
}

/// Event of the stream `/v1/events`.
#[derive(Debug, Clone, Copy, Serialize)]
#[cfg_attr(feature = "schemars", derive(JsonSchema), schemars(rename = "Event"))]
#[non_exhaustive]
pub struct EventMessage<'a> {
    /// Epoch of the event log.
    pub epoch: Epoch,
    /// Position after the event.
    pub cursor: Cursor,
    /// The event.
    #[serde(flatten)]
    pub event: &'a Event,
}

/// Event with the complete member list, which replaces all earlier events.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct Resync {
    /// Epoch of the event log.
    pub epoch: Epoch,
    /// Position after the event.
    pub cursor: Cursor,
    /// Revision of the last event that the list includes.
    pub revision: u64,
    /// Always `resync`.
    #[serde(rename = "type")]
    pub kind: ResyncKind,
    /// Whether each topology has answered. If one does not answer within ten seconds after the start of the
    /// daemon, the list is sent without its nodes.
    pub complete: bool,
    /// Whether the daemon is isolated, as in the list of members.
    pub isolated: bool,
    /// Members in the order of their names.
    pub members: Vec<Arc<Member>>,
    /// Why the events after the cursor are not available; null for a new subscriber.
    pub reason: Option<String>,
    /// Time of the event.
    #[serde(with = "Rfc3339")]
    pub at: SystemTime,
}

/// Type of a [`Resync`] in JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ResyncKind {
    /// `resync`
    #[default]
    Resync,
}

/// Response of `/v1/daemon`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct Daemon {
    /// Version of the program, such as `0.1.0`.
    pub version: String,
    /// Absolute path of its configuration; null if it has no file.
    pub config_file: Option<String>,
    /// Absolute paths of its plugin directories.
    pub plugin_directories: Vec<String>,
    /// Versions of the daemons that answer the failure detector, and of the local one, by node. Empty without a failure
    /// detector.
    pub member_versions: BTreeMap<NodeName, String>,
    /// The nodes of its services, by the names that `instance` selects them with. It is absent if there are none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[builder(default)]
    pub instances: BTreeMap<String, NodeName>,
    /// For each of those that a strategy has found, the name of that strategy's table or file. It is absent if there are none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[builder(default)]
    pub found_by: BTreeMap<String, String>,
}

/// Response of `/v1/topologies`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct Topologies {
    /// Epoch of the event log.
    pub epoch: Epoch,
    /// Revision of the last event.
    pub revision: u64,
    /// Topologies in the order of their names.
    pub topologies: Vec<Topology>,
}

/// A topology with its plugins, status and counters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct Topology {
    /// Name of the topology.
    pub name: TopologyName,
    /// Name of the strategy, or `seeds` if the topology has only a list of seeds.
    pub strategy: String,
    /// Plugin that contains the strategy; null if no plugin has it, or if there is no strategy.
    pub plugin: Option<String>,
    /// Version of that plugin.
    pub plugin_version: Option<String>,
    /// Process in which the strategy runs.
    pub isolation: Isolation,
    /// Name of the connector.
    pub connector: String,
    /// Process in which the connector runs; null without a connector.
    pub connector_isolation: Option<Isolation>,
    /// Health, and the nodes that need attention.
    #[serde(flatten)]
    pub status: TopologyStatus,
    /// Number of members that the strategy reports.
    pub members: u64,
    /// Up to 50 of them that are `up`, and do not answer the failure detector. An empty list is absent.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unwatched: Vec<NodeName>,
    /// Counters of the strategy and the connector.
    pub counters: BTreeMap<String, u64>,
    /// Number of restarts of the strategy.
    pub restarts: u32,
    /// Time of the last report of the strategy.
    #[serde(with = "Rfc3339Option")]
    pub last_report: Option<SystemTime>,
    /// Time of the last report that was accepted.
    #[serde(with = "Rfc3339Option")]
    pub last_success: Option<SystemTime>,
    /// Errors of the discovery since the strategy was configured.
    pub errors: DiscoveryErrors,
}

/// Response of `/v1/holds`: the holds and the drain. The local node only serves while there is none of the three.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct Holds {
    /// Why the machine is held; null if it isn't.
    pub machine: Option<String>,
    /// Why the selected node is held by itself; null if it isn't.
    pub service: Option<String>,
    /// Whether the selected node is drained.
    pub draining: bool,
    /// Why the change to the machine's hold isn't saved. Until it is, it only affects this daemon.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[builder(default)]
    pub save_error: Option<String>,
}

/// Response of `/v1/hooks`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct Hooks {
    /// Epoch of the event log.
    pub epoch: Epoch,
    /// Revision of the last event.
    pub revision: u64,
    /// Hooks in the order of their names.
    pub hooks: Vec<Hook>,
}

/// Status of a hook.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct Hook {
    /// Name of the hook.
    pub name: String,
    /// Action of the hook: `command "PROGRAM"`, or `post URL` without the path of the URL.
    pub action: String,
    /// Position of the hook. All events before it are processed.
    pub cursor: Cursor,
    /// Position after a restart of the daemon; null if it is not saved.
    pub saved_cursor: Option<Cursor>,
    /// Why the position cannot be saved.
    pub save_error: Option<String>,
    /// Number of events after the position; null if a resync replaces them.
    pub lag: Option<u64>,
    /// Number of delivered events since the start of the daemon.
    pub delivered: u64,
    /// Number of failed attempts since the start of the daemon.
    pub failed: u64,
    /// Number of events since the start of the daemon that were never delivered.
    pub given_up: u64,
    /// Time of the last delivery.
    #[serde(with = "Rfc3339Option")]
    pub last_success: Option<SystemTime>,
    /// Last failed attempt.
    pub last_failure: Option<HookFailure>,
    /// Time of the next attempt, after a failure.
    #[serde(with = "Rfc3339Option")]
    pub next_attempt: Option<SystemTime>,
}

impl Hook {
    /// Returns why the hook is failing, unless it has succeeded since.
    #[must_use]
    pub fn current_failure(&self) -> Option<&str> {
        match &self.last_failure {
            Some(failure) if self.last_success < Some(failure.at) => Some(&failure.reason),
            _ => self.save_error.as_deref(),
        }
    }
}

/// A failed attempt of a hook.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct HookFailure {
    /// Time of the attempt.
    #[serde(with = "Rfc3339")]
    pub at: SystemTime,
    /// Why the attempt failed.
    pub reason: String,
}

/// Response of `/v1/plugins`: the plugins as of the last start or reload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct Plugins {
    /// Plugin directories.
    pub directories: Vec<String>,
    /// Error of the directory as a whole.
    pub problem: Option<String>,
    /// Built-in plugins, then the files in the order of their names.
    pub plugins: Vec<Plugin>,
}

/// A plugin file, or a plugin that is built into the daemon.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct Plugin {
    /// Path of the file; null for a built-in plugin.
    pub file: Option<String>,
    /// Name, version and content; absent if the file was rejected.
    #[serde(flatten)]
    pub identity: Option<PluginIdentity>,
    /// Why the file was rejected.
    pub rejected: Option<PluginRejection>,
    /// How the file was verified; absent for a built-in or rejected plugin.
    #[serde(flatten)]
    pub trust: Option<PluginTrust>,
    /// Topologies that use the plugin; absent without a running daemon.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub used_by: Option<Vec<TopologyName>>,
    /// Services whose `strategy` is from the plugin; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[builder(default)]
    pub used_by_services: Vec<String>,
}

/// Name, version and content of a plugin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct PluginIdentity {
    /// Name of the plugin.
    pub plugin: String,
    /// Version of the plugin.
    pub version: String,
    /// Version of the SDK.
    pub sdk: String,
    /// Version of the compiler.
    pub rustc: String,
    /// Target triple.
    pub target: String,
    /// Version of the ABI: `MAJOR.MINOR`.
    pub abi: String,
    /// Names of the strategies.
    pub strategies: Vec<String>,
    /// Names of the connectors.
    pub connectors: Vec<String>,
}

/// How a plugin file was verified.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct PluginTrust {
    /// `pinned` if a hash in the config file selects the file, otherwise `unpinned`.
    pub trust: String,
    /// Hash of the file; null unless it is pinned.
    pub sha256: Option<String>,
}

/// Why a plugin file was rejected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct PluginRejection {
    /// Why the file cannot be used.
    pub reason: String,
    /// Suggested fix.
    pub help: Option<String>,
}

/// Response of `POST /v1/reload`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct Reload {
    /// Whether the reload was only simulated.
    pub dry_run: bool,
    /// Topologies by change: `added`, `changed`, `restarted`, `adjusted`, `removed` or `unchanged`.
    pub topologies: BTreeMap<String, Vec<TopologyName>>,
    /// Hooks by change: `added`, `changed` or `removed`.
    pub hooks: BTreeMap<String, Vec<String>>,
    /// Services by change: `added`, `changed` or `removed`. It is absent if none has changed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[builder(default)]
    pub services: BTreeMap<String, Vec<String>>,
    /// Errors in services' tables or files. Those services stay as they were. It is absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[builder(default)]
    pub service_errors: Vec<String>,
    /// Other tables that have changed: `node`, `failure_detector`, `plugins` or `ready`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<String>,
    /// One message for each plugin file that was added, replaced, rejected or removed.
    pub plugin_files: Vec<String>,
    /// Valid settings that are probably unintended.
    pub warnings: Vec<String>,
    /// Result of a dry run for each topology whose strategy changes.
    pub previews: BTreeMap<TopologyName, Preview>,
}

/// Nodes that would join and leave a topology.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[builder(field_defaults(default))]
#[non_exhaustive]
pub struct Preview {
    /// Nodes that the topology would add.
    pub joins: Vec<NodeName>,
    /// Nodes that the topology would remove.
    pub leaves: Vec<NodeName>,
    /// Whether the strategy has found only a part of the nodes. More nodes may join, and no node leaves.
    pub partial: bool,
    /// Why the strategy found no nodes.
    pub error: Option<String>,
}

/// An element of `/v1/prometheus/targets`, in the format of `http_sd_configs`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct Target {
    /// `HOST:PORT`
    pub targets: Vec<String>,
    /// `__meta_cluster_node`, `_state`, `_self`, `_topologies` (as `,a,b,`) and `_attribute_KEY`.
    pub labels: BTreeMap<String, String>,
}

/// An error of the API, as in RFC 9457 (`application/problem+json`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct Problem {
    /// `urn:problem-type:cluster-host:` and an identifier of the kind of the error.
    #[serde(rename = "type", default)]
    pub kind: String,
    /// Name of the HTTP status.
    pub title: String,
    /// HTTP status.
    pub status: u16,
    /// Description of the error.
    pub detail: String,
    /// Suggested fix.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub help: Option<String>,
    /// Path of the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance: Option<String>,
}

impl Members {
    /// Returns the list's position in the event log. Pass it to [`Client::events`](crate::Client::events) to receive
    /// all later events.
    #[must_use]
    pub fn cursor(&self) -> Cursor {
        Cursor { epoch: self.epoch, revision: self.revision }
    }
}

impl<'a> EventMessage<'a> {
    /// Creates the message for an event in `epoch`.
    #[must_use]
    pub fn new(epoch: Epoch, event: &'a Event) -> Self {
        Self { epoch, cursor: Cursor { epoch, revision: event.revision }, event }
    }
}

impl Resync {
    /// Creates a resync from a complete member list that reflects all events up to `cursor`.
    #[must_use]
    pub fn new(cursor: Cursor, members: Vec<Arc<Member>>, reason: Option<String>, at: SystemTime) -> Self {
        let Cursor { epoch, revision } = cursor;
        Self {
            epoch,
            cursor,
            revision,
            kind: ResyncKind::Resync,
            complete: true,
            isolated: false,
            members,
            reason,
            at,
        }
    }

    /// Copies `complete` and `isolated` from a snapshot.
    #[must_use]
    pub fn with_status(self, snapshot: &Snapshot) -> Self {
        Self { complete: snapshot.is_complete(), isolated: snapshot.is_isolated, ..self }
    }
}
