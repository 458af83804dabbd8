//! `cluster-host hooks`

use std::{
    io::{self, Write},
    time::SystemTime,
};

use clap::Args;
use cluster_client::{Hook, Hooks};

use super::{
    ApiArgs, CommandError, Exit,
    output::{Colour, Table, age, headline, until},
    print_response,
};
use crate::clock;

/// Show each hook's progress and its last error
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  cluster-host hooks\n  cluster-host hooks --json")]
pub(super) struct HooksArgs {
    /// Print one JSON object: {epoch, revision, hooks}
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    api: ApiArgs,
}

pub(super) async fn run(args: HooksArgs, out: &mut dyn Write) -> Result<Exit, CommandError> {
    let response = args.api.client().await?.get("/v1/hooks").await?;
    if args.json {
        return print_response(out, &response);
    }
    print(out, &response.json::<Hooks>()?.hooks, clock::now().wall, Colour::detect())?;
    Ok(Exit::Success)
}

/// Prints a table. A failure that a hook has recovered from appears only in the JSON.
pub(super) fn print(out: &mut dyn Write, hooks: &[Hook], now: SystemTime, colour: Colour) -> io::Result<()> {
    let mut table = Table::new(
        &[
            "NAME",
            "LAG",
            "DELIVERED",
            "FAILED",
            "GIVEN UP",
            "LAST SUCCESS",
            "NEXT ATTEMPT",
            "CURSOR",
            "ACTION",
            "REASON",
        ],
        colour,
    );
    for hook in hooks {
        let next_attempt = hook.next_attempt.map(|at| until(at, now).unwrap_or_else(|| "now".to_owned()));
        table.row(&[
            &hook.name,
            &hook.lag.map_or_else(|| "resync".to_owned(), |lag| lag.to_string()),
            &hook.delivered,
            &hook.failed,
            &hook.given_up,
            &hook.last_success.map(|at| age(at, now)).unwrap_or_default(),
            &next_attempt.unwrap_or_default(),
            &hook.cursor,
            &headline(&hook.action),
            &headline(hook.current_failure().unwrap_or_default()),
        ]);
    }
    table.print(out)
}
