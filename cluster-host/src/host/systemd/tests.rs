//! Tests of the messages to systemd. They read the messages from the socket that systemd would listen on.

use std::{
    fs,
    path::Path,
    sync::{Arc, Barrier, Once},
};

use cluster_core::{MemberState, TopologyName, TopologyStatus};
use cluster_loader::PluginRegistry;
use futures_util::{FutureExt as _, future::BoxFuture};
use libcluster_engine::{
    DesiredNode, DesiredState, EngineBuilder, EventWriter, Identity, RoleCheck, RoleReport,
};
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::mpsc;

use super::*;
use crate::{
    api::tests::fake_host::{at, bare_member, snapshot},
    config::Config,
    host::Host,
};

/// Longest time to wait for a message, on a busy machine.
const DEADLINE: Duration = Duration::from_secs(30);

/// Takes the place of systemd: a socket, and its address.
struct Manager {
    socket: tokio::net::UnixDatagram,
    address: OsString,
}

impl Manager {
    fn new(directory: &Path) -> Self {
        let path = directory.join("notify");
        let socket = tokio::net::UnixDatagram::bind(&path).unwrap();
        Self { socket, address: path.into() }
    }

    fn notifier(&self) -> SystemdNotifier {
        SystemdNotifier::new(Some(self.address.clone()), None)
    }

    async fn message(&self) -> String {
        let mut bytes = [0; 4096];
        let received = tokio::time::timeout(DEADLINE, self.socket.recv(&mut bytes)).await;
        let length = received.expect("no message").unwrap();
        String::from_utf8(bytes[..length].to_vec()).unwrap()
    }

    /// Whether no message has arrived.
    fn is_empty(&self) -> bool {
        self.socket.try_recv(&mut [0; 16]).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }
}

/// Starts a host without topologies that reloads its configuration from a file.
fn host(file: &Path) -> Host {
    let loaded = Config::parse(file, "", &|_| None).unwrap();
    Host::builder(loaded.config, PluginRegistry::scan("/nowhere".as_ref())).reload_from(file).start().unwrap()
}

/// If there are more unhealthy topologies than fit, the line contains their number.
#[test]
fn the_status_counts_members_and_names_unhealthy_topologies() {
    let members =
        [("a@h", MemberState::Up), ("b@h", MemberState::Down)].map(|(name, state)| bare_member(name, state));
    let mut shown = snapshot(1, members);
    assert_eq!(status_line(&shown), "1 of 2 members up");
    let all = [Health::Degraded, Health::Running, Health::Denied, Health::Stopped, Health::Starting];
    for (index, health) in all.into_iter().enumerate() {
        let name: TopologyName = format!("t{index}").parse().unwrap();
        let status = TopologyStatus::builder()
            .includes_self(false)
            .seeds_answer(None)
            .health(health)
            .reason(None)
            .since(at(0))
            .answered(true)
            .heartbeat_timeout_ms(None)
            .missing(Vec::new())
            .unmanaged(Vec::new())
            .build();
        Arc::make_mut(&mut shown.topologies).insert(name, Arc::new(status));
    }
    assert_eq!(
        status_line(&shown),
        "1 of 2 members up; t0 is degraded, t2 is denied, t3 has stopped, 1 more"
    );
}

#[test]
fn ignores_an_invalid_address_and_a_watchdog_of_zero() {
    for address in [String::new(), "/x".repeat(200)] {
        assert!(SystemdNotifier::new(Some(address.into()), None).socket.is_none());
    }
    assert_eq!(SystemdNotifier::new(Some("/run/notify".into()), Some(Duration::ZERO)).watchdog, None);
}

#[tokio::test]
async fn sends_to_an_abstract_socket_address() {
    let name = format!("cluster-host-test-{}", std::process::id());
    let address = platform::abstract_address(name.as_bytes()).unwrap();
    let socket = UnixDatagram::bind_addr(&address).unwrap();
    socket.set_nonblocking(true).unwrap();
    let socket = tokio::net::UnixDatagram::from_std(socket).unwrap();
    let manager = Manager { socket, address: format!("@{name}").into() };
    manager.notifier().stopping().await;
    assert_eq!(manager.message().await, "STOPPING=1\nSTATUS=stopping");
}

/// The message about the start of a reload contains its monotonic time. A refused reload is shown until the
/// next one succeeds.
#[tokio::test]
async fn reports_start_reloads_and_nothing_after_the_stop() {
    let directory = tempfile::tempdir().unwrap();
    let manager = Manager::new(directory.path());
    let file = directory.path().join("cluster.toml");
    let (notifier, host) = (manager.notifier(), host(&file));
    notifier.ready(host.handle()).await;
    assert_eq!(manager.message().await, "READY=1\nSTATUS=0 of 0 members up");
    let micros = || u64::try_from(clock_gettime(ClockId::Monotonic).tv_sec).unwrap() * 1_000_000;
    let before = micros();
    notifier.reloading().await;
    let message = manager.message().await;
    let started: u64 = message.strip_prefix("RELOADING=1\nMONOTONIC_USEC=").unwrap().parse().unwrap();
    assert!((before..=micros() + 1_000_000).contains(&started), "{message}");
    fs::write(&file, "nonsense = 1\n").unwrap();
    host.handle().reload().await.unwrap_err();
    notifier.ready(host.handle()).await;
    let refused = "READY=1\nSTATUS=reload refused, configuration unchanged: 0 of 0 members up";
    assert_eq!(manager.message().await, refused);
    fs::write(&file, "").unwrap();
    host.handle().reload().await.unwrap();
    notifier.ready(host.handle()).await;
    assert_eq!(manager.message().await, "READY=1\nSTATUS=0 of 0 members up");
    let handle = host.handle().clone();
    host.stop().await;
    notifier.ready(&handle).await;
    assert!(manager.is_empty(), "a stopped host must not report that it is ready");
}

/// Blocks the controller's thread between two meetings at the barrier.
#[derive(Debug)]
struct Blockade(Arc<Barrier>, Once);

impl RoleCheck for Blockade {
    fn identity(&self) -> Identity {
        Identity::new(())
    }

    fn run(&self, _: String, _: bool, _: mpsc::Sender<RoleReport>) -> BoxFuture<'static, ()> {
        // The engine restarts its role checks after a long pause, and only the first one may block.
        let mut barrier = None;
        self.1.call_once(|| barrier = Some(Arc::clone(&self.0)));
        async move {
            if let Some(barrier) = barrier {
                barrier.wait();
                barrier.wait();
            }
        }
        .boxed()
    }
}

#[tokio::test]
async fn sends_watchdog_messages_only_while_the_controller_responds() {
    let directory = tempfile::tempdir().unwrap();
    let manager = Manager::new(directory.path());
    let barrier = Arc::new(Barrier::new(2));
    let node = DesiredNode {
        roles: [("primary".to_owned(), Arc::new(Blockade(Arc::clone(&barrier), Once::new())) as _)].into(),
        ..DesiredNode::new("a@h".parse().unwrap())
    };
    let desired = DesiredState {
        finders: [].into(),
        takes_erlang: false,
        cluster: "shop".to_owned(),
        locals: [(cluster_core::LocalKey::ANCHOR, node)].into(),
        detector: None,
        topologies: [].into(),
        connectors: Vec::new(),
    };
    let engine = EngineBuilder::bind(desired).unwrap().start(EventWriter::starting_with(Snapshot::default()));
    barrier.wait();

    let handle = HostHandle::new(engine.handle().clone());
    let notifier = SystemdNotifier::new(Some(manager.address.clone()), Some(Duration::from_millis(20)));
    let following = tokio::spawn(async move { notifier.follow(&handle).await });
    assert_eq!(manager.message().await, "STATUS=1 of 1 members up");
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert!(manager.is_empty(), "the controller has not responded yet");

    barrier.wait();
    for _ in 0..3 {
        assert_eq!(manager.message().await, "WATCHDOG=1");
    }
    following.abort();
}

#[tokio::test]
async fn the_status_shows_a_refused_reload() {
    let directory = tempfile::tempdir().unwrap();
    let manager = Manager::new(directory.path());
    let file = directory.path().join("cluster.toml");
    let host = host(&file);
    let (notifier, handle) = (manager.notifier(), host.handle().clone());
    let following = tokio::spawn(async move { notifier.follow(&handle).await });
    assert_eq!(manager.message().await, "STATUS=0 of 0 members up");
    host.handle().reload().await.unwrap_err();
    assert_eq!(manager.message().await, "STATUS=reload refused, configuration unchanged: 0 of 0 members up");
    host.stop().await;
    following.await.unwrap();
}

#[tokio::test]
async fn the_status_changes_with_the_members() {
    let directory = tempfile::tempdir().unwrap();
    let manager = Manager::new(directory.path());
    let host = host(&directory.path().join("cluster.toml"));
    let handle = host.handle().clone();
    let (notifier, log) = (manager.notifier(), handle.engine.log().clone());
    let following = tokio::spawn(async move { notifier.follow(&handle).await });
    assert_eq!(manager.message().await, "STATUS=0 of 0 members up");
    let member = bare_member("a@h", MemberState::Up);
    let event = crate::api::tests::fake_host::event(1, cluster_core::EventKind::NodeUp, Some(member.clone()));
    log.publish(vec![event], snapshot(1, [member]));
    assert_eq!(manager.message().await, "STATUS=1 of 1 members up");
    log.close();
    following.await.unwrap();
}
