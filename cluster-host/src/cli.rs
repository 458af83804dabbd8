//! The command-line interface (feature `cli`).
//!
//! Commands print results to standard output and errors to standard error. The exit code tells what kind of error
//! occurred: see `Exit`.

mod check;
mod completions;
mod daemon_user;
mod discover;
mod doctor;
mod events;
mod explain;
mod filter;
mod forget;
mod help;
mod hooks;
mod inheritance;
mod keygen;
pub(crate) mod logging;
mod machine;
mod member_table;
mod members;
mod node;
mod options;
mod output;
mod plugins;
mod ready;
mod reload;
mod run;
mod secrets;
mod services;
mod status;
mod stdio;
mod strategies;
mod topologies;
mod wait;

use std::{
    io::{self, Write},
    path::PathBuf,
    process::ExitCode,
};

use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use cluster_client::{Address, Error as ClientError, ErrorKind, FilterError, Instance, Response};
use cluster_loader::OwnOutput;
use cluster_sdk::abi::PluginEntry;

use crate::{
    cli::logging::{LogFormat, LogLevel},
    clock,
    net::{CredentialFileError, ListenAddress},
    text::prefixed,
};

const AFTER_HELP: &str = "\
Examples:
  cluster-host run                          Start the daemon with ./cluster.toml
  cluster-host status                       See how the cluster is doing
  cluster-host help members                 Read about one command

Exit codes:
  0  success
  1  negative result: the node is unknown, a check failed, a timeout expired,
     or 'run' has failed for a reason that may pass
  2  the command cannot run: wrong usage, or 'run' or 'reload' with an invalid configuration
  3  the daemon cannot be reached";

const RUN_EXAMPLES: &str = "\
Examples:
  cluster-host run
  cluster-host run --config cluster.toml --listen 127.0.0.1:4444 --log-format json
  CLUSTER_HOST_LOG=info,cluster_host::api=debug cluster-host run --config cluster.toml";

const DEFAULT_ADDRESS: &str = "\
Default address of the API, for 'run' and for the commands that connect to the daemon:
  systemd service, container  /run/cluster-host/cluster-host.sock
  root                        /run/cluster-host.sock (macOS: /var/run/cluster-host.sock)
  other users                 $XDG_RUNTIME_DIR/cluster-host.sock or /run/user/UID/cluster-host.sock,
                              without such a directory /tmp/cluster-host-UID.sock
With --instance NAME, the first cluster-host in the path becomes cluster-host@NAME.";

const PLUGINS_EXAMPLES: &str = "\
Examples:
  cluster-host plugins --plugins /usr/lib/cluster-host/plugins --json
  cluster-host plugins new inventory";

/// Finds the nodes of a cluster, connects them, and reports which nodes join and leave
#[derive(Debug, Parser)]
#[command(name = "cluster-host", bin_name = "cluster-host", version)]
#[command(after_help = AFTER_HELP, arg_required_else_help = true)]
struct Cli {
    #[command(subcommand)]
    command: CliCommand,
}

#[derive(Debug, Subcommand)]
enum CliCommand {
    Run(RunArgs),
    Check(check::CheckArgs),
    Keygen(keygen::KeygenArgs),
    Status(status::StatusArgs),
    Members(members::MembersArgs),
    Services(services::ServicesArgs),
    Events(events::EventsArgs),
    Explain(explain::ExplainArgs),
    Doctor(doctor::DoctorArgs),
    Topologies(topologies::TopologiesArgs),
    Reload(reload::ReloadArgs),
    Wait(wait::WaitArgs),
    Ready(ready::ReadyArgs),
    Drain(node::DrainArgs),
    Hold(node::HoldArgs),
    Attributes(node::AttributesArgs),
    Forget(forget::ForgetArgs),
    Secrets(secrets::SecretsArgs),
    Hooks(hooks::HooksArgs),
    /// List the strategies and connectors, or show one's options
    #[command(after_help = "Examples:\n  cluster-host strategies\n  cluster-host strategies gossip")]
    Strategies(strategies::StrategiesArgs),
    Discover(discover::DiscoverArgs),
    /// List, inspect, create and test plugins
    #[command(after_help = PLUGINS_EXAMPLES)]
    Plugins(plugins::PluginsArgs),
    Completions(completions::CompletionsArgs),
}

/// Run the daemon in the foreground
#[derive(Debug, Args)]
#[command(after_help = format!("{RUN_EXAMPLES}\n\n{DEFAULT_ADDRESS}"))]
struct RunArgs {
    /// Configuration file (TOML) [default: ./cluster.toml; with --instance, NAME.toml or cluster.toml in /etc/cluster-host come first]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Run as a child process, which its parent controls with lines of JSON on standard input and output
    #[arg(long, conflicts_with = "config")]
    stdio: bool,
    #[command(flatten)]
    directory: plugins::DirectoryArgs,
    /// Address of the API, instead of the default socket; can be repeated. A port that other machines can reach needs TLS: see [api] [default: see below]
    #[arg(long, value_name = "unix:PATH|ADDR:PORT")]
    listen: Vec<ListenAddress>,
    /// Name of this daemon, if the machine has several. It gets its own default socket
    #[arg(long, value_name = "NAME", env = "CLUSTER_HOST_INSTANCE")]
    instance: Option<Instance>,
    /// Group whose members may use the socket, which also lets them drain the node and hold the machine
    #[arg(long, value_name = "GROUP")]
    socket_group: Option<String>,
    #[arg(help = "Extra address for /healthz, /ready and /metrics only, such as [::]:4445")]
    #[arg(long, value_name = "ADDR:PORT|unix:PATH")]
    probe_listen: Option<ListenAddress>,
    /// Log format
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t)]
    log_format: LogFormat,
    /// Log level: off, error, warn, info, debug, trace, or a list of MODULE=LEVEL
    #[arg(long, value_name = "LEVEL", env = "CLUSTER_HOST_LOG", default_value = "info")]
    log_level: LogLevel,
}

// No doc comment here: it would replace the command's description.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Connection to the daemon")]
struct ApiArgs {
    /// Address of the daemon [default: see 'cluster-host run --help']
    #[arg(long = "api", value_name = "unix:PATH|URL", env = "CLUSTER_HOST_API", hide_env_values = true)]
    address: Option<Address>,
    /// The service that is meant, by the name of its table or file, or a further daemon's --instance
    #[arg(long, value_name = "NAME", env = "CLUSTER_HOST_INSTANCE")]
    instance: Option<Instance>,
    /// File with the API token, if the daemon listens on a port
    #[arg(long, value_name = "FILE", env = "CLUSTER_HOST_TOKEN_FILE", hide_env_values = true)]
    token_file: Option<PathBuf>,
    /// CA certificates (PEM) that verify the daemon [default: those of the system]
    #[arg(long, value_name = "FILE", env = "CLUSTER_HOST_CA", hide_env_values = true)]
    ca: Option<PathBuf>,
    /// Client certificate (PEM)
    #[arg(long, value_name = "FILE", env = "CLUSTER_HOST_CERT", hide_env_values = true, requires = "key")]
    cert: Option<PathBuf>,
    /// Private key of the client certificate (PEM)
    #[arg(long, value_name = "FILE", env = "CLUSTER_HOST_KEY", hide_env_values = true, requires = "cert")]
    key: Option<PathBuf>,
}

/// A command's exit code. Scripts rely on these values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Exit {
    /// Success.
    Success = 0,
    /// Negative result: the node is unknown, a check failed, or a timeout expired.
    Negative = 1,
    /// The command can't run: a usage error, or `run` or `reload` with an invalid configuration.
    Usage = 2,
    /// The daemon cannot be reached.
    Unreachable = 3,
}

/// Returns the command-line definition, for generating man pages.
#[must_use]
pub fn command() -> clap::Command {
    help::with_groups(Cli::command())
}

/// Returns the config file's JSON schema, for tests that go through all options.
#[doc(hidden)]
#[must_use]
pub fn config_schema() -> serde_json::Value {
    schemars::schema_for!(crate::config::Config).to_value()
}

/// Parses the process's arguments and runs the command they name.
///
/// # Examples
///
/// ```no_run
/// use std::process::ExitCode;
///
/// use cluster_host::{cli, connectors, run_plugin_process};
///
/// // A complete `cluster-host` program.
/// fn main() -> ExitCode {
///     run_plugin_process(&[connectors::plugin()]).unwrap_or_else(cli::main)
/// }
/// ```
#[must_use]
pub fn main() -> ExitCode {
    // Most commands start no program, and one that does will report what it runs into.
    let _best_effort = inheritance::reset_signals();

    match command().try_get_matches().and_then(|matches| Cli::from_arg_matches(&matches)) {
        Ok(cli) => dispatch(cli.command),
        Err(error) => {
            // If the output is closed, there is nothing left to do.
            let _printed = error.print();
            if error.use_stderr() { Exit::Usage.into() } else { Exit::Success.into() }
        }
    }
}

/// Like `main`, but with these built-in plugins instead of just [`crate::connectors`].
#[must_use]
pub fn main_with(plugins: &[&'static PluginEntry]) -> ExitCode {
    plugins::BUILTINS.get_or_init(|| plugins.to_vec());
    main()
}

fn dispatch(command: CliCommand) -> ExitCode {
    match command {
        CliCommand::Run(args) => run::run(args),
        CliCommand::Check(args) => print(check::check, &args),
        CliCommand::Keygen(args) => print(keygen::keygen, &args),
        CliCommand::Plugins(args) => print(plugins::plugins, &args),
        CliCommand::Strategies(args) => print(strategies::strategies, &args),
        CliCommand::Discover(args) => print(discover::discover, &args),
        CliCommand::Doctor(args) => print(doctor::doctor, &args),
        CliCommand::Completions(args) => print(completions::run, &args),
        CliCommand::Status(args) => request(status::run, args),
        CliCommand::Members(args) => request(members::run, args),
        CliCommand::Services(args) => request(services::run, args),
        CliCommand::Events(args) => request(events::run, args),
        CliCommand::Explain(args) => request(explain::run, args),
        CliCommand::Topologies(args) => request(topologies::run, args),
        CliCommand::Forget(args) => request(forget::run, args),
        CliCommand::Drain(args) => request(node::drain, args),
        CliCommand::Hold(args) => request(node::hold, args),
        CliCommand::Attributes(args) => request(node::attributes, args),
        CliCommand::Secrets(args) => request(secrets::run, args),
        CliCommand::Hooks(args) => request(hooks::run, args),
        CliCommand::Reload(args) => request(reload::run, args),
        CliCommand::Wait(args) => request(wait::run, args),
        CliCommand::Ready(args) => request(ready::run, args),
    }
}

/// Runs a command that does not need the daemon. It may load plugins, whose output must not end up in its own.
fn print<A>(command: impl FnOnce(&A, &mut dyn Write) -> anyhow::Result<ExitCode>, args: &A) -> ExitCode {
    let run = || -> anyhow::Result<ExitCode> {
        OwnOutput::reserve()?;
        let mut out = io::LineWriter::new(OwnOutput);
        let code = command(args, &mut out)?;
        out.flush()?;
        Ok(code)
    };
    run().unwrap_or_else(|error| {
        let mut io_errors = error.chain().filter_map(|cause| cause.downcast_ref::<io::Error>());
        if io_errors.any(|error| error.kind() == io::ErrorKind::BrokenPipe) {
            return ExitCode::SUCCESS;
        }
        print_error(&format!("{error:#}"));
        Exit::Usage.into()
    })
}

/// Runs a command that sends requests to the daemon.
fn request<A>(
    command: impl AsyncFnOnce(A, &mut dyn Write) -> Result<Exit, CommandError>,
    args: A,
) -> ExitCode {
    let run = || -> Result<Exit, CommandError> {
        let mut out = io::stdout().lock();
        let runtime = clock::runtime()?;
        let exit = match runtime.block_on(command(args, &mut out)) {
            Err(CommandError::Daemon(mut error)) if error.kind == ErrorKind::NotRunning => {
                let choices = prefixed("; ", runtime.block_on(machine::choices()));
                error.help = Some(format!(
                    "start the daemon with 'cluster-host run --config FILE', or check the address, which \
                     --instance, --api or CLUSTER_HOST_API sets{choices}"
                ));
                print_error(&error);
                Exit::Unreachable
            }
            result => result?,
        };
        out.flush()?;
        Ok(exit)
    };
    let exit = run().unwrap_or_else(|failure| {
        let exit = failure.exit();
        if exit != Exit::Success {
            print_error(&failure);
        }
        exit
    });
    exit.into()
}

/// Prints the daemon's JSON as it is, including any fields that this version doesn't know.
fn print_response(out: &mut dyn Write, response: &Response) -> Result<Exit, CommandError> {
    out.write_all(response.bytes())?;
    writeln!(out)?;
    Ok(Exit::Success)
}

/// Prints an error.
fn print_error(error: &dyn std::fmt::Display) {
    // Unlike `eprintln!`, this doesn't panic if the log is on a full disk.
    let _nowhere_to_report = writeln!(io::stderr(), "cluster-host: {error}");
}

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
enum CommandError {
    #[error(transparent)]
    Daemon(#[from] ClientError),
    #[error("cannot reach cluster-host at {0}: no response")]
    NoResponse(Address),
    #[error(
        "no service or daemon named {0} is running{1}; if it has a file, 'cluster-host status' shows what's wrong with that"
    )]
    UnknownInstance(Instance, String),
    #[error("cannot send a request to the daemon: {0}")]
    Credentials(#[from] CredentialFileError),
    #[error(transparent)]
    Filter(#[from] FilterError),
    #[error("{0:#}")]
    Unusable(#[from] anyhow::Error),
    #[error("cannot write the output: {0}")]
    Output(#[from] io::Error),
}

impl CommandError {
    fn exit(&self) -> Exit {
        match self {
            Self::Daemon(error) => match error.status() {
                Some(404) => Exit::Negative,
                // The request, its credentials or the configuration file are invalid.
                Some(400 | 401 | 405 | 409 | 422) => Exit::Usage,
                _ => Exit::Unreachable,
            },
            Self::NoResponse(_) => Exit::Unreachable,
            Self::Credentials(_) | Self::Filter(_) | Self::Unusable(_) => Exit::Usage,
            // The reader has exited early, as `head` does.
            Self::Output(error) if error.kind() == io::ErrorKind::BrokenPipe => Exit::Success,
            Self::UnknownInstance(..) | Self::Output(_) => Exit::Negative,
        }
    }
}

impl Exit {
    /// Returns the exit code of a command that answers yes or no.
    fn success_if(holds: bool) -> Self {
        if holds { Self::Success } else { Self::Negative }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

#[cfg(test)]
mod tests;
