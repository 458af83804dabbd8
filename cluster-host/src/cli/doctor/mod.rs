//! `cluster-host doctor`: finds out why nodes are not connected.

mod application;
mod configuration;
mod daemon;
mod discovery;
mod examine;
mod failure_detector;
mod machine;
mod member;
mod report;
mod resolve;
mod topology;

use std::{
    io::{self, Write},
    path::PathBuf,
    process::ExitCode,
};

use anyhow::{Result, ensure};
use clap::Args;
use cluster_core::NodeName;
use cluster_sdk::{CheckResult, ConfigDuration};
use serde::Serialize;

use self::report::{Entry, Report};
use super::{
    ApiArgs, Exit,
    daemon_files::Files,
    logging::{self, LogLevel},
    output::{Cell, Colour, Table, plain, print_json},
    plugins::{self, DaemonArgs, DirectoryArgs},
    user,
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
  cluster-host doctor --api unix:/run/shop.sock    # a daemon without a file, as in Elixir

Exit codes: 0 no check failed, 1 a check failed, 2 wrong usage.";

/// Find out why nodes are not connected, and print suggested fixes
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct DoctorArgs {
    /// Configuration file (TOML) [default: that of the running daemon, or cluster.toml]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    directory: DirectoryArgs,
    /// Check only this topology
    #[arg(long, value_name = "TOPOLOGY")]
    topology: Option<String>,
    /// Check only this node: name@host
    #[arg(long, value_name = "NODE", value_parser = |name: &str| NodeName::try_new(name))]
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

#[derive(Serialize)]
struct ReportJson<'a> {
    /// True if no check failed.
    healthy: bool,
    /// The last line of the text output.
    summary: String,
    checks: Vec<CheckJson<'a>>,
}

#[derive(Serialize)]
struct CheckJson<'a> {
    topology: Option<&'a str>,
    node: Option<&'a str>,
    check: &'a str,
    result: CheckResult,
    details: &'a str,
    fix: Option<&'a str>,
}

impl<'a> From<&'a Entry> for CheckJson<'a> {
    fn from(Entry { subject, check, .. }: &'a Entry) -> Self {
        Self {
            topology: subject.topology.as_deref(),
            node: subject.node.as_deref(),
            check: &check.name,
            result: check.result,
            details: &check.message,
            fix: check.help.as_deref(),
        }
    }
}

pub(super) fn doctor(args: &DoctorArgs, out: &mut dyn Write) -> Result<ExitCode> {
    logging::init(args.log_level.clone())?;
    let runtime = clock::runtime()?;
    let instance = &runtime.block_on(super::machine::resolve(args.api.instance.as_ref()));
    let files = if args.config.is_some() {
        let address = args.api.address.as_ref().map(ToString::to_string);
        let daemon = DaemonArgs { directory: args.directory.clone(), instance: instance.clone(), address };
        daemon.drop_root(args.config.as_deref())?;
        Files {
            plugins: daemon.directories(args.config.as_deref())?,
            config: args.config.clone(),
            account: None,
        }
    } else {
        let client =
            if args.without_daemon { None } else { Some(runtime.block_on(args.api.client_or(None))?) };
        let files = runtime.block_on(Files::find(client.as_ref(), instance.as_ref()));
        user::drop_root(files.account, files.config.as_deref())?;
        files
    };
    ensure!(
        files.config.is_some() || (args.topology.is_none() && args.node.is_none()),
        "--topology and --node need --config"
    );
    // A problem with the plugin directory is only reported if a topology needs a plugin.
    let is_given = files.plugins.is_empty() || !args.directory.is_default();
    let mut registry = plugins::registry(if is_given { &args.directory.plugins } else { &files.plugins })?;
    let examined = runtime.block_on(examine::examine(args, files.config.as_deref(), &mut registry));
    // A hostname lookup may still be hanging, so don't wait for it.
    runtime.shutdown_background();
    let report = examined?;
    let healthy = report.is_healthy();
    if args.json {
        let json = ReportJson {
            healthy,
            summary: report.summary(),
            checks: report.entries().iter().map(CheckJson::from).collect(),
        };
        print_json(out, &json)?;
    } else {
        print(&report, out, Colour::of_stdout())?;
    }
    Ok(Exit::success_if(healthy).into())
}

/// Prints the checks as a table, then each suggested fix, and the summary.
fn print(report: &Report, out: &mut dyn Write, colour: Colour) -> io::Result<()> {
    let mut table = Table::new(["CHECK", "RESULT", "WHERE", "DETAILS"]);
    for Entry { subject, check, .. } in report.entries() {
        table.row([
            Cell::from(plain(&check.name)),
            Cell::word(check.result.as_str()),
            plain(&subject.text()).into(),
            plain(&check.message.replace('\n', " ")).into(),
        ]);
    }
    table.print(out, colour)?;
    let needs_fix = |entry: &&Entry| matches!(entry.check.result, CheckResult::Fail | CheckResult::Warn);
    for Entry { subject, check, .. } in report.entries().iter().filter(needs_fix) {
        let Some(fix) = &check.help else { continue };
        let subject = plain(&subject.suffix());
        writeln!(out, "\n{}", colour.bold(&format!("to fix {}{subject}", plain(&check.name))))?;
        // Don't indent the lines, so they can be copied as they are.
        for line in fix.trim_end().lines() {
            writeln!(out, "{}", plain(line))?;
        }
    }
    writeln!(out, "\n{}", colour.bold(&plain(&report.summary().replace('\n', " "))))
}
