//! How commands take turns.

use std::{collections::BTreeMap, time::Duration};

use cluster_sdk::{Environment, process};
use futures_util::FutureExt as _;
use libcluster_engine::RoleCheck as _;
use tokio::time::{Instant, sleep};

use super::*;
use crate::check::turns::{Queue, Turn, Turns};

/// Takes all of a queue's turns, as commands that are computing would.
fn occupy(turns: &Turns, queue: Queue) -> Vec<Turn<'_>> {
    std::iter::from_fn(|| turns.take(queue).now_or_never()).collect()
}

#[tokio::test]
async fn waiting_for_a_turn_does_not_count_toward_the_timeout_and_a_role_does_not_wait() {
    let checker = Checker::start().unwrap();
    let _others = occupy(checker.turns(), Queue::Regular);
    let node = node_with(
        "check = { exec = ['true'], timeout = '10ms' }\nroles.primary = { exec = ['true'], timeout = '1m' }",
    );
    let mut running = Running::of(ApplicationCheck::of(&node, &checker).unwrap(), false);

    let (sender, mut reports) = mpsc::channel(1);
    tokio::spawn(Role::new(&node.roles["primary"], &node, &checker).run("primary".to_owned(), true, sender));
    assert!(timeout(DEADLINE, reports.recv()).await.unwrap().unwrap().active_until.is_some());

    timeout(Duration::from_millis(200), running.events.recv()).await.unwrap_err();
}

#[tokio::test]
async fn a_command_that_has_timed_out_leaves_the_regular_queue() {
    let checker = Checker::start().unwrap();
    let node = node_with("check = { exec = ['sleep', '60'], timeout = '50ms' }");
    let target = probe::Target::new(node.check.clone().unwrap(), &node);
    let mut probe = probe::Probe::new(&target, time_limit::Question::Health, &checker);
    probe.attempt().await.result.unwrap_err();

    let _others = occupy(checker.turns(), Queue::Regular);
    timeout(DEADLINE, probe.attempt()).await.unwrap().result.unwrap_err();
}

/// Returns how long a script keeps its turn in virtual time, once it has settled down to computing or not.
#[cfg(target_os = "linux")]
async fn turn_length(script: &str, computes: bool) -> Duration {
    let directory = tempfile::tempdir().unwrap();
    let started = directory.path().join("started");
    let words = ["sh", "-c", script, started.to_str().unwrap()].map(str::to_owned);
    let env = BTreeMap::new();
    let command = process::Command::new(&words, Environment { env: &env, pass_env: &[] });
    let watch = command.watch();

    let measure = async {
        while !started.exists() || watch.id().is_none_or(|id| crate::platform::is_computing(id) != computes) {
            sleep(Duration::from_millis(5)).await;
        }
        let turns = Turns::new();
        let mut taken = occupy(&turns, Queue::Regular);
        tokio::time::pause();
        let began = Instant::now();
        tokio::select! {
            never = taken.pop().unwrap().hold(&watch) => match never {},
            _next = turns.take(Queue::Regular) => began.elapsed(),
        }
    };
    tokio::select! {
        result = command.run() => panic!("{result:?}"),
        length = measure => length,
    }
}

#[tokio::test]
#[cfg(target_os = "linux")]
async fn a_command_that_hangs_gives_up_its_turn_at_once() {
    assert!(turn_length(": > $0; exec sleep 60", false).await < Duration::from_millis(500));
}

#[tokio::test]
#[cfg(target_os = "linux")]
async fn a_command_keeps_its_turn_for_a_second_while_one_of_its_processes_computes() {
    assert_eq!(turn_length("(: > $0; while :; do :; done) & wait", true).await.as_secs(), 1);
}
