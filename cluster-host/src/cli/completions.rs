//! `cluster-host completions`: shell completion scripts.

use std::{io::Write, process::ExitCode};

use anyhow::Result;
use clap::{Command, ValueEnum};
use clap_complete::aot;

use super::Exit;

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
    #[arg(value_enum)]
    shell: Shell,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Shell {
    Bash,
    Zsh,
    Fish,
}

pub(super) fn run(args: &CompletionsArgs, mut command: Command, out: &mut dyn Write) -> Result<ExitCode> {
    // The generators panic on write errors, so have them write to a buffer.
    let mut script = Vec::new();
    // If the program's name contains a hyphen, clap_complete 4.6.11's bash script spells each command in two different
    // ways, and bash then fails to complete any options.
    let (wrong, right) = ("cluster__subcmd__host", "cluster__host");
    let name = command.get_name().to_owned();
    let shell = match args.shell {
        Shell::Bash => aot::Shell::Bash,
        Shell::Zsh => aot::Shell::Zsh,
        Shell::Fish => aot::Shell::Fish,
    };
    aot::generate(shell, &mut command, name, &mut script);
    out.write_all(String::from_utf8(script)?.replace(wrong, right).as_bytes())?;
    Ok(Exit::Success.into())
}
