//! `[[on_event]]`: hooks, which run a command or send a POST request for each event.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::PathBuf,
    time::Duration,
};

use cluster_core::{EventKind, TopologyName};
use cluster_loader::Variables;
use cluster_sdk::{
    ConfigDuration, Environment, Secret,
    config::key_path,
    http::{HttpOptions, Url},
};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, de::Error};
use serde_json::Value;

use super::{node::is_word, options::Retry, problems::Problems};

/// The maximum number of hooks.
pub(crate) const HOOKS_MAX: usize = 64;
/// The maximum length of a hook's name, which becomes part of a file name.
const NAME_BYTES_MAX: usize = 64;
/// The maximum number of entries in `topologies` and in `nodes`.
const FILTERS_MAX: usize = 256;
/// The allowed range for `timeout` and `debounce`.
const TIMEOUT_MIN: Duration = Duration::from_millis(10);
const TIMEOUT_MAX: Duration = Duration::from_secs(600);
/// The maximum size of the response to a POST request.
const ANSWER_BYTES_MAX: u64 = 1 << 20;
/// The prefix of the environment variables that describe the event.
const VARIABLES: &str = "CLUSTER_";
/// The prefix of the `cluster-host` command's own variables, such as the one for its token file.
const COMMAND_LINE_VARIABLES: &str = "CLUSTER_HOST_";

/// `[[on_event]]`: a command or a POST request for each event. Events are delivered in order, and repeated
/// until they succeed.
#[derive(Clone, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct HookConfig {
    /// Unique name, under which the hook's position is saved.
    #[serde(deserialize_with = "name")]
    #[schemars(description = "unique name, under which the hook's position is saved")]
    pub(crate) name: String,
    /// Program and arguments, with the event on standard input.
    #[schemars(extend("format" = "command"))]
    pub(crate) command: Option<Vec<String>>,
    /// URL to POST each event to.
    pub(crate) post: Option<Url>,
    /// Event kinds to deliver. Default: all.
    pub(crate) events: Option<Vec<EventName>>,
    /// Only events about these topologies and their members.
    pub(crate) topologies: Option<Vec<String>>,
    /// Only events about nodes that match these patterns, with `*` and `?`.
    pub(crate) nodes: Option<Vec<String>>,
    /// Run once, with all members, after events have been quiet this long, and at startup. Default: run for each event.
    pub(crate) debounce: Option<ConfigDuration>,
    /// Time limit per attempt, after which a command and its children are killed.
    #[serde(default = "timeout_default")]
    pub(crate) timeout: ConfigDuration,
    /// Backoff between attempts.
    #[serde(default)]
    pub(crate) retry: Retry,
    /// Skip and log an event that has failed for this long. Default: retry forever.
    pub(crate) give_up_after: Option<ConfigDuration>,
    /// Variables for `command`, which inherits only `PATH`, `HOME`, `LANG`, `LC_*`, `TZ`, `TMPDIR`, `SSL_CERT_FILE`,
    /// `SSL_CERT_DIR`, `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.
    #[serde(default)]
    pub(crate) env: Variables,
    /// More variables to inherit, such as `AWS_*`.
    #[serde(default)]
    pub(crate) pass_env: Vec<String>,
    /// Headers for `post`, with values written like secrets, and reread for each request.
    #[serde(default)]
    pub(crate) headers: BTreeMap<String, Secret>,
    /// Bearer token for `post`.
    pub(crate) bearer: Option<Secret>,
    /// PEM file of CA certificates for `post`. Default: the system's.
    #[schemars(extend("format" = "path"))]
    pub(crate) ca_file: Option<PathBuf>,
    /// PEM client certificate for `post`.
    #[schemars(extend("format" = "path"))]
    pub(crate) client_cert: Option<PathBuf>,
    /// PEM private key for `client_cert`.
    #[schemars(extend("format" = "path"))]
    pub(crate) client_key: Option<PathBuf>,
}

/// Kind of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum EventName {
    NodeDiscovered,
    NodeUp,
    NodeDown,
    NodeLeft,
    NodeUpdated,
    ConnectFailed,
    TopologyChanged,
}

fn timeout_default() -> ConfigDuration {
    ConfigDuration::from_secs(10)
}

fn name<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let name = String::deserialize(deserializer)?;
    if !is_word(&name, NAME_BYTES_MAX) {
        let reason = format_args!(
            "{name:?} is not a valid name; use 1 to {NAME_BYTES_MAX} letters, digits, '-' or '_'"
        );
        return Err(D::Error::custom(reason));
    }
    Ok(name)
}

/// Adds the errors that involve more than one hook.
pub(super) fn validate_list(hooks: &[Value], errors: &mut Problems) {
    if hooks.len() > HOOKS_MAX {
        errors.add("on_event", format!("{} hooks, but the limit is {HOOKS_MAX}", hooks.len()));
    }
    let mut names = BTreeSet::new();
    for (index, hook) in hooks.iter().enumerate() {
        if let Some(name) = hook.get("name").and_then(Value::as_str)
            && !names.insert(name)
        {
            errors.add(format!("on_event[{index}].name"), format!("another hook has the name {name:?}"));
        }
    }
}

impl HookConfig {
    /// Returns the command's environment.
    pub(crate) fn environment(&self) -> Environment<'_> {
        Environment { env: &self.env.0, pass_env: &self.pass_env }
    }

    /// Returns the HTTP client's options. The client never retries, because the hook does that itself.
    pub(crate) fn http_options(&self) -> HttpOptions {
        let mut options = HttpOptions::default();
        options.timeout = self.timeout;
        options.retries = 0;
        options.body_bytes_max = ANSWER_BYTES_MAX;
        options.headers = self.headers.clone();
        options.bearer = self.bearer.clone();
        options.ca_file = self.ca_file.clone();
        options.client_cert = self.client_cert.clone();
        options.client_key = self.client_key.clone();
        options
    }

    /// Adds the errors that serde can't catch, with keys relative to the hook.
    pub(super) fn validate(&self, errors: &mut Problems) {
        match (&self.command, &self.post) {
            (None, None) => errors.add("", "the hook does nothing; set `command` or `post`"),
            (Some(_), Some(_)) => {
                errors.add("post", "a hook has either `post` or `command`; write two hooks");
            }
            (Some(command), None) => self.check_command(command, errors),
            (None, Some(_)) => self.check_post(errors),
        }

        for (key, time) in [("timeout", Some(self.timeout)), ("debounce", self.debounce)] {
            if let Some(time) = time
                && !(TIMEOUT_MIN..=TIMEOUT_MAX).contains(&time.get())
            {
                errors.add(key, format!("{time} is not between {TIMEOUT_MIN:?} and {TIMEOUT_MAX:?}"));
            }
        }
        if self.give_up_after.is_some_and(|after| after.get().is_zero()) {
            errors.add("give_up_after", "must be greater than 0");
        }

        let empty = "an empty list matches no event; remove it to match all";
        if self.events.as_ref().is_some_and(Vec::is_empty) {
            errors.add("events", empty);
        }
        for (key, list) in [("topologies", &self.topologies), ("nodes", &self.nodes)] {
            match list.as_ref().map(Vec::len) {
                Some(0) => errors.add(key, empty),
                Some(count) if count > FILTERS_MAX => {
                    errors.add(key, format!("{count} entries, but the limit is {FILTERS_MAX}"));
                }
                _ => {}
            }
        }
        for (index, name) in self.topologies.iter().flatten().enumerate() {
            if let Err(reason) = TopologyName::try_new(name) {
                errors.add(format!("topologies[{index}]"), reason.to_string());
            }
        }
        for (index, pattern) in self.nodes.iter().flatten().enumerate() {
            if pattern.is_empty() {
                errors.add(format!("nodes[{index}]"), "an empty pattern matches no node");
            }
        }
    }

    fn check_command(&self, command: &[String], errors: &mut Problems) {
        errors.add_all("", self.environment().validate());
        if command.first().is_none_or(String::is_empty) {
            errors.add("command", "the program is missing; write [\"PROGRAM\", \"ARGUMENT\"]");
        }
        for (index, word) in command.iter().enumerate() {
            if word.contains('\0') {
                errors.add(format!("command[{index}]"), "the argument contains a NUL byte");
            }
        }
        for name in self.env.0.keys() {
            if name.starts_with(VARIABLES) && !name.starts_with(COMMAND_LINE_VARIABLES) {
                errors.add(
                    key_path("env", name),
                    "variables that start with CLUSTER_ describe the event and cannot be set",
                );
            }
        }
        for (key, is_set) in [
            ("headers", !self.headers.is_empty()),
            ("bearer", self.bearer.is_some()),
            ("ca_file", self.ca_file.is_some()),
            ("client_cert", self.client_cert.is_some()),
            ("client_key", self.client_key.is_some()),
        ] {
            if is_set {
                errors.add(key, "this option is for `post`, but the hook has a `command`");
            }
        }
    }

    fn check_post(&self, errors: &mut Problems) {
        // `validate` checks the timeout.
        errors.add_all("", self.http_options().errors().into_iter().filter(|error| error.path != "timeout"));
        for (key, is_set) in [("env", !self.env.0.is_empty()), ("pass_env", !self.pass_env.is_empty())] {
            if is_set {
                errors.add(key, "this option is for `command`, but the hook has `post`");
            }
        }
    }
}

impl fmt::Debug for HookConfig {
    /// Shows only the name, because arguments may be secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HookConfig").field("name", &self.name).finish_non_exhaustive()
    }
}

/// # Examples
impl From<EventName> for EventKind {
    fn from(name: EventName) -> Self {
        match name {
            EventName::NodeDiscovered => Self::NodeDiscovered,
            EventName::NodeUp => Self::NodeUp,
            EventName::NodeDown => Self::NodeDown,
            EventName::NodeLeft => Self::NodeLeft,
            EventName::NodeUpdated => Self::NodeUpdated,
            EventName::ConnectFailed => Self::ConnectFailed,
            EventName::TopologyChanged => Self::TopologyChanged,
        }
    }
}
