//! Which config file and plugin directories a daemon uses, so that a command sees the same plugins it does.

use std::path::{Path, PathBuf};

use anyhow::Result;
use cluster_client::Instance;
use cluster_loader::PluginRegistry;
use nix::unistd::Uid;

use super::directory::{DirectoryArgs, entries, registry, require_plugins};
use crate::{
    cli::{
        machine::{DaemonProcess, LOCAL_FILE, Machine, is_same_file, local_file},
        output::config_error,
        print_error,
        sudo::{self, Inputs},
    },
    config::{LoadedConfig, SYSTEM_DIRECTORY, load_plugin_settings},
    platform,
};

// No doc comment here: it would replace the command's description.
#[derive(Debug, Clone, clap::Args)]
pub(in crate::cli) struct DaemonArgs {
    #[command(flatten)]
    pub(super) directory: DirectoryArgs,
    /// Name of the daemon whose plugins are meant, if the machine has several
    #[arg(long, value_name = "NAME", env = "CLUSTER_HOST_INSTANCE")]
    instance: Option<Instance>,
}

/// The files of a daemon on this machine, which may or may not be running.
#[derive(Debug, Clone)]
pub(in crate::cli) struct Setup {
    /// `None` if it has no file, or one that another user controls.
    pub(super) config: Option<PathBuf>,
    pub(super) directories: Vec<PathBuf>,
    pub(super) process: Option<DaemonProcess>,
}

impl DaemonArgs {
    /// Returns the setup that a command should use to run plugins. Under `sudo`, this [drops root](sudo::drop_root).
    pub(in crate::cli) fn enter(&self, inputs: Inputs<'_>) -> Result<Setup> {
        let machine = self.machine()?;
        let (setup, _) = self.setups(&machine, inputs.given);
        let found = if inputs.given.is_none() { setup.config.as_deref() } else { None };
        sudo::drop_root(machine.selected(inputs.given), Inputs { found, ..inputs })?;
        Ok(setup)
    }

    /// Returns the setup of the daemon that the command is about, and those of all others.
    ///
    /// That's the daemon with the file `config` if there is one, and otherwise the one that `--instance` names.
    pub(in crate::cli) fn find(&self, config: Option<&Path>) -> Result<(Setup, Vec<Setup>)> {
        Ok(self.setups(&self.machine()?, config))
    }

    /// Returns the daemon's plugins, without applying any config file.
    pub(in crate::cli) fn scan(&self, setup: &Setup) -> Result<PluginRegistry> {
        self.directory.scan(setup.process.as_ref())
    }

    /// Returns the plugins as `run` would see them, with the same pins and the same secrets hidden. Without `config`, the
    /// daemon's own file applies.
    pub(in crate::cli) fn registry(&self, setup: &Setup, config: Option<&Path>) -> Result<PluginRegistry> {
        let mut registry = self.scan(setup)?;
        require_plugins(&registry, self.directory.is_default())?;

        if let Some(file) = config.or(setup.config.as_deref()) {
            match setup.load(file) {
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

    fn machine(&self) -> Result<Machine> {
        let address = platform::variable("CLUSTER_HOST_API").map(|address| address.parse()).transpose()?;
        Ok(Machine::find(address, self.instance.as_ref())?)
    }

    fn setups(&self, machine: &Machine, config: Option<&Path>) -> (Setup, Vec<Setup>) {
        let mut setups = Vec::from_iter(machine.running.iter().map(Setup::running));
        if !self.directory.is_default() {
            setups.retain(|setup| self.directory.plugins.iter().any(|directory| setup.uses(directory)));
        }

        // A daemon that is stopped today has to start again too.
        for file in self.usual_files() {
            if !setups.iter().any(|setup| setup.has_config(&file)) {
                setups.push(self.stopped(Some(file)));
            }
        }

        // A daemon without a file belongs to an application, which has its own plugins.
        let running = machine.selected(config).filter(|process| process.has_config_file());
        let by_process = |process| setups.iter().position(|setup| setup.process.as_ref() == Some(process));
        let by_config = |file: &Path| setups.iter().position(|setup| setup.has_config(file));
        let index = config
            .and_then(by_config)
            .or_else(|| by_process(running?))
            .or_else(|| by_config(&machine.default_file()))
            .or_else(|| by_config(LOCAL_FILE.as_ref()));

        if let Some(index) = index {
            return (setups.remove(index), setups);
        }
        if config.is_none() && Uid::effective().is_root() && Path::new(LOCAL_FILE).exists() {
            print_error(&format_args!(
                "warning: root ignores ./{LOCAL_FILE}, because another user can change it"
            ));
        }
        (self.stopped(None), setups)
    }

    /// Returns every file that is assumed to belong to a daemon with these plugin directories.
    fn usual_files(&self) -> Vec<PathBuf> {
        let mut files = Vec::from_iter(local_file());

        // The systemd services use the packaged plugins, not those in a user's home directory.
        let is_packaged = self.directory.plugins.iter().any(|directory| directory.starts_with("/usr"));
        if is_packaged || (self.directory.is_default() && Uid::effective().is_root()) {
            let system = entries(SYSTEM_DIRECTORY.as_ref()).into_iter();
            files.extend(system.filter(|file| file.exists() && file.extension() == Some("toml".as_ref())));
        }
        files
    }

    fn stopped(&self, config: Option<PathBuf>) -> Setup {
        Setup { config, directories: self.directory.plugins.clone(), process: None }
    }
}

impl Setup {
    fn running(process: &DaemonProcess) -> Self {
        Self {
            config: process.trusted_config().map(Path::to_owned),
            directories: process.plugin_directories.clone(),
            process: Some(process.clone()),
        }
    }

    /// Returns the plugins in these directories, as this daemon would check them.
    pub(super) fn registry(&self, directories: &[PathBuf]) -> Result<PluginRegistry> {
        registry(directories, self.process.as_ref().and_then(DaemonProcess::socket_group))
    }

    /// If this process is root, checks that it may act on one of the daemon's paths. A daemon that runs as root could do
    /// anything anyway, so its paths are trusted even on a volume that everyone can write to.
    pub(super) fn check_path(&self, path: &Path, option: &str) -> Result<()> {
        let is_root = self.process.as_ref().is_some_and(|process| process.account.uid.is_root());
        if is_root { Ok(()) } else { sudo::check_implicit(path, option) }
    }

    /// Looks up a variable in the daemon's environment if we can read it, and otherwise in our own.
    pub(super) fn variable(&self, name: &str) -> Option<String> {
        let Some(all) = self.process.as_ref().and_then(|process| process.environment.as_ref()) else {
            return platform::variable(name);
        };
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
