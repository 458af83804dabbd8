//! Runs the checks that give the local node its roles.
//!
//! A *role*, such as `primary`, marks the node that clients should use for something that fails over. A node
//! holds it while the role's check passes: see "Roles" in `docs/reference/node.md`.
//!
//! During a failover, the old and the new holder shouldn't both be listed. So a node loses a role at the
//! first failed check, but needs two passes in a row to gain it. An old holder that fails its check therefore
//! gives the role up before the new one claims it. One that hangs keeps it for two timeouts, and may overlap.

use std::time::{Duration, Instant};

use futures_util::{FutureExt as _, future::BoxFuture};
use libcluster_engine::{Identity, RoleCheck, RoleReport};
use tokio::{
    sync::mpsc,
    time::{MissedTickBehavior, interval},
};
use tracing::info;

use super::{
    checker::Checker,
    failure::{Attempt, FailureKind},
    probe::{Probe, Target},
    time_limit::Question,
};
use crate::{
    clock,
    config::{CheckConfig, NodeConfig, ROLE_PASSES_MIN},
};

/// How many timeouts in a row make a node lose a role. A single timeout only shows that the application is busy.
const TIMEOUTS_MAX: u32 = 2;

/// An entry of a node's `roles`, as the engine runs it.
#[derive(Debug, Clone)]
pub(crate) struct Role {
    checker: Checker,
    target: Target,
}

/// Decides whether the node has a role. It does no I/O.
#[derive(Debug)]
struct Tenure {
    interval: Duration,
    timeout: Duration,
    failure_threshold: Option<u32>,
    /// How many more passes in a row the node needs, out of how many.
    passes_left: u32,
    success_threshold: u32,
    failures: u32,
    active_until: Option<Instant>,
}

impl Role {
    pub(crate) fn new(config: &CheckConfig, node: &NodeConfig, checker: &Checker) -> Self {
        Self { checker: checker.clone(), target: Target::new(config.clone(), node) }
    }

    /// Checks at every interval until the receiver of `reports` is dropped.
    async fn repeat(self, role: String, was_active: bool, reports: mpsc::Sender<RoleReport>) -> Option<()> {
        let mut ticks = interval(self.target.config.interval.get());
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut probe = Probe::new(&self.target, Question::Role, &self.checker);
        let mut tenure = Tenure::new(&self.target.config, was_active);
        let mut reported = None;

        loop {
            ticks.tick().await;
            let attempt = probe.attempt().await;
            let active_until = tenure.handle_attempt(&attempt, clock::now().instant);

            let is_active = active_until.is_some();
            let is_change = reported.replace(is_active) != Some(is_active);
            match attempt.result {
                Err(error) if is_change => info!(role, err = %error, "node does not have the role"),
                Ok(()) if is_change && is_active => info!(role, "node has the role"),
                // Nothing is new, or the check has passed, but not often enough yet for the node to get the role.
                _ => {}
            }
            if is_change || is_active {
                reports.send(RoleReport { role: role.clone(), active_until }).await.ok()?;
            }
        }
    }
}

impl RoleCheck for Role {
    fn identity(&self) -> Identity {
        Identity::new(self.target.clone())
    }

    fn run(
        &self,
        role: String,
        was_active: bool,
        reports: mpsc::Sender<RoleReport>,
    ) -> BoxFuture<'static, ()> {
        self.checker.run(self.clone().repeat(role, was_active, reports)).map(drop).boxed()
    }
}

impl Tenure {
    /// A node that has had the role so far keeps it with a single pass.
    fn new(config: &CheckConfig, was_active: bool) -> Self {
        let success_threshold = config.success_threshold.map_or(ROLE_PASSES_MIN, Into::into);
        Self {
            interval: config.interval.get(),
            timeout: config.timeout.get(),
            failure_threshold: config.failure_threshold.map(Into::into),
            passes_left: if was_active { 1 } else { success_threshold },
            success_threshold,
            failures: 0,
            active_until: None,
        }
    }

    /// Returns until when the node has the role. The engine withdraws it then, in case the checker has stalled.
    fn handle_attempt(&mut self, attempt: &Attempt, now: Instant) -> Option<Instant> {
        let is_active = if let Some(kind) = attempt.failure_kind() {
            self.failures = self.failures.saturating_add(1);
            let threshold_default = if kind == FailureKind::Timeout { TIMEOUTS_MAX } else { 1 };

            // The threshold only lets a holder keep its role. A node that doesn't hold it starts counting its passes again
            // after any failure.
            let stays = self.active_until.is_some_and(|until| now < until)
                && self.failures < self.failure_threshold.unwrap_or(threshold_default);
            if !stays {
                self.passes_left = self.success_threshold;
            }
            stays
        } else {
            self.failures = 0;
            self.passes_left = self.passes_left.saturating_sub(1);
            self.passes_left == 0
        };

        let next_attempt = now.max(attempt.began + self.interval);
        self.active_until = is_active.then(|| next_attempt + TIMEOUTS_MAX * self.timeout);
        self.active_until
    }
}

#[cfg(test)]
mod tests {
    use test_support::server::{Reply, Server};

    use super::*;
    use crate::check::failure::AttemptFailure;

    /// Makes attempts at these seconds, which pass at once, or else time out or fail as their letters say. Returns until which
    /// second the node has the role after each, or 0.
    fn leases(options: &str, was_active: bool, attempts: &[(u64, char)]) -> Vec<u64> {
        let start = clock::now().instant;
        let mut tenure = Tenure::new(&toml::from_str(options).unwrap(), was_active);
        let lease = |&(second, letter)| {
            let began = start + Duration::from_secs(second);
            let (result, seconds) = match letter {
                'p' => (Ok(()), 0),
                't' => (Err(AttemptFailure::new(FailureKind::Timeout, "")), 1),
                _ => (Err(AttemptFailure::new(FailureKind::Other, "")), 0),
            };
            let until =
                tenure.handle_attempt(&Attempt { began, result }, began + Duration::from_secs(seconds));
            until.map_or(0, |until| (until - start).as_secs())
        };
        attempts.iter().map(lease).collect()
    }

    #[tokio::test]
    async fn a_role_needs_a_success_from_the_instance_itself() {
        let leader = Server::http(|_| Reply::ok(""));
        let leader_url = leader.url("/primary");
        let instance = Server::http(move |request| match request.line.as_str() {
            "GET /standby" => Reply::new(307, "").header("location", &leader_url),
            "GET /secure" if !request.headers.contains_key("x-forwarded-proto") => {
                Reply::new(301, "").header("location", "https://db.example/secure")
            }
            "GET /cached" => Reply::new(304, ""),
            "GET /moved" => Reply::new(301, "").header("location", "/primary"),
            _ => Reply::ok(""),
        });

        for (path, expected) in [
            ("/primary", true),
            ("/moved", true),
            ("/standby", false),
            ("/cached", false),
            ("/secure", false),
        ] {
            let config = toml::from_str(&format!("http = {:?}\ntimeout = '1m'", instance.url(path))).unwrap();
            let node = toml::from_str("name = 'db@127.0.0.1'").unwrap();
            let (sender, mut reports) = mpsc::channel(1);
            let role = Role::new(&config, &node, &Checker::start().unwrap());
            let _running = tokio::spawn(role.run("primary".to_owned(), true, sender));
            assert_eq!(reports.recv().await.unwrap().active_until.is_some(), expected, "{path}");
        }
    }

    #[test]
    fn one_failure_or_two_timeouts_lose_a_role_and_two_passes_gain_it() {
        let attempts = Vec::from_iter((0..).zip("pfppfpptptt".chars()));
        assert_eq!(leases("", false, &attempts), [0, 0, 0, 6, 0, 0, 9, 10, 11, 12, 0]);
    }

    #[test]
    fn a_success_threshold_only_delays_a_node_that_has_not_had_the_role() {
        let attempts = [(0, 'p'), (1, 'p'), (2, 'p')];
        assert_eq!(leases("success_threshold = 3", false, &attempts), [0, 0, 5]);
        assert_eq!(leases("success_threshold = 3", true, &attempts), [3, 4, 5]);
    }

    #[test]
    fn only_a_pass_brings_back_a_role_that_has_expired_while_the_checker_stalled() {
        assert_eq!(leases("", true, &[(0, 'p'), (9, 't')]), [3, 0]);
        assert_eq!(leases("", true, &[(0, 'p'), (9, 'p')]), [3, 12]);
    }
}
