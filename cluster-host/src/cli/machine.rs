//! Finds the daemons on this machine, and the config file that a command means by default.

mod process;

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::bail;
use cluster_client::{Address, Client, Error as ClientError, ErrorKind, Instance, MemberFilter};
use cluster_core::{DAEMON_ATTRIBUTE, Member, SERVICE_ATTRIBUTE};
use futures_util::future::join_all;
use nix::unistd::Uid;

pub(super) use self::process::{DaemonProcess, is_same_file};
use super::{ApiArgs, CommandError, daemon_user::DaemonUser, filter::overview, print_error};
use crate::{
    clock,
    config::{DAEMON_SERVICE, system_file},
    io::permissions::{Exposure, RootGroup, check_owner, check_protected},
    net::{CredentialFileError, CredentialFiles},
    text::{joined, prefixed},
};

/// The default config file, in the current directory.
pub(super) const LOCAL_FILE: &str = "cluster.toml";

/// The running daemons, and which of them the command line selects.
pub(super) struct Machine {
    /// The selected instance, after [`resolve`].
    pub(super) instance: Option<Instance>,
    /// Where the selected daemon answers, if it's running.
    address: Address,
    running: Vec<DaemonProcess>,
}

/// A daemon that runs on this machine, or that should.
pub(super) struct LocalDaemon {
    /// `None` for the unnamed daemon.
    pub(super) instance: Option<Instance>,
    pub(super) client: Client,
    /// Its node, or `None` if it's a watcher.
    pub(super) node: Result<Option<Arc<Member>>, ClientError>,
}

/// What `--instance` selects.
pub(super) enum Selection {
    /// The daemon with this name, or the unnamed one, and its own node.
    Daemon(Option<Instance>),
    /// A service of such a daemon.
    Service { daemon: Option<Instance>, service: Instance },
    /// No running daemon has such a service, and there's no trace of a daemon with this name. It may be about to start.
    Unknown(Instance),
}

impl Selection {
    /// Returns the name of the selected daemon's socket.
    pub(super) fn daemon(&self) -> Option<&Instance> {
        match self {
            Self::Daemon(daemon) | Self::Service { daemon, .. } => daemon.as_ref(),
            Self::Unknown(daemon) => Some(daemon),
        }
    }
}

impl Machine {
    /// Asks the daemon at `address`, and those at this user's and the systemd services' default sockets.
    pub(super) fn find(address: Option<Address>, instance: Option<&Instance>) -> io::Result<Self> {
        let runtime = clock::runtime()?;
        let instance = runtime.block_on(resolve(instance)).daemon().cloned();
        let selected = address.map_or_else(|| Client::local(instance.as_ref()), Client::new);
        let address = selected.address().clone();

        let mut clients = vec![selected];
        let usual = instances().into_iter().map(|instance| Client::local(instance.as_ref()));
        clients.extend(usual.filter(|client| *client.address() != address));

        let answers = runtime.block_on(join_all(clients.iter().map(DaemonProcess::ask)));
        Ok(Self { instance, address, running: answers.into_iter().flatten().collect() })
    }

    /// Returns the running daemon that a command is about: the one with the file `config`, or else the selected one.
    pub(super) fn selected(&self, config: Option<&Path>) -> Option<&DaemonProcess> {
        let by_config = self.running.iter().find(|daemon| config.is_some_and(|file| daemon.has_config(file)));
        by_config.or_else(|| self.running.iter().find(|daemon| daemon.address() == self.address))
    }

    /// Like [`Machine::selected`], but a daemon without a file belongs to an application, which has its own plugins.
    pub(super) fn selected_with_file(&self, config: Option<&Path>) -> Option<&DaemonProcess> {
        self.selected(config).filter(|daemon| daemon.config_file.is_some())
    }

    /// If this process is root, returns the user who should run the plugins instead: the selected daemon's, another
    /// running daemon's, or the package's.
    pub(super) fn user_instead_of_root(&self, config: Option<&Path>) -> Option<DaemonUser> {
        if !Uid::effective().is_root() {
            return None;
        }
        if let Some(DaemonProcess { user, .. }) = self.selected(config) {
            return (!user.uid.is_root()).then_some(*user);
        }

        let running = self.running.iter().map(|daemon| daemon.user);
        running.chain(DaemonUser::of_package()).find(|user| !user.uid.is_root())
    }

    /// Fails for root where the daemon has a user of its own. This is for commands that run strategies: as root, those
    /// would run that user's commands, and hide that it can't read a secret.
    pub(super) fn refuse_root(&self, config: Option<&Path>) -> anyhow::Result<()> {
        if let Some(user) = self.user_instead_of_root(config) {
            bail!(
                "this command runs strategies, so it needs the daemon's user instead of root:\n{}",
                user.current_command()
            );
        }
        Ok(())
    }

    /// Whether the selected daemon is expected at its default socket.
    pub(super) fn has_default_address(&self) -> bool {
        self.address == *Client::local(self.instance.as_ref()).address()
    }

    /// Returns the selected daemon's most likely config file, for when it isn't running. The file may not exist.
    pub(super) fn default_file(&self) -> PathBuf {
        let system = system_file(None);
        if self.instance.is_none() && local_file().is_none() && system.exists() {
            return system;
        }
        file_to_run(self.instance.as_ref())
    }
}

/// Returns a daemon's own node, unless it's a watcher.
async fn local_member(client: &Client) -> Result<Option<Arc<Member>>, ClientError> {
    let Some(name) = overview(client).await?.local_node else { return Ok(None) };
    match client.explain(&name).await {
        // The node has just been renamed, or the daemon is stopping.
        Err(error) if error.status() == Some(404) => Ok(None),
        result => Ok(result?.member),
    }
}

impl LocalDaemon {
    async fn ask(instance: Option<Instance>, client: Client) -> Self {
        let node = local_member(&client).await;
        Self { instance, client, node }
    }

    async fn at_default_socket(instance: Option<Instance>) -> Self {
        let client = Client::local(instance.as_ref());
        Self::ask(instance, client).await
    }

    pub(super) fn member(&self) -> Option<&Member> {
        self.node.as_ref().ok()?.as_deref()
    }

    /// Returns the members that it runs as its services.
    pub(super) async fn services(&self) -> Result<Vec<Arc<Member>>, ClientError> {
        let Some(own) = self.member() else { return Ok(Vec::new()) };
        let mut filter = MemberFilter::default();
        filter.attributes.push((DAEMON_ATTRIBUTE.to_owned(), own.name.to_string()));
        Ok(self.client.members_matching(&filter).await?.members)
    }

    /// Returns what `--instance` needs to select this daemon. The unnamed one answers to the name of its service.
    fn selector(&self) -> Option<String> {
        let service = || Some(self.member()?.attributes.get(SERVICE_ATTRIBUTE)?.to_owned());
        self.instance.as_ref().map(ToString::to_string).or_else(service)
    }

    pub(super) fn label(&self) -> String {
        self.selector().unwrap_or_else(|| "the unnamed daemon".to_owned())
    }

    /// Says what to do about a daemon that doesn't answer.
    pub(super) fn advice(&self, error: &ClientError) -> String {
        if error.kind != ErrorKind::NotRunning {
            return error.help.clone().unwrap_or_else(|| "see its log".to_owned());
        }
        format!("run 'systemctl enable --now cluster-host{}'", prefixed("@", self.instance.as_ref()))
    }
}

impl ApiArgs {
    /// Creates a client for the selected daemon.
    pub(super) async fn client(&self) -> Result<Client, CommandError> {
        match self.selection().await {
            Selection::Unknown(name) => {
                Err(CommandError::UnknownInstance(name, prefixed("; ", choices().await)))
            }
            selection => Ok(self.client_for(selection, None)?),
        }
    }

    /// Creates a client for `--api`, or else for `fallback`, or else for the default socket, whether or not a daemon has that.
    pub(super) async fn client_or(&self, fallback: Option<Address>) -> Result<Client, CredentialFileError> {
        self.client_for(self.selection().await, fallback)
    }

    async fn selection(&self) -> Selection {
        match (&self.address, self.instance.clone()) {
            (Some(_), Some(service)) => Selection::Service { daemon: None, service },
            (_, instance) => resolve(instance.as_ref()).await,
        }
    }

    fn client_for(
        &self,
        selection: Selection,
        fallback: Option<Address>,
    ) -> Result<Client, CredentialFileError> {
        let Self { address, token_file, ca, cert, key, .. } = self.clone();
        let files = CredentialFiles { token: token_file, ca, certificate: cert.zip(key) };
        let client = files.client(address.or(fallback), selection.daemon())?;
        Ok(match selection {
            Selection::Service { service, .. } => client.with_instance(service),
            Selection::Daemon(_) | Selection::Unknown(_) => client,
        })
    }

    /// Whether the command line names one daemon.
    pub(super) fn selects_one(&self) -> bool {
        self.address.is_some() || self.instance.is_some()
    }

    /// Returns the daemon that the command line names, or else all of the machine's. Fails unless one of them answers.
    pub(super) async fn daemons(&self) -> Result<Vec<LocalDaemon>, CommandError> {
        let mut daemons = if self.selects_one() {
            vec![LocalDaemon::ask(self.instance.clone(), self.client().await?).await]
        } else {
            with_sockets().await
        };
        if daemons.iter().all(|daemon| daemon.node.is_err()) {
            // One that hangs is a bigger problem than one that isn't running.
            let hangs =
                |daemon: &LocalDaemon| daemon.node.as_ref().is_err_and(|it| it.kind != ErrorKind::NotRunning);
            let worst = daemons.iter().position(hangs).unwrap_or(0);
            daemons.swap_remove(worst).node?;
        }
        Ok(daemons)
    }
}

async fn with_sockets() -> Vec<LocalDaemon> {
    join_all(instances().into_iter().map(LocalDaemon::at_default_socket)).await
}

/// Returns the instances that have a default socket, or that should. `None` stands for the unnamed daemon.
fn instances() -> Vec<Option<Instance>> {
    let mut instances = Instance::all();
    for instance in enabled_with_own_file().map(Some) {
        if !instances.contains(&instance) {
            instances.push(instance);
        }
    }

    // Without any daemon, the error is about the usual one.
    if instances.is_empty() {
        instances.push(None);
    }
    instances
}

/// Returns the instances that systemd starts at boot with a file of their own. A stopped one has no other trace.
fn enabled_with_own_file() -> impl Iterator<Item = Instance> {
    let links = fs::read_dir("/etc/systemd/system/multi-user.target.wants").into_iter().flatten().flatten();
    let instances = links.filter_map(|link| {
        link.file_name().to_str()?.strip_prefix("cluster-host@")?.strip_suffix(".service")?.parse().ok()
    });
    instances.filter(|instance| system_file(Some(instance)).exists())
}

/// Finds out what `--instance` means on this machine. A running daemon of that name comes first.
pub(super) async fn resolve(name: Option<&Instance>) -> Selection {
    let Some(name) = name else { return Selection::Daemon(None) };
    let named = Selection::Daemon(Some(name.clone()));
    let is_stopped = |error: ClientError| error.kind == ErrorKind::NotRunning;
    let has_socket = Instance::all().contains(&Some(name.clone()));
    if has_socket && !Client::local(Some(name)).holds().await.is_err_and(is_stopped) {
        return named;
    }

    let unnamed = LocalDaemon::at_default_socket(None).await;
    if unnamed.selector() == Some(name.to_string()) {
        return Selection::Daemon(None);
    }
    // The unnamed daemon is the first.
    let mut first_status = None;
    for daemon in Instance::all() {
        match Client::local(daemon.as_ref()).with_instance(name.clone()).holds().await {
            Ok(_) => return Selection::Service { daemon, service: name.clone() },
            Err(error) => first_status = first_status.or_else(|| Some(error.status())),
        }
    }

    // If the main daemon doesn't answer, it probably has the service.
    let is_unknown = first_status == Some(Some(404)) && !has_socket && !system_file(Some(name)).exists();
    if is_unknown { Selection::Unknown(name.clone()) } else { named }
}

/// Fails if any daemon has returned an error. Each different one is shown once, and the last decides the exit code.
pub(super) fn fail_with_all(mut errors: Vec<ClientError>) -> Result<(), CommandError> {
    let mut seen = BTreeSet::new();
    errors.retain(|error| seen.insert(error.to_string()));

    let Some(last) = errors.pop() else { return Ok(()) };
    for error in errors {
        print_error(&error);
    }
    Err(last.into())
}

/// Names the daemons that answer, for an error about one that doesn't, or that has no node.
pub(super) async fn choices() -> Option<String> {
    let mut names = Vec::new();
    for daemon in with_sockets().await.iter().filter(|it| it.node.is_ok()) {
        names.extend(daemon.selector().filter(|name| name != DAEMON_SERVICE));
        if let Ok(running) = daemon.client.daemon().await {
            names.extend(running.instances.into_keys());
        }
    }
    let names = joined(names, ", ");
    (!names.is_empty()).then(|| format!("on this machine, --instance can select: {names}"))
}

/// Returns the file that `run` reads without `--config`. Instances are usually systemd services, so their files come first.
pub(super) fn file_to_run(instance: Option<&Instance>) -> PathBuf {
    let system = system_file(instance);
    if instance.is_some() && (system.exists() || local_file().is_none()) { system } else { LOCAL_FILE.into() }
}

/// Returns `./cluster.toml` if it exists, and belongs to this user or root.
pub(super) fn local_file() -> Option<PathBuf> {
    check_owner(LOCAL_FILE.as_ref()).is_ok().then(|| LOCAL_FILE.into())
}

/// Checks that a command other than `run` may use an existing config file that nobody has named.
pub(super) fn check_found_file(file: &Path) -> Result<(), Exposure> {
    if Uid::effective().is_root() {
        return check_protected(file, RootGroup::Untrusted);
    }
    check_local_file(file)
}

/// If a file is `./cluster.toml`, checks that it isn't somebody else's. Anyone can leave one in a directory such as `/tmp`.
pub(super) fn check_local_file(file: &Path) -> Result<(), Exposure> {
    if file == LOCAL_FILE { check_owner(file) } else { Ok(()) }
}

/// Returns the error for a config file that has failed one of those checks.
pub(super) fn unnamed_file_error(file: &Path, exposure: &Exposure) -> anyhow::Error {
    let shown = file.display();
    anyhow::anyhow!(
        "{shown} isn't used unless you name it, because {exposure}; if you trust it, pass `--config {shown}`"
    )
}
