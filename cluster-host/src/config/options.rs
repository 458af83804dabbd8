//! `opts` and `prune`: restarts, connections, and the removal of missing nodes.

use std::{
    fmt,
    num::{NonZeroU32, NonZeroUsize},
    time::Duration,
};

use cluster_core::{Backoff, membership::PrunePolicy};
use cluster_loader::IsolationConfig;
use cluster_sdk::ConfigDuration;
use libcluster_engine::{DesiredConnector, RestartPolicy};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{
    Deserialize, Deserializer,
    de::{self, Error},
};

/// `opts`. `restart`, `max_restarts` and `max_seconds` have the defaults of an OTP supervisor.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Options {
    /// Restart an exited strategy always ("permanent"), after a failure ("transient") or never ("temporary").
    pub(crate) restart: Restart,
    /// Give up after this many restarts within `max_seconds`, which the default `restart_delay` never reaches.
    pub(crate) max_restarts: u32,
    /// Window for `max_restarts`, in seconds.
    pub(crate) max_seconds: NonZeroU32,
    /// Delay before the first restart, doubling with each failure up to 30 s. If you shorten it, raise
    /// `max_restarts`.
    #[serde(deserialize_with = "positive")]
    pub(crate) restart_delay: ConfigDuration,
    /// Where the strategy runs. Default: in the daemon for our plugins, in a process for others.
    pub(crate) isolation: IsolationConfig,
    /// Backoff between connection attempts.
    pub(crate) retry: ConnectRetry,
    /// Connection attempts that may start per quarter second. Slow ones don't hold up others.
    pub(crate) dials_max: NonZeroUsize,
    /// Time limit for connecting or disconnecting.
    #[serde(deserialize_with = "positive")]
    pub(crate) deadline: ConfigDuration,
    /// How often to list connections, to catch silent losses. At least 1 s.
    #[serde(deserialize_with = "positive")]
    pub(crate) list_interval: ConfigDuration,
}

/// When to restart a strategy that has exited.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Restart {
    /// Always.
    #[default]
    Permanent,
    /// Only after a failure.
    Transient,
    /// Never.
    Temporary,
}

/// Backoff between attempts. The delay doubles with each failure, with jitter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Retry {
    /// Delay after the first failure.
    #[serde(deserialize_with = "positive")]
    pub(crate) first: ConfigDuration,
    /// Longest delay.
    #[serde(deserialize_with = "positive")]
    pub(crate) cap: ConfigDuration,
}

/// [`Retry`] with the defaults for connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct ConnectRetry {
    /// First delay, which then doubles.
    #[serde(deserialize_with = "positive")]
    pub(crate) first: ConfigDuration,
    /// Longest delay. Raise it for fewer logs but slower healing.
    #[serde(deserialize_with = "positive")]
    pub(crate) cap: ConfigDuration,
}

/// `prune`: when to remove nodes that the strategy no longer reports. Either `"never"` or a table.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub(crate) struct Prune {
    policy: PrunePolicy,
    pub(super) is_leaving: Option<bool>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
struct PruneTable {
    /// How long a node must be missing.
    after: ConfigDuration,
    /// The wait if the list is empty, which is usually a fault. At least `after`.
    hold: ConfigDuration,
    /// Mark a node `leaving` once a non-empty list omits it, for sources that drop nodes before they stop. Default: the
    /// strategy's choice, which among ours is `true` only for `kubernetes`.
    leaving: Option<bool>,
}

impl Options {
    /// Returns the options that a connector depends on.
    pub(super) fn connection_options(&self) -> (ConnectRetry, NonZeroUsize, ConfigDuration, ConfigDuration) {
        (self.retry, self.dials_max, self.deadline, self.list_interval)
    }

    /// Returns the rules for restarting the strategy.
    pub(crate) fn restart_policy(&self) -> RestartPolicy {
        let first = self.restart_delay.get();
        RestartPolicy {
            restart: match self.restart {
                Restart::Permanent => libcluster_engine::Restart::Permanent,
                Restart::Transient => libcluster_engine::Restart::Transient,
                Restart::Temporary => libcluster_engine::Restart::Temporary,
            },
            max_restarts: self.max_restarts,
            max_seconds: Duration::from_secs(self.max_seconds.get().into()),
            backoff: Backoff { first, cap: RestartPolicy::ALWAYS.backoff.cap.max(first) },
        }
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            restart: Restart::default(),
            max_restarts: 3,
            max_seconds: NonZeroU32::MIN.saturating_add(4),
            // Even with jitter, a strategy that always fails stays below 3 restarts in 5 s.
            restart_delay: RestartPolicy::ALWAYS.backoff.first.into(),
            isolation: IsolationConfig::default(),
            retry: ConnectRetry::default(),
            dials_max: DesiredConnector::DIALS_MAX_DEFAULT,
            deadline: DesiredConnector::DEADLINE_DEFAULT.into(),
            list_interval: DesiredConnector::LIST_INTERVAL_DEFAULT.into(),
        }
    }
}

impl Default for Retry {
    fn default() -> Self {
        let Backoff { first, cap } = Backoff::default();
        Self { first: first.into(), cap: cap.into() }
    }
}

/// # Examples
impl From<Retry> for Backoff {
    /// Clamps `first` to `cap`.
    fn from(retry: Retry) -> Self {
        Self { first: retry.first.get().min(retry.cap.get()), cap: retry.cap.get() }
    }
}

impl Default for ConnectRetry {
    fn default() -> Self {
        Self { first: Backoff::CONNECT.first.into(), cap: Backoff::CONNECT.cap.into() }
    }
}

impl From<ConnectRetry> for Backoff {
    fn from(ConnectRetry { first, cap }: ConnectRetry) -> Self {
        Retry { first, cap }.into()
    }
}

impl Prune {
    /// Returns the policy that the membership applies.
    #[must_use]
    pub(crate) const fn policy(self) -> PrunePolicy {
        self.policy
    }
}

impl<'de> Deserialize<'de> for Prune {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl<'de> de::Visitor<'de> for Visitor {
            type Value = Prune;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("\"never\" or a table such as { after = \"10s\" }")
            }
            fn visit_str<E: Error>(self, word: &str) -> Result<Prune, E> {
                match word {
                    "never" => Ok(Prune {
                        policy: PrunePolicy { never: true, ..PrunePolicy::default() },
                        is_leaving: None,
                    }),
                    _ => Err(E::invalid_value(de::Unexpected::Str(word), &self)),
                }
            }
            fn visit_map<A: de::MapAccess<'de>>(self, map: A) -> Result<Prune, A::Error> {
                let table = PruneTable::deserialize(de::value::MapAccessDeserializer::new(map))?;
                let policy = PrunePolicy { never: false, after: table.after.get(), hold: table.hold.get() };
                Ok(Prune { policy, is_leaving: table.leaving })
            }
        }
        deserializer.deserialize_any(Visitor)
    }
}

impl JsonSchema for Prune {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Prune".into()
    }
    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let table = generator.subschema_for::<PruneTable>();
        schemars::json_schema!({ "anyOf": [{ "const": "never" }, table] })
    }
}

impl Default for PruneTable {
    fn default() -> Self {
        let policy = PrunePolicy::default();
        Self { after: policy.after.into(), hold: policy.hold.into(), leaving: None }
    }
}

fn positive<'de, D: Deserializer<'de>>(deserializer: D) -> Result<ConfigDuration, D::Error> {
    let duration = ConfigDuration::deserialize(deserializer)?;
    if duration.get() > Duration::ZERO {
        Ok(duration)
    } else {
        Err(D::Error::custom("must be greater than 0"))
    }
}
