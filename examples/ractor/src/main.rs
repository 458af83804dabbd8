//! A `ractor_cluster` that forms by itself, and drops a dead machine's actors without waiting for TCP.
//!
//! Each node runs one worker, and greets the workers that join its process group. To try it, set `CLUSTER_SECRET` and
//! `RACTOR_COOKIE`, and run this in several terminals, each with its own port:
//!
//! ```sh
//! cargo run -- 127.0.0.1:9001 127.0.0.1
//! ```

use std::{env, future::pending, net::SocketAddr, time::Duration};

use anyhow::{Context as _, Result};
use libcluster::{Cluster, Peer, Secret};
use ractor::{
    Actor, ActorCell, ActorProcessingErr, ActorRef, SupervisionEvent,
    pg::{self, GroupChangeMessage},
};
use ractor_cluster::{NodeServer, NodeServerMessage, RactorClusterMessage, client_connect};
use tokio::{
    signal::unix::{SignalKind, signal},
    time::sleep,
};

const USAGE: &str = "usage: ractor-example IP:PORT [SEED]...";
const GROUP: &str = "workers";
const HANDSHAKE_POLL_INTERVAL: Duration = Duration::from_millis(20);

type Server = ActorRef<NodeServerMessage>;

#[tokio::main]
async fn main() -> Result<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let address: SocketAddr = env::args().nth(1).context(USAGE)?.parse().context(USAGE)?;
    let cookie = env::var("RACTOR_COOKIE").context("set RACTOR_COOKIE to the same secret on all nodes")?;
    let mut terminate = signal(SignalKind::terminate())?;

    // Both libraries get the same name for this node, so that a peer's name leads to its session.
    let basename = format!("worker-{}", address.port());
    let name = format!("{basename}@{}", address.ip());
    Actor::spawn(None, Worker { node: name.clone() }, ()).await?;

    let server = NodeServer::new(address.port(), cookie, basename, address.ip().to_string(), None, None)
        .with_listen_addr(address.ip());
    let (server, _task) = Actor::spawn(None, server, ()).await?;

    let cluster = Cluster::builder("actors", Secret::env("CLUSTER_SECRET"))
        .name(&name)
        .service("worker", address.port())
        .seeds(env::args().skip(2))
        .connect(move |peer| keep_session(server.clone(), name.clone(), peer))
        .start()?;

    tokio::select! {
        _ = terminate.recv() => {}
        _ = tokio::signal::ctrl_c() => {}
    }
    cluster.leave().await;
    Ok(())
}

/// Keeps a session with one peer. libcluster calls this again if it returns, and drops it if the peer dies or leaves.
async fn keep_session(server: Server, own_name: String, peer: Peer) -> Result<()> {
    let peer_name = peer.name().to_string();
    let _guard = CloseOnDrop { server: server.clone(), peer_name: peer_name.clone() };

    // A second dial can replace a working session, so only one node of each pair dials. The other never returns, or a
    // session that arrived during its backoff would have no guard.
    if own_name > peer_name {
        peer.established();
        return pending().await;
    }

    // The handshake goes on in the background. If it fails, libcluster's connection timeout ends the loop.
    client_connect(&server, peer.address()).await?;
    let session = loop {
        match find_session(&server, &peer_name).await {
            Some(session) => break session,
            None => sleep(HANDSHAKE_POLL_INTERVAL).await,
        }
    };

    peer.established();
    session.wait(None).await?;
    Ok(())
}

/// Returns the actor that runs the authenticated session with a peer.
async fn find_session(server: &Server, peer_name: &str) -> Option<ActorCell> {
    // The call only fails if the server has stopped, and its sessions with it.
    let sessions = ractor::call!(server, NodeServerMessage::GetSessions).ok()?;
    sessions
        .values()
        .find(|session| session.peer_name.as_ref().is_some_and(|peer| peer.name == peer_name))
        .map(|session| session.actor.get_cell())
}

/// Ends a peer's session, which removes its actors. The session belongs to ractor, so it would outlive our future.
struct CloseOnDrop {
    server: Server,
    peer_name: String,
}

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        let server = self.server.clone();
        let peer_name = self.peer_name.clone();
        tokio::spawn(async move {
            if let Some(session) = find_session(&server, &peer_name).await {
                session.stop(Some("the peer is gone".to_owned()));
            }
        });
    }
}

/// An ordinary actor, which knows nothing about libcluster.
struct Worker {
    node: String,
}

#[derive(RactorClusterMessage)]
enum WorkerMessage {
    Hello(String),
}

impl Actor for Worker {
    type Msg = WorkerMessage;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, myself: ActorRef<WorkerMessage>, (): ()) -> Result<(), ActorProcessingErr> {
        pg::monitor(GROUP.to_owned(), myself.get_cell());
        pg::join(GROUP.to_owned(), vec![myself.get_cell()]);
        Ok(())
    }

    async fn handle(
        &self,
        _myself: ActorRef<WorkerMessage>,
        WorkerMessage::Hello(sender): WorkerMessage,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        println!("hello from {sender}");
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        _myself: ActorRef<WorkerMessage>,
        event: SupervisionEvent,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        let SupervisionEvent::ProcessGroupChanged(change) = event else {
            return Ok(());
        };
        println!("workers: {}", pg::get_members(&GROUP.to_owned()).len());

        if let GroupChangeMessage::Join(_scope, _group, workers) = change {
            for worker in workers {
                if let Err(error) = worker.send_message(WorkerMessage::Hello(self.node.clone())) {
                    eprintln!("cannot greet {}: {error}", worker.get_id());
                }
            }
        }
        Ok(())
    }
}
