//! `cluster-host discover`: runs one strategy and prints the nodes that it finds, without connecting them.

mod show;

use std::{io::Write, process::ExitCode};

use anyhow::{Context as _, Result};
use cluster_loader::{DryRun, open_plugin};
use cluster_sdk::{ConfigDuration, ExportKind, LocalNode, host::PluginError};

use super::{
    Exit,
    logging::{self, LogLevel},
    output::Colour,
    plugins::DaemonArgs,
    print_error,
};
use crate::{
    clock,
    config::{self, CLUSTER_DEFAULT, IsolationConfig},
    platform,
};

const EXAMPLES: &str = "\
The strategy announces nothing, and no node is connected. CONFIG has the same options as 'config' in a configuration file.

Examples:
  cluster-host discover gossip                     # nodes that send heartbeats on this network
  cluster-host discover dns --config '{ query = \"app.internal\", node_basename = \"app\" }'
  cluster-host discover kubernetes --config @kubernetes.toml --timeout 30s --json

If the strategy reports no result in time, the command prints the reason, and the exit code is 1. It is 2 if CONFIG is invalid.";

/// Run one strategy and print the nodes that it finds, without connecting them
#[derive(Debug, Clone, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct DiscoverArgs {
    /// Name of the strategy
    name: String,
    /// The strategy's options: JSON, TOML, or @FILE [default: no options]
    #[arg(long, value_name = "CONFIG", default_value = "{}", hide_default_value = true)]
    config: String,
    #[command(flatten)]
    daemon: DaemonArgs,
    /// Cluster name, for strategies whose nodes announce themselves
    #[arg(long, value_name = "NAME", default_value = CLUSTER_DEFAULT)]
    cluster: String,
    /// How long to wait for a result
    #[arg(long, value_name = "DURATION", default_value = "10s")]
    timeout: ConfigDuration,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
    /// Log level, on standard error: off, error, warn, info, debug, trace
    #[arg(long, value_name = "LEVEL", env = "CLUSTER_HOST_LOG", default_value = "warn")]
    log_level: LogLevel,
}

/// Runs the command.
///
/// # Errors
/// Fails if the strategy can't be loaded, its options can't be read, or writing to `out` fails.
pub(super) fn discover(args: &DiscoverArgs, out: &mut dyn Write) -> Result<ExitCode> {
    let machine = args.daemon.machine()?;
    machine.refuse_root(None)?;
    logging::init(args.log_level.clone())?;
    let config = config::inline(&args.config, &platform::variable).map_err(anyhow::Error::msg)?;
    let registry = args.daemon.registry(&machine, None)?;
    let source = match registry.find(ExportKind::Strategy, &args.name) {
        Ok(source) => source,
        Err(error) => {
            print_error(&error);
            return Ok(Exit::Negative.into());
        }
    };
    let plugin = open_plugin(&registry, source, &IsolationConfig::ByPlugin)?;

    // Starting a plugin process reports invalid options only as a single string, but `validate` returns every error.
    let local = LocalNode::default().with_cluster(args.cluster.clone());
    let result = match plugin.validate(ExportKind::Strategy, &args.name, &config, &local) {
        Ok(errors) if errors.is_empty() => {
            let dry_run = DryRun::new(ExportKind::Strategy, &args.name, config, &args.name, local);
            let runtime = clock::runtime()?;
            runtime.block_on(dry_run.run(&*plugin, args.timeout.get()))
        }
        Ok(errors) => Err(PluginError::Config(errors)),
        Err(error) => Err(error),
    };
    if let Err(PluginError::Config(errors)) = &result {
        for error in errors {
            print_error(&format!("config: {error}"));
        }
        return Ok(Exit::Usage.into());
    }

    let result = result.with_context(|| format!("starting {}", args.name))?;
    let Some(view) = &result.discovered else {
        let reason = result.reason().map(|reason| show::reason(&reason));
        print_error(&reason.unwrap_or_else(|| format!("{}: no view within {}", args.name, args.timeout)));
        return Ok(Exit::Negative.into());
    };
    if args.json {
        show::json(&args.name, view, &result, out)?;
    } else {
        show::text(view, &result, out, Colour::detect())?;
    }
    Ok(ExitCode::SUCCESS)
}
