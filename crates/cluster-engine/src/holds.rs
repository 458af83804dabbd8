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
    /// One instance. Its node's basename stands in for a service or a port that it doesn't have.
    Instance {
        /// Its service, in lower case.
        service: String,
        /// Its port.
        port: String,
    },
}

impl HoldName {
    /// Returns the name of a node's own hold.
    pub fn of_node(name: &NodeName, service: Option<&str>, addresses: &[String]) -> Self {
        let port = addresses.iter().find_map(|address| host_and_port(address).1);
        Self::Instance {
            service: part(service.unwrap_or_else(|| name.basename())),
            port: port.map_or_else(|| part(name.basename()), |port| port.to_string()),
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
    fn a_hold_is_named_after_the_service_and_the_port_or_else_the_basename() {
        for (node, service, address, expected) in [
            ("web-2@10.0.0.1", Some("Web"), "10.0.0.1:8081", "hold.web.8081"),
            ("worker-1@10.0.0.1", Some("worker"), "10.0.0.1", "hold.worker.worker-1"),
            ("app@10.0.0.1", None, "[fd00::1]:4000", "hold.app.4000"),
            ("my.app@10.0.0.1", None, "10.0.0.1", "hold.my_app.my_app"),
        ] {
            let name = HoldName::of_node(&node.parse().unwrap(), service, &[address.to_owned()]);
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
