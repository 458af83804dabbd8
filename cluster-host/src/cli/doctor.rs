//! `cluster-host doctor`: finds out why nodes are not connected.

mod application;
mod configuration;
mod daemon;
mod discovery;
mod examine;
mod failure_detector;
mod finder;
mod machine;
mod member;
mod report;
mod resolve;
mod topology;

use std::{
    io::{self, Write},
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Result, ensure};
use clap::Args;
use cluster_core::{NodeName, TopologyName};
use cluster_sdk::{CheckResult, ConfigDuration};
use serde_json::json;

use self::{
    configuration::ConfigSource,
    report::{Report, ReportEntry},
};
use super::{
    ApiArgs, Exit,
    logging::{self, LogLevel},
    machine::{Machine, check_found_file, local_file, unnamed_file_error},
    output::{Colour, Table, plain, plain_lines, print_json},
    plugins::{self, DirectoryArgs},
    stdio,
};
use crate::clock;

const EXAMPLES: &str = "\
The command checks each step, from the configuration to the connection. For each failed check it
prints the cause and a suggested fix. It changes nothing in the cluster. The daemon may be stopped;
if it runs, its state is checked too.

Examples:
  cluster-host doctor
  cluster-host doctor --config cluster.toml --topology shop --node app@10.0.0.7
  cluster-host doctor --config cluster.toml --without-daemon --json    # before the first start
  bin/shop rpc 'ClusterHost.command(\"doctor\")'    # in an Elixir release

Exit codes: 0 no check failed, 1 a check failed, 2 wrong usage.";

/// Find out why nodes are not connected, and print suggested fixes
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct DoctorArgs {
    /// Configuration file (TOML) [default: that of the running daemon, or cluster.toml]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Read the configuration from standard input, as `run --stdio` does
    #[arg(long, conflicts_with = "config")]
    stdio: bool,
    #[command(flatten)]
    directory: DirectoryArgs,
    /// Check only this topology
    #[arg(long, value_name = "TOPOLOGY")]
    topology: Option<String>,
    /// Check only this node: name@host
    #[arg(long, value_name = "NODE")]
    node: Option<NodeName>,
    /// Skip the checks of the daemon, for example before its first start
    #[arg(long, conflicts_with = "address")]
    without_daemon: bool,
    /// Time limit for each strategy and each connector check
    #[arg(long, value_name = "DURATION", default_value = "10s")]
    timeout: ConfigDuration,
    /// Print one JSON object: {healthy, summary, checks}
    #[arg(long)]
    json: bool,
    /// Log level, on standard error: off, error, warn, info, debug, trace
    #[arg(long, value_name = "LEVEL", env = "CLUSTER_HOST_LOG", default_value = "off")]
    log_level: LogLevel,
    #[command(flatten)]
    api: ApiArgs,
}

impl DoctorArgs {
    /// Whether `--topology` leaves this topology in.
    fn selects(&self, topology: &TopologyName) -> bool {
        self.topology.as_ref().is_none_or(|requested| requested == topology.as_str())
    }

    /// Whether `--node` leaves this node in.
    fn selects_node(&self, node: &NodeName) -> bool {
        self.node.as_ref().is_none_or(|requested| requested == node)
    }
}

pub(super) fn doctor(args: &DoctorArgs, out: &mut dyn Write) -> Result<ExitCode> {
    logging::init(args.log_level.clone())?;
    let machine = Machine::find(args.api.address.clone(), args.api.instance.as_ref())?;
    let given = args.config.as_deref();
    machine.refuse_root(given)?;
    let found = if given.is_none() && !args.stdio { default_config(args, &machine)? } else { None };

    let config = given.or(found.as_deref());
    let source = if args.stdio {
        Some(ConfigSource::Parent(stdio::read_settings()?))
    } else {
        config.map(ConfigSource::File)
    };
    ensure!(source.is_some() || args.topology.is_none(), "--topology needs --config");

    // A problem with the plugin directory is only reported if a topology needs a plugin.
    let mut registry = plugins::scan(&args.directory, &machine, config)?;
    let runtime = clock::runtime()?;
    let examined = runtime.block_on(examine::examine(args, machine.instance.as_ref(), source, &mut registry));
    // A hostname lookup may still be hanging, so don't wait for it.
    runtime.shutdown_background();
    let mut report = examined?;
    report.sort();

    let healthy = report.is_healthy();
    if args.json {
        let checks = report.entries.iter().map(|ReportEntry { topology, node, check, .. }| {
            json!({
                "topology": topology,
                "node": node,
                "check": check.name,
                "result": check.result,
                "details": check.message,
                "fix": check.help,
            })
        });
        print_json(
            out,
            &json!({ "healthy": healthy, "summary": report.summary(), "checks": Vec::from_iter(checks) }),
        )?;
    } else {
        print(&report, out, Colour::detect())?;
    }
    Ok(Exit::success_if(healthy).into())
}

/// Returns the file to check without `--config`, or `None` if only the running daemon can be checked.
fn default_config(args: &DoctorArgs, machine: &Machine) -> Result<Option<PathBuf>> {
    if let Some(daemon) = machine.selected(None)
        && !args.without_daemon
    {
        return Ok(daemon.trusted_config().map(Path::to_owned));
    }

    // A daemon at another address is hardly this machine's systemd service.
    let file = if machine.has_default_address() { Some(machine.default_file()) } else { local_file() };

    if let Some(file) = &file
        && file.exists()
    {
        check_found_file(file).map_err(|exposure| unnamed_file_error(file, &exposure))?;
    }
    Ok(file)
}

/// Prints the checks as a table, then each suggested fix, and the summary.
fn print(report: &Report, out: &mut dyn Write, colour: Colour) -> io::Result<()> {
    let mut table = Table::new(&["CHECK", "RESULT", "WHERE", "DETAILS"], colour);
    for entry @ ReportEntry { check, .. } in &report.entries {
        table.row(&[&check.name, &check.result, &entry.subject(), &check.message.replace('\n', " ")]);
    }
    table.print(out)?;

    for entry in &report.entries {
        if entry.check.result >= CheckResult::Warn
            && let Some(fix) = &entry.check.help
        {
            writeln!(
                out,
                "\n{}\n{}",
                colour.bold(&format!("to fix {}", plain(&entry.title()))),
                plain_lines(fix)
            )?;
        }
    }
    writeln!(out, "\n{}", colour.bold(&plain(&report.summary().replace('\n', " "))))
}
