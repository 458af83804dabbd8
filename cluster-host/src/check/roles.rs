//! Runs the checks that give the local node its roles.
//!
//! A *role*, such as `primary`, marks the node that clients should use for something that fails over. A node
//! holds it while the role's check passes: see "Roles" in `docs/reference/node.md`.
//!
//! During a failover, the old and the new holder shouldn't both be listed. So a node loses a role at the
//! first failed check, but needs two passes in a row to gain it. An old holder that fails its check therefore
//! gives the role up before the new one claims it. One that hangs keeps it for two timeouts, and may overlap.

use futures_util::{FutureExt as _, future::BoxFuture};
use libcluster_engine::{Identity, RoleCheck, RoleResult};
use tokio::{
    sync::mpsc,
    time::{MissedTickBehavior, interval, timeout},
};
use tracing::info;

use super::{
    http::{HttpCheck, Question},
    once::check_once,
};
use crate::config::CheckConfig;

/// How many checks in a row must pass before the node gains a role.
const PASSES_MIN: u32 = 2;
/// How many timeouts in a row make it lose one. A single timeout only shows that the application is busy.
const TIMEOUTS_MAX: u32 = 2;

/// An entry of `roles` in `[node]`, as the engine runs it.
#[derive(Debug)]
pub(crate) struct Role(pub(crate) CheckConfig);

impl RoleCheck for Role {
    fn identity(&self) -> Identity {
        Identity::new(self.0.clone())
    }

    fn run(
        &self,
        role: String,
        was_active: bool,
        results: mpsc::Sender<RoleResult>,
    ) -> BoxFuture<'static, ()> {
        repeat(role, self.0.clone(), was_active, results).map(drop).boxed()
    }
}

/// Checks one role at every interval until the receiver of `results` is dropped.
async fn repeat(
    role: String,
    config: CheckConfig,
    was_active: bool,
    results: mpsc::Sender<RoleResult>,
) -> Option<()> {
    let mut ticks = interval(config.interval.get());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut http = HttpCheck::new(&config, Question::Role);
    let mut passes = if was_active { PASSES_MIN } else { 0 };
    let mut failures = 0_u32;
    let mut reported = None;

    loop {
        ticks.tick().await;
        let result = timeout(config.timeout.get(), check_once(&config, http.as_mut())).await;
        let is_active = if let Ok(Ok(())) = result {
            passes = passes.saturating_add(1);
            failures = 0;
            passes >= PASSES_MIN
        } else {
            let threshold_default = if result.is_err() { TIMEOUTS_MAX } else { 1 };
            failures = failures.saturating_add(1);

            // The threshold only lets a holder keep its role. A node that doesn't hold it yet starts counting
            // its passes again after any failure.
            let stays = reported == Some(true)
                && failures < config.failure_threshold.map_or(threshold_default, Into::into);
            if !stays {
                passes = 0;
            }
            stays
        };

        if reported != Some(is_active) {
            reported = Some(is_active);
            match result.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Err(error) => info!(role, err = %error, "node does not have the role"),
                Ok(()) if is_active => info!(role, "node has the role"),
                // The check has passed, but not often enough yet for the node to get the role.
                Ok(()) => {}
            }
            results.send(RoleResult { role: role.clone(), is_active }).await.ok()?;
        }
    }
}

#[cfg(test)]
mod tests {
    use test_support::server::{Reply, Server};

    use super::*;

    #[tokio::test]
    async fn a_role_needs_a_success_from_the_instance_itself() {
        let leader = Server::http(|_| Reply::ok(""));
        let leader_url = leader.url("/primary");
        let instance = Server::http(move |request| match request.line.as_str() {
            "GET /standby" => Reply::new(307, "").header("location", &leader_url),
            "GET /cached" => Reply::new(304, ""),
            "GET /moved" => Reply::new(301, "").header("location", "/primary"),
            _ => Reply::ok(""),
        });

        for (path, expected) in
            [("/primary", true), ("/moved", true), ("/standby", false), ("/cached", false)]
        {
            let config = toml::from_str(&format!("http = {:?}\ntimeout = '1m'", instance.url(path))).unwrap();
            let (sender, mut results) = mpsc::channel(1);
            tokio::spawn(repeat("primary".to_owned(), config, true, sender));
            assert_eq!(results.recv().await.unwrap().is_active, expected, "{path}");
        }
    }

    #[tokio::test]
    async fn one_failure_loses_a_role_and_two_passes_gain_it() {
        // Each run takes its exit code from the file's first line, and passes once there are none left.
        let directory = tempfile::tempdir().unwrap();
        let codes = directory.path().join("codes");
        std::fs::write(&codes, "0\n1\n0\n1\n0\n0\n1\n").unwrap();
        let script =
            r#"code=$(head -n 1 "$0"); tail -n +2 "$0" > "$0.new"; mv "$0.new" "$0"; exit ${code:-0}"#;
        let config = format!(
            "exec = ['sh', '-c', '{script}', '{}']\ninterval = '100ms'\ntimeout = '1m'",
            codes.display()
        );

        let (sender, mut results) = mpsc::channel(1);
        tokio::spawn(repeat("primary".to_owned(), toml::from_str(&config).unwrap(), false, sender));

        let mut next =
            async || timeout(test_support::DEADLINE, results.recv()).await.unwrap().unwrap().is_active;
        assert_eq!([next().await, next().await, next().await, next().await], [false, true, false, true]);
    }
}
