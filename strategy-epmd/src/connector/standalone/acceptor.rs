//! Accepts connections from other nodes.

use std::{io, rc::Rc, time::Duration};

use cluster_sdk::NodeName;
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::{sleep, timeout},
};

use super::StandaloneState;
use crate::dist::{
    connection::Stream,
    handshake::{Admission, HandshakeError, Length, respond},
    tls,
};

/// Time limit of a handshake, which is `net_setuptime` in OTP.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(7);
/// Maximum number of concurrent handshakes. Further connections wait.
const HANDSHAKES_MAX: usize = 64;
/// Wait after an error of the listener, for example if there are no free file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(200);

/// Removes the name of a connecting node after its handshake, with any result.
struct PendingNode<'a>(&'a StandaloneState, Option<String>);

impl Drop for PendingNode<'_> {
    fn drop(&mut self) {
        if let Some(name) = &self.1 {
            self.0.connections.borrow_mut().remove_pending(name);
        }
    }
}

/// Accepts connections until the connector stops.
pub(super) async fn accept(shared: Rc<StandaloneState>, listener: TcpListener) {
    let mut handshakes = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if handshakes.len() < HANDSHAKES_MAX => match accepted {
                Ok((stream, address)) => {
                    let shared = Rc::clone(&shared);
                    handshakes.spawn_local(async move {
                        let refused = match timeout(HANDSHAKE_TIMEOUT, accept_stream(&shared, stream)).await {
                            Ok(Ok(())) => return,
                            Ok(Err(reason)) => reason,
                            Err(_elapsed) => "the handshake took too long".to_owned(),
                        };
                        // Any program can connect to the port, so refused handshakes are counted and logged
                        // only at the debug level.
                        shared.ctx.count("handshakes_refused", 1);
                        tracing::debug!(%address, reason = refused, "connection refused");
                    });
                }
                Err(error) => {
                    tracing::warn!(err = %error, "cannot accept connections");
                    sleep(ACCEPT_PAUSE).await;
                }
            },
            Some(_ended) = handshakes.join_next() => {}
        }
    }
}

async fn accept_stream(shared: &Rc<StandaloneState>, stream: TcpStream) -> Result<(), String> {
    stream.set_nodelay(true).map_err(|error| text(&error))?;
    match &shared.config.tls {
        None => perform_handshake(shared, stream, Length::Two).await,
        Some(config) => {
            let stream = tls::accept(config, stream).await.map_err(|error| error.to_string())?;
            perform_handshake(shared, stream, Length::Four).await
        }
    }
}

async fn perform_handshake(
    shared: &Rc<StandaloneState>,
    mut stream: impl Stream + 'static,
    length: Length,
) -> Result<(), String> {
    let Some(creation) = shared.creation() else {
        return Err("cluster-host is not registered as a node yet".to_owned());
    };
    let cookie = shared.config.cookie().read().map_err(|error| error.to_string())?.cookie;
    let mut pending = PendingNode(shared, None);
    let peer = respond(&mut stream, length, (shared.name.as_str(), creation), cookie.reveal(), |name| {
        let admission = shared.connections.borrow_mut().admit(name);
        if matches!(admission, Admission::Accepted(_)) {
            pending.1 = Some(name.to_owned());
        }
        admission
    });
    let peer = peer.await.map_err(|error: HandshakeError| error.to_string())?;
    let node = NodeName::try_new(&peer.name).map_err(|error| error.to_string())?;
    shared.add_connection(&node, stream);
    Ok(())
}

fn text(error: &io::Error) -> String {
    error.kind().to_string()
}
