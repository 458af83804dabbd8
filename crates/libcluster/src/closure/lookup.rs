//! Polls a closure for nodes or seeds.

use std::{
    error::Error,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use cluster_core::{Address, Backoff, Health, Node, NodeList, NodeName, Reason, Report, View};
use cluster_detector::ADVERTISE_ATTRIBUTE;
use cluster_types::{
    plugin::{Findings, HostCallbacks, InstanceStatus},
    poll_delay,
};
use futures_util::{FutureExt as _, future::BoxFuture};
use tokio::time::{sleep, timeout};

use super::outcome::{catch_panic, reason_for};

/// The time limit for one lookup. Plugins have the same default.
const LOOKUP_MAX: Duration = Duration::from_secs(60);

/// The entries that a lookup has found, each of which may be invalid.
type Found = Result<Vec<Result<Node, Reason>>, Reason>;

/// What a [`discover`](crate::Topology::discover) closure can return: a node's address, or a whole [`Node`].
///
/// An address is a host name or an IP address. Its port, if it has one, is that of the node's failure detector.
pub trait Discovered: Send + 'static {
    /// Whether the value has its node's name, as the entries of a complete list must.
    #[doc(hidden)]
    const IS_NAMED: bool = false;

    /// Describes the node as a strategy would.
    #[doc(hidden)]
    fn into_node(self) -> Result<Node, Reason>;
}

impl Discovered for Node {
    const IS_NAMED: bool = true;

    fn into_node(self) -> Result<Node, Reason> {
        Ok(self)
    }
}

impl Discovered for SocketAddr {
    fn into_node(self) -> Result<Node, Reason> {
        seed_at(&self.to_string())
    }
}

impl Discovered for IpAddr {
    fn into_node(self) -> Result<Node, Reason> {
        seed_at(&self.to_string())
    }
}

impl Discovered for String {
    fn into_node(self) -> Result<Node, Reason> {
        seed_at(&self)
    }
}

impl Discovered for &'static str {
    fn into_node(self) -> Result<Node, Reason> {
        seed_at(self)
    }
}

/// A closure that lists nodes.
#[derive(Clone)]
pub(crate) struct LookupClosure {
    closure: Arc<dyn Fn() -> BoxFuture<'static, Found> + Send + Sync>,
    /// Whether it returns nodes with their names, and not just addresses.
    pub(crate) has_names: bool,
}

impl LookupClosure {
    pub(crate) fn new<F, T, E>(closure: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Vec<T>, E>> + Send + 'static,
        T: Discovered,
        E: Into<Box<dyn Error>> + 'static,
    {
        let closure = Arc::new(move || {
            let found = closure();
            async move { Ok(found.await.map_err(reason_for)?.into_iter().map(T::into_node).collect()) }
                .boxed()
        });
        Self { closure, has_names: T::IS_NAMED }
    }

    /// Reports each result until the future is dropped. After a failure, the known nodes stay members.
    pub(super) async fn repeat(&self, interval: Duration, host: &dyn HostCallbacks) {
        let default = Backoff::default();
        let backoff = Backoff { first: default.first.min(interval), cap: default.cap.max(interval) };
        let mut failures = 0_u32;

        loop {
            let delay = match self.report(host).await {
                Ok(status) => {
                    failures = 0;
                    host.status(status);
                    poll_delay(interval)
                }
                Err(reason) => {
                    failures = failures.saturating_add(1);
                    host.status(InstanceStatus::new(Health::Degraded, Some(reason)));
                    backoff.wait(failures, fastrand::f64())
                }
            };
            sleep(delay).await;
        }
    }

    /// Reports one lookup's nodes, by the same rules as a plugin's, and returns the status.
    async fn report(&self, host: &dyn HostCallbacks) -> Result<InstanceStatus, Reason> {
        // The closure can panic before it returns its future, so the call belongs inside.
        let lookup = catch_panic(async { (self.closure)().await });
        let entries = timeout(LOOKUP_MAX, lookup)
            .await
            .map_err(|_elapsed| format!("the lookup timed out after {LOOKUP_MAX:?}"))??;

        let skipped = entries.iter().find_map(|entry| entry.as_ref().err()).cloned();
        let mut view = View::complete(entries.into_iter().flatten());
        if let Some(skipped) = &skipped
            && view.nodes.is_empty()
        {
            return Err(skipped.clone());
        }

        let (nodes, flaws) = NodeList::clean(view.nodes.as_bytes().to_vec()).map_err(reason_for)?;
        view.nodes = nodes;
        let mut report = Report::Reset(view);
        let findings = Findings::default().after(&mut report, flaws);
        host.report(report).map_err(reason_for)?;

        let note = skipped.map(|reason| reason.context("an entry is skipped"));
        Ok(findings.add_to(InstanceStatus::new(Health::Running, note)))
    }
}

/// Describes a seed as a strategy would. Only a port in this attribute is taken to be the failure detector's.
fn seed_at(text: &str) -> Result<Node, Reason> {
    let Address { host, port, .. } = Address::try_new(text).map_err(|error| error.reason(text))?;
    // Seeds on one host differ in their ports.
    let name = format!("seed{}@{}", port.map(|port| format!("-{port}")).unwrap_or_default(), host.as_str());
    Ok(Node::new(NodeName::try_new(&name).map_err(reason_for)?).attribute(ADVERTISE_ATTRIBUTE, text))
}
