//! Finds the daemons on this machine, so that a command sees the same plugins they do.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::Result;
use cluster_client::{Address, Client, Instance, Topology};
use cluster_plugin::PluginRegistry;
use nix::unistd::Uid;

use super::directory::{DirectoryArgs, registry, require_plugins};
use crate::{
    cli::{
        daemon_files::{is_trusted, process_at},
        machine::resolve,
        output::config_error,
        print_error,
        user::{self, Account},
    },
    clock,
    config::{LoadedConfig, SYSTEM_DIRECTORY, load_plugin_settings, system_file},
    platform,
};

// No doc comment here: it would replace the command's description.
#[derive(Debug, Clone, clap::Args)]
pub(in crate::cli) struct DaemonArgs {
    #[command(flatten)]
    pub(in crate::cli) directory: DirectoryArgs,
    /// Name of the daemon whose plugins are meant, if the machine has several
    #[arg(long, value_name = "NAME", env = "CLUSTER_HOST_INSTANCE")]
    pub(in crate::cli) instance: Option<Instance>,
    /// The daemon's address, for a command that has `--api`.
    #[arg(skip = std::env::var("CLUSTER_HOST_API").ok())]
    pub(in crate::cli) address: Option<String>,
}

/// A daemon on this machine, which may or may not be running.
#[derive(Debug, Clone, Default)]
pub(super) struct LocalDaemon {
    /// `None` if it has no file, or one that another user controls.
    pub(super) config: Option<PathBuf>,
    has_file: bool,
    pub(super) directories: Vec<PathBuf>,
    /// The user that the daemon runs as. A stopped one that root would run has none.
    pub(super) account: Option<Account>,
    /// Where the daemon answers, if it's running.
    pub(super) address: Option<Address>,
    pub(super) topologies: Vec<Topology>,
    /// Its environment variables, each terminated by a NUL. Only root can read them, and only while it's running.
    environment: Option<String>,
}

impl DaemonArgs {
    /// If this process is root, switches to the daemon's user. Call this before running any plugin. `config` is the file
    /// on the command line.
    pub(in crate::cli) fn drop_root(&self, config: Option<&Path>) -> Result<()> {
        if !Uid::effective().is_root() {
            return Ok(());
        }

        let (daemon, _) = self.find(config)?;
        let Some(file) = config else { return user::drop_root(daemon.account, daemon.config.as_deref()) };
        // A file that the daemon doesn't use is only meant for it if root has written it.
        let of_file = if daemon.has_config(file) { None } else { Account::of_file(file) };
        match of_file.or_else(|| daemon.running_account()).or_else(|| Account::of_file(file)) {
            Some(account) if !account.uid.is_root() => account.run_again(Some(file)),
            _ => Ok(()),
        }
    }

    /// Returns the plugin directories of the daemon that has, or will have, this config file.
    pub(in crate::cli) fn directories(&self, config: Option<&Path>) -> Result<Vec<PathBuf>> {
        if !self.directory.is_default() {
            return Ok(self.directory.plugins.clone());
        }
        Ok(self.find(config)?.0.directories)
    }

    /// Returns the plugins as `run` would see them, with the same pins and the same secrets hidden. Without `config`, the
    /// daemon's own file applies.
    pub(in crate::cli) fn registry(&self, config: Option<&Path>) -> Result<PluginRegistry> {
        let (daemon, _) = self.find(config)?;
        let is_default = self.directory.is_default();
        let mut registry = registry(if is_default { &daemon.directories } else { &self.directory.plugins })?;
        require_plugins(&registry, is_default)?;

        if let Some(file) = config.or(daemon.config.as_deref()) {
            match daemon.load(file) {
                Ok(loaded) => loaded.config.apply_to(&mut registry, Some(file)),
                Err(error) if config.is_some() => return Err(error),
                // The user may be looking up options in order to fix that very file.
                Err(_) => print_error(&format_args!(
                    "warning: ignoring {}, which can't be read or has errors",
                    file.display()
                )),
            }
        }
        Ok(registry)
    }

    /// Returns the daemon that the command is about, and all others.
    ///
    /// That's the daemon with the file `config` if there is one, and otherwise the one that `--instance` names.
    pub(super) fn find(&self, config: Option<&Path>) -> Result<(LocalDaemon, Vec<LocalDaemon>)> {
        let own = match &self.address {
            Some(address) => address.parse()?,
            None => {
                let instance = clock::runtime()?.block_on(resolve(self.instance.as_ref()));
                Client::local(instance.as_ref()).address().clone()
            }
        };
        let mut daemons = running(&own)?;
        if !self.directory.is_default() {
            daemons.retain(|daemon| self.directory.plugins.iter().any(|directory| daemon.uses(directory)));
        }

        // A daemon that is stopped today has to start again too.
        let (own_file, files) = self.usual_files();
        for file in files {
            if !daemons.iter().any(|daemon| daemon.has_config(&file)) {
                daemons.push(self.stopped(Some(file)));
            }
        }

        let by_config = |file: &Path| daemons.iter().position(|daemon| daemon.has_config(file));
        // A daemon without a file belongs to an application, unless it's only that we don't trust its file.
        let by_address =
            daemons.iter().position(|daemon| daemon.has_file && daemon.address.as_ref() == Some(&own));
        let selected = match config.and_then(by_config).or(by_address).or_else(|| by_config(&own_file)) {
            Some(index) => daemons.remove(index),
            None => self.stopped(None),
        };
        Ok((selected, daemons))
    }

    /// Returns the selected daemon's most likely config file, and every file that is assumed to belong to a daemon.
    fn usual_files(&self) -> (PathBuf, Vec<PathBuf>) {
        let local = PathBuf::from("cluster.toml");
        let mut files = vec![local.clone()];

        // The systemd services use the packaged plugins, not those in a user's home directory.
        let is_packaged = self.directory.plugins.iter().any(|directory| directory.starts_with("/usr"));
        if is_packaged || (self.directory.is_default() && Uid::effective().is_root()) {
            files.extend(entries(SYSTEM_DIRECTORY.as_ref()));
        }
        files.retain(|file| file.exists() && file.extension() == Some("toml".as_ref()));

        let of_service = system_file(self.instance.as_ref());
        (if files.contains(&of_service) { of_service } else { local }, files)
    }

    fn stopped(&self, config: Option<PathBuf>) -> LocalDaemon {
        let account = config.as_deref().and_then(Account::of_file);
        LocalDaemon { config, directories: self.directory.plugins.clone(), account, ..LocalDaemon::default() }
    }
}

impl LocalDaemon {
    fn running_account(&self) -> Option<Account> {
        self.address.as_ref().and(self.account)
    }

    /// If this process is root, checks that it may act on one of the daemon's paths. A daemon that runs as root could do
    /// anything anyway, so its paths are trusted even on a volume that everyone can write to.
    pub(super) fn check_path(&self, path: &Path, option: &str) -> Result<()> {
        let is_root = self.running_account().is_some_and(|account| account.uid.is_root());
        if is_root { Ok(()) } else { user::check_implicit(path, option) }
    }

    /// Looks up a variable in the daemon's environment if we can read it, and otherwise in our own.
    pub(super) fn variable(&self, name: &str) -> Option<String> {
        let Some(all) = &self.environment else { return platform::variable(name) };
        all.split('\0').find_map(|it| Some(it.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
    }

    pub(super) fn load(&self, file: &Path) -> Result<LoadedConfig> {
        load_plugin_settings(file, &|name| self.variable(name)).map_err(|errors| config_error(&errors))
    }

    pub(super) fn uses(&self, directory: &Path) -> bool {
        self.directories.iter().any(|own| is_same_file(own, directory))
    }

    pub(super) fn has_config(&self, file: &Path) -> bool {
        self.config.as_ref().is_some_and(|own| is_same_file(own, file))
    }
}

/// Queries the daemon at `own`, and those at this user's and the systemd services' default sockets.
fn running(own: &Address) -> Result<Vec<LocalDaemon>> {
    let usual = Instance::all().into_iter().map(|it| Client::local(it.as_ref()).address().clone());
    let addresses = [own.clone()].into_iter().chain(usual.filter(|address| address != own));

    let runtime = clock::runtime()?;
    let answers = runtime.block_on(futures_util::future::join_all(addresses.map(ask)));
    Ok(answers.into_iter().flatten().collect())
}

async fn ask(address: Address) -> Option<LocalDaemon> {
    let owner = process_at(&address).await?;
    let client = Client::new(address);
    let daemon = client.daemon().await.ok()?;
    let account = Account::new(owner.uid(), owner.gid());
    Some(LocalDaemon {
        has_file: daemon.config_file.is_some(),
        config: daemon.config_file.map(PathBuf::from).filter(|file| is_trusted(file, account)),
        directories: daemon.plugin_directories.iter().map(PathBuf::from).collect(),
        account: Some(account),
        environment: owner.pid().and_then(|pid| fs::read_to_string(format!("/proc/{pid}/environ")).ok()),
        address: Some(client.address().clone()),
        topologies: client.topologies().await.ok()?.topologies,
    })
}

/// Returns the paths in a directory, sorted. An unreadable directory has none.
pub(super) fn entries(directory: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> =
        fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.path()).collect();
    paths.sort();
    paths
}

/// Whether two paths refer to the same file, which doesn't have to exist yet.
pub(super) fn is_same_file(one: &Path, other: &Path) -> bool {
    let resolve = |path: &Path| path.canonicalize().or_else(|_| std::path::absolute(path)).ok();
    resolve(one) == resolve(other)
}
