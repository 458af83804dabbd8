//! The evidence behind the failure detector's verdict on a member, for `explain` and the log.

use std::fmt;

use cluster_types::{NodeName, names};
use serde::{Deserialize, Serialize};

use crate::membership::observation::Liveness;

/// How a suspicion unfolded. As in SWIM, a suspect is a member that hasn't answered, and is probed through other
/// daemons.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Suspicion {
    /// Name of the node whose daemon sent an alert, or its address if it is no member; null for the local daemon.
    pub raised_by: Option<String>,
    /// Result in that alert.
    pub alert: Option<Liveness>,
    /// Number of rounds in which the local daemon has pinged the member.
    pub pings: u32,
    /// Last four witnesses that have replied, newest first.
    pub witnesses: Vec<Witness>,
    /// Number of attempts of the local daemon to connect to the TCP port of the member's daemon.
    pub port_tests: u32,
    /// Last answer of that port; null without one.
    pub port: Option<PortState>,
}

/// Member that was asked to ping a suspect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct Witness {
    /// Name of the witness.
    pub name: NodeName,
    /// Its own result, if it had already found the suspect dead.
    pub liveness: Option<Liveness>,
}

/// Result of a TCP connection to the port of a daemon.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(rename_all = "snake_case"))]
pub enum PortState {
    /// The kernel accepted the connection: the daemon exists.
    Open,
    /// The kernel refused the connection: the daemon has ended.
    Closed,
    /// A firewall refused the connection with an ICMP message. It shows nothing about the machine.
    Rejected,
}

names!(PortState { Open => "open", Closed => "closed", Rejected => "rejected" } else Rejected);

impl Suspicion {
    /// Returns three sentences for an operator, about who raised the suspicion, the witnesses and the port.
    #[must_use]
    pub fn sentences(&self) -> [String; 3] {
        let origin = match (&self.raised_by, self.alert) {
            (Some(sender), Some(alert)) => format!("{sender} raised the suspicion, with the result {alert}"),
            _ => "this daemon raised the suspicion".to_owned(),
        };
        let witnesses = match Vec::from_iter(self.witnesses.iter().map(Witness::to_string)).as_slice() {
            [] => "no witness replied".to_owned(),
            witnesses => format!("witnesses: {}", witnesses.join(", ")),
        };
        let port = match self.port {
            Some(PortState::Open) => "its TCP port accepted a connection",
            Some(PortState::Closed) => "its TCP port refused a connection",
            Some(PortState::Rejected) => "a firewall rejected a connection to its TCP port",
            None if self.port_tests == 0 => "this daemon did not test its TCP port",
            None => "its TCP port did not answer",
        };

        [format!("{origin}; pings from this daemon: {}", self.pings), witnesses, port.to_owned()]
    }
}

impl fmt::Display for Witness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.liveness {
            Some(liveness) => write!(f, "{} had found it {liveness}", self.name),
            None => write!(f, "{} could not reach it either", self.name),
        }
    }
}
