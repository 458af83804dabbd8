//! Chooses which of root's environment variables the other user gets.

use std::{cell::RefCell, collections::BTreeMap, ffi::OsString};

use cluster_sdk::Environment;
use serde_json::Value;

use crate::{config, platform};

/// Variables that stand for command-line options, or that shape the output.
const OF_THE_COMMAND: [&str; 12] = [
    "CLUSTER_HOST_API",
    "CLUSTER_HOST_CA",
    "CLUSTER_HOST_CERT",
    "CLUSTER_HOST_INSTANCE",
    "CLUSTER_HOST_KEY",
    "CLUSTER_HOST_LOG",
    "CLUSTER_HOST_PLUGINS",
    "CLUSTER_HOST_TOKEN_FILE",
    "NO_COLOR",
    "RUST_BACKTRACE",
    "STATE_DIRECTORY",
    "TERM",
];

/// The names of the variables to pass on, besides those that every plugin process gets. A trailing `*` matches anything.
pub(super) struct Variables(Vec<String>);

impl Variables {
    pub(super) fn new() -> Self {
        Self(OF_THE_COMMAND.map(str::to_owned).into())
    }

    /// Adds the variables that one of our strategies reads by itself. It runs inside the command's process, so unlike a
    /// third party's, it has no `pass_env` that names them.
    pub(super) fn add_for_strategy(&mut self, strategy: &str) {
        let names: &[&str] = match strategy {
            // On EKS, a kubeconfig runs Amazon's command-line tool to get its token.
            "kubernetes" => &["KUBE*", "CLUSTER_DOMAIN", "HOSTNAME", "POD_IP", "POD_NAME", "AWS_*"],
            "kubernetes_dns_srv" => &["CLUSTER_DOMAIN"],
            "ec2" | "ecs" => &["AWS_*"],
            "postgres" => &["PG*"],
            "local_epmd" | "erlang_hosts" => &["ERL_EPMD_PORT", "ROOTDIR"],
            _ => &[],
        };
        self.0.extend(names.iter().map(|name| (*name).to_owned()));
    }

    /// Adds the variables that a config file needs, or a strategy's options. Text with a syntax error needs none.
    pub(super) fn add_for_config(&mut self, text: &str) {
        let expanded = RefCell::new(Vec::new());
        let look_up = |name: &str| {
            expanded.borrow_mut().push(name.to_owned());
            // An unset variable is for the command to report, so don't let it stop the parser here.
            Some(platform::variable(name).unwrap_or_default())
        };
        let parsed = config::parse_inline(text, &look_up);

        self.0.extend(expanded.into_inner());
        if let Ok(value) = parsed {
            self.add_named("", &value);
        }
    }

    /// Adds the variables that the option `key` and those within it refer to.
    fn add_named(&mut self, key: &str, value: &Value) {
        match value {
            Value::Object(table) => {
                // A node's connector is `erlang` by default.
                if key == "node" {
                    self.0.push("ERL_EPMD_PORT".to_owned());
                }
                for (key, value) in table {
                    self.add_named(key, value);
                }
            }
            Value::Array(items) => {
                for item in items {
                    self.add_named(key, item);
                }
            }
            Value::String(name) => match key {
                "strategy" => self.add_for_strategy(name),
                "pass_env" => self.0.push(name.clone()),
                // With a star, this is more likely a selector for the label `env`.
                "env" | "cookie_env" if !name.contains('*') => self.0.push(name.clone()),
                _ => {}
            },
            _ => {}
        }
    }

    /// Returns the whole environment, with the values that this process has.
    pub(super) fn into_values(self) -> BTreeMap<OsString, OsString> {
        Environment { env: &BTreeMap::new(), pass_env: &self.0 }.variables()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_needs_the_variables_that_it_names_and_those_of_its_strategies() {
        let mut variables = Variables(Vec::new());
        variables.add_for_config(
            r#"
            cluster = "${STAGE}"  # not ${COMMENT}
            secret = [{ env = "SECRET" }]

            [topologies.database]
            strategy = "postgres"
            connect.erlang.cookie_env = "COOKIE"

            [topologies.script]
            strategy = "exec"
            config = { pass_env = ["VAULT_*"], env = { MODE = "FAST" }, labels = { env = "*" } }
            "#,
        );

        variables.0.sort();
        assert_eq!(variables.0, ["COOKIE", "PG*", "SECRET", "STAGE", "VAULT_*"]);
    }
}
