//! `cluster-host completions`: completion scripts for shells.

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
    // The generators panic if they cannot write, so they write into memory.
    let mut script = Vec::new();
    // If the name of a program has a hyphen, the bash script of clap_complete 4.6.11 has two names for each
    // command. Then bash completes no options.
    let (wrong, right) = ("cluster__subcmd__host", "cluster__host");
    let name = command.get_name().to_owned();
    match args.shell {
        Shell::Bash => aot::generate(aot::Bash, &mut command, name, &mut script),
        Shell::Zsh => aot::generate(aot::Zsh, &mut command, name, &mut script),
        Shell::Fish => aot::generate(aot::Fish, &mut command, name, &mut script),
    }
    out.write_all(String::from_utf8(script)?.replace(wrong, right).as_bytes())?;
    Ok(Exit::Success.into())
}
