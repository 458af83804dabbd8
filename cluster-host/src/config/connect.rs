//! `connect`: a topology's connector.

use std::{
    borrow::Cow,
    fmt,
    path::{Path, PathBuf},
};

use cluster_loader::{CONNECTOR_DEFAULT, IsolationConfig};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{
    Deserialize, Deserializer,
    de::{self, Error},
};
use serde_json::{Map, Value};

/// Connector of a topology.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum ConnectConfig {
    /// `connect = "none"`: nodes are not connected.
    None,
    /// `connect = "erlang"` or `connect = { tcp = { port = 9000 } }`.
    Connector(ConnectorConfig),
}

/// A connector's name and options.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ConnectorConfig {
    /// The connector's name.
    pub(crate) name: String,
    /// The connector's options.
    pub(crate) config: PluginConfig,
    /// Where the connector runs, from the `isolation` key in the same table.
    pub(crate) isolation: IsolationConfig,
}

/// A strategy's or connector's options. `Debug` hides the values, because they may be secrets.
#[derive(Clone, Default, Deserialize)]
#[serde(transparent)]
pub(crate) struct PluginConfig {
    /// The options as they were written.
    options: Map<String, Value>,
    /// The absolute directory of the config file, if they come from one.
    #[serde(skip)]
    pub(super) directory: Option<PathBuf>,
}

const NONE: &str = "none";
const EXPECTED: &str = "\"none\", the name of a connector, or a table such as { tcp = { port = 9000 } }";

impl ConnectConfig {
    /// Returns the connector, or `None` for `"none"`.
    #[must_use]
    pub(crate) const fn connector(&self) -> Option<&ConnectorConfig> {
        match self {
            Self::None => None,
            Self::Connector(connector) => Some(connector),
        }
    }

    /// Creates a connector without options.
    fn named(name: &str) -> Self {
        Self::Connector(ConnectorConfig {
            name: name.to_owned(),
            config: PluginConfig::default(),
            isolation: IsolationConfig::default(),
        })
    }

    /// Returns the connector's name, or `none`.
    #[must_use]
    pub(crate) fn name(&self) -> &str {
        self.connector().map_or(NONE, |connector| &connector.name)
    }
}

impl Default for ConnectConfig {
    /// Defaults to the `erlang` connector, as in libcluster.
    fn default() -> Self {
        Self::named(CONNECTOR_DEFAULT)
    }
}

impl<'de> Deserialize<'de> for ConnectConfig {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl<'de> de::Visitor<'de> for Visitor {
            type Value = ConnectConfig;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(EXPECTED)
            }
            fn visit_str<E: Error>(self, name: &str) -> Result<ConnectConfig, E> {
                match name {
                    NONE => Ok(ConnectConfig::None),
                    "" => Err(E::invalid_value(de::Unexpected::Str(name), &self)),
                    _ => Ok(ConnectConfig::named(name)),
                }
            }
            fn visit_map<A: de::MapAccess<'de>>(self, mut map: A) -> Result<ConnectConfig, A::Error> {
                let Some(name) = map.next_key::<String>()? else {
                    return Err(A::Error::custom(format_args!(
                        "the name of the connector is missing; expected {EXPECTED}"
                    )));
                };
                let ConnectorTable { isolation, config } = map.next_value()?;
                if let Some(other) = map.next_key::<String>()? {
                    return Err(A::Error::custom(format_args!(
                        "a topology has one connector, not `{name}` and `{other}`"
                    )));
                }
                match name.as_str() {
                    NONE => Err(A::Error::custom("write connect = \"none\"")),
                    _ => Ok(ConnectConfig::Connector(ConnectorConfig { name, config, isolation })),
                }
            }
        }
        deserializer.deserialize_any(Visitor)
    }
}

impl JsonSchema for ConnectConfig {
    fn schema_name() -> Cow<'static, str> {
        "Connect".into()
    }
    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let table = generator.subschema_for::<Map<String, Value>>();
        json_schema!({
            "anyOf": [
                { "const": NONE },
                { "type": "string" },
                { "type": "object", "minProperties": 1, "maxProperties": 1, "additionalProperties": table },
            ],
        })
    }
}

/// A connector's table, with the `isolation` key split off from the other options.
#[derive(Deserialize)]
#[serde(expecting = "a table with the connector's config")]
struct ConnectorTable {
    #[serde(default)]
    isolation: IsolationConfig,
    #[serde(flatten)]
    config: PluginConfig,
}

impl PluginConfig {
    /// Returns the value of one key.
    #[must_use]
    pub(crate) fn get(&self, key: &str) -> Option<&Value> {
        self.options.get(key)
    }

    /// Returns where a path in the options leads.
    pub(super) fn path(&self, written: impl AsRef<Path>) -> PathBuf {
        self.directory.as_deref().unwrap_or_else(|| Path::new("")).join(written)
    }

    /// Returns all options as they were written, including secrets.
    #[must_use]
    pub(crate) fn to_value(&self) -> Value {
        Value::Object(self.options.clone())
    }
}

impl PartialEq for PluginConfig {
    /// Compares what was written. All of a daemon's options have the same directory.
    fn eq(&self, other: &Self) -> bool {
        self.options == other.options
    }
}

impl fmt::Debug for PluginConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.options.keys().map(|key| (key, "***"))).finish()
    }
}
