//! `cluster-host hooks`

use std::{
    io::{self, Write},
    time::SystemTime,
};

use clap::Args;
use cluster_client::{Hook, Hooks};

use super::{
    ApiArgs, CommandError, Exit,
    output::{Cell, Colour, Table, age, headline, until},
    show,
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
    let client = args.api.client().await?;
    let response = client.get("/v1/hooks").await?;
    show(out, &response, args.json, |out| {
        let hooks: Hooks = response.json()?;
        Ok(print(out, &hooks.hooks, clock::now().wall, Colour::of_stdout())?)
    })
}

/// Prints a table. A failure that a hook has recovered from appears only in the JSON.
pub(super) fn print(out: &mut dyn Write, hooks: &[Hook], now: SystemTime, colour: Colour) -> io::Result<()> {
    let titles = [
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
    ];
    let mut table = Table::new(titles);
    for hook in hooks {
        table.row([
            Cell::from(&*hook.name),
            hook.lag.map_or_else(|| "resync".to_owned(), |lag| lag.to_string()).into(),
            hook.delivered.to_string().into(),
            hook.failed.to_string().into(),
            hook.given_up.to_string().into(),
            hook.last_success.map(|at| age(at, now)).unwrap_or_default().into(),
            hook.next_attempt
                .map(|at| until(at, now).unwrap_or_else(|| "now".to_owned()))
                .unwrap_or_default()
                .into(),
            hook.cursor.to_string().into(),
            Cell::from(&*hook.action),
            headline(hook.current_failure().unwrap_or_default()).into(),
        ]);
    }
    table.print(out, colour)
}
