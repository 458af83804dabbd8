//! Options that all strategies of this crate have.

/// Shortest interval.
pub(crate) const INTERVAL_MIN: std::time::Duration = std::time::Duration::from_millis(100);
/// Longest interval.
pub(crate) const INTERVAL_MAX: std::time::Duration = std::time::Duration::from_secs(86_400);

/// Defines the config of a strategy: its own options, followed by the options that map items to nodes.
macro_rules! parser_options {
    (
        $(#[$meta:meta])*
        pub struct $config:ident {
            $($(#[$field_meta:meta])* pub $field:ident: $type:ty,)*
        }
    ) => {
        $(#[$meta])*
        #[derive(Debug, Clone, cluster_sdk::serde::Deserialize, cluster_sdk::schemars::JsonSchema)]
        #[serde(crate = "cluster_sdk::serde", deny_unknown_fields)]
        #[schemars(crate = "cluster_sdk::schemars")]
        pub struct $config {
            $($(#[$field_meta])* pub $field: $type,)*
            /// JSONPath (RFC 9535) of the items, for example `"$.servers[*]"` or
            /// `"$.servers[?@.role == 'web']"`. Default: the items of the document if it is a list, otherwise
            /// those of its key "nodes".
            pub select: Option<crate::parser::Selection>,
            /// Template for the names of nodes, with fields of an item: `"app@{Node.Address}"` or
            /// `"app@{ips[0]}"`. A field is a JSONPath whose `$.` is optional. Its first value that is not
            /// empty is used. "app@{value}" uses a string or a line.
            /// Default: a string or a line is the name, and an object has the key "name".
            pub name_template: Option<crate::parser::FieldTemplate>,
            /// Fields with addresses, for example `["ServiceAddress"]`. Each is a string or a list of
            /// strings. If an item has none of these fields, connectors use the host part of its name.
            /// Default: "addresses" and "address".
            pub addresses: Option<Vec<crate::parser::Field>>,
            /// Port of each address, or of the host part of the name: a number, or the field that contains
            /// it. It replaces a port in an address. Default: the addresses stay as they are.
            pub port: Option<crate::parser::Port>,
            /// Attributes and their fields, for example `{ zone = "Meta.zone" }`. Missing fields are left
            /// out. A list of strings is joined with commas. Default: the key "attributes".
            pub attributes: Option<std::collections::BTreeMap<String, crate::parser::Field>>,
            /// Fields and the values that they have in a ready node, for example `{ status = "running" }` or
            /// `{ "Checks[*].Status" = ["passing", "warning"] }`. Each selected value must match. A node
            /// that is not ready stays a member and keeps its connection, but is not connected again.
            /// Default: a node is ready unless its key "ready" is false.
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
                }
            }
        }
    };
}
pub(crate) use parser_options;

/// Returns the errors of the option `command`.
pub(crate) fn command_errors(command: &[String]) -> Vec<cluster_sdk::ConfigError> {
    let mut errors = Vec::new();
    if command.first().is_none_or(String::is_empty) {
        errors.push(cluster_sdk::ConfigError::new("command", "is empty; write [\"PROGRAM\", \"ARGUMENT\"]"));
    }
    for (place, _) in command.iter().enumerate().filter(|(_, word)| word.contains('\0')) {
        errors.push(cluster_sdk::ConfigError::new(format!("command[{place}]"), "contains a NUL byte"));
    }
    errors
}

/// Returns the error of an interval that is too short or too long.
pub(crate) fn interval_error(interval: cluster_sdk::ConfigDuration) -> Option<cluster_sdk::ConfigError> {
    let is_valid = (INTERVAL_MIN..=INTERVAL_MAX).contains(&interval.get());
    let message = || format!("{interval} is not between {INTERVAL_MIN:?} and {INTERVAL_MAX:?}");
    (!is_valid).then(|| cluster_sdk::ConfigError::new("interval", message()))
}
