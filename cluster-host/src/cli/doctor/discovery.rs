//! The `discovery` check, which judges the result of running a strategy on its own.

use std::{net::IpAddr, time::Duration};

use cluster_core::{Completeness, NodeName, Reason};
use cluster_plugin::{Discovered, DryRunResult};
use cluster_sdk::Check;

use crate::{
    config::TopologyConfig,
    text::{count, joined, prefixed},
};

const NAME: &str = "discovery";
/// The maximum number of names to show on one line.
const NAMES_SHOWN_MAX: usize = 8;

/// A strategy, and what it reported.
#[derive(Debug, Clone, Copy)]
pub(super) struct Discovery<'a> {
    pub(super) strategy: &'a str,
    pub(super) result: &'a DryRunResult,
    /// The local node.
    pub(super) own: Option<&'a NodeName>,
    /// If its members are learned from seeds, the `seeds` check shows whether they answer.
    pub(super) topology: &'a TopologyConfig,
    /// Whether one of the strategy's own checks failed or warned.
    pub(super) has_findings: bool,
    pub(super) elapsed: Duration,
    pub(super) time_limit: Duration,
}

impl Discovery<'_> {
    /// Returns the first finding, or a passing check if there is none.
    pub(super) fn check(&self) -> Check {
        let findings = [
            Self::no_result,
            Self::nothing_because_of_findings,
            Self::unhealthy,
            Self::no_nodes,
            Self::remark,
            Self::only_this_node,
            Self::other_name_of_this_node,
        ];
        let found = findings.iter().find_map(|finding| finding(self));
        found.unwrap_or_else(|| Check::pass(NAME, self.nodes()))
    }

    fn no_result(&self) -> Option<Check> {
        if self.result.discovered.is_some() {
            return None;
        }
        let reason = self.problem().cloned().or_else(|| self.result.reason()).unwrap_or_else(|| {
            format!("{} reported no result within {} s", self.strategy, self.time_limit.as_secs()).into()
        });
        Some(Check::fail(NAME, reason.message(), self.fix(&reason)))
    }

    fn nothing_because_of_findings(&self) -> Option<Check> {
        let reason = "it finds no other node; fix the failed checks of the strategy first";
        (self.others()?.is_empty() && self.has_findings).then(|| Check::skipped(NAME, reason))
    }

    fn unhealthy(&self) -> Option<Check> {
        let reason = self.problem()?;
        Some(Check::fail(NAME, format!("{}, but {reason}", self.nodes()), self.fix(reason)))
    }

    fn no_nodes(&self) -> Option<Check> {
        let view = self.result.discovered.as_ref()?;
        if !view.nodes.is_empty() || view.completeness == Completeness::Partial {
            return None;
        }
        let strategy = self.strategy;
        let select =
            format!("change its config so that it selects your nodes: cluster-host strategies {strategy}");
        let reason = self.reason();
        let details = prefixed(": ", reason);
        let fix = reason.and_then(Reason::help).map_or(select, str::to_owned);
        Some(Check::fail(NAME, format!("{strategy} responds, but finds no nodes{details}"), fix))
    }

    /// Even a healthy strategy may have something to report.
    fn remark(&self) -> Option<Check> {
        let reason = self.reason()?;
        Some(Check::warn(NAME, format!("{}; {reason}", self.nodes()), self.fix(reason)))
    }

    fn only_this_node(&self) -> Option<Check> {
        let details = format!("{} finds only this node", self.strategy);
        let fix = if self.topology.properties.is_peer_to_peer {
            "start another node; if one runs, compare the secrets, and allow the strategy's port; without multicast, use `seeds` instead of gossip"
        } else {
            "start another node with the same options of this topology"
        };
        (self.others()?.is_empty() && !self.topology.has_seeds()).then(|| Check::warn(NAME, details, fix))
    }

    /// Warns if the strategy reports a node on the local node's host, but under a different name.
    fn other_name_of_this_node(&self) -> Option<Check> {
        let (own, view) = (self.own?, self.result.discovered.as_ref()?);
        if view.completeness == Completeness::Partial
            || self.topology.has_seeds()
            || view.nodes.contains_key(own)
            || is_loopback(own.host())
        {
            return None;
        }
        let alias = view.nodes.keys().find(|name| name.host() == own.host())?;
        let details = format!("{}; it has {alias} on the host of this node, but not {own}", self.nodes());
        let fix =
            format!("set the name in [node] to {alias}, or change the strategy so that it reports {own}");
        Some(Check::warn(NAME, details, fix))
    }

    fn reason(&self) -> Option<&Reason> {
        self.result.status.as_ref()?.reason.as_ref()
    }

    /// Returns the reason if the strategy is not healthy.
    fn problem(&self) -> Option<&Reason> {
        self.result.problem()?.reason.as_ref()
    }

    fn others(&self) -> Option<Vec<&NodeName>> {
        let view = self.result.discovered.as_ref()?;
        Some(view.nodes.keys().filter(|name| Some(*name) != self.own).collect())
    }

    /// Returns `3 nodes in 12 ms: a@h, b@h, c@h, including this node`.
    fn nodes(&self) -> String {
        let Some(Discovered { nodes, .. }) = &self.result.discovered else { return String::new() };
        let mut text = format!("{} in {} ms", count(nodes.len(), "node"), self.elapsed.as_millis());
        if !nodes.is_empty() {
            text = format!("{text}: {}", joined(nodes.keys().take(NAMES_SHOWN_MAX), ", "));
        }
        if nodes.len() > NAMES_SHOWN_MAX {
            text += ", …";
        }
        if self.own.is_some_and(|own| nodes.contains_key(own)) {
            text += ", including this node";
        }
        text
    }

    fn fix(&self, reason: &Reason) -> String {
        let check_options = || format!("check its options: cluster-host strategies {}", self.strategy);
        reason.help().map_or_else(check_options, str::to_owned)
    }
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}
