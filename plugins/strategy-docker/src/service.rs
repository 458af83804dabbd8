//! Turns a container's labels and ports into a node.

use std::collections::BTreeSet;

use cluster_sdk::{Node, Reason};

use crate::{
    containers::Condition,
    engine::{Binding, Container},
};

/// The maximum length of a DNS label (RFC 1035).
const NAME_BYTES_MAX: usize = 63;
/// How much of an ID Docker shows.
const SHORT_ID_CHARS: usize = 12;
/// How many containers' problems are described. The others are only counted.
const NOTES_MAX: usize = 5;

/// A container's labels that begin with the prefix.
struct Labels<'a> {
    container: &'a Container,
    prefix: &'a str,
}

/// Returns the containers' nodes, and a note about those whose labels are wrong.
pub(crate) fn describe_all<'a>(
    containers: impl Iterator<Item = (&'a Container, Condition)>,
    prefix: &str,
) -> (Vec<Node>, Option<Reason>) {
    let mut nodes = Vec::new();
    let mut notes = Vec::new();
    for (container, condition) in containers {
        let labels = Labels { container, prefix };
        let name = name(container);
        match labels.node(name) {
            Ok(node) => nodes.push(match condition {
                Condition::Ready => node,
                Condition::Unready => node.with_not_ready(),
                Condition::Stopping => node.with_leaving(),
            }),
            Err(reason) => notes.push(reason.context(format_args!("{name} is skipped"))),
        }
        notes.extend(labels.unknown().map(|reason| reason.context(name)));
    }

    let more = notes.len().saturating_sub(NOTES_MAX);
    notes.truncate(NOTES_MAX);
    notes.extend((more > 0).then(|| format!("and {more} more").into()));
    (nodes, Reason::join(notes))
}

/// Whether a name works in DNS.
pub(crate) fn is_word(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || "-_".contains(it))
}

/// Returns a container's name, or else its short ID. Its further names are links, such as `/app/db`.
fn name(Container { summary, .. }: &Container) -> &str {
    let mut names = summary.names.iter().flatten().map(|name| name.trim_start_matches('/'));
    names
        .find(|name| is_word(name))
        .unwrap_or_else(|| summary.id.get(..SHORT_ID_CHARS).unwrap_or(&summary.id))
}

impl<'a> Labels<'a> {
    /// Returns the labels, without their prefix.
    fn all(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        let labels = self.container.summary.labels.iter().flatten();
        labels.filter_map(|(key, value)| {
            Some((key.strip_prefix(self.prefix)?.strip_prefix('.')?, value.as_str()))
        })
    }

    fn get(&self, wanted: &str) -> Option<&'a str> {
        self.all().find(|(key, _)| *key == wanted).map(|(_, value)| value)
    }

    fn node(&self, name: &str) -> Result<Node, Reason> {
        let port = match self.get("port") {
            Some(value) => self.parse_port("port", value)?,
            None => self.only_port()?,
        };
        let published = self.published(port)?;
        let mut node = Node::try_new(&format!("{name}@localhost")).map_err(|error| error.to_string())?;
        for (host, port) in &published {
            node = node.address(&format!("{host}:{port}"));
        }

        node = node.with_attributes(
            self.all().filter_map(|(key, value)| Some((key.strip_prefix("attributes.")?, value))),
        );
        for (key, value) in self.all() {
            let Some(port_name) = key.strip_prefix("ports.") else { continue };
            // Clients put a named port after the service's address.
            let is_reachable =
                |host: &str| host == "localhost" || published.iter().any(|(own, _)| own == host);
            let bindings = self.published(self.parse_port(key, value)?)?;
            let Some((_, port)) = bindings.iter().find(|(host, _)| is_reachable(host)) else {
                let reason =
                    Reason::new(format!("its port {port_name:.40?} is published on another address"));
                return Err(reason.with_help("publish it like the service's own port"));
            };
            node = node.attribute(&format!("port.{}", port_name.to_ascii_lowercase()), &port.to_string());
        }
        Ok(node.attribute("service", self.get("service").unwrap_or_default()))
    }

    /// Describes a label that is probably misspelled. A canary whose weight is ignored would get its full share.
    fn unknown(&self) -> Option<Reason> {
        let is_known = |key: &str| {
            matches!(key, "service" | "port") || key.starts_with("ports.") || key.starts_with("attributes.")
        };
        let (key, _) = self.all().find(|(key, _)| !is_known(key))?;
        let prefix = self.prefix;
        let help =
            format!("use {prefix}.service, {prefix}.port, {prefix}.ports.NAME or {prefix}.attributes.KEY");
        Some(Reason::new(format!("the label {:.80?} is ignored", format!("{prefix}.{key}"))).with_help(help))
    }

    fn parse_port(&self, key: &str, value: &str) -> Result<u16, Reason> {
        let number = value.trim().trim_end_matches("/tcp").parse().ok();
        number.filter(|port| *port != 0).ok_or_else(|| {
            let label = format!("{}.{key}", self.prefix);
            Reason::new(format!("its label {label:.80?} is {value:.40?}"))
                .with_help("write the number of the port inside the container")
        })
    }

    fn bindings(&self) -> impl Iterator<Item = (&'a Binding, u16)> {
        let tcp = self.container.summary.ports.iter().flatten().filter(|binding| binding.protocol == "tcp");
        tcp.filter_map(|binding| Some((binding, binding.public_port.filter(|port| *port != 0)?)))
    }

    fn only_port(&self) -> Result<u16, Reason> {
        let label_help = format!("set the label {}.port", self.prefix);
        if self.container.details.is_on_host_network {
            return Err(
                Reason::new("it's on the host's network, so its port is unknown").with_help(label_help)
            );
        }
        let ports = BTreeSet::from_iter(self.bindings().map(|(binding, _)| binding.private_port));
        match (ports.first(), ports.len()) {
            (Some(port), 1) => Ok(*port),
            (Some(_), _) => Err(Reason::new("it publishes several ports").with_help(label_help)),
            (None, _) => {
                Err(Reason::new("it publishes no TCP port").with_help("publish one, as with -p 8080"))
            }
        }
    }

    /// Returns the hosts and ports at which one of the container's ports is published. The engine's order changes between
    /// lists, so they are sorted, beginning with IPv4's wildcard.
    fn published(&self, port: u16) -> Result<Vec<(String, u16)>, Reason> {
        if self.container.details.is_on_host_network {
            return Ok(vec![("localhost".to_owned(), port)]);
        }

        let mut bindings =
            Vec::from_iter(self.bindings().filter(|(binding, _)| binding.private_port == port));
        if bindings.is_empty() {
            let help = format!("publish it with -p {port}; a label names the port inside the container");
            return Err(Reason::new(format!("its port {port} isn't published")).with_help(help));
        }
        bindings.sort_by_key(|(binding, public)| (binding.is_ipv6(), binding.host(), *public));
        let host = |binding: &Binding| match binding.host() {
            None => "localhost".to_owned(),
            Some(ip) if ip.is_ipv6() => format!("[{ip}]"),
            Some(ip) => ip.to_string(),
        };
        Ok(bindings.into_iter().map(|(binding, public)| (host(binding), public)).collect())
    }
}

#[cfg(test)]
mod tests;
