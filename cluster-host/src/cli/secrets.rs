//! `cluster-host secrets`
//!
//! Secrets are shown by their position in this daemon's list, because a hash could help someone guess one. The table
//! therefore looks the same after the first and the second step of a rotation.
//!
//! A watcher is only known from its pings. One that has stopped shows as `no answer` for three minutes, and an attacker
//! on the network path can hide one by dropping its pings.

use std::io::Write;

use clap::Args;
use cluster_client::SecretHolder;

use super::{
    ApiArgs, CommandError, Exit,
    output::{Colour, Table},
    print_error,
};

/// Show which secrets each member and watcher holds
#[derive(Debug, Args)]
#[command(after_help = "\
Secrets are shown by their position in this daemon's `secret`. Higher numbers are secrets that it doesn't have.
The exit code is 0 only if all daemons answer, and have the secrets in this daemon's config file, in the same order.
Run it after each step of a rotation.

Examples:
  cluster-host secrets")]
pub(super) struct SecretsArgs {
    /// Print a JSON list of {daemon, secrets}
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    api: ApiArgs,
}

pub(super) async fn run(args: SecretsArgs, out: &mut dyn Write) -> Result<Exit, CommandError> {
    let holders = args.api.client().await?.secrets().await?;
    let Some(local) = holders.first() else {
        print_error(&"the daemon has no failure detector, so it can't ask the others; set `secret`");
        return Ok(Exit::Negative);
    };

    if args.json {
        writeln!(out, "{}", serde_json::json!(holders))?;
    } else {
        let mut table = Table::new(&["DAEMON", "SENDS WITH", "ACCEPTS"], Colour::detect());
        for SecretHolder { daemon, secrets, .. } in &holders {
            let numbers = Vec::from_iter(secrets.iter().map(|number| format!("#{number}")));
            let first = numbers.first().map_or("no answer", String::as_str);
            table.row(&[daemon, &first, &numbers.join(" ")]);
        }
        table.print(out)?;
    }

    let agree = holders.iter().all(|holder| holder.secrets == local.secrets);
    if local.outdated {
        print_error(
            &"the secrets in this daemon's config file aren't the ones in use, or the file is invalid; run \
              'cluster-host reload', which either applies it or says why it can't",
        );
    }
    Ok(Exit::success_if(agree && !local.outdated))
}
