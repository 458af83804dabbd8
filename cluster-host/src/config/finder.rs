//! A service's table that names a strategy instead of a port, and so stands for each node that the strategy reports.
//!
//! What a source reports is untrusted, since anybody who builds an image can label it. It chooses a name, a port and
//! attributes, and nothing that the daemon would run, expand or send elsewhere.

use std::{
    net::IpAddr,
    num::NonZeroU32,
    path::{self, Path},
};

use cluster_core::{Node, NodeName, Reason, SERVICE_ATTRIBUTE, host_and_port, with_port};
use cluster_detector::ADVERTISE_ATTRIBUTE;
use cluster_sdk::{ConfigDuration, ExportKind, config::key_path};
use libcluster_engine::limits::{SERVICE_BYTES_MAX, is_service_name};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::{
    CheckConfig, IsolationConfig, PluginConfig, PluginRef, check::FlagOrText, node::NodeConfig,
    problems::Problems,
};

/// The options of an ordinary service that a source decides, or that it could abuse.
const REFUSED: [&str; 5] = ["addresses", "name", "port", "ports", "roles"];
const REFUSED_IN_CHECK: [&str; 5] = ["ca_file", "exec", "headers", "pass_env", "tls_skip_verify"];
const REFUSED_HELP: &str = "remove it; a service that needs it has to have a table without `strategy`";

/// A `[services.NAME]` with `strategy`. Its other options are `service`, `interface` and `attributes`.
#[derive(Debug, Clone, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct FinderConfig {
    /// The strategy that lists this machine's services, such as `docker`.
    pub(crate) strategy: String,
    /// The strategy's options.
    #[serde(default)]
    #[schemars(with = "serde_json::Map<String, Value>")]
    config: PluginConfig,
    /// Where the strategy runs, as in a topology's `opts`.
    #[serde(default)]
    isolation: IsolationConfig,
    /// Each service's health check, at its own port. Default: it has to accept a connection once.
    #[serde(default)]
    check: FoundCheck,
}

/// The options of a check that can't reach anything but the found service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
struct FoundCheck {
    /// Path to GET.
    http: Option<String>,
    /// Connect in each interval.
    tcp: bool,
    /// As in `[node.check]`.
    grpc: Option<FlagOrText>,
    /// As in `[node.check]`.
    interval: Option<ConfigDuration>,
    /// As in `[node.check]`.
    timeout: Option<ConfigDuration>,
    /// As in `[node.check]`.
    failure_threshold: Option<NonZeroU32>,
    /// As in `[node.check]`.
    success_threshold: Option<NonZeroU32>,
}

impl FinderConfig {
    /// Takes the finder's own options out of a table, if it has a `strategy`. What remains describes its services.
    pub(super) fn take(
        table: &mut Map<String, Value>,
        directory: &Path,
        errors: &mut Problems,
    ) -> Option<Self> {
        table.get("strategy")?;
        refuse(table, "node", &REFUSED, errors);
        if let Some(Value::Object(check)) = table.get_mut("check") {
            refuse(check, "node.check", &REFUSED_IN_CHECK, errors);
        }

        let own = ["strategy", "config", "isolation", "check"].map(|key| table.remove_entry(key));
        let parsed = cluster_sdk::config::parse::<Self>(Value::Object(own.into_iter().flatten().collect()));
        let mut finder = parsed.map_err(|found| errors.add_all("node", found)).ok()?;
        finder.config.directory = path::absolute(Path::new(".").join(directory)).ok();
        errors.within("node.check", |errors| finder.check.validate(errors));
        errors.add_all("node.isolation.process", finder.isolation.process().environment().validate());
        Some(finder)
    }

    pub(crate) fn plugin(&self) -> PluginRef<'_> {
        PluginRef {
            kind: ExportKind::Strategy,
            name: &self.strategy,
            config: &self.config,
            isolation: &self.isolation,
            config_key: "config".to_owned(),
        }
    }
}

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

impl FoundCheck {
    /// Returns the check for a service at this address.
    fn at(&self, address: &str) -> CheckConfig {
        let defaults = CheckConfig::default();
        CheckConfig {
            http: self.http.as_ref().map(|path| format!("http://{address}{path}")),
            tcp: self.tcp.then_some(FlagOrText::Flag(true)),
            grpc: self.grpc.clone(),
            interval: self.interval.unwrap_or(defaults.interval),
            timeout: self.timeout.unwrap_or(defaults.timeout),
            failure_threshold: self.failure_threshold,
            success_threshold: self.success_threshold,
            ..defaults
        }
    }

    fn validate(&self, errors: &mut Problems) {
        const ANY_ADDRESS: &str = "localhost:1";

        if self.http.as_ref().is_some_and(|path| !path.starts_with('/') || path.contains(char::is_whitespace))
        {
            let help = "write a path such as /health, which is requested from each service";
            return errors.add_with_help("http", "is not a path", help);
        }
        let mut check = self.at(ANY_ADDRESS);
        // No kind is needed here.
        if check.http.is_none() && check.grpc_service().is_none() {
            check.tcp = Some(FlagOrText::Flag(true));
        }
        check.validate(Some(ANY_ADDRESS), errors);
    }
}

fn refuse(table: &mut Map<String, Value>, path: &str, keys: &[&str], errors: &mut Problems) {
    for (key, _) in keys.iter().filter_map(|key| table.remove_entry(*key)) {
        errors.add_with_help(key_path(path, &key), "can't be combined with `strategy`", REFUSED_HELP);
    }
}

fn valid_name<'a>(what: &str, name: &'a str) -> Result<&'a str, Reason> {
    if is_service_name(name) {
        return Ok(name);
    }
    let help = format!("use 1 to {SERVICE_BYTES_MAX} letters, digits, `-` or `_`");
    Err(Reason::new(format!("its {what} {name:.80?} is not a valid DNS label")).with_help(help))
}
