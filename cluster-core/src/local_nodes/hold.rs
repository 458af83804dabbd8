//! *Holds* take a machine, or one instance of a service, out of rotation until an operator cancels them.

use std::fmt;

use cluster_types::{Node, SERVICE_ATTRIBUTE, host_and_port};

const PREFIX: &str = "hold";
/// What comes before the host. Without it, the unfinished file `hold.SERVICE.PORT.new` would look like a hold.
const AT: &str = "at";

/// What a hold covers. It's written as `hold` for the machine, and as `hold.SERVICE.PORT` or `hold.SERVICE.PORT.at.HOST`
/// for an instance.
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
        /// Its port. Without one, it's known by the name of its table, or else by its service again. A found service
        /// has its own name here.
        port: String,
        /// The host that has the port. Without one, the hold covers each instance with this service and port.
        host: Option<String>,
    },
}

impl HoldName {
    /// Returns the most specific name for a node's own hold. `table` is the name in its [key](crate::LocalKey).
    #[must_use]
    pub fn of(node: &Node, table: Option<&str>) -> Self {
        let service = node.entry(SERVICE_ATTRIBUTE).unwrap_or_else(|| node.name().basename());
        let endpoint = node.addresses().map(host_and_port).find_map(|(host, port)| Some((host, port?)));
        Self::Instance {
            service: part(service),
            port: endpoint.map_or_else(|| part(table.unwrap_or(service)), |(_, port)| port.to_string()),
            host: endpoint.map(|(host, _)| part(host)),
        }
    }

    /// Returns the name for a found service's hold. Its port changes with each start, so the hold goes by its name.
    #[must_use]
    pub fn of_found(node: &Node) -> Self {
        Self::of(&node.retain_addresses(|_| false), Some(node.name().basename()))
    }

    /// Returns the name that covers the same service and port on any host.
    #[must_use]
    pub fn without_host(&self) -> Self {
        let mut name = self.clone();
        if let Self::Instance { host, .. } = &mut name {
            *host = None;
        }
        name
    }

    /// Whether this hold covers the node with a [specific name](Self::of).
    #[must_use]
    pub fn covers(&self, specific: &Self) -> bool {
        self == specific || *self == specific.without_host()
    }

    /// Reads the result of `to_string`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (service, port, host) = match *Vec::from_iter(text.split('.')) {
            [PREFIX] => return Some(Self::Machine),
            [PREFIX, service, port] => (service, port, None),
            [PREFIX, service, port, AT, host] => (service, port, Some(host)),
            _ => return None,
        };
        let are_parts = [service, port].into_iter().chain(host).all(|it| !it.is_empty() && part(it) == it);
        are_parts.then(|| Self::Instance {
            service: service.to_owned(),
            port: port.to_owned(),
            host: host.map(str::to_owned),
        })
    }
}

impl fmt::Display for HoldName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Machine => f.write_str(PREFIX),
            Self::Instance { service, port, host: None } => write!(f, "{PREFIX}.{service}.{port}"),
            Self::Instance { service, port, host: Some(host) } => {
                write!(f, "{PREFIX}.{service}.{port}.{AT}.{host}")
            }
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
        for (name, service, table, address, expected, host) in [
            ("web-2@10.0.0.1", Some("Web"), Some("web-2"), "10.0.0.1:8081", "hold.web.8081", ".at.10_0_0_1"),
            ("any@10.0.0.1", Some("worker"), Some("worker-1"), "10.0.0.1", "hold.worker.worker-1", ""),
            ("any@10.0.0.1", Some("worker"), None, "10.0.0.1", "hold.worker.worker", ""),
            ("app@10.0.0.1", None, None, "[fd00::1]:4000", "hold.app.4000", ".at.fd00__1"),
            ("my.app@10.0.0.1", None, None, "10.0.0.1", "hold.my_app.my_app", ""),
        ] {
            let node = Node::try_new(name).unwrap().address(address);
            let node = node.with_attributes(service.map(|service| (SERVICE_ATTRIBUTE, service)));
            let specific = HoldName::of(&node, table);

            for (name, text) in
                [(specific.without_host(), expected.to_owned()), (specific, format!("{expected}{host}"))]
            {
                assert_eq!(name.to_string(), text);
                assert_eq!(HoldName::parse(&text), Some(name));
            }
        }
    }

    #[test]
    fn other_files_are_not_holds() {
        assert_eq!(HoldName::parse("hold"), Some(HoldName::Machine));
        let unfinished = ["hold.new", "hold.web.8080.new", "hold.web.8080.at.h.new"];
        for name in unfinished.into_iter().chain(["hold.web.8080~", "web@shop.hold", "hold..1", "holder"]) {
            assert_eq!(HoldName::parse(name), None, "{name}");
        }
    }
}
