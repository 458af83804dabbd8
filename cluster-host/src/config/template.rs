//! Turns a node that a service's strategy reports into a service.
//!
//! What a source reports is untrusted, since anybody who builds an image can label it. It chooses a name, a port and
//! attributes, and nothing that the daemon would run, expand or send elsewhere.

use std::net::IpAddr;

use cluster_core::{Node, NodeName, Reason, SERVICE_ATTRIBUTE, host_and_port, with_port};
use cluster_detector::ADVERTISE_ATTRIBUTE;
use libcluster_engine::limits::{SERVICE_BYTES_MAX, is_service_name};

use super::{finder::FoundCheck, node::NodeConfig, problems::Problems};

/// A finder's table, as far as it decides what a reported node becomes.
#[derive(Debug, Clone)]
pub(crate) struct Template {
    /// The table as a node, whose addresses have no port.
    table: NodeConfig,
    check: FoundCheck,
    /// The service in `[node]`.
    own_service: Option<String>,
}

impl Template {
    /// Returns a service's template, if it's a finder. `own` is the config file's `[node]`.
    pub(crate) fn of(service: &NodeConfig, own: Option<&NodeConfig>) -> Option<Self> {
        let mut table = service.clone();
        let check = table.finder.take()?.check;
        Some(Self { table, check, own_service: own.and_then(|own| own.service.clone()) })
    }

    /// Returns the service for a reported node, or why there is none.
    pub(crate) fn service(&self, reported: &Node) -> Result<NodeConfig, Reason> {
        let instance = valid_name("name", reported.name().basename())?;
        let service = self.table.attributes.get(SERVICE_ATTRIBUTE).map(String::as_str);
        let service = service.or_else(|| reported.entry(SERVICE_ATTRIBUTE)).unwrap_or(instance);
        let service = valid_name("service", service)?;
        let port = self.port(reported)?;

        let mut attributes = reported.attribute_map();
        // Other daemons would send their probes to the address in it.
        if attributes.contains_key(ADVERTISE_ATTRIBUTE) {
            return Err(format!("only a daemon may set the attribute {ADVERTISE_ATTRIBUTE}").into());
        }
        attributes.extend(self.table.attributes.clone());
        attributes.insert(SERVICE_ATTRIBUTE.to_owned(), service.to_owned());

        let addresses = Vec::from_iter(self.table.addresses.iter().map(|host| with_port(host, port)));
        let name = format!("{instance}@{}", self.table.name.host());
        let mut node = NodeConfig {
            service: Some(service.to_owned()),
            name: NodeName::try_new(&name).map_err(|error| error.to_string())?,
            attributes,
            addresses,
            ..self.table.clone()
        };

        let mut errors = Problems::default();
        node.validate_as_service(instance, self.own_service.as_deref(), &mut errors);
        if let Some(error) = errors.0.first() {
            let key = error.path.trim_start_matches("node").trim_start_matches('.');
            let place = if key.is_empty() { String::new() } else { format!("{key:.80}: ") };
            return Err(format!("{place}{}", error.message).into());
        }
        node.check = node.announced_address().map(|address| self.check.at(address));
        Ok(node)
    }

    /// Returns the port of the first address that means this machine.
    fn port(&self, reported: &Node) -> Result<u16, Reason> {
        let is_own = |host: &str| {
            let is_same = |own: &String| own.parse::<IpAddr>().is_ok_and(|ip| host.parse() == Ok(ip));
            host.eq_ignore_ascii_case("localhost") || self.table.addresses.iter().any(is_same)
        };
        let addresses = Vec::from_iter(
            reported.addresses().map(host_and_port).filter_map(|(host, port)| Some((host, port?))),
        );
        if let Some((_, port)) = addresses.iter().find(|(host, _)| is_own(host)) {
            return Ok(*port);
        }

        let own = self.table.name.host();
        Err(match addresses.first() {
            Some((host, _)) => {
                Reason::new(format!("its port is at {host}, but this machine announces {own}")).with_help(
                    format!("let it listen on all addresses, and report it as localhost:PORT or {own}:PORT"),
                )
            }
            None => Reason::new("it has no address with a port").with_help("report it as localhost:PORT"),
        })
    }
}

fn valid_name<'a>(what: &str, name: &'a str) -> Result<&'a str, Reason> {
    if is_service_name(name) {
        return Ok(name);
    }
    let help = format!("use 1 to {SERVICE_BYTES_MAX} letters, digits, `-` or `_`");
    Err(Reason::new(format!("its {what} {name:.80?} is not a valid DNS label")).with_help(help))
}
