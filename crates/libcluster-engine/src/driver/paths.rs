//! Runs a [`PathTest`] for `cluster-host doctor`.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use cluster_core::{NodeName, PortState, Reason};
use cluster_detector::{Message, PathTest, Paths, Received, Sessions};
use futures_util::future::join_all;
use tokio::time::{interval, timeout};

use super::{network::Network, socket::Sockets, streams::test_port};
use crate::{clock, desired::DetectorOptions};

/// How long a path gets to prove itself. That's enough for ARP and TCP to retransmit a lost packet twice.
const TEST_TIME: Duration = Duration::from_millis(3_500);
const REPEAT_INTERVAL: Duration = Duration::from_millis(200);

/// Tests UDP and TCP between this machine and other daemons, and returns the state of each TCP port too.
///
/// # Errors
/// Fails if the secrets can't be read, or a socket can't be opened.
pub async fn test_paths(
    config: &DetectorOptions,
    cluster: &str,
    local: Option<&NodeName>,
    peers: &BTreeMap<NodeName, SocketAddr>,
) -> Result<BTreeMap<NodeName, (Paths, Option<PortState>)>, Reason> {
    let secrets = config.read_secrets().map_err(|error| Reason::from_error(&error))?;

    // The daemon may be running on the configured port, so let the kernel pick another.
    let sockets = Sockets::bind(config.bind, 0)
        .map_err(|error| Reason::new(format!("cannot open a socket: {error}")))?;
    let mut sessions = Sessions::new(cluster, sockets.address.port(), fastrand::u64(..));
    sessions.set_secrets(&secrets);

    let named = local.and_then(|it| it.host().parse().ok()).map(|ip| SocketAddr::new(ip, config.port.get()));
    let own = config.advertise.or(named);
    let mut test = PathTest::new(local.cloned(), own, config.advertise.is_some(), peers.clone());

    let ports = join_all(peers.values().map(|address| test_port(*address, TEST_TIME)));
    let (ports, _is_complete) =
        tokio::join!(ports, timeout(TEST_TIME, exchange(Network::new(sockets), sessions, &mut test)));
    Ok(test.results().zip(ports).map(|((name, paths), port)| (name.clone(), (paths.clone(), port))).collect())
}

/// Resends the test's messages until every path has worked.
async fn exchange(mut network: Network, mut sessions: Sessions, test: &mut PathTest) {
    let mut repetitions = interval(REPEAT_INTERVAL);
    loop {
        tokio::select! {
            () = network.ready() => {}
            _ = repetitions.tick() => {
                let messages = test.messages();
                if messages.is_empty() {
                    return;
                }
                for (to, message) in messages {
                    sessions.send(to, &message.encode(), clock::now().instant);
                }
            }
        }

        network.receive(|from, datagram| {
            if let Ok(Received::Message(from, bytes)) = sessions.receive(from, datagram, clock::now().instant)
                && let Some(message) = Message::decode(&bytes)
            {
                test.handle_message(from, &message);
            }
        });
        while let Some(transmit) = sessions.poll_transmit() {
            network.send(transmit, |transmit| sessions.for_spare(transmit));
        }
    }
}
