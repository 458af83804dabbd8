//! The `exec` connector, which runs commands to connect and disconnect nodes.

use anyhow::Context as _;
use cluster_sdk::{
    ConfigError, Connector, ConnectorContext, Environment, LocalNode, Node, NodeName, Outcome, Result,
    process::{Command, CommandFailure},
};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use super::shortage::{Shortage, is_shortage};
use crate::isolation::Variables;

/// The most that the `list` command may print.
const LIST_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Runs commands to connect and disconnect nodes. A nonzero exit code is a failure, and the end of standard
/// error gives the reason.
///
/// The node's name is the last argument. After `opts.deadline`, the command and its children are killed.
/// There is no shell; for pipes, write `["sh", "-c", "…", "sh"]`.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ExecConfig {
    /// Command that connects a node. Its standard input is one line of JSON, with the node's `name`, `addresses`,
    /// `attributes` and `incarnation`.
    #[schemars(extend("format" = "command"))]
    connect: Vec<String>,
    /// Command that disconnects a node, given only its name. Without it, connections stay open.
    #[schemars(extend("format" = "command"))]
    disconnect: Option<Vec<String>>,
    /// Command that prints the nodes with a live connection, one per line. Without it, lost connections go unnoticed.
    #[schemars(extend("format" = "command"))]
    list: Option<Vec<String>>,
    /// Don't disconnect a member whose machine is unreachable, if that costs more than a timeout.
    #[serde(default)]
    #[expect(dead_code, reason = "the engine reads this option, since it decides when to disconnect")]
    keep_unreachable: bool,
    /// Variables for the commands, besides those that a hook inherits.
    #[serde(default)]
    env: Variables,
    /// More variables to inherit from the daemon: names, or prefixes such as `AWS_*`.
    #[serde(default)]
    pass_env: Vec<String>,
}

/// The `exec` connector.
///
/// # Examples
///
/// ```
/// use cluster_loader::connectors::Exec;
/// use cluster_sdk::{host::OperationOutcome, testing::TestHost, Node, Operation};
/// use serde_json::json;
///
/// // `test app@127.0.0.1 = NAME` succeeds for one node only.
/// let host = TestHost::connector::<Exec>(json!({ "connect": ["test", "app@127.0.0.1", "="] }))?;
/// let connect = |name| Ok::<_, Box<dyn std::error::Error>>(host.perform(&Operation::Connect(Node::try_new(name)?))?);
/// assert_eq!(connect("app@127.0.0.1")?, OperationOutcome::Done);
/// assert!(matches!(connect("other@127.0.0.1")?, OperationOutcome::Unreachable(_)));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct Exec {
    config: ExecConfig,
    shortage: Shortage,
}

impl Connector for Exec {
    const NAME: &'static str = "exec";
    type Config = ExecConfig;
    const CONNECTIONS_PERSIST: bool = true;

    fn validate(config: &ExecConfig, _local: &LocalNode) -> Vec<ConfigError> {
        let commands = [
            ("connect", Some(&config.connect)),
            ("disconnect", config.disconnect.as_ref()),
            ("list", config.list.as_ref()),
        ];

        let mut errors = config.environment().validate();
        for (path, command) in commands {
            let Some(command) = command else { continue };
            if command.first().is_none_or(String::is_empty) {
                errors.push(ConfigError::new(path, "must begin with the name of a program"));
            }
            for (index, _) in command.iter().enumerate().filter(|(_, word)| word.contains('\0')) {
                errors.push(ConfigError::new(format!("{path}[{index}]"), "has a NUL byte"));
            }
        }
        errors
    }

    async fn start(config: ExecConfig, ctx: ConnectorContext) -> Result<Self> {
        Ok(Self { config, shortage: Shortage::new(ctx) })
    }

    async fn connect(&self, node: &Node) -> Outcome {
        let description = json!({
            "name": node.name().as_str(),
            "addresses": Vec::from_iter(node.addresses()),
            "attributes": node.attribute_map(),
            "incarnation": node.incarnation(),
        });

        // A shell's `read` fails without the newline.
        self.run(&self.config.connect, node.name(), &format!("{description}\n")).await
    }

    async fn disconnect(&self, node: &NodeName) -> Outcome {
        match &self.config.disconnect {
            Some(command) => self.run(command, node, "").await,
            None => Outcome::Done,
        }
    }

    async fn list(&self) -> Result<Option<Vec<NodeName>>> {
        let Some(command) = &self.config.list else {
            return Ok(None);
        };
        let output = Command::new(command, self.config.environment()).output(LIST_BYTES_MAX).await?;
        parse_names(&output).context("the output of the `list` command is invalid").map(Some)
    }
}

impl Exec {
    async fn run(&self, command: &[String], node: &NodeName, input: &str) -> Outcome {
        // Other nodes choose their own names, and the command could mistake this one for an option.
        if node.as_str().starts_with('-') {
            return Outcome::NotPartOfNetwork("the name of the node starts with '-'".into());
        }

        let command = Command::new(command, self.config.environment());
        let Err(error) = command.arg(node.as_str()).input(input.as_bytes()).run().await else {
            return Outcome::Done;
        };
        if let CommandFailure::Start(cause) | CommandFailure::Io(cause) = &error.cause
            && is_shortage(cause)
        {
            self.shortage.report(cause);
        }
        Outcome::Unreachable(error.into())
    }
}

impl ExecConfig {
    fn environment(&self) -> Environment<'_> {
        Environment { env: &self.env.0, pass_env: &self.pass_env }
    }
}

/// Parses one name per line. An invalid line is an error, because skipping it would make that connection look
/// lost.
fn parse_names(output: &[u8]) -> Result<Vec<NodeName>> {
    let text = str::from_utf8(output).context("not UTF-8")?;
    let lines = text.lines().enumerate().map(|(index, line)| (index, line.trim()));
    lines
        .filter(|(_, line)| !line.is_empty())
        .map(|(index, line)| {
            NodeName::try_new(line).with_context(|| format!("line {}", index.saturating_add(1)))
        })
        .collect()
}

#[cfg(test)]
mod tests;
