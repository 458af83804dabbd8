//! `cluster-host completions`: shell completion scripts.

use std::{io::Write, process::ExitCode};

use anyhow::Result;
use clap::{
    CommandFactory as _,
    builder::{PossibleValuesParser, TypedValueParser as _},
};
use clap_complete::aot;

use super::Cli;

const EXAMPLES: &str = "\
Examples:
  source <(cluster-host completions bash)
  cluster-host completions zsh > ~/.zfunc/_cluster-host
  cluster-host completions fish > ~/.config/fish/completions/cluster-host.fish";

/// Print a completion script for a shell
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct CompletionsArgs {
    /// Name of the shell
    #[arg(value_parser = PossibleValuesParser::new(["bash", "zsh", "fish"]).try_map(|name| name.parse::<aot::Shell>()))]
    shell: aot::Shell,
}

pub(super) fn run(args: &CompletionsArgs, out: &mut dyn Write) -> Result<ExitCode> {
    // The generators panic on write errors, so have them write to a buffer.
    let mut script = Vec::new();
    aot::generate(args.shell, &mut Cli::command(), "cluster-host", &mut script);

    // If the program's name contains a hyphen, clap_complete 4.6.11's bash script spells each command in two different
    // ways, and bash then fails to complete any options.
    let script = String::from_utf8(script)?.replace("cluster__subcmd__host", "cluster__host");
    out.write_all(script.as_bytes())?;
    Ok(ExitCode::SUCCESS)
}
