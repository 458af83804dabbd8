//! *Holds* take a machine, or one instance of a service, out of rotation until an operator cancels them.

use std::{collections::BTreeMap, fmt};

use cluster_core::{NodeName, host_and_port};

const PREFIX: &str = "hold";

/// The reason for each of a machine's holds.
pub type Holds = BTreeMap<HoldName, String>;

/// What a hold covers. It's written as `hold` for the machine, and as `hold.SERVICE.PORT` for an instance.
///
/// That's how clients know an instance, so its hold outlasts a new name for the instance, its node or its cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum HoldName {
    /// All of the machine's nodes.
    Machine,
    /// One instance.
    Instance {
        /// Its service, or else its node's basename, in lower case.
        service: String,
        /// Its port. Without one, it's known by the name of its table, or else by its service again.
        port: String,
    },
}

impl HoldName {
    /// Returns the name of a node's own hold. `table` is its key among the daemon's services, if it's one of those.
    pub fn of_node(
        name: &NodeName,
        service: Option<&str>,
        table: Option<&str>,
        addresses: &[String],
    ) -> Self {
        let service = service.unwrap_or_else(|| name.basename());
        let port = addresses.iter().find_map(|address| host_and_port(address).1);
        Self::Instance {
            service: part(service),
            port: port.map_or_else(|| part(table.unwrap_or(service)), |port| port.to_string()),
        }
    }

    /// Reads the result of `to_string`.
    pub fn parse(text: &str) -> Option<Self> {
        let is_part = |text: &str| !text.is_empty() && part(text) == text;
        match *Vec::from_iter(text.split('.')) {
            [PREFIX] => Some(Self::Machine),
            [PREFIX, service, port] if is_part(service) && is_part(port) => {
                Some(Self::Instance { service: service.to_owned(), port: port.to_owned() })
            }
            _ => None,
        }
    }
}

impl fmt::Display for HoldName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Machine => f.write_str(PREFIX),
            Self::Instance { service, port } => write!(f, "{PREFIX}.{service}.{port}"),
        }
    }
}

/// Makes a name safe to use in that of a file.
fn part(name: &str) -> String {
    name.to_ascii_lowercase().replace(|it: char| !it.is_alphanumeric() && it != '-', "_")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hold_is_named_after_the_service_and_the_port_or_else_its_table() {
        for (node, service, table, address, expected) in [
            ("web-2@10.0.0.1", Some("Web"), Some("web-2"), "10.0.0.1:8081", "hold.web.8081"),
            ("any@10.0.0.1", Some("worker"), Some("worker-1"), "10.0.0.1", "hold.worker.worker-1"),
            ("any@10.0.0.1", Some("worker"), None, "10.0.0.1", "hold.worker.worker"),
            ("app@10.0.0.1", None, None, "[fd00::1]:4000", "hold.app.4000"),
            ("my.app@10.0.0.1", None, None, "10.0.0.1", "hold.my_app.my_app"),
        ] {
            let name = HoldName::of_node(&node.parse().unwrap(), service, table, &[address.to_owned()]);
            assert_eq!(name.to_string(), expected);
            assert_eq!(HoldName::parse(expected), Some(name));
        }
    }

    #[test]
    fn other_files_are_not_holds() {
        assert_eq!(HoldName::parse("hold"), Some(HoldName::Machine));
        for name in ["hold.new", "hold.web.8080.new", "hold.web.8080~", "web@shop.hold", "hold..1", "holder"]
        {
            assert_eq!(HoldName::parse(name), None, "{name}");
        }
    }
}
