//! Writes the manual pages of `cluster-host` to a directory, one for each command.
//!
//! The pages are generated from the definition of the command line. This is a separate program, because the
//! generator would make `cluster-host` five percent larger.

use std::{
    fs::File,
    io::{BufWriter, Write as _},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use clap::Command;
use clap_mangen::Man;

fn main() -> Result<()> {
    let directory = std::env::args_os().nth(1).map(PathBuf::from);
    let directory = directory.context("the argument is missing: the directory for the manual pages")?;
    let mut command = cluster_host::cli::command().disable_help_subcommand(true);
    command.build();
    let source = command.render_version();
    write(&command, source.trim_end(), &directory)
}

/// Writes the page of a command, and the pages of its subcommands.
fn write(command: &Command, source: &str, directory: &Path) -> Result<()> {
    let page = Man::new(command.clone()).source(source).manual("cluster-host");
    let path = directory.join(page.get_filename());
    let render = || {
        let mut file = BufWriter::new(File::create(&path)?);
        page.render(&mut file)?;
        file.flush()
    };
    render().with_context(|| format!("cannot write {}", path.display()))?;
    let mut commands = command.get_subcommands().filter(|command| !command.is_hide_set());
    commands.try_for_each(|command| write(command, source, directory))
}
