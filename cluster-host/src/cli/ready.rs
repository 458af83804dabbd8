//! `cluster-host ready`

use std::io::Write;

use clap::Args;

use super::{ApiArgs, CommandError, Exit};

/// Check whether the daemon is ready
#[derive(Debug, Args)]
#[command(after_help = "\
The exit code is 0 if the daemon is ready. Otherwise it is 1, and the command prints the reason.
By default the daemon is ready when the local node is up and each strategy has reported a result.
[ready] in the configuration changes this. For HTTP probes, use the path /ready.

Examples:
  cluster-host ready
  cluster-host ready --instance web
  cluster-host ready --api unix:/run/cluster-host.sock && start-my-service")]
pub(super) struct ReadyArgs {
    #[command(flatten)]
    api: ApiArgs,
}

pub(super) async fn run(args: ReadyArgs, out: &mut dyn Write) -> Result<Exit, CommandError> {
    let response = args.api.client().await?.ready().await;
    let (exit, line) = match response {
        Ok(line) => (Exit::Success, line),
        Err(error) if error.status() == Some(503) => (Exit::Negative, error.to_string()),
        Err(error) => return Err(error.into()),
    };
    writeln!(out, "{line}")?;
    Ok(exit)
}
