//! `cluster-host plugins lock`: writes a lock file, so that only the current plugin files can be loaded.

use std::{
    fs,
    io::{self, Write},
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context as _, Result};
use cluster_plugin::{InspectedPlugin, LockFile, inspect_and_hash, sign_command, signature_path};

use super::{DirectoryArgs, configured};
use crate::{
    cli::{Exit, print_error},
    io::atomic_file::atomic_write,
};

pub(super) const EXAMPLES: &str = "\
Examples:
  cluster-host plugins lock --plugins plugins --output plugins.lock
  cluster-host plugins lock --add && minisign -S -m plugins.lock

To use the file, set [plugins] lock = \"plugins.lock\" in the configuration. The command runs no plugin.";

/// Mode of the lock file.
const MODE: u32 = 0o644;

#[derive(Debug, Clone, clap::Args)]
pub(super) struct LockArgs {
    #[command(flatten)]
    directory: DirectoryArgs,
    /// File to write [default: the lock file of --config, otherwise plugins.lock]
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Configuration file that names the lock file
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Keep the previous entries valid, up to four versions of each plugin
    #[arg(long)]
    add: bool,
}

pub(super) fn lock(args: &LockArgs, out: &mut dyn Write) -> Result<ExitCode> {
    let path = match (&args.output, &args.config) {
        (Some(path), _) => Some(path.clone()),
        (None, Some(config)) => configured(config)?.lock,
        (None, None) => None,
    };
    let path = path.unwrap_or_else(|| "plugins.lock".into());
    let Some(inspected) = inspect_all(&args.directory)? else {
        return Ok(Exit::Negative.into());
    };
    let now = LockFile::new(&inspected);
    let before = read(&path)?;
    let (before_text, earlier) = match before {
        Some((text, lock)) => (Some(text), args.add.then_some(lock?)),
        None => (None, None),
    };
    let lock = match earlier {
        Some(earlier) => now.clone().add_older(earlier),
        None => now.clone(),
    };
    let text = lock.render().context("writing the lock file")?;
    for plugin in &lock.plugins {
        let earlier = if now.plugins.contains(plugin) { "" } else { ", of before" };
        let (name, version, target) = (&plugin.name, &plugin.version, &plugin.target);
        writeln!(out, "{name} {version} {target}: sha256 {}{earlier}", plugin.sha256)?;
    }
    if before_text.as_ref() == Some(&text) {
        writeln!(out, "{} is up to date", path.display())?;
        return Ok(Exit::Success.into());
    }
    atomic_write(text.as_bytes(), &path, MODE).with_context(|| format!("writing {}", path.display()))?;
    writeln!(out, "{} is written", path.display())?;
    if signature_path(&path).exists() {
        writeln!(out, "the lock file needs a new signature; run {}", sign_command(&path))?;
    }
    Ok(Exit::Success.into())
}

/// Returns the plugin files of a directory. If a file is rejected, prints the reasons and returns `None`,
/// because a lock file without it would be incomplete.
fn inspect_all(directory: &DirectoryArgs) -> Result<Option<Vec<InspectedPlugin>>> {
    let registry = directory.scan()?;
    let (mut inspected_files, mut has_errors) = (Vec::new(), false);
    if let Some(problem) = registry.directory_error() {
        print_error(problem);
        has_errors = true;
    }
    for file in registry.files() {
        match inspect_and_hash(&file.path) {
            Ok(inspected) => inspected_files.push(inspected),
            Err(refusal) => {
                print_error(&refusal);
                has_errors = true;
            }
        }
    }
    if inspected_files.is_empty() && !has_errors {
        let directories = Vec::from_iter(directory.plugins.iter().map(|it| it.to_string_lossy()));
        print_error(&format_args!("there is no plugin file in {}", directories.join(", ")));
        has_errors = true;
    }
    Ok((!has_errors).then_some(inspected_files))
}

/// Text of an existing lock file, and its parsed content.
type ExistingLock = (String, Result<LockFile>);

fn read(path: &Path) -> Result<Option<ExistingLock>> {
    match fs::read_to_string(path) {
        Ok(text) => {
            let lock = LockFile::parse(&text, path);
            Ok(Some((text, lock.map_err(Into::into))))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("reading {}", path.display())),
    }
}
