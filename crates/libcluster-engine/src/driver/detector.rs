//! Does the failure detector's I/O: datagrams, port tests, lookups, and reading its secrets.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc, time::Duration};

use cluster_core::{PortState, Reason};
use cluster_detector::{ConnectionTest, DatagramResult, NodeId};
use cluster_types::{Secret, SecretError};
use futures_util::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use tokio::task::JoinSet;
use tracing::{debug, warn};

use super::{
    address_test,
    lookups::look_up,
    network::{BATCH_DATAGRAMS_MAX, Network},
    socket::Sockets,
    streams::test_port,
};
use crate::{
    clock,
    controller::{Controller, DetectorInput, DetectorOutput, Input},
    desired::{DetectorOptions, ErlangNode},
    net::NeighborTable,
    writer::PeerStore,
};

/// How many TCP ports are tested at once. A probe asks again for any test that was skipped.
const PORT_TESTS_MAX: usize = 1_024;

/// The failure detector's sockets, and its work in flight. Dropping this closes the port.
#[derive(Debug)]
pub(crate) struct DetectorIo {
    network: Network,
    /// These aren't tasks. A starved daemon would otherwise reach its verdicts before the runtime had run them.
    port_tests: FuturesUnordered<BoxFuture<'static, (NodeId, Option<PortState>)>>,
    /// Lookups, and tests of addresses and connections.
    tasks: JoinSet<DetectorInput<'static>>,
    secrets: Vec<Secret>,
    /// The read that's in flight. It runs on its own thread, because a file system can hang.
    secret_read: JoinSet<Result<Vec<String>, SecretError>>,
    has_secret_error: bool,
    /// `None` without `disconnect_after`.
    erlang_node: Option<Arc<dyn ErlangNode>>,
    /// `None` if nothing is saved.
    pub(super) peer_store: Option<Box<dyn PeerStore>>,
    neighbor_table: NeighborTable,
}

impl DetectorIo {
    pub(crate) fn new(
        options: &DetectorOptions,
        sockets: Sockets,
        peer_store: Option<Box<dyn PeerStore>>,
    ) -> Self {
        Self {
            network: Network::new(sockets),
            port_tests: FuturesUnordered::new(),
            tasks: JoinSet::new(),
            secrets: options.secrets.clone(),
            secret_read: JoinSet::new(),
            has_secret_error: false,
            erlang_node: options.disconnect_after.as_ref().map(|it| Arc::clone(&it.node)),
            peer_store,
            neighbor_table: NeighborTable::default(),
        }
    }

    /// Waits until a datagram may have arrived, or some work has ended. Returns that work's result. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<DetectorInput<'static>> {
        tokio::select! {
            () = self.network.ready() => None,
            Some((id, port)) = self.port_tests.next() => Some(DetectorInput::Port(id, port?)),
            Some(result) = self.tasks.join_next() => result.ok(),
            Some(read) = self.secret_read.join_next() => self.log_secret_error(read.ok()?).map(DetectorInput::Secrets),
        }
    }

    /// Passes in the finished port tests and a batch of datagrams. Returns whether more datagrams may be waiting.
    ///
    /// On a busy machine, a probe's round can time out at every turn. So this comes before any deadline, or answers that
    /// have already arrived would count as missing.
    pub(super) fn receive(&mut self, controller: &mut Controller) -> bool {
        let mut handle = |input: DetectorInput<'_>| controller.handle(Input::Detector(input), clock::now());
        while let Some(Some((id, port))) = self.port_tests.next().now_or_never() {
            if let Some(port) = port {
                handle(DetectorInput::Port(id, port));
            }
        }

        let is_flooded =
            self.network.receive(|from, datagram| handle(DetectorInput::Datagram(from, datagram)));
        if is_flooded {
            handle(DetectorInput::Backlog(BATCH_DATAGRAMS_MAX));
        }
        is_flooded
    }

    pub(super) fn is_testing_ports(&self) -> bool {
        !self.port_tests.is_empty()
    }

    pub(super) fn execute(&mut self, output: DetectorOutput, controller: &Controller) {
        let counters = controller.counters();
        match output {
            DetectorOutput::Transmit(transmit) => {
                let for_spare = |transmit| controller.protocol()?.sessions().for_spare(transmit);
                let is_sent = self.network.send(transmit, for_spare);
                counters.datagram(if is_sent { DatagramResult::Sent } else { DatagramResult::Unsent });
            }
            DetectorOutput::TestPort(id, address, limit) => {
                if self.port_tests.len() < PORT_TESTS_MAX {
                    self.port_tests.push(test_port(address, limit).map(move |port| (id, port)).boxed());
                }
            }
            DetectorOutput::LookUp(lookup) => {
                self.tasks.spawn(look_up(lookup).map(|(lookup, found)| DetectorInput::Lookup(lookup, found)));
            }
            DetectorOutput::TestAddresses(test) => {
                let test = address_test::run(test);
                self.tasks.spawn(test.map(|(name, outcome)| DetectorInput::AddressTest(name, outcome)));
            }
            DetectorOutput::TestConnections(limit) => {
                if let Some(node) = &self.erlang_node {
                    self.tasks
                        .spawn(test_connections(Arc::clone(node), limit).map(DetectorInput::ConnectionTest));
                }
            }
            DetectorOutput::CloseConnections(nodes) => {
                if let Some(node) = &self.erlang_node {
                    node.close_connections(&nodes);
                }
            }
            DetectorOutput::DiscardDatagrams => {
                self.network.discard(|| counters.datagram(DatagramResult::Discarded));
            }
            DetectorOutput::ReadSecrets(secrets) => {
                self.secrets = secrets;
                self.read_secrets();
            }
            DetectorOutput::SavePeers(peers) => {
                if let Some(store) = &mut self.peer_store {
                    store.save(peers);
                }
            }
            DetectorOutput::Refresh(peers) => self.refresh(&peers),
        }
    }

    fn refresh(&mut self, peers: &BTreeSet<IpAddr>) {
        // Only a file can change. If the last read is still hanging, another one would only tie up a second thread.
        if self.secrets.iter().any(|secret| secret.path().is_some()) && self.secret_read.is_empty() {
            self.read_secrets();
        }
        self.network.resume_accepting();
        self.neighbor_table.check(peers);
    }

    /// Starts reading the secrets, and discards the result of any earlier read.
    fn read_secrets(&mut self) {
        let secrets = self.secrets.clone();
        self.secret_read.detach_all();
        self.secret_read.spawn_blocking(move || secrets.iter().map(Secret::reveal).collect());
    }

    /// Logs the first of a series of failed reads, and returns the values of any other.
    fn log_secret_error(&mut self, read: Result<Vec<String>, SecretError>) -> Option<Vec<String>> {
        if let Err(error) = &read
            && !self.has_secret_error
        {
            let help = "restore the secret, and let this process's user read it";
            warn!(
                err = Reason::from_error(error).message(),
                help, "failure detector keeps its previous secret"
            );
        }
        self.has_secret_error = read.is_err();
        read.ok()
    }
}

async fn test_connections(node: Arc<dyn ErlangNode>, limit: Duration) -> Option<ConnectionTest> {
    match node.test_connections(limit).await {
        Ok(test) => {
            debug!(connected = ?test.connected, silent = ?test.silent, "connections tested");
            Some(test)
        }
        // The guard reports the failure itself, along with its consequences.
        Err(error) => {
            debug!(%error, "cannot test the connections");
            None
        }
    }
}
