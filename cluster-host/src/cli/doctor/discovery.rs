//! The `discovery` check, which judges the result of running a strategy on its own.

use std::time::Duration;

use cluster_core::{Completeness, NodeName, Reason};
use cluster_loader::{Discovered, DryRunResult};
use cluster_sdk::Check;

use crate::{
    config::TopologyConfig,
    net::is_loopback_host,
    text::{count, joined, prefixed},
};

const NAME: &str = "discovery";
/// The maximum number of names to show on one line.
const NAMES_SHOWN_MAX: usize = 8;

/// A strategy, and what it reported.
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
        let Self { strategy, result, own, topology, .. } = *self;
        let problem = result.problem().and_then(|status| status.reason.as_ref());
        let Some(view) = &result.discovered else {
            let reason = problem.cloned().or_else(|| result.reason()).unwrap_or_else(|| {
                format!("{strategy} reported no result within {} s", self.time_limit.as_secs()).into()
            });
            return Check::fail(NAME, reason.message(), self.fix(&reason));
        };

        let nodes = self.describe(view);
        let is_alone = view.nodes.keys().all(|name| Some(name) == own);
        if is_alone && self.has_findings {
            return Check::skipped(
                NAME,
                "it finds no other node; fix the failed checks of the strategy first",
            );
        }
        if let Some(reason) = problem {
            return Check::fail(NAME, format!("{nodes}, but {reason}"), self.fix(reason));
        }

        // Even a healthy strategy may have something to report.
        let remark = result.status.as_ref().and_then(|status| status.reason.as_ref());
        let is_complete = view.completeness == Completeness::Complete;
        if view.nodes.is_empty() && is_complete {
            let details = format!("{strategy} responds, but finds no nodes{}", prefixed(": ", remark));
            let select = format!(
                "change its config so that it selects your nodes: cluster-host strategies {strategy}"
            );
            return Check::fail(NAME, details, remark.and_then(Reason::help).unwrap_or(&select));
        }
        if let Some(reason) = remark {
            return Check::warn(NAME, format!("{nodes}; {reason}"), self.fix(reason));
        }

        if topology.seeds.are_used() {
            return Check::pass(NAME, nodes);
        }
        if is_alone {
            let fix = if topology.properties.is_peer_to_peer {
                "start another node; if one runs, compare the secrets, and allow the strategy's port; without multicast, use `seeds` instead of gossip"
            } else {
                "start another node with the same options of this topology"
            };
            return Check::warn(NAME, format!("{strategy} finds only this node"), fix);
        }

        // The strategy may report the local node under a different name.
        if let Some(own) = own
            && is_complete
            && !view.nodes.contains_key(own)
            && !is_loopback_host(own.host())
            && let Some(alias) = view.nodes.keys().find(|name| name.host() == own.host())
        {
            let details = format!("{nodes}; it has {alias} on the host of this node, but not {own}");
            let fix =
                format!("set the name in [node] to {alias}, or change the strategy so that it reports {own}");
            return Check::warn(NAME, details, fix);
        }
        Check::pass(NAME, nodes)
    }

    /// Returns `3 nodes in 12 ms: a@h, b@h, c@h, including this node`.
    fn describe(&self, Discovered { nodes, .. }: &Discovered) -> String {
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
