//! Builds and starts a host.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use cluster_client::NodeUpdate;
use cluster_core::{
    Epoch, EventLog, LogOptions, Member, MemberState, Membership, Snapshot, membership::MembershipOptions,
};
use cluster_plugin::PluginRegistry;
use tokio::{
    sync::{mpsc, watch},
    task::JoinHandle,
};
use tracing::{error, warn};

use super::{Host, HostHandle, parts::Parts};
use crate::{
    api::{self, Limits},
    clock,
    config::Config,
    controller::{
        ConfigReloader, Context, Controller, DesiredState, FailureDetector, LocalNodeTracker, Mailbox,
        StartError, Stop, incarnation_at,
    },
    net::{ListenAddress, Listener},
    platform,
    runtime_thread::RuntimeThread,
    shared_call::SharedCall,
    state::{EventWriter, RETENTION_EVENTS_MIN, RestoredState, StoreKey},
    status::{Counters, HostStatus, ReadinessCheck},
};

/// How many commands can queue up for the controller.
const COMMANDS_MAX: usize = 64;

/// Configures and starts a [`Host`].
///
/// ```
/// use cluster_host::{Config, Host, ListenAddress, Listener, PluginRegistry};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let directory = tempfile::tempdir()?;
/// let file = directory.path().join("cluster.toml");
/// std::fs::write(&file, "cluster = \"shop\"\n")?;
/// let loaded = Config::load(&file, &|_| None)?;
/// let address = ListenAddress::parse(&format!("unix:{}/api.sock", directory.path().display()))?;
/// let builder = Host::builder(loaded.config, PluginRegistry::new());
/// let host = builder.listen(Listener::bind(&address)?).reload_from(&file).start()?;
/// assert!(host.handle().reload().await?.changes.is_empty());
/// host.stop().await;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Default)]
pub struct HostBuilder {
    config: Config,
    registry: PluginRegistry,
    api: Vec<Listener>,
    probes: Option<Listener>,
    file: Option<PathBuf>,
    incarnation: Option<u64>,
    members: Vec<Member>,
    update: NodeUpdate,
    is_sidecar: bool,
    default_state_directory: Option<PathBuf>,
}

impl HostBuilder {
    pub(super) fn new(config: Config, registry: PluginRegistry) -> Self {
        Self { config, registry, ..Self::default() }
    }

    /// Serves the HTTP API.
    #[must_use]
    pub fn listen(mut self, listener: Listener) -> Self {
        self.api.push(listener);
        self
    }

    /// Serves only `/healthz`, `/ready` and `/metrics`. See [`api::serve_probes`].
    #[must_use]
    pub fn probes(mut self, listener: Listener) -> Self {
        self.probes = Some(listener);
        self
    }

    /// Sets the config file to read on reload.
    #[must_use]
    pub fn reload_from(mut self, file: &Path) -> Self {
        self.file = Some(file.to_owned());
        self
    }

    /// Takes over from a host that exited while its node kept running, so that the restart causes no events.
    ///
    /// `incarnation` is the one that the node started with, and `members` are the previous host's last members. If
    /// there is a state directory, the members are read from there instead.
    #[must_use]
    pub fn resume(mut self, incarnation: u64, members: Vec<Member>) -> Self {
        (self.incarnation, self.members) = (Some(incarnation), members);
        self
    }

    /// Restores changes made to the local node before the host restarted. They apply before the node is announced.
    #[must_use]
    pub(crate) fn update(mut self, update: NodeUpdate) -> Self {
        self.update = update;
        self
    }

    /// Marks the application as independent of this process. If it passes its health check, it stays a member when the
    /// host stops.
    #[must_use]
    pub(crate) fn sidecar(mut self) -> Self {
        self.is_sidecar = true;
        self
    }

    /// Sets the state directory to use if the configuration names none. If it is unusable, the host logs why and saves
    /// no state.
    #[must_use]
    pub fn default_state_directory(mut self, directory: &Path) -> Self {
        self.default_state_directory = Some(directory.to_owned());
        self
    }

    /// Starts the host. It runs on threads of its own, so your tasks can't delay its failure detector.
    ///
    /// # Errors
    /// [`StartError`] if a plugin is missing or must not be loaded, if a linked-in plugin refuses its options, or if
    /// the configured state directory is unusable. If a strategy fails later, that shows up as its topology's `reason`.
    pub fn start(self) -> Result<Host, StartError> {
        let Self { config, mut registry, api, probes, file, members, .. } = self;
        let (now, mut random) = (clock::now(), fastrand::Rng::new());
        let counters = Arc::new(Counters::new(now.wall, &config.cluster));
        for listener in &api {
            if let ListenAddress::Unix(path) = listener.address() {
                registry.protect_socket(path);
            }
        }
        let servers = Servers::bind(&config, api, probes)?;
        let desired = DesiredState::new(config, &mut registry)?;
        counters.plugins(&registry);
        let new_epoch = Epoch(random.u64(..));
        let state = open_state(&desired.config, self.default_state_directory.as_deref())?;
        let members = members.into_iter().map(Arc::new).collect();
        let saved = SavedState { state, snapshot: Snapshot::builder().members(members).build(), new_epoch };
        let local_node = saved.local_node(&desired, self.incarnation, self.is_sidecar, self.update);
        let ctx = Context {
            mailbox: Arc::new(Mailbox::default()),
            status: Arc::new(HostStatus::default()),
            local_node,
            readiness: Arc::new(ReadinessCheck::default()),
            meters: Arc::clone(&counters),
            api: servers.api.first().map(Listener::client_address),
        };
        let thread = RuntimeThread::start("controller").map_err(StartError::Thread)?;
        let on_thread = thread.enter();
        let start_detector =
            |config| FailureDetector::start(config, &desired.config.cluster, Arc::clone(&counters));
        let detector = desired
            .config
            .failure_detector
            .as_ref()
            .map(start_detector)
            .transpose()
            .map_err(StartError::FailureDetector)?;
        let saved_sources = match &saved.state {
            Some(state) => Some(state.content.sources.clone()),
            None if saved.snapshot.members.is_empty() => None,
            None => Some(desired.sources()),
        };
        let membership = Membership::new(saved.membership_options(random.u64(..)), now);
        let events = saved.into_event_writer()?;
        let (commands, requests) = mpsc::channel(COMMANDS_MAX);
        let registry = Arc::new(registry);
        let reloader = file.map(|file| {
            Arc::new(ConfigReloader::new(
                &file,
                &desired.config,
                Arc::clone(&registry),
                Arc::clone(&counters),
            ))
        });
        let handle = HostHandle {
            log: events.log().clone(),
            followers: Arc::clone(&events.followers),
            status: Arc::clone(&ctx.status),
            commands,
            reloader,
            state: events.save_status(),
            crashed_after: events.crashed_after,
            state_directory: events.directory().map(Arc::from),
            readiness: Arc::clone(&ctx.readiness),
            started_at: now.instant,
            counters,
            registry,
            api_counters: Arc::default(),
            restart_risks: Arc::default(),
            survey: SharedCall::default(),
            change_turn: Arc::default(),
            dry_run_turn: Arc::default(),
        };

        let mut controller = Controller::new(membership, events, ctx, detector, random);
        let _all_topologies_are_new = controller.apply(&desired);
        if let Some(sources) = saved_sources {
            controller.restore(&desired, &sources);
        }
        controller.flush_outputs();
        drop(on_thread);

        let (stop, stopping) = watch::channel(None);
        let parts = Parts::default();
        let controller =
            parts.run("controller", thread, controller.run(requests, stop_reason(stopping.clone())));
        let servers = servers.start(&parts, &handle, &stopping).map_err(StartError::Thread)?;
        Ok(Host { handle, stop, controller, servers, parts })
    }
}

/// A host's listening sockets.
struct Servers {
    api: Vec<Listener>,
    probes: Option<Listener>,
    #[cfg(feature = "dns")]
    dns: Option<crate::dns::DnsServer>,
}

impl Servers {
    #[cfg_attr(
        not(feature = "dns"),
        expect(unused_variables, reason = "the configuration refuses the table")
    )]
    fn bind(config: &Config, api: Vec<Listener>, probes: Option<Listener>) -> Result<Self, StartError> {
        #[cfg(feature = "dns")]
        let bind = |dns| {
            crate::dns::DnsServer::bind(dns).map_err(|error| StartError::Dns { address: dns.listen, error })
        };
        Ok(Self {
            api,
            probes,
            #[cfg(feature = "dns")]
            dns: config.dns.as_ref().map(bind).transpose()?,
        })
    }

    /// Starts a thread for each socket, so that a flood on one can't starve the clients of another.
    fn start(
        self,
        parts: &Parts,
        handle: &HostHandle,
        stopping: &watch::Receiver<Option<Stop>>,
    ) -> io::Result<Vec<JoinHandle<()>>> {
        let (backend, stopped) = (|| Arc::new(handle.clone()), || stopped(stopping.clone()));
        let mut servers = Vec::new();
        for listener in self.api {
            servers.push(start_server(
                parts,
                "api",
                api::serve(listener, backend(), Limits::default(), stopped()),
            )?);
        }
        if let Some(listener) = self.probes {
            servers.push(start_server(parts, "probes", api::serve_probes(listener, backend(), stopped()))?);
        }
        #[cfg(feature = "dns")]
        if let Some(dns) = self.dns {
            servers.push(start_server(
                parts,
                "dns",
                dns.serve(handle.log.clone(), Arc::clone(&handle.counters), stopped()),
            )?);
        }
        Ok(servers)
    }
}

fn start_server(
    parts: &Parts,
    name: &'static str,
    server: impl Future<Output = io::Result<()>> + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    Ok(parts.run(name, RuntimeThread::start(name)?, async move {
        if let Err(error) = server.await {
            error!(server = name, err = %error, "server failed");
        }
    }))
}

/// Members and events from before the restart.
struct SavedState {
    /// What was restored from the state directory, if there is one.
    state: Option<RestoredState>,
    /// The fallback if there is no state directory.
    snapshot: Snapshot,
    /// The event log's epoch, unless the saved one continues.
    new_epoch: Epoch,
}

/// Opens the configured state directory, or else the default one if it is usable.
fn open_state(config: &Config, default: Option<&Path>) -> Result<Option<RestoredState>, StartError> {
    let open = |directory: &Path| {
        let node = config.node.as_ref().map(|node| node.name.clone());
        let boot_id = platform::boot_id().inspect_err(|error| {
            let help =
                "let the daemon read /proc/sys, or a drain and runtime attributes won't survive its restarts";
            warn!(err = %error, help, "cannot read the boot ID; assuming that the machine has rebooted");
        });

        let key = StoreKey { cluster: config.cluster.clone(), node, boot_id: boot_id.ok() };
        RestoredState::open(directory, key)
    };
    match (&config.state.directory, default) {
        _ if !config.state.enabled => Ok(None),
        (Some(directory), _) => Ok(Some(open(directory)?)),
        (None, Some(default)) => {
            Ok(open(default).inspect_err(|error| warn!(err = %error, "no state is saved")).ok())
        }
        (None, None) => Ok(None),
    }
}

impl SavedState {
    fn snapshot(&self) -> &Snapshot {
        self.state.as_ref().map_or(&self.snapshot, |state| &state.content.snapshot)
    }

    /// Returns the local node's saved member. A machine that was cloned or has a new address counts as a different
    /// node.
    fn saved_node(&self, config: &Config) -> Option<&Member> {
        let member = self.snapshot().local()?;
        config.node.as_ref().is_none_or(|node| node.name == member.name).then_some(member)
    }

    /// Returns the local node's initial state. An application that has outlived its sidecar keeps its incarnation, so
    /// that other nodes don't report a restart.
    fn local_node(
        &self,
        desired: &DesiredState,
        incarnation: Option<u64>,
        is_sidecar: bool,
        update: NodeUpdate,
    ) -> LocalNodeTracker {
        let node = desired.config.node.as_ref();
        let is_checked = node.is_some_and(|node| node.check.is_some());
        let is_same_boot = self.state.as_ref().is_none_or(|state| state.content.is_same_boot);
        let saved = self.saved_node(&desired.config);
        let continued = if is_same_boot { saved } else { None };
        let running = continued.filter(|it| matches!(it.state, MemberState::Up | MemberState::Leaving));
        let outlasting = if desired.attaches() {
            // The connector will report the incarnation, and the node has restarted only if that differs.
            continued
        } else if is_checked || node.is_some_and(|node| !node.roles.is_empty()) {
            running
        } else {
            None
        };
        let incarnation =
            if is_sidecar { incarnation.or_else(|| outlasting?.incarnation) } else { incarnation };
        let mut tracker = LocalNodeTracker::new(
            desired.config.local_node(incarnation.unwrap_or_else(|| incarnation_at(clock::now().wall))),
        );
        if is_sidecar {
            tracker.set_sidecar();
            if let Some(saved) = saved {
                tracker.restore(saved, is_same_boot);
            }
        }
        if is_checked {
            tracker.await_check(running.is_some());
        }
        if update != NodeUpdate::default()
            && let Err(error) = tracker.update(update)
        {
            warn!(err = %error, "earlier changes of the local node are ignored");
        }
        tracker
    }

    fn membership_options(&self, seed: u64) -> MembershipOptions {
        let snapshot = self.snapshot();
        MembershipOptions {
            revision: snapshot.revision,
            members: snapshot.members.clone(),
            is_isolated: snapshot.is_isolated,
            seed,
            local: None,
        }
    }

    fn into_event_writer(self) -> Result<EventWriter, StartError> {
        if let Some(state) = self.state {
            return Ok(EventWriter::with_disk(state, self.new_epoch)?);
        }
        let options =
            LogOptions { epoch: self.new_epoch, revision: 0, retention_events_max: RETENTION_EVENTS_MIN };
        Ok(EventWriter::without_disk(EventLog::new(options, self.snapshot)))
    }
}

/// Waits until the host stops or is dropped.
async fn stopped(stopping: watch::Receiver<Option<Stop>>) {
    stop_reason(stopping).await;
}

/// Like [`stopped`], but returns the reason.
async fn stop_reason(mut stopping: watch::Receiver<Option<Stop>>) -> Stop {
    stopping.wait_for(Option::is_some).await.ok().and_then(|reason| *reason).unwrap_or(Stop::Daemon)
}
