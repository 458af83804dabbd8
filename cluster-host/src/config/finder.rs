//! A service's table that names a strategy instead of a port, and so stands for each node that the strategy reports.

use std::{
    num::NonZeroU32,
    path::{self, Path},
};

use cluster_sdk::{ConfigDuration, ExportKind, config::key_path};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::{CheckConfig, IsolationConfig, PluginConfig, PluginRef, check::FlagOrText, problems::Problems};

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
    pub(super) check: FoundCheck,
}

/// The options of a check that can't reach anything but the found service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub(super) struct FoundCheck {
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

impl FoundCheck {
    /// Returns the check for a service at this address.
    pub(super) fn at(&self, address: &str) -> CheckConfig {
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
