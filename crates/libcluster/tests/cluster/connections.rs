//! Closures as connectors.

use std::{convert::Infallible, future::ready, thread, time::Duration};

use cluster_core::ConnectionState;
use libcluster::{Cluster, Node, Peer, Secret, Snapshot, Topology};
use libcluster_engine::{
    DesiredNode, DesiredState, DetectorOptions, Engine, EngineBuilder, EventWriter, Stop,
};
use test_support::free_port;
use tokio::sync::{mpsc, oneshot};

use crate::{in_time, node, wait_until, wait_up};

/// A running connection future, which does no I/O and so can't notice anything by itself.
struct Session {
    peer: Peer,
    /// Ends the future with an error, or makes it panic if it's dropped. It's closed once the future has been dropped.
    end: oneshot::Sender<&'static str>,
}

/// Starts a node whose connections the test controls.
fn start(cluster: &str, topology: Topology) -> (Cluster, mpsc::UnboundedReceiver<Session>) {
    let (started, sessions) = mpsc::unbounded_channel();
    let application = thread::current().id();
    let topology = topology.connect(move |peer| {
        assert_eq!(thread::current().id(), application);
        let (end, ended) = oneshot::channel();
        drop(started.send(Session { peer, end }));
        async { Err(ended.await.unwrap()) }
    });
    (node(cluster).topology("default", topology).start().unwrap(), sessions)
}

/// A topology whose connections never time out during a test.
fn patient() -> Topology {
    Topology::new().connect_timeout(Duration::from_secs(600))
}

fn has_connection(snapshot: &Snapshot) -> bool {
    let peers = snapshot.members.values().filter(|member| !member.is_self);
    peers.flat_map(|peer| peer.topologies.iter()).any(|topology| topology.connection == ConnectionState::Up)
}

async fn wait_reason(cluster: &Cluster, text: &str) {
    let has_reason = |it: &Snapshot| {
        it.members.values().flat_map(|member| &member.reason).any(|reason| reason.message().contains(text))
    };
    wait_until(cluster, has_reason).await;
}

#[tokio::test]
async fn a_connection_is_retried_after_an_error_a_panic_and_its_end() {
    let (first, mut sessions) = start("retry", patient());
    let second = node("retry").service("cache", 2).seeds([first.local_addr()]).start().unwrap();

    let Session { peer, end } = in_time(sessions.recv()).await.unwrap();
    assert_eq!(
        (peer.name(), peer.address(), peer.attribute("service")),
        (second.name(), "127.0.0.1:2", Some("cache"))
    );
    end.send("refused").unwrap();
    wait_reason(&first, "refused").await;

    drop(in_time(sessions.recv()).await);
    wait_reason(&first, "the closure panicked").await;

    let session = in_time(sessions.recv()).await.unwrap();
    assert_eq!(first.members().up().count(), 1);
    session.peer.established();
    wait_up(&first, 2).await;
    session.end.send("reset").unwrap();
    wait_reason(&first, "reset").await;

    let last = in_time(sessions.recv()).await.unwrap();
    first.leave().await;
    assert!(last.end.is_closed());
}

#[tokio::test]
async fn a_connection_that_is_never_established_times_out() {
    let (first, mut sessions) = start("timeout", Topology::new().connect_timeout(Duration::from_millis(50)));
    let _second = node("timeout").seeds([first.local_addr()]).start().unwrap();

    in_time(in_time(sessions.recv()).await.unwrap().end.closed()).await;
    wait_reason(&first, "not established within 50ms").await;
}

#[tokio::test]
async fn a_connection_is_dropped_when_its_peer_leaves_even_during_a_drain() {
    for is_draining in [false, true] {
        let (first, mut sessions) = start("leave", patient());
        let second = node("leave").seeds([first.local_addr()]).ready(false).start().unwrap();
        let mut session = in_time(sessions.recv()).await.unwrap();
        session.peer.established();
        // An attempt that is still in flight starts over when its peer becomes ready.
        wait_until(&first, has_connection).await;
        second.set_ready(true);
        wait_up(&first, 2).await;
        wait_up(&second, 2).await;

        first.set_draining(is_draining).await.unwrap();
        second.leave().await;
        in_time(session.end.closed()).await;
    }
}

/// Starts a node that can stop without a goodbye, which looks like a killed process.
fn start_mortal(port: u16) -> Engine {
    let node = DesiredNode::new("mortal@127.0.0.1".parse().unwrap());
    let detector = DetectorOptions {
        secrets: vec![Secret::inline("a secret for the tests")],
        timeout: Duration::from_secs(5),
        port: port.try_into().unwrap(),
        bind: Some([127, 0, 0, 1].into()),
        advertise: None,
        disconnect_after: None,
    };
    let desired = DesiredState {
        finders: [].into(),
        takes_erlang: false,
        cluster: "death".to_owned(),
        locals: [(cluster_core::LocalKey::ANCHOR, node)].into(),
        detector: Some(detector),
        topologies: [].into(),
        connectors: Vec::new(),
    };
    EngineBuilder::bind(desired).unwrap().start(EventWriter::starting_with(Snapshot::default()))
}

#[tokio::test]
async fn a_connection_is_dropped_when_its_peer_restarts_or_is_killed() {
    let port = free_port();
    let mut mortal = start_mortal(port);
    let listed = Node::try_new("mortal@127.0.0.1")
        .unwrap()
        .attribute("failure_detector", &format!("127.0.0.1:{port}"));
    let list = patient().discover(move || ready(Ok::<_, Infallible>(vec![listed.clone()])));
    let (first, mut sessions) = start("death", list.complete_list(true));

    for restarts in [true, false] {
        let mut session = in_time(sessions.recv()).await.unwrap();
        session.peer.established();
        wait_until(&first, |it| it.up().any(|member| !member.is_self)).await;

        mortal.stop(Stop::Restart).await;
        if restarts {
            mortal = start_mortal(port);
        }
        in_time(session.end.closed()).await;
    }

    wait_reason(&first, "has exited").await;
    let explanation = first.explain(&"mortal@127.0.0.1".parse().unwrap()).await;
    assert!(sessions.is_empty(), "a dead peer must not be dialed: {explanation:#?}");
}
