//! Lists the members as scrape targets for Prometheus's HTTP service discovery (`http_sd_configs`).

use std::collections::BTreeMap;

use cluster_client::{MemberFilter, Target};
use cluster_core::{Member, Snapshot, TopologyName, is_port_name, named_port};

use super::selection::matching;
use crate::{net::host_and_port, text::prefixed};

/// The label prefix. Prometheus drops `__meta_` labels after relabelling.
const PREFIX: &str = "__meta_cluster_";

/// Parameters of `/v1/prometheus/targets`.
#[derive(Debug, Default)]
pub(super) struct TargetsQuery {
    /// Overrides the port in each target's address.
    port: Option<Port>,
    pub(super) filter: MemberFilter,
}

#[derive(Debug)]
enum Port {
    Number(u16),
    /// A named port. Members that don't have it aren't targets.
    Name(String),
}

impl TargetsQuery {
    /// Parses `port` and the filters. Members that are down stay targets, or `up == 0` could never fire for them.
    pub(super) fn parse(parameters: &[(String, String)]) -> Result<Self, String> {
        let mut query = Self::default();
        for (name, value) in parameters {
            match name.as_str() {
                "port" if is_port_name(value) => query.port = Some(Port::Name(value.clone())),
                "port" => {
                    let invalid = |_| {
                        format!("port {value:?} is not valid; write a port's name, or a number up to 65535")
                    };
                    query.port = Some(Port::Number(value.parse().map_err(invalid)?));
                }
                _ => query.filter.add(name, value).map_err(|error| error.to_string())?,
            }
        }
        Ok(query)
    }

    /// Returns one target per member, sorted by name.
    ///
    /// Each has the labels `node`, `state`, `self` and `topologies`, and `attribute_KEY` for each attribute, all with
    /// the [`PREFIX`].
    pub(super) fn targets(&self, snapshot: &Snapshot) -> Vec<Target> {
        // A topology of databases, say, must not add the local node to their scrape job.
        let includes_self = |name| snapshot.topologies.get(name).is_some_and(|status| status.includes_self);
        let has_self = self.filter.topologies.iter().all(includes_self);
        let members = matching(snapshot, &self.filter).into_iter();
        members
            .filter(|member| has_self || !member.is_self)
            .filter_map(|member| self.target(member))
            .collect()
    }

    fn target(&self, member: &Member) -> Option<Target> {
        let port = match &self.port {
            Some(Port::Name(name)) => Some(named_port(&member.attributes, name)?),
            Some(Port::Number(port)) => Some(*port),
            None => None,
        };
        let address = match member.addresses.first() {
            Some(address) => address.as_str(),
            None => member.name.host(),
        };
        let mut labels: BTreeMap<_, _> = [
            ("node", member.name.to_string()),
            ("state", member.state.to_string()),
            ("self", member.is_self.to_string()),
            ("topologies", list(member.topologies.iter().map(|of| &of.name))),
        ]
        .into_iter()
        .map(|(name, value)| ([PREFIX, name].concat(), value))
        .collect();
        for (key, value) in member.attributes.iter() {
            labels.insert([PREFIX, "attribute_", &label(key)].concat(), value.to_owned());
        }
        Some(Target::builder().targets(vec![with_port(address, port)]).labels(labels).build())
    }
}

/// Formats names as `,a,b,`, so that a regular expression can match `,a,`. Prometheus formats its own lists this way.
fn list<'a>(names: impl Iterator<Item = &'a TopologyName>) -> String {
    names.fold(",".to_owned(), |list, name| list + name.as_str() + ",")
}

/// Replaces characters that aren't allowed in a label name.
fn label(key: &str) -> String {
    key.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect()
}

/// Returns `HOST:PORT`, falling back to the address's own port if `port` is `None`.
fn with_port(address: &str, port: Option<u16>) -> String {
    let (host, own) = host_and_port(address);
    let port = prefixed(":", port.or(own));
    if host.contains(':') { format!("[{host}]{port}") } else { format!("{host}{port}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaces_the_port_of_an_address() {
        for (address, port, expected) in [
            ("10.0.0.7:9000", Some(9100), "10.0.0.7:9100"),
            ("10.0.0.7:9000", None, "10.0.0.7:9000"),
            ("10.0.0.7", Some(9100), "10.0.0.7:9100"),
            ("10.0.0.7", None, "10.0.0.7"),
            ("[fd00::7]:9000", Some(9100), "[fd00::7]:9100"),
            ("[fd00::7]", Some(9100), "[fd00::7]:9100"),
            ("fd00::7", Some(9100), "[fd00::7]:9100"),
            ("fd00::7", None, "[fd00::7]"),
            ("app.example:9000", Some(9100), "app.example:9100"),
            ("app.example:9000", None, "app.example:9000"),
            ("app.example", Some(9100), "app.example:9100"),
            ("app.example", None, "app.example"),
        ] {
            assert_eq!(with_port(address, port), expected);
        }
    }

    #[test]
    fn replaces_invalid_characters_in_labels() {
        assert_eq!(label("app.kubernetes.io/name"), "app_kubernetes_io_name");
        assert_eq!(label("zone"), "zone");
    }
}
