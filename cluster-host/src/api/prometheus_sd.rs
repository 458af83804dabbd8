//! Lists the members as scrape targets for the HTTP service discovery of Prometheus (`http_sd_configs`).

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
};

use cluster_client::Target;
use cluster_core::{Member, MemberState, Snapshot, TopologyName};
use serde::Deserialize;

/// Beginning of the labels. Prometheus removes those with `__meta_` after relabelling.
const PREFIX: &str = "__meta_cluster_";

/// Parameters of `/v1/prometheus/targets`.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TargetsQuery {
    /// Port of the targets, instead of that of the address.
    port: Option<u16>,
    /// Only members that this topology reports.
    topology: Option<String>,
    /// Only members in this state.
    #[serde(default)]
    state: StateFilter,
}

/// State of the members in the response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum StateFilter {
    #[default]
    Up,
    Discovered,
    Down,
    Leaving,
    Any,
}

impl TargetsQuery {
    /// Returns one target per member, in the order of their names.
    pub(super) fn targets(&self, snapshot: &Snapshot) -> Vec<Target> {
        let members = snapshot.members.values().filter(|member| self.matches(member));
        members.map(|member| self.target(member)).collect()
    }

    fn matches(&self, member: &Member) -> bool {
        let is_in = |topology: &String| member.topologies.iter().any(|of| of.name.as_str() == topology);
        self.state.contains(member.state) && self.topology.as_ref().is_none_or(is_in)
    }

    fn target(&self, member: &Member) -> Target {
        let address = match member.addresses.first() {
            Some(address) => address.as_str(),
            None => member.name.as_str().split_once('@').map_or("", |(_, host)| host),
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
        Target { targets: vec![with_port(address, self.port)], labels }
    }
}

impl StateFilter {
    fn contains(self, state: MemberState) -> bool {
        match self {
            Self::Up => state == MemberState::Up,
            Self::Discovered => state == MemberState::Discovered,
            Self::Down => state == MemberState::Down,
            Self::Leaving => state == MemberState::Leaving,
            Self::Any => true,
        }
    }
}

/// Formats names as `,a,b,`, so that a regular expression can search for `,a,`. Prometheus does the same with
/// its lists.
fn list<'a>(names: impl Iterator<Item = &'a TopologyName>) -> String {
    names.fold(",".to_owned(), |list, name| list + name.as_str() + ",")
}

/// Replaces the characters that the name of a label cannot contain.
fn label(key: &str) -> String {
    key.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect()
}

/// Returns `HOST:PORT`, with the port of the address if no other one is set.
fn with_port(address: &str, port: Option<u16>) -> String {
    if let Ok(socket) = address.parse::<SocketAddr>() {
        return SocketAddr::new(socket.ip(), port.unwrap_or_else(|| socket.port())).to_string();
    }
    let bare = address.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(address);
    if let Ok(ip) = bare.parse::<IpAddr>() {
        return match (port, ip) {
            (Some(port), ip) => SocketAddr::new(ip, port).to_string(),
            (None, IpAddr::V4(ip)) => ip.to_string(),
            (None, IpAddr::V6(ip)) => format!("[{ip}]"),
        };
    }
    let (host, own) = address.rsplit_once(':').map_or((address, None), |(host, port)| (host, Some(port)));
    match (port, own) {
        (Some(port), _) => format!("{host}:{port}"),
        (None, _) => address.to_owned(),
    }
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
