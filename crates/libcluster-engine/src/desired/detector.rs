//! The failure detector's options.

use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    num::NonZeroU16,
    sync::Arc,
    time::Duration,
};

use cluster_core::{NodeName, Reason};
use cluster_detector::ConnectionTest;
use cluster_types::{Secret, SecretError};
use futures_util::future::BoxFuture;

use crate::{
    error::StartError,
    limits::{SECRETS_MAX, TIMEOUT_MAX, TIMEOUT_MIN},
};

/// How the failure detector runs. Only the secrets and the timeout can change without a restart.
#[derive(Debug, Clone)]
pub struct DetectorOptions {
    /// The secrets, which are reread every 5 s. The first is used for sending, and all are accepted.
    pub secrets: Vec<Secret>,
    /// How long a node may be unreachable before it's `down`.
    pub timeout: Duration,
    /// The cluster's UDP and TCP port. If it's taken, the detector uses one of the next 15.
    pub port: NonZeroU16,
    /// The address to listen on, or `None` for all.
    pub bind: Option<IpAddr>,
    /// Where other nodes reach this one, unless that's the node's host and the cluster's port.
    pub advertise: Option<SocketAddr>,
    /// Whether to close Erlang connections to dead machines.
    pub disconnect_after: Option<DisconnectAfter>,
}

/// Closes the Erlang connections to a dead machine once the remaining nodes agree.
#[derive(Debug, Clone)]
pub struct DisconnectAfter {
    /// How long the machine must stay unreachable after it was reported.
    pub delay: Duration,
    /// The Erlang node that owns the connections.
    pub node: Arc<dyn ErlangNode>,
}

/// An Erlang node that tests and closes its connections on request.
pub trait ErlangNode: fmt::Debug + Send + Sync {
    /// Finds out which of the connected nodes don't answer within `limit`.
    fn test_connections(&self, limit: Duration) -> BoxFuture<'_, Result<ConnectionTest, Reason>>;

    /// Closes the connections to these nodes, without blocking.
    fn close_connections(&self, nodes: &[NodeName]);
}

impl DetectorOptions {
    /// Reads the secrets' values.
    ///
    /// # Errors
    /// Returns the error of the first one that can't be read.
    pub fn read_secrets(&self) -> Result<Vec<String>, SecretError> {
        self.secrets.iter().map(Secret::reveal_shared).collect()
    }

    pub(super) fn validate(&self) -> Result<(), StartError> {
        if !(1..=SECRETS_MAX).contains(&self.secrets.len()) {
            return Err(StartError::invalid("secret", format!("pass 1 to {SECRETS_MAX} secrets")));
        }
        if !(TIMEOUT_MIN..=TIMEOUT_MAX).contains(&self.timeout) {
            let problem = format!("{:?} is not between {TIMEOUT_MIN:?} and {TIMEOUT_MAX:?}", self.timeout);
            return Err(StartError::invalid("timeout", problem));
        }
        if let Some(address) = self.advertise
            && (address.ip().is_unspecified() || address.port() == 0)
        {
            let problem =
                format!("no other machine can reach {address}; use an address such as 10.0.0.5:21000");
            return Err(StartError::invalid("advertise", problem));
        }
        Ok(())
    }

    /// Returns the options that only a restart can change.
    pub(super) fn fixed_options(&self) -> impl PartialEq + use<> {
        (self.port, self.bind, self.advertise, self.disconnect_after.as_ref().map(|it| it.delay))
    }
}
