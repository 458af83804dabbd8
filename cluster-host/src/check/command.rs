//! The `exec` check.
//!
//! A command must not leave background processes behind. Nothing kills them once it has exited, so they would pile up.

use std::{collections::BTreeMap, sync::Arc};

use cluster_loader::connectors::is_shortage;
use cluster_sdk::{
    Environment,
    process::{Command, CommandError, CommandFailure, ProcessWatch},
};
use futures_util::TryFutureExt as _;

use super::{
    failure::{Attempt, AttemptFailure, FailureKind},
    time_limit::{Question, TimeLimit},
    turns::{Queue, Turns},
};
use crate::{clock, platform};

const STUCK_HELP: &str = "check the file systems that the command and its program are on";
const SANDBOX_HELP: &str = "if the command works by hand, the unit's sandbox hides other processes, /tmp or ping from \
                            it; `systemctl is-active UNIT` works there";

/// Runs one check's command, never more than once at a time.
pub(super) struct CommandCheck {
    words: Vec<String>,
    pass_env: Vec<String>,
    turns: Arc<Turns>,
    queue: Queue,
    /// The last run, which may still be stuck although it has timed out.
    previous: Option<ProcessWatch>,
}

impl CommandCheck {
    pub(super) fn new(words: &[String], pass_env: &[String], turns: &Arc<Turns>) -> Self {
        Self {
            words: words.to_vec(),
            pass_env: pass_env.to_vec(),
            turns: Arc::clone(turns),
            queue: Queue::Regular,
            previous: None,
        }
    }

    pub(super) async fn attempt(&mut self, limit: TimeLimit) -> Attempt {
        let began = clock::now().instant;
        if let Err(failure) = limit.run(self.wait_for_previous()).await {
            let message = "the command's last run is stuck, and can't be killed";
            return Attempt {
                began,
                result: Err(AttemptFailure::new(failure.kind, message).with_help(STUCK_HELP)),
            };
        }

        // A failover mustn't wait for other commands.
        let turn = match limit.question {
            Question::Health => Some(self.turns.take(self.queue).await),
            Question::Role => None,
        };
        let began = clock::now().instant;
        let env = BTreeMap::new();
        let command = Command::new(&self.words, Environment { env: &env, pass_env: &self.pass_env });
        let process = self.previous.insert(command.watch());
        let result = tokio::select! {
            result = limit.run(command.run().map_err(|error| explain(&error))) => result,
            Some(never) = async { Some(turn?.hold(process).await) } => match never {},
        };

        let attempt = Attempt { began, result };
        let is_overdue = attempt.failure_kind() == Some(FailureKind::Timeout);
        self.queue = if is_overdue { Queue::Overdue } else { Queue::Regular };
        attempt
    }

    async fn wait_for_previous(&mut self) -> Result<(), AttemptFailure> {
        if let Some(previous) = &mut self.previous {
            previous.wait_ended().await;
        }
        Ok(())
    }
}

fn explain(error: &CommandError) -> AttemptFailure {
    let kind = match &error.cause {
        CommandFailure::Start(cause) | CommandFailure::Io(cause) if is_shortage(cause) => {
            FailureKind::Shortage
        }
        _ => FailureKind::Other,
    };
    // A script may print anything, such as the password in a command that `set -x` shows. Its path may have a variable's value.
    let announced = match &error.cause {
        CommandFailure::Failed { status, .. } => format!("the command failed with {status}"),
        cause => format!("the command {cause}"),
    };
    let failure = AttemptFailure::new(kind, error).with_announced(announced);

    // systemd sets this variable for its services.
    let in_sandbox = platform::variable("STATE_DIRECTORY").map(|_| SANDBOX_HELP);
    match error.help().or(in_sandbox) {
        Some(help) => failure.with_help(help),
        None => failure,
    }
}
