//! Derives the name, address and check in `[node]` from `service` and `port`, so that one file works on every machine,
//! and a topology from the top-level `seeds`. Values of the wrong type are left for the parser to report.

use std::net::IpAddr;

use cluster_core::{Address, SERVICE_ATTRIBUTE, port_attribute};
use cluster_sdk::config::key_path;
use libcluster_engine::limits::is_service_name;
use serde::Deserialize as _;
use serde_json::{Map, Value, json};

use super::{
    address::{AddressHints, DerivedAddress},
    problems::Problems,
};
use crate::{
    net::{ALL_INTERFACES, InterfaceAddress, announced_addresses, host_and_port, with_port},
    text::joined,
};

/// A placeholder host for keys that can't be derived, so that they don't cause follow-on errors.
const UNKNOWN_HOST: &str = "unknown.invalid";

/// The result of [`expand`].
#[derive(Debug, Default)]
pub(super) struct Expansion {
    /// The errors, with paths relative to `node`.
    pub(super) errors: Problems,
    /// Whether the machine has no address yet, so that the error at `interface` may go away on its own.
    pub(super) lacks_address: bool,
    /// The node's address, if it was derived from a network interface.
    pub(super) derived: Option<DerivedAddress>,
}

/// Adds the derived keys to the `[node]` table, or to that of the service with this `instance` name.
pub(super) fn expand(
    node: &mut Map<String, Value>,
    instance: Option<&str>,
    hints: &AddressHints,
) -> Expansion {
    // A template with no addresses to fill in yields an empty list, so treat that as the default.
    if node.get("addresses").and_then(Value::as_array).is_some_and(Vec::is_empty) {
        node.remove("addresses");
    }

    let mut expansion = Expansion::default();
    let all = InterfaceAddress::all();
    let host = expansion.host(node, hints, &all);
    if let Some(DerivedAddress { address, announces_all: true, .. }) = &expansion.derived {
        let hosts = announced_addresses(&all, Some(ALL_INTERFACES), address.address.addr());
        node.insert("addresses".to_owned(), hosts.iter().map(ToString::to_string).collect());
    }
    if let Some(service) = node.get("service").cloned() {
        let basename = service.as_str().filter(|it| is_service_name(it)).unwrap_or("unknown");
        node.entry("name").or_insert_with(|| format!("{}@{host}", instance.unwrap_or(basename)).into());
        if let Value::Object(attributes) = node.entry("attributes").or_insert_with(|| json!({}))
            && attributes
                .insert(SERVICE_ATTRIBUTE.to_owned(), basename.into())
                .is_some_and(|it| it != service)
        {
            expansion.errors.add_with_help("attributes.service", "differs from `service`", "remove it");
        }
    }
    if let Some(port) = node.get("port") {
        let port = port.as_u64().and_then(|it| u16::try_from(it).ok()).unwrap_or_default().max(1);
        expansion.add_port(node.entry("addresses").or_insert_with(|| json!([host])), port);
    }
    expansion.add_named_ports(node);
    expansion.complete_checks(node);
    expansion
}

/// Copies the top-level `seeds` into `[topologies.default]`. Returns whether there were any.
pub(super) fn expand_seeds(config: &mut Value, errors: &mut Problems) -> bool {
    let Some(seeds) = config.get("seeds").and_then(|seeds| Vec::<String>::deserialize(seeds).ok()) else {
        return false;
    };
    if seeds.is_empty() {
        errors.add_with_help("seeds", "is empty", "list at least one address");
        return false;
    }

    let mut table = config;
    for key in ["topologies", "default"] {
        let Value::Object(outer) = table else { return false };
        table = outer.entry(key).or_insert_with(|| json!({}));
    }
    let written =
        table.as_object_mut().and_then(|topology| topology.insert("seeds".to_owned(), seeds.into()));
    if written.is_some() {
        errors.add_with_help("seeds", "is also set in [topologies.default]", "remove one of them");
    }
    written.is_none()
}

/// Makes `connect = "none"` the default for a watcher or a service, neither of which has an Erlang node to connect.
pub(super) fn expand_connect(config: &mut Value) {
    let may_be_erlang =
        config.get("node").is_some_and(|node| node.is_object() && node.get("service").is_none());
    if may_be_erlang {
        return;
    }

    if let Some(Value::Object(topologies)) = config.get_mut("topologies") {
        for topology in topologies.values_mut().filter_map(Value::as_object_mut) {
            topology.entry("connect").or_insert_with(|| "none".into());
        }
    }
}

impl Expansion {
    /// Returns the node's host: the one in `addresses`, an IP address in `name`, or this machine's address.
    fn host(&mut self, node: &Map<String, Value>, hints: &AddressHints, all: &[InterfaceAddress]) -> String {
        let text = |key| node.get(key).and_then(Value::as_str);
        let is_needed = node.contains_key("port")
            || (node.contains_key("service") && !node.contains_key("name"))
            || text("interface") == Some(ALL_INTERFACES);
        if !is_needed || node.contains_key("addresses") {
            if node.contains_key("interface") {
                self.errors.add_with_help(
                    "interface",
                    "has no effect, because no address is derived",
                    "remove it",
                );
            }
            return addresses(node).next().map_or(UNKNOWN_HOST, |it| host_and_port(it).0).to_owned();
        }
        let in_name = text("name").and_then(|name| name.split_once('@')?.1.parse::<IpAddr>().ok());
        match (in_name, text("interface")) {
            (Some(ip), None) => ip.to_string(),
            (_, selector) => self.machine_address(selector, hints, all),
        }
    }

    fn machine_address(
        &mut self,
        selector: Option<&str>,
        hints: &AddressHints,
        all: &[InterfaceAddress],
    ) -> String {
        let candidates = match hints.choose(all, selector) {
            Ok(derived) => return self.derived.insert(derived).address.address.addr().to_string(),
            Err(candidates) => candidates,
        };

        if let Some(first) = candidates.first() {
            let message = format!("this machine has several addresses: {}", joined(&candidates, ", "));
            let help = format!(
                "select an interface or a subnet in [node], such as interface = \"{}\", or in a container, \"*\" for all",
                first.address.trunc()
            );
            self.errors.add_with_help("interface", message, &help);
        } else {
            let wanted = match selector {
                Some(selector) => format!("address for {selector:?}"),
                None => "address for other machines".to_owned(),
            };
            let message = format!("this machine has no {wanted}, only [{}]", joined(all, ", "));
            self.errors.add_with_help(
                "interface",
                message,
                "connect the network, or set `interface` to a subnet with one of these",
            );
            self.lacks_address = true;
        }
        UNKNOWN_HOST.to_owned()
    }

    fn add_port(&mut self, addresses: &mut Value, port: u16) {
        for address in addresses.as_array_mut().into_iter().flatten() {
            match address.as_str().filter(|it| Address::try_new(it).is_ok()).map(host_and_port) {
                Some((host, None)) => *address = with_port(host, port).into(),
                Some((_, Some(other))) if other != port => {
                    self.errors.add_with_help(
                        "port",
                        "differs from a port in `addresses`",
                        "remove one of them",
                    );
                }
                _ => {}
            }
        }
    }

    /// Adds an attribute for each of `ports`.
    fn add_named_ports(&mut self, node: &mut Map<String, Value>) {
        let Some(Value::Object(ports)) = node.get("ports").cloned() else { return };
        let Value::Object(attributes) = node.entry("attributes").or_insert_with(|| json!({})) else { return };

        for (name, port) in ports {
            let key = port_attribute(&name);
            let port = Value::from(port.to_string());
            if attributes.insert(key.clone(), port.clone()).is_some_and(|written| written != port) {
                let message = format!("the attribute {key} has another value already");
                self.errors.add_with_help(key_path("ports", &name), message, "keep one; case is ignored");
            }
        }
    }

    /// Resolves a check's path against the announced address, so an application listening only on loopback isn't `up`.
    ///
    /// A container that announces its host's address can only reach that through hairpin NAT. It should check a loopback
    /// URL instead, which tests the application and not the host's NAT.
    fn complete_checks(&mut self, node: &mut Map<String, Value>) {
        let address = addresses(node).find(|it| host_and_port(it).1.is_some()).map(str::to_owned);
        let is_valid =
            node.get("addresses").and_then(Value::as_array).map_or(0, Vec::len) == addresses(node).count();

        let mut checks = Vec::new();
        for (key, value) in node {
            match (key.as_str(), value) {
                ("check", check) => checks.push((key.clone(), check)),
                ("roles", Value::Object(roles)) => {
                    for (role, check) in roles {
                        let path = key_path("roles", role);
                        if check.is_string() {
                            *check = json!({ "http": check });
                        } else if check.is_array() {
                            // The parser would assign the items to the check's fields by position.
                            self.errors.add_with_help(
                                &path,
                                "expected a URL or a table, found a list",
                                "write a command as { exec = [...] }",
                            );
                            *check = json!({});
                        }
                        checks.push((path, check));
                    }
                }
                _ => {}
            }
        }

        for (key, check) in checks {
            if let Some(Value::String(path)) = check.get_mut("http")
                && path.starts_with('/')
            {
                if address.is_none() && is_valid {
                    self.errors.add_with_help(
                        format!("{key}.http"),
                        "is a path, but the node has no port",
                        "set `port` in [node], or write a URL",
                    );
                }
                *path = format!("http://{}{path}", address.as_deref().unwrap_or(UNKNOWN_HOST));
            }
        }
    }
}

/// Returns the valid entries of `addresses`.
fn addresses(node: &Map<String, Value>) -> impl Iterator<Item = &str> {
    let entries = node.get("addresses").and_then(Value::as_array).into_iter().flatten();
    entries.filter_map(Value::as_str).filter(|address| Address::try_new(address).is_ok())
}
