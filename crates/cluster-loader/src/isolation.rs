//! The `isolation` option: which process a plugin's code runs in, and that process's limits.

use std::{borrow::Cow, collections::BTreeMap, fmt, num::NonZeroU32, time::Duration};

use cluster_sdk::{ConfigDuration, Environment};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{
    Deserialize, Deserializer,
    de::{self, Error},
};

use crate::platform::CAN_LIMIT_MEMORY;

/// Where a strategy or connector runs: `"in-process"`, `"process"`, or a table such as
/// `{ process = { memory_mib_max = 256 } }`.
///
/// # Examples
///
/// ```
/// use cluster_loader::IsolationConfig;
/// use serde_json::json;
///
/// let isolation: IsolationConfig = serde_json::from_value(json!({ "process": { "memory_mib_max": 256 } }))?;
/// assert_eq!(isolation.process().memory_mib_max, 256.try_into().ok());
/// let isolation: IsolationConfig = serde_json::from_value(json!("in-process"))?;
/// assert_eq!(isolation, IsolationConfig::InProcess);
/// assert_eq!(IsolationConfig::default(), IsolationConfig::ByPlugin);
/// # Ok::<(), serde_json::Error>(())
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum IsolationConfig {
    /// In-process for plugins that shipped with this program, and a separate process for all others.
    #[default]
    ByPlugin,
    /// On threads of this process.
    InProcess,
    /// In a separate process.
    Process(ProcessConfig),
}

/// A plugin process's environment, user and limits.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct ProcessConfig {
    /// Extra environment variables.
    pub env: Variables,
    /// A name, `UID` or `UID:GID`, if the daemon is root. The process then inherits only what a hook does.
    pub user: Option<String>,
    /// Memory limit in MiB, which counts each thread's whole stack. By default, it's 512, plus 8 for each of the
    /// machine's cores. Needs Linux.
    #[serde(deserialize_with = "memory_limit::<CAN_LIMIT_MEMORY, _>")]
    pub memory_mib_max: Option<NonZeroU32>,
    /// How long the plugin's thread may block before the process is killed. At least 100 ms.
    #[serde(deserialize_with = "hang_after")]
    #[schemars(with = "ConfigDuration")]
    pub hang_after: ConfigDuration,
    /// Allow core dumps, which contain the plugin's secrets.
    pub core_dumps: bool,
}

/// Environment variables. `Debug` hides their values, because they may be secret.
#[derive(Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Variables(pub BTreeMap<String, String>);

/// A busy machine can delay a keep-alive this long at any moment.
const HANG_AFTER_MIN: Duration = Duration::from_millis(100);
const IN_PROCESS: &str = "in-process";
const PROCESS: &str = "process";

impl IsolationConfig {
    /// Returns the plugin process's settings, or the defaults if there are none.
    #[must_use]
    pub fn process(&self) -> ProcessConfig {
        match self {
            Self::Process(process) => process.clone(),
            Self::ByPlugin | Self::InProcess => ProcessConfig::default(),
        }
    }
}

impl ProcessConfig {
    /// Returns the environment of a process that doesn't inherit the daemon's.
    #[must_use]
    pub fn environment(&self) -> Environment<'_> {
        Environment { env: &self.env.0, pass_env: &[] }
    }
}

impl Default for ProcessConfig {
    fn default() -> Self {
        Self {
            env: Variables::default(),
            user: None,
            memory_mib_max: None,
            hang_after: ConfigDuration::from_secs(10),
            core_dumps: false,
        }
    }
}

/// Parses the memory limit, and rejects it on systems that can't enforce one.
fn memory_limit<'de, const IS_AVAILABLE: bool, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<NonZeroU32>, D::Error> {
    let value = NonZeroU32::deserialize(deserializer)?;
    if IS_AVAILABLE {
        Ok(Some(value))
    } else {
        Err(D::Error::custom("needs Linux: this system cannot limit a process's memory; remove the option"))
    }
}

fn hang_after<'de, D: Deserializer<'de>>(deserializer: D) -> Result<ConfigDuration, D::Error> {
    let duration = ConfigDuration::deserialize(deserializer)?;
    if duration.get() >= HANG_AFTER_MIN {
        Ok(duration)
    } else {
        Err(D::Error::custom(format_args!("must be at least {HANG_AFTER_MIN:?}")))
    }
}

/// # Examples
///
/// ```
/// use cluster_loader::Variables;
///
/// let variables = Variables([("AWS_SECRET_ACCESS_KEY".to_owned(), "wake".to_owned())].into());
/// assert_eq!(format!("{variables:?}"), r#"{"AWS_SECRET_ACCESS_KEY": "***"}"#);
/// ```
impl fmt::Debug for Variables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.0.keys().map(|name| (name, "***"))).finish()
    }
}

impl<'de> Deserialize<'de> for IsolationConfig {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // An untagged enum would hide which key of the table is wrong.
        struct Visitor;
        impl<'de> de::Visitor<'de> for Visitor {
            type Value = IsolationConfig;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("\"in-process\", \"process\" or a table { process = { … } }")
            }
            fn visit_str<E: Error>(self, value: &str) -> Result<IsolationConfig, E> {
                match value {
                    IN_PROCESS => Ok(IsolationConfig::InProcess),
                    PROCESS => Ok(IsolationConfig::Process(ProcessConfig::default())),
                    _ => Err(E::invalid_value(de::Unexpected::Str(value), &self)),
                }
            }
            fn visit_map<A: de::MapAccess<'de>>(self, mut map: A) -> Result<IsolationConfig, A::Error> {
                let mut process = None;
                while let Some(key) = map.next_key::<String>()? {
                    match key.as_str() {
                        PROCESS => process = Some(IsolationConfig::Process(map.next_value()?)),
                        _ => return Err(A::Error::unknown_field(&key, &[PROCESS])),
                    }
                }
                process.ok_or_else(|| A::Error::missing_field(PROCESS))
            }
        }
        deserializer.deserialize_any(Visitor)
    }
}

impl JsonSchema for IsolationConfig {
    fn schema_name() -> Cow<'static, str> {
        "Isolation".into()
    }
    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let process = generator.subschema_for::<ProcessConfig>();
        json_schema!({
            "anyOf": [
                { "enum": [IN_PROCESS, PROCESS] },
                {
                    "type": "object",
                    "properties": { PROCESS: process },
                    "required": [PROCESS],
                    "additionalProperties": false,
                },
            ],
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_memory_limit_is_an_error_on_a_system_that_cannot_enforce_it() {
        let error = memory_limit::<false, _>(json!(64)).unwrap_err();
        assert!(error.to_string().starts_with("needs Linux: "), "{error}");

        let option = json!({ "memory_mib_max": 512 });
        assert_eq!(ProcessConfig::deserialize(&option).is_ok(), cfg!(target_os = "linux"));
    }
}
