//! Keeps root from running another user's code.
//!
//! A config file names commands and plugins, and whoever can change one of them decides what runs. So under `sudo`, a
//! command that acts on the file reads it, and then starts itself again as the daemon's user. Root only waits for that
//! process, and relays its output.

mod child;
mod environment;
mod links;

use std::path::Path;

use anyhow::{Result, anyhow, bail};
use cluster_loader::check_protected;
use nix::unistd::Uid;

use self::{environment::Variables, links::OpenError};
use super::{account::Account, machine::DaemonProcess};
use crate::{config, io::handover::Handover};

/// What decides which code a command runs.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Inputs<'a> {
    /// The config file on the command line.
    pub(super) given: Option<&'a Path>,
    /// The config file that the command uses for lack of one.
    pub(super) found: Option<&'a Path>,
    /// The strategy on the command line.
    pub(super) strategy: Option<&'a str>,
    /// That strategy's options: JSON, TOML, or `@FILE`.
    pub(super) options: Option<&'a str>,
}

/// Call this before running any plugin. If this process is root and there is a [user to switch to](account), it runs the
/// whole command again as that user, and exits with the result instead of returning.
pub(super) fn drop_root(daemon: Option<&DaemonProcess>, inputs: Inputs<'_>) -> Result<()> {
    if !Uid::effective().is_root() {
        return Ok(());
    }

    let given = inputs.given.or_else(|| inputs.options?.strip_prefix('@').map(Path::new));
    let daemon_file =
        daemon.and_then(DaemonProcess::trusted_config).filter(|file| inputs.found == Some(file));
    let default_file = if daemon_file.is_none() { inputs.found } else { None };
    if let Some(file) = given {
        check_links(file)?;
    }

    // This error comes first, because with no user to switch to, naming the file wouldn't help.
    let existing_default = default_file.filter(|file| file.exists());
    let account = account(daemon, given.or(existing_default))?;
    if let Some(file) = default_file {
        check_default_file(file)?;
    }
    let Some(account) = account else { return Ok(()) };

    let mut variables = Variables::new();
    variables.add_for_strategy(inputs.strategy.unwrap_or_default());
    variables.add_for_config(inputs.options.unwrap_or_default());

    // A daemon can claim any path as its own, so that file isn't handed over. Its user can read it anyway.
    if let Some(Ok(text)) = daemon_file.map(read) {
        variables.add_for_config(&text);
    }

    let mut handover = Handover::new();
    for file in given.into_iter().chain(default_file) {
        let text = read(file);
        if given == Some(file) || check_protected(file).is_ok() {
            variables.add_for_config(text.as_deref().unwrap_or_default());
        }
        handover.add_file(file, text);
    }
    match child::run(account, variables.into_values(), &handover)? {}
}

/// Returns the user that root switches to: the running daemon's, or else the package's. Returns `None` if this process
/// stays who it is.
///
/// # Errors
/// Fails if there is neither, and another user can change the config `file`.
pub(super) fn account(daemon: Option<&DaemonProcess>, file: Option<&Path>) -> Result<Option<Account>> {
    if !Uid::effective().is_root() {
        return Ok(None);
    }
    if let Some(account) = daemon.map(|daemon| daemon.account).or_else(Account::of_package) {
        return Ok((!account.uid.is_root()).then_some(account));
    }

    if let Some(file) = file {
        check_safe_for_root(file)?;
    }
    Ok(None)
}

/// If this process is root, checks that no other user can change a file whose commands it's about to run.
pub(super) fn check_safe_for_root(file: &Path) -> Result<()> {
    if Uid::effective().is_root()
        && !links::is_own_stream(file)
        && let Err(reason) = check_protected(file)
    {
        bail!(
            "root doesn't act on {}, because {reason}; run the command without sudo, or on a copy that only root can \
             change",
            file.display()
        );
    }
    Ok(())
}

/// If this process is root, checks that a path on its command line leads through no other user's link.
pub(super) fn check_links(file: &Path) -> Result<()> {
    // Any other error is reported by whatever reads the file.
    if Uid::effective().is_root()
        && let Err(error @ OpenError::ForeignLink(_)) = links::open(file)
    {
        return Err(error.into());
    }
    Ok(())
}

/// If this process is root, checks that it may use a config file that nobody has named.
pub(super) fn check_default_file(file: &Path) -> Result<()> {
    // Only root can create this directory, so it was root who decided who may write there.
    if file.starts_with(config::SYSTEM_DIRECTORY) {
        return check_links(file);
    }

    let checked = check_implicit(file, "--config");
    if checked.is_err() && !file.exists() {
        bail!("{} doesn't exist; name the config file with --config", file.display());
    }
    checked
}

/// If this process is root, checks that no other user can change a path that isn't on its command line.
pub(super) fn check_implicit(path: &Path, option: &str) -> Result<()> {
    if !Uid::effective().is_root() {
        return Ok(());
    }
    let shown = path.display();
    check_protected(path).map_err(|reason| {
        anyhow!(
            "root doesn't use {shown} unless you name it, because {reason}; run the command without sudo, or pass \
             `{option} {shown}`"
        )
    })
}

/// Like [`config::read`], but follows no other user's link.
fn read(file: &Path) -> Result<String, String> {
    config::read_text(links::open(file).map_err(|error| error.to_string())?)
}
