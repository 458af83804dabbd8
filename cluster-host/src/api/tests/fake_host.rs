//! A host without a controller, and an API server for it, for tests of the API and the commands.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, SystemTime},
};

use cluster_client::{DiscoveryErrors, Forgotten, Hook, HookFailure, Preview, Topology};
use cluster_core::{
    Attempt, Attributes, ConnectionDetails, ConnectionState, Cursor, Epoch, Event, EventKind, EventLog,
    Explanation, Health, LocalKey, LocalKind, LocalStatus, LogOptions, Member, MemberState, MemberTopology,
    MissingCause, MissingNode, Node, NodeName, NodeUpdate, Overrides, ReportDetails, Snapshot,
    TopologyStatus, UpdatedNode,
};
use cluster_loader::PluginRegistry;
use cluster_sdk::ExportKind;
use libcluster_engine::UpdateError;
use tempfile::TempDir;
use tokio::{sync::oneshot, task::JoinHandle};

use crate::{
    api::{ApiCounters, Backend, BoxFuture, Limits, serve},
    connectors,
    net::{AccessConfig, ListenAddress, Listener},
    reload::{ConfigDiff, NamedChanges, ReloadError, Reloaded},
    status::{Counters, NotReady, PluginUse, ReadinessCheck, ReadinessInputs, Ready},
};

pub(crate) const EPOCH: Epoch = Epoch(0x0192_a5c7_d1e8_f402);
/// Maximum number of events in the log of a [`FakeHost`].
pub(crate) const RETENTION: usize = 4_096;

/// Returns a time, in milliseconds after 2026-01-01.
pub(crate) fn at(milliseconds: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(1_767_225_600) + Duration::from_millis(milliseconds)
}

pub(crate) fn cursor(revision: u64) -> Cursor {
    Cursor { epoch: EPOCH, revision }
}

/// Returns a member with all optional fields.
pub(crate) fn member(name: &str) -> Member {
    let reported = |name: &str, connection, reason: Option<&str>| {
        MemberTopology::builder()
            .name(name.parse().unwrap())
            .connection(connection)
            .since(at(1_000))
            .reason(reason.map(Into::into))
            .removed_at(None)
            .readiness(cluster_core::Readiness::Ready)
            .silent(false)
            .build()
    };
    Member::builder()
        .name(name.parse().unwrap())
        .is_self(false)
        .state(MemberState::Down)
        .incarnation(Some(17))
        .addresses(["10.0.0.7:9000".to_owned(), "[fd00::7]:9000".to_owned()].into())
        .attributes([("zone", "eu-1")].into_iter().collect())
        .topologies(
            [
                reported("gossip", ConnectionState::None, None),
                reported("mesh", ConnectionState::Down, Some("connection refused")),
            ]
            .into(),
        )
        .since(at(1_234))
        .reason(Some("connection lost: \"peer\" reset".into()))
        .build()
}

/// Returns a member without optional fields.
pub(crate) fn bare_member(name: &str, state: MemberState) -> Member {
    Member::builder()
        .name(name.parse().unwrap())
        .is_self(false)
        .state(state)
        .incarnation(None)
        .addresses([].into())
        .attributes(Attributes::default())
        .topologies([].into())
        .since(at(0))
        .reason(None)
        .build()
}

/// Returns a [`bare_member`] that one topology reports, with this connection.
pub(crate) fn reported_member(
    name: &str,
    state: MemberState,
    topology: &str,
    connection: ConnectionState,
) -> Member {
    let reported = MemberTopology::builder()
        .name(topology.parse().unwrap())
        .connection(connection)
        .since(at(0))
        .reason(None)
        .removed_at(None)
        .readiness(cluster_core::Readiness::Ready)
        .silent(false)
        .build();

    let mut member = bare_member(name, state);
    member.topologies = [reported].into();
    member
}

pub(crate) fn snapshot(revision: u64, members: impl IntoIterator<Item = Member>) -> Snapshot {
    let members = members.into_iter().map(Arc::new);
    let mut snapshot = Snapshot::builder().revision(revision).members(members.collect()).build();
    let status = LocalStatus {
        found: None,
        key: LocalKey::ANCHOR,
        kind: LocalKind::Application,
        overrides: Overrides::default(),
    };
    snapshot.local_statuses =
        Arc::new(snapshot.local().map(|local| (local.name.clone(), status)).into_iter().collect());
    snapshot
}

pub(crate) fn event(revision: u64, kind: EventKind, member: Option<Member>) -> Event {
    Event::builder()
        .changed(Vec::new())
        .revision(revision)
        .kind(kind)
        .node(member.as_ref().map(|member| member.name.clone()))
        .member(member.map(Arc::new))
        .topology(None)
        .status(None)
        .reason(None)
        .at(at(revision))
        .is_isolated(false)
        .build()
}

pub(crate) fn topology() -> Topology {
    Topology::builder()
        .name("gossip".parse().unwrap())
        .strategy("gossip".to_owned())
        .plugin_version(Some("1.2.0".to_owned()))
        .plugin(Some("strategy-gossip".to_owned()))
        .isolation(cluster_client::Isolation::InProcess)
        .connector("none".to_owned())
        .connector_isolation(None)
        .status(
            TopologyStatus::builder()
                .includes_self(false)
                .seeds_answer(None)
                .health(Health::Degraded)
                .reason(Some("no route to host".into()))
                .since(at(5_000))
                .answered(true)
                .heartbeat_timeout_ms(None)
                .missing(vec![missing("b@h")])
                .unmanaged(vec!["x@h".parse().unwrap()])
                .build(),
        )
        .members(2)
        .counters([("datagrams_bad".to_owned(), 4), ("pages".to_owned(), 2)].into())
        .unwatched(Vec::new())
        .restarts(1)
        .last_report(Some(at(6_000)))
        .last_success(Some(at(6_001)))
        .errors(DiscoveryErrors::builder().degraded(3).denied(1).rejected(0).exited(2).build())
        .build()
}

fn missing(name: &str) -> MissingNode {
    MissingNode::builder()
        .name(name.parse().unwrap())
        .cause(MissingCause::NotListed)
        .reason("its strategy does not report it any more".into())
        .since(at(58_000))
        .removed_at(Some(at(68_000)))
        .build()
}

/// Returns a hook that has delivered events, and fails now.
pub(crate) fn hook() -> Hook {
    Hook::builder()
        .name("pager".to_owned())
        .action("post https://pager.example/events".to_owned())
        .cursor(cursor(7))
        .saved_cursor(Some(cursor(5)))
        .save_error(None)
        .lag(Some(3))
        .delivered(7)
        .failed(2)
        .given_up(0)
        .last_success(Some(at(1_000)))
        .last_failure(Some(
            HookFailure::builder().at(at(2_000)).reason("503 Service Unavailable".to_owned()).build(),
        ))
        .next_attempt(Some(at(64_000)))
        .build()
}

pub(crate) fn explanation(name: &str) -> Explanation {
    let node =
        Node::try_new(name).unwrap().address("10.0.0.7:9000").with_incarnation(17).attribute("zone", "eu-1");
    let attempt = |milliseconds, failure: Option<&str>| {
        Attempt::builder().at(at(milliseconds)).failure(failure.map(Into::into)).build()
    };
    Explanation::builder()
        .name(name.parse().unwrap())
        .member(Some(Arc::new(member(name))))
        .reported_by(vec![
            ReportDetails::builder()
                .topology("gossip".parse().unwrap())
                .node(node)
                .since(at(0))
                .renewed_at(at(57_000))
                .expires_at(Some(at(87_000)))
                .missing(Some(missing(name)))
                .build(),
        ])
        .connections(vec![
            ConnectionDetails::builder()
                .connector("tcp".into())
                .state(ConnectionState::Down)
                .since(at(1_000))
                .failures(2)
                .attempts(vec![
                    attempt(500, None),
                    attempt(2_000, Some("connection refused")),
                    attempt(9_000, Some("no route to host")),
                ])
                .next_attempt(Some(at(72_000)))
                .awaits_heartbeat(false)
                .retained_reason(Some("it would cost others".into()))
                .build(),
        ])
        .failure_detector(None)
        .failure_detector_address(None)
        .answers_only_by_tcp(false)
        .daemon_version(None)
        .is_version_unsupported(false)
        .suspicion(None)
        .disconnect(None)
        .disconnect_obstacles(None)
        .damped_until(None)
        .build()
}

/// A host without a controller.
pub(crate) struct FakeHost {
    pub(crate) log: EventLog,
    pub(crate) api_counters: Arc<ApiCounters>,
    node: NodeName,
    pub(crate) topologies: Vec<Topology>,
    pub(crate) readiness: ReadinessCheck,
    pub(crate) counters: Counters,
    /// Response of `alive`. It never completes if this is `None`.
    pub(crate) alive: Option<bool>,
}

impl FakeHost {
    /// Creates a host with these members at this revision.
    pub(crate) fn new(revision: u64, members: impl IntoIterator<Item = Member>) -> Self {
        let options = LogOptions { epoch: EPOCH, revision, retention_events_max: RETENTION };
        Self {
            log: EventLog::new(options, snapshot(revision, members)),
            api_counters: Arc::default(),
            node: "a@h".parse().unwrap(),
            topologies: vec![topology()],
            readiness: ReadinessCheck::default(),
            counters: Counters::new(at(0), "shop", Default::default()),
            alive: Some(true),
        }
    }
}

impl Backend for FakeHost {
    fn log(&self) -> &EventLog {
        &self.log
    }

    fn api_counters(&self) -> &Arc<ApiCounters> {
        &self.api_counters
    }

    fn node(&self) -> Option<NodeName> {
        Some(self.node.clone())
    }

    fn topologies(&self) -> Vec<Topology> {
        self.topologies.clone()
    }

    fn finders(&self) -> std::collections::BTreeMap<String, libcluster_engine::FinderStats> {
        [(
            "containers".to_owned(),
            libcluster_engine::FinderStats { strategy: "docker".to_owned(), is_up: true },
        )]
        .into()
    }

    fn hooks(&self) -> Vec<Hook> {
        vec![hook()]
    }

    fn update_node(&self, _: LocalKey, _: NodeUpdate) -> BoxFuture<'_, Result<UpdatedNode, UpdateError>> {
        Box::pin(async { Err(UpdateError::NoNode) })
    }

    fn set_machine_hold(&self, _: Option<String>) -> BoxFuture<'_, Result<Option<String>, UpdateError>> {
        Box::pin(async { Err(UpdateError::Stopping) })
    }

    /// Explains the members.
    fn explain(&self, name: NodeName) -> BoxFuture<'_, Option<Explanation>> {
        let (_, snapshot) = self.log.snapshot();
        let known = snapshot.members.contains_key(&name).then(|| explanation(name.as_str()));
        Box::pin(async move { known })
    }

    /// Removes nodes whose name begins with `missing`. The strategies still report the members.
    fn forget(&self, name: NodeName) -> BoxFuture<'_, Option<Forgotten>> {
        let (_, snapshot) = self.log.snapshot();
        let topologies = |names: &[&str]| names.iter().map(|name| name.parse().unwrap()).collect();
        let forgotten = |removed_from, reported_by| {
            Some(
                Forgotten::builder()
                    .name(name.clone())
                    .removed_from(topologies(removed_from))
                    .reported_by(topologies(reported_by))
                    .build(),
            )
        };
        let forgotten = if name == self.node {
            forgotten(&[], &[])
        } else if name.as_str().starts_with("missing") {
            forgotten(&["gossip"], &["mesh"])
        } else if snapshot.members.contains_key(&name) {
            forgotten(&[], &["gossip"])
        } else {
            None
        };
        Box::pin(async move { forgotten })
    }

    fn plugins(&self) -> BoxFuture<'_, (Arc<PluginRegistry>, Vec<PluginUse>)> {
        let registry = PluginRegistry::new().with_builtin(connectors::plugin()).unwrap();
        let uses = ["none", "tcp"].map(|name| PluginUse {
            user: crate::config::PluginUser::Topology("gossip".parse().unwrap()),
            kind: ExportKind::Connector,
            name: name.to_owned(),
        });
        Box::pin(async move { (Arc::new(registry), uses.into()) })
    }

    /// A dry run returns a change. A real reload is rejected.
    fn reload(&self, dry_run: bool) -> BoxFuture<'_, Result<Reloaded, ReloadError>> {
        let name = || "office".parse().unwrap();
        let preview = Preview::builder().joins(vec!["b@h".parse().unwrap()]).build();
        let reloaded = Reloaded {
            changes: ConfigDiff {
                added: vec![name()],
                hooks: NamedChanges { added: vec!["pager".to_owned()], ..NamedChanges::default() },
                ..ConfigDiff::default()
            },
            plugin_files: Vec::new(),
            service_errors: Vec::new(),
            warnings: vec!["cluster.toml:3: probably unintended".to_owned()],
            previews: [(name(), preview)].into(),
        };
        Box::pin(async move {
            if dry_run {
                Ok(reloaded)
            } else {
                Err(ReloadError::RestartRequired { keys: vec!["node.name"], unit: "cluster-host".to_owned() })
            }
        })
    }

    fn alive(&self) -> BoxFuture<'_, bool> {
        let alive = self.alive;
        Box::pin(async move {
            match alive {
                Some(alive) => alive,
                None => std::future::pending().await,
            }
        })
    }

    fn ready(&self) -> Result<Ready, NotReady> {
        let snapshot = self.log.snapshot().1;
        let inputs = ReadinessInputs {
            snapshot: &snapshot,
            node: Some(&self.node),
            topologies: &self.topologies,
            without_plugin: &BTreeSet::new(),
            is_starting: true,
            state_directory: None,
        };
        self.readiness.check(inputs)
    }

    fn counters(&self) -> &Counters {
        &self.counters
    }
}

/// API server of a fake host.
pub(crate) struct Server {
    pub(crate) address: ListenAddress,
    pub(crate) log: EventLog,
    pub(crate) api_counters: Arc<ApiCounters>,
    stop: oneshot::Sender<()>,
    served: JoinHandle<std::io::Result<()>>,
    _scratch: TempDir,
}

impl Server {
    /// Starts a server on a Unix socket.
    pub(crate) fn start(fake: FakeHost, limits: Limits) -> Self {
        let scratch = tempfile::tempdir().unwrap();
        let address = ListenAddress::Unix(scratch.path().join("api.sock"));
        Self::on(scratch, &address, fake, limits)
    }

    /// Starts a server on a free port of loopback.
    pub(crate) fn start_tcp(fake: FakeHost, limits: Limits) -> Self {
        let address = ListenAddress::parse("127.0.0.1:0").unwrap();
        Self::on(tempfile::tempdir().unwrap(), &address, fake, limits)
    }

    /// Starts a server on a free port of loopback with access rules.
    pub(crate) fn start_with_access(fake: FakeHost, access: &AccessConfig) -> Self {
        Self::start_with_access_and_limits(fake, access, Limits::default())
    }

    pub(crate) fn start_with_access_and_limits(
        fake: FakeHost,
        access: &AccessConfig,
        limits: Limits,
    ) -> Self {
        let address = ListenAddress::parse("127.0.0.1:0").unwrap();
        let listener = Listener::bind_with_access(&address, access).unwrap();
        Self::listening(tempfile::tempdir().unwrap(), listener, fake, limits)
    }

    fn on(scratch: TempDir, address: &ListenAddress, fake: FakeHost, limits: Limits) -> Self {
        Self::listening(scratch, Listener::bind(address).unwrap(), fake, limits)
    }

    fn listening(scratch: TempDir, listener: Listener, fake: FakeHost, limits: Limits) -> Self {
        let address = listener.address().clone();
        let (log, api_counters) = (fake.log.clone(), Arc::clone(&fake.api_counters));
        let (stop, stopped) = oneshot::channel();
        let shutdown = async {
            // Dropping the sender also stops the server.
            let _stopped = stopped.await;
        };
        let served = tokio::spawn(serve(listener, Arc::new(fake), limits, shutdown));
        Self { address, log, api_counters, stop, served, _scratch: scratch }
    }

    /// Publishes events, and the members after them.
    pub(crate) fn publish(
        &self,
        events: impl IntoIterator<Item = Event>,
        members: impl IntoIterator<Item = Member>,
    ) {
        let events: Vec<Event> = events.into_iter().collect();
        let revision = self.log.revision() + u64::try_from(events.len()).unwrap();
        self.log.publish(events, snapshot(revision, members));
    }

    pub(crate) async fn stop(self) {
        drop(self.stop);
        self.served.await.unwrap().unwrap();
    }
}
