//! Warnings about settings that are allowed, but probably not intended.

use cluster_core::{SERVICE_ATTRIBUTE, TAGS_ATTRIBUTE};
use cluster_plugin::CONNECTOR_DEFAULT;
use cluster_sdk::ConfigError;

use super::{
    Config, ConnectConfig, ConnectorConfig, Diagnostic, LoadedConfig, TopologyConfig,
    installation::warn_about_installation,
    node::{ROLE_HELP, role_like_tag},
    secrets::warn_about_secrets,
    topology,
};
use crate::net::{ListenAddress, host_and_port, is_absent};

/// Returns a configuration's warnings. They don't keep the daemon from using it.
///
/// # Examples
///
/// ```
/// use cluster_host::{Config, config::{ConfigErrors, warnings}};
///
/// let loaded = Config::parse("cluster.toml".as_ref(), "cluster = 'shop'", &|_| None).map_err(ConfigErrors::from)?;
/// let warnings = warnings(&loaded);
/// let lines: Vec<_> = warnings.iter().map(ToString::to_string).collect();
/// assert_eq!(lines, ["cluster.toml:1: warning: topologies: without a topology, no node is discovered"]);
/// # Ok::<(), ConfigErrors>(())
/// ```
#[must_use]
pub fn warnings(loaded: &LoadedConfig) -> Vec<Diagnostic> {
    let topologies = &loaded.config.topologies;
    let mut warnings = loaded.plugin_warnings.clone();
    let mut warn = |path: &str, message: String, help: &str| {
        let help = (!help.is_empty()).then(|| help.to_owned());
        warnings.push(loaded.error(path, message).with_help(help).into_warning());
    };
    if topologies.is_empty() {
        warn("topologies", "without a topology, no node is discovered".to_owned(), "");
    }
    warn_about_local_node(loaded, &mut warn);
    warn_about_service(loaded, &mut warn);
    warn_about_installation(loaded, &mut warn);
    warn_about_secrets(loaded, &mut warn);
    warn_about_dns(&loaded.config, &mut warn);
    warn_about_listeners(&loaded.config, &mut warn);
    warn_about_hooks(&loaded.config, &mut warn);
    for (index, (name, topology)) in topologies.iter().enumerate() {
        let path = topology::path(name);
        for warning in &topology.properties.warnings {
            let ConfigError { path, message, help, .. } = warning.clone().within(&format!("{path}.config"));
            warn(&path, message, &help.unwrap_or_default());
        }
        // A node that needs other members to become ready would deadlock with them.
        let min_members = loaded.config.ready.min_members;
        if min_members > 1
            && let Some(ConfigError { message: cause, help, .. }) = &topology.properties.lists_only_ready
        {
            let message = format!(
                "`ready.min_members` is {min_members}, but {cause}, so all pods may wait for each other"
            );
            warn(&path, message, help.as_deref().unwrap_or_default());
        }
        if topology.has_seeds() && !topology.failure_detector {
            let message = "has no effect, because members that are learned from seeds are always watched";
            warn(&format!("{path}.failure_detector"), message.to_owned(), "remove it");
        }
        if exposes_erlang_nodes(topology) {
            let message =
                "any machine that can send heartbeats to this node can run code on the Erlang nodes";
            warn(
                &format!("{path}.strategy"),
                message.to_owned(),
                "use the strategy `authenticated_gossip`, or set `tls` of the connector",
            );
        } else if accepts_any_sender(topology) {
            let message = "any machine on the network can make this node connect to any address";
            warn(
                &format!("{path}.connect"),
                message.to_owned(),
                "set `secret` in `config`, or `allow` in the topology",
            );
        }
        if let Some((other, _)) =
            topologies.iter().take(index).find(|(_, other)| shares_heartbeats(topology, other))
        {
            let message = format!(
                "this topology and {other} have the same members, because they have the same strategy and options"
            );
            let help = "give each cluster its own `port`; for several services, use one topology, and set `service` in [node]";
            warn(&format!("{path}.config"), message, help);
        }
        let mut earlier = topologies.iter().take(index);
        if let Some((other, _)) = earlier.find(|(_, other)| needs_second_connector(topology, other)) {
            let message = format!(
                "members of this topology and of {other} get two connections, because the topologies have the same \
                 `connect`, but different `opts`"
            );
            warn(
                &format!("{path}.opts"),
                message,
                "use the same `retry`, `dials_max`, `deadline` and `list_interval`",
            );
        }
    }
    warnings
}

fn warn_about_hooks(config: &Config, mut warn: impl FnMut(&str, String, &str)) {
    let Config { on_event: hooks, state, node, topologies, .. } = config;
    let help = match (state.enabled, &state.directory) {
        (false, _) => Some("set `enabled = true` in [state]"),
        (true, None) if node.is_none() => Some("set `directory` in [state]"),
        (true, _) => None,
    };
    if let Some(help) = help
        && hooks.iter().any(|hook| hook.debounce.is_none())
    {
        let message = "undelivered events are lost when the daemon restarts";
        warn("on_event", message.to_owned(), help);
    }
    for (index, hook) in hooks.iter().enumerate() {
        for (position, name) in hook.topologies.iter().flatten().enumerate() {
            if !topologies.keys().any(|known| known.as_str() == name) {
                let path = format!("on_event[{index}].topologies[{position}]");
                warn(&path, format!("there is no topology {name:?}"), "");
            }
        }
    }
}

fn warn_about_dns(config: &Config, mut warn: impl FnMut(&str, String, &str)) {
    let Some(ip) = config.dns.as_ref().map(|dns| dns.listen.ip()).filter(|ip| !ip.is_loopback()) else {
        return;
    };
    let message = "any machine that reaches this address can read the addresses of the members";
    warn("dns.listen", message.to_owned(), "use a loopback address, or limit the port with a firewall");
    if ip.is_unspecified() {
        let message =
            "if the machine has several addresses, a client may reject responses that come from another one";
        warn("dns.listen", message.to_owned(), "write the address that the clients use");
    }
}

fn warn_about_local_node(loaded: &LoadedConfig, mut warn: impl FnMut(&str, String, &str)) {
    for name in &loaded.unannounced {
        let message = format!(
            "the nodes of topology {name} do not receive the result, because its strategy only lists nodes"
        );
        warn(
            "node.check",
            message,
            "add [failure_detector] on all nodes, and do not turn it off in the topology",
        );
    }
}

/// An address may appear later, as Docker's bridge does at boot, or it may be a typo.
fn warn_about_listeners(config: &Config, mut warn: impl FnMut(&str, String, &str)) {
    let ip = |listen: &Option<ListenAddress>| match listen {
        Some(ListenAddress::Tcp(address)) => Some(address.ip()),
        _ => None,
    };
    for (path, address) in [
        ("api.listen", ip(&config.api.listen)),
        ("api.probe_listen", ip(&config.api.probe_listen)),
        ("dns.listen", config.dns.as_ref().map(|dns| dns.listen.ip())),
        ("failure_detector.bind", config.failure_detector.as_ref().and_then(|detector| detector.bind)),
    ] {
        if let Some(address) = address.filter(|address| is_absent(*address)) {
            let help = "the daemon listens there as soon as it exists; if it never will, correct it";
            warn(path, format!("this machine doesn't have the address {address}"), help);
        }
    }
}

/// Warns about settings that would send a service's requests to the wrong place.
fn warn_about_service(loaded: &LoadedConfig, mut warn: impl FnMut(&str, String, &str)) {
    let Some(node) = &loaded.config.node else { return };
    if let Some(tag) = node.attributes.get(TAGS_ATTRIBUTE).and_then(|tags| role_like_tag(tags)) {
        warn("node.attributes.tags", format!("the tag {tag} looks like a role"), ROLE_HELP);
    }
    let is_unnamed = node.addresses.iter().any(|it| host_and_port(it).1.is_some())
        && !node.attributes.contains_key(SERVICE_ATTRIBUTE);
    for (name, topology) in &loaded.config.topologies {
        let path = topology::path(name);
        let is_peer_to_peer = topology.properties.is_peer_to_peer;
        if is_unnamed && is_peer_to_peer && topology.connect == ConnectConfig::None {
            let message = format!(
                "heartbeats do not carry the name {name}, so each daemon serves this node under the name of its own topology"
            );
            warn(&path, message, "set `service` in [node]");
        }
        let has_default =
            topology.connect == ConnectConfig::default() && !loaded.is_written(&format!("{path}.connect"));
        if has_default && (is_unnamed || node.check.is_some()) {
            let message = "without `connect`, the nodes are connected as Erlang nodes".to_owned();
            warn(
                &path,
                message,
                "set `service` in [node], or write connect = \"none\" or connect = \"erlang\"",
            );
        }
        if let Some(address) = node.loopback_address()
            && (topology.has_remote_seed() || (is_peer_to_peer && !topology.is_loopback_only()))
        {
            let message =
                format!("topology {name} announces {address} to other machines, which cannot reach it");
            warn("node.addresses", message, "announce an address of the network, as `port` does by default");
        }
    }
}

/// Returns whether any machine can send heartbeats that make this node prove its cookie to it. Without TLS, that
/// machine can relay the proof to another node.
fn exposes_erlang_nodes(topology: &TopologyConfig) -> bool {
    let has_tls = |connector: &ConnectorConfig| connector.config.get("tls").is_some();
    topology.properties.is_unauthenticated
        && topology
            .connect
            .connector()
            .is_some_and(|connector| connector.name == CONNECTOR_DEFAULT && !has_tls(connector))
}

/// Returns whether any machine can send heartbeats that decide which nodes get connected.
fn accepts_any_sender(topology: &TopologyConfig) -> bool {
    topology.properties.is_unauthenticated
        && topology.connect != ConnectConfig::None
        && topology.allow.is_none()
}

/// Returns whether two topologies accept the same heartbeats.
fn shares_heartbeats(topology: &TopologyConfig, other: &TopologyConfig) -> bool {
    topology.properties.is_peer_to_peer
        && topology.strategy == other.strategy
        && topology.allow == other.allow
        && !(topology.has_seeds() && other.has_seeds())
        && topology.config == other.config
}

fn needs_second_connector(topology: &TopologyConfig, other: &TopologyConfig) -> bool {
    topology.connect != ConnectConfig::None
        && topology.connect == other.connect
        && !topology.shares_connector(other)
}
