//! The messages between the daemon and a plugin process.
//!
//! Both sides are the same program, so the messages aren't versioned. Configs and the local node are JSON, as
//! everywhere else at the plugin boundary.

use std::{path::PathBuf, time::Duration};

use cluster_sdk::{
    DiagnosisContext, ExportKind, LocalNode,
    abi::table::{Code, OperationCode, StopCode},
    host::{Call, InstanceArgs, PluginError},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;

use super::limits::Limits;

/// A message to `cluster-host`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum ToHost<'a> {
    /// A call from the instance.
    #[serde(borrow)]
    Call(Call<'a>),
    /// The response to a [`Request`].
    Response { code: Code, body: &'a [u8] },
}

/// A message to a plugin process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum ToPlugin<'a> {
    /// Always the first message. The plugin file is attached to it.
    Init(Init),
    /// Holds a [`Request`] as JSON.
    Request(&'a [u8]),
    /// The local node has changed. Holds a [`LocalNode`] as JSON.
    Update(&'a [u8]),
    /// Stops the instance.
    Stop { reason: StopCode, within: Duration },
    /// An operation for a connector.
    Submit { op: u64, kind: OperationCode, within: Duration, record: &'a [u8] },
    /// Cancels an operation.
    Cancel { op: u64 },
    /// The result of [`Call::ReportCommit`].
    Committed(Code),
    /// The list that is being sent has been refused.
    Refused(Code),
}

/// Tells a process which plugin to load, and what its limits are.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Init {
    pub(super) plugin: PluginId,
    pub(super) limits: Limits,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum PluginId {
    /// The attached file. The path is only used for errors.
    File(PathBuf),
    /// The plugin with this name that is linked into the program.
    Builtin(String),
}

/// A message that the process answers with [`ToHost::Response`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Asks for the descriptions of all strategies and connectors.
    Describe,
    /// Asks for a config's errors.
    Validate { kind: ExportKind, name: String, config: Value, local: LocalNode },
    /// Asks for a strategy's properties.
    Properties { name: String, config: Value, local: LocalNode },
    /// Starts the instance.
    Start(Box<StartRequest>),
}

/// A serializable form of [`InstanceArgs`], plus the keep-alive interval.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StartRequest {
    kind: ExportKind,
    name: String,
    config: Value,
    topology: String,
    local: LocalNode,
    log_level: String,
    members_max: Option<usize>,
    diagnose: Option<DiagnosisContext>,
    pub(super) keep_alive: Duration,
}

impl StartRequest {
    pub(super) fn new(start: &InstanceArgs, keep_alive: Duration) -> Self {
        Self {
            kind: start.kind,
            name: start.name.clone(),
            config: start.config.clone(),
            topology: start.topology.clone(),
            local: start.local.clone(),
            log_level: start.log_level.to_string(),
            members_max: start.members_max,
            diagnose: start.diagnose.clone(),
            keep_alive,
        }
    }

    pub(super) fn into_start(self) -> InstanceArgs {
        let mut start = InstanceArgs::new(self.kind, &self.name, self.config, &self.topology);
        start.local = self.local;
        start.log_level = self.log_level.parse().unwrap_or(tracing::level_filters::LevelFilter::INFO);
        start.members_max = self.members_max;
        start.diagnose = self.diagnose;
        start
    }
}

/// Serializes a value that has only string keys, which cannot fail.
pub(super) fn to_json<T: Serialize>(value: &T) -> Vec<u8> {
    serde_json::to_vec(value).unwrap_or_default()
}

pub(super) fn parse_json<T: DeserializeOwned>(json: &[u8]) -> Result<T, PluginError> {
    serde_json::from_slice(json)
        .map_err(|error| PluginError::Protocol { code: Code::MALFORMED.0, text: error.to_string() })
}
