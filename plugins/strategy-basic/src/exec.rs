//! The `exec` strategy, which reads the nodes from a command's output.

#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, time::Duration};

use cluster_sdk::{
    ConfigDuration, ConfigError, Context, Discover, Environment, LocalNode, Reason, Result, Secret, View,
    config::key_path, process::Command,
};

use crate::{
    options::{command_errors, interval_error, parser_options, range_error},
    parser::{self, Mapping, ParsedNodes},
    poll::KnownNodes,
};

/// The allowed range for `timeout`.
const TIMEOUT_MIN: Duration = Duration::from_millis(10);
const TIMEOUT_MAX: Duration = Duration::from_secs(3600);
/// The largest allowed `output_bytes_max`.
const OUTPUT_BYTES_LIMIT_MAX: u64 = 1 << 30;

/// The `exec` strategy.
#[derive(Debug)]
pub struct Exec {
    mapping: Mapping,
    known: KnownNodes,
}

parser_options! {
    /// Runs a command that prints the nodes, as JSON or one per line. Empty output is a failure, so print `[]` for
    /// none.
    #[non_exhaustive]
    pub struct ExecConfig {
        /// Program and arguments, without a shell. For pipes, use `["bash", "-euo", "pipefail", "-c", "…"]`.
        #[schemars(extend("format" = "command"))]
        pub command: Vec<String>,
        /// Delay between runs, ±10 %. Retries back off from 500 ms.
        #[serde(default = "default_interval")]
        pub interval: ConfigDuration,
        /// Time limit per run, after which the command and its children are killed.
        #[serde(default = "default_timeout")]
        pub timeout: ConfigDuration,
        /// Variables besides those that a hook inherits, with values written like secrets.
        #[serde(default)]
        pub env: BTreeMap<String, Secret>,
        /// Maximum output size in bytes.
        #[serde(default = "default_output_bytes_max")]
        pub output_bytes_max: u64,
    }
}

fn default_interval() -> ConfigDuration {
    ConfigDuration::from_secs(10)
}

fn default_timeout() -> ConfigDuration {
    ConfigDuration::from_secs(10)
}

fn default_output_bytes_max() -> u64 {
    16 << 20
}

impl Discover for Exec {
    const NAME: &'static str = "exec";
    type Config = ExecConfig;

    fn validate(config: &ExecConfig, _: &LocalNode) -> Vec<ConfigError> {
        let mut errors = Vec::from_iter(interval_error(config.interval));
        errors.extend(command_errors(&config.command));
        errors.extend(range_error("timeout", config.timeout, TIMEOUT_MIN, TIMEOUT_MAX));
        errors.extend(range_error("output_bytes_max", config.output_bytes_max, 1, OUTPUT_BYTES_LIMIT_MAX));
        for name in config.env.keys() {
            let message = if name.is_empty() || name.contains(['=', '\0']) {
                "is not a valid environment variable name"
            } else if name.starts_with("LD_") {
                "variables that begin with LD_ are not allowed"
            } else {
                continue;
            };
            errors.push(ConfigError::new(key_path("env", name), message));
        }
        errors
    }

    fn interval(config: &ExecConfig) -> Duration {
        config.interval.get()
    }

    fn timeout(config: &ExecConfig) -> Duration {
        config.timeout.get() + Self::TIMEOUT
    }

    fn new(config: &ExecConfig) -> Result<Self> {
        Ok(Self { mapping: config.mapping(), known: KnownNodes::default() })
    }

    async fn discover(&mut self, config: &ExecConfig, ctx: &Context) -> Result<View> {
        self.mapping.limit = ctx.list_limit();
        let nodes = self.read(config).await?;
        self.known.handle_fetch(ctx, Some(nodes), None)
    }
}

impl Exec {
    async fn read(&self, config: &ExecConfig) -> Result<ParsedNodes, Reason> {
        let mut env = BTreeMap::new();
        for (name, value) in &config.env {
            // It's for the command to decide what white space means.
            let value = value.clone().exact().reveal();
            let value = value.map_err(|error| Reason::from_error(&error).context(key_path("env", name)))?;
            env.insert(name.clone(), value);
        }
        let environment = Environment { env: &env, pass_env: &[] };
        let command = Command::new(&config.command, environment).timeout(config.timeout.get());
        let output = command.output(usize::try_from(config.output_bytes_max).unwrap_or(usize::MAX)).await?;
        let program = config.command.first().map_or("", String::as_str);
        // Empty output is ambiguous: if the first command in a pipeline fails, the pipeline prints nothing but still
        // succeeds.
        if output.iter().all(u8::is_ascii_whitespace) {
            return Err(Reason::new(format!("{program:?} printed nothing"))
                .with_help("if there are no nodes, the command must print []"));
        }

        // The parser quotes what it can't read, and the command may have printed a secret there.
        let hide = |reason: Reason| reason.map_message(|message| environment.hide(message));
        match parser::parse(&output, &self.mapping) {
            Ok(nodes) => Ok(nodes.map_item_reasons(hide)),
            Err(error) => Err(hide(error.reason().context(format_args!("output of {program:?}")))),
        }
    }
}
