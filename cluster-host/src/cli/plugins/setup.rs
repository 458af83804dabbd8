//! Which config file and plugins a daemon uses, so that a command sees the same ones, and which of them it may run.

use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use cluster_client::Instance;
use cluster_core::Reason;
use cluster_loader::{DirectoryError, PluginRegistry};
use cluster_sdk::ExportKind;
use nix::unistd::Uid;

use super::directory::{self, DirectoryArgs};
use crate::io::permissions::{RootGroup, check_protected};
use crate::{
    cli::{
        machine::{DaemonProcess, LOCAL_FILE, Machine, check_found_file, is_same_file},
        output::config_error,
        print_error,
    },
    config::load_pins,
    platform,
};

// No doc comment here: it would replace the command's description.
#[derive(Debug, Clone, clap::Args)]
pub(in crate::cli) struct DaemonArgs {
    #[command(flatten)]
    directory: DirectoryArgs,
    /// Name of the daemon whose plugins are meant, if the machine has several
    #[arg(long, value_name = "NAME", env = "CLUSTER_HOST_INSTANCE")]
    instance: Option<Instance>,
}

impl DaemonArgs {
    /// Finds the daemons on this machine.
    pub(in crate::cli) fn machine(&self) -> Result<Machine> {
        let address = platform::variable("CLUSTER_HOST_API").map(|address| address.parse()).transpose()?;
        Ok(Machine::find(address, self.instance.as_ref())?)
    }

    /// Returns the plugins for a config file, without applying it.
    pub(in crate::cli) fn scan(&self, machine: &Machine, config: &Path) -> Result<PluginRegistry> {
        scan(&self.directory, machine, Some(config))
    }

    /// Returns the plugins as `run` would see them, with the same pins. Without `given`, the daemon's own file applies.
    pub(in crate::cli) fn registry(&self, machine: &Machine, given: Option<&Path>) -> Result<PluginRegistry> {
        let config = given.map(Path::to_owned).or_else(|| self.default_config(machine));
        let mut registry = scan(&self.directory, machine, config.as_deref())?;
        require_readable(&registry)?;

        if let Some(file) = config {
            match load_pins(&file, &platform::variable) {
                Ok(pins) => registry.apply_config(&pins),
                Err(errors) if given.is_some() => return Err(config_error(&errors)),
                // The user may be looking up options in order to fix that very file.
                Err(_) => print_error(&format_args!(
                    "warning: ignoring the pins in {}, which can't be read or has errors",
                    file.display()
                )),
            }
        }
        Ok(registry)
    }

    /// Returns the config file to use if the command line names none.
    fn default_config(&self, machine: &Machine) -> Option<PathBuf> {
        let file = if self.directory.is_given() {
            // Don't use a daemon's config file, whose pins refer to the plugins in that daemon's directories.
            LOCAL_FILE.into()
        } else if let Some(daemon) = machine.selected_with_file(None) {
            return daemon.trusted_config().map(Path::to_owned);
        } else {
            machine.default_file()
        };

        if !file.exists() {
            return None;
        }
        if let Err(exposure) = check_found_file(&file) {
            print_error(&format_args!("warning: ignoring {}, because {exposure}", file.display()));
            return None;
        }
        Some(file)
    }
}

/// Returns the plugins that a daemon would find for `config`, unless the command line names other directories.
///
/// # Errors
/// Fails if this process is root, and has found a directory by itself that other users can change.
pub(in crate::cli) fn scan(
    args: &DirectoryArgs,
    machine: &Machine,
    config: Option<&Path>,
) -> Result<PluginRegistry> {
    let daemon = if args.is_given() { None } else { machine.selected_with_file(config) };
    let directories = directories(args, daemon, config);
    let mut registry = args.scan(&directories, config)?;
    if let Some(file) = daemon.and_then(|daemon| daemon.config_file.as_deref()) {
        registry = directory::filter_shared_directory(registry, file);
    }

    // If root loaded a plugin that the daemon's user can change, that user would gain root's rights.
    if let Some(user) = machine.user_instead_of_root(config) {
        let help = format!("run it as the daemon's user: {}", user.current_command());
        return Ok(filter_unprotected(registry, directories, user.root_group, help));
    }

    // A daemon whose user we don't trust can name any directory as its plugin directory.
    if let Some(daemon) = daemon.filter(|daemon| !daemon.user.is_trusted()) {
        let help = format!("run it as the daemon's user: {}", daemon.user.current_command());
        return Ok(filter_unprotected(
            registry,
            daemon.plugin_directories.clone(),
            daemon.user.root_group,
            help,
        ));
    }

    if args.is_given() || !Uid::effective().is_root() {
        return Ok(registry);
    }

    // A daemon that runs as root has already loaded its own directories' plugins with these very rights.
    let of_daemon = daemon.map_or(&[][..], |daemon| &daemon.plugin_directories);
    let found = Vec::from_iter(directories.into_iter().filter(|it| it.exists() && !of_daemon.contains(it)));
    for directory in &found {
        if let Err(exposure) = check_protected(directory, RootGroup::Trusted) {
            bail!(
                "root doesn't use the directory {} unless you name it, because {exposure}; run the command without sudo, or name \
                 each plugin directory with --plugins",
                directory.display()
            );
        }
    }
    Ok(filter_unprotected(
        registry,
        found,
        RootGroup::Trusted,
        "run the command without sudo, or name the directory with --plugins".to_owned(),
    ))
}

/// Returns the directories to search, in order.
fn directories(args: &DirectoryArgs, daemon: Option<&DaemonProcess>, config: Option<&Path>) -> Vec<PathBuf> {
    let mut directories = match daemon {
        Some(daemon) => daemon.plugin_directories.clone(),
        None => args.for_config(config),
    };

    match (daemon, config) {
        // The file may be the daemon's next one, or a second daemon's, which has its own plugins.
        (Some(daemon), Some(config)) if !daemon.has_config(config) => {
            let beside = directory::beside(config);
            let is_new =
                |beside: &PathBuf| !daemon.plugin_directories.iter().any(|it| is_same_file(it, beside));
            directories.extend(beside.filter(is_new));
        }
        (None, None) if !args.is_given() => directories.extend(directory::local()),
        _ => {}
    }
    directories
}

/// Keeps a registry from loading any file in `directories` that another user can change.
fn filter_unprotected(
    registry: PluginRegistry,
    directories: Vec<PathBuf>,
    root_group: RootGroup,
    help: String,
) -> PluginRegistry {
    registry.with_load_filter(move |file| {
        if !directories.iter().any(|directory| file.parent() == Some(directory)) {
            return Ok(());
        }
        check_protected(file, root_group).map_err(|exposure| {
            let message = format!("this command doesn't load {}, because {exposure}", file.display());
            Reason::new(message).with_help(help.as_str())
        })
    })
}

/// Fails if a plugin directory can't be read.
fn require_readable(registry: &PluginRegistry) -> Result<()> {
    let Some(problem @ DirectoryError::Unreadable { .. }) = registry.directory_error() else {
        return Ok(());
    };
    let has_strategy = registry.exports().iter().any(|(export, _)| export.kind == ExportKind::Strategy);
    ensure!(has_strategy, "{problem}; {}", registry.missing_plugin_help());
    bail!("{problem}")
}
