//! Options shared by all strategies in this crate.

use std::{
    fmt::{Debug, Display},
    time::Duration,
};

use cluster_sdk::{ConfigDuration, ConfigError};

/// The shortest allowed interval.
pub(crate) const INTERVAL_MIN: Duration = Duration::from_millis(100);
/// The longest allowed interval.
pub(crate) const INTERVAL_MAX: Duration = Duration::from_secs(86_400);

/// Defines a strategy's config: its own options, followed by those that map items to nodes.
macro_rules! parser_options {
    (
        $(#[$meta:meta])*
        pub struct $config:ident {
            $($(#[$field_meta:meta])* pub $field:ident: $type:ty,)*
        }
    ) => {
        $(#[$meta])*
        #[derive(Debug, Clone, serde::Deserialize, schemars::JsonSchema)]
        #[serde(deny_unknown_fields)]
        pub struct $config {
            $($(#[$field_meta])* pub $field: $type,)*
            /// JSONPath of the items, such as `"$.servers[*]"`. Default: the top-level list, or "nodes".
            pub select: Option<crate::parser::Selection>,
            /// Node name made of fields, such as `"app@{ips[0]}"`. `{value}` is a plain string or line. Default: that,
            /// or an object's "name".
            pub name_template: Option<crate::parser::FieldTemplate>,
            /// Fields that hold addresses. Without any, connectors use the name's host. Default: "addresses" and
            /// "address".
            pub addresses: Option<Vec<crate::parser::Field>>,
            /// Port, or its field. It replaces the port of every address, or applies to the name's host.
            pub port: Option<crate::parser::Port>,
            /// Attributes and their fields, such as `{ zone = "Meta.zone" }`. Missing fields are skipped, and lists
            /// joined with commas. Default: the "attributes" key.
            pub attributes: Option<std::collections::BTreeMap<String, crate::parser::Field>>,
            /// Values that every selected field must have, such as `{ status = "running" }`. Default: ready unless its
            /// "ready" key is false.
            pub ready: Option<std::collections::BTreeMap<crate::parser::Field, crate::parser::ReadyValues>>,
        }

        impl $config {
            pub(crate) fn mapping(&self) -> crate::parser::Mapping {
                crate::parser::Mapping {
                    select: self.select.clone(),
                    name: self.name_template.clone(),
                    addresses: self.addresses.clone(),
                    port: self.port.clone(),
                    attributes: self.attributes.clone(),
                    ready: self.ready.clone(),
                    limit: cluster_sdk::ListLimit::default(),
                }
            }
        }
    };
}
pub(crate) use parser_options;

/// Validates the `command` option.
pub(crate) fn command_errors(command: &[String]) -> Vec<ConfigError> {
    let mut errors = Vec::new();
    if command.first().is_none_or(String::is_empty) {
        errors.push(ConfigError::new("command", "is empty; write [\"PROGRAM\", \"ARGUMENT\"]"));
    }
    for (place, _) in command.iter().enumerate().filter(|(_, word)| word.contains('\0')) {
        errors.push(ConfigError::new(format!("command[{place}]"), "contains a NUL byte"));
    }
    errors
}

/// Returns an error if `interval` is too short or too long.
pub(crate) fn interval_error(interval: ConfigDuration) -> Option<ConfigError> {
    range_error("interval", interval, INTERVAL_MIN, INTERVAL_MAX)
}

/// Returns an error if the option at `path` is out of range.
pub(crate) fn range_error<T: PartialOrd + Debug + Copy>(
    path: &str,
    value: impl Into<T> + Display + Copy,
    min: T,
    max: T,
) -> Option<ConfigError> {
    let is_valid = (min..=max).contains::<T>(&value.into());
    (!is_valid).then(|| ConfigError::new(path, format!("{value} is not between {min:?} and {max:?}")))
}
