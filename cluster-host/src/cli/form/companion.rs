//! The process that stays behind while the program runs. It keeps the ballot published, and the record up to date.
//!
//! The daemon may start after the program, or restart without its state. Without the ballot, new instances couldn't tell
//! that a cluster exists.

use std::{
    env, io,
    os::unix::process::CommandExt as _,
    process::{self, Child, Command, Stdio},
    time::Duration,
};

use anyhow::Context as _;
use tokio::time::sleep;

use super::{
    CommandError, Formation, POLL_INTERVAL,
    record::{Record, find_data},
};
use crate::platform;

pub(super) const INTERVAL: Duration = Duration::from_secs(1);
/// The variable that hands the record over. The program may delete the file before the companion has started.
const RECORD: &str = "CLUSTER_HOST_FORM_RECORD";
/// The variable that marks the process in between, whose exit leaves the companion without a parent.
const DETACH: &str = "CLUSTER_HOST_FORM_DETACH";

/// Starts the companion of this process, but not as its child. A program such as PostgreSQL takes the death of any child
/// for a crash.
pub(super) fn start(record: &Record) -> io::Result<()> {
    let mut command = this_command()?;
    command.args(["form", "--companion-of", &process::id().to_string()]).args(env::args_os().skip(2));
    command.env(RECORD, serde_json::to_string(record)?).env(DETACH, "1");
    command.spawn()?.wait().map(drop)
}

/// In the process in between, starts the companion. In the companion, returns its record.
pub(super) fn detach() -> anyhow::Result<Option<Record>> {
    if env::var_os(DETACH).is_some() {
        let _orphan: Child = this_command()?.args(env::args_os().skip(1)).env_remove(DETACH).spawn()?;
        return Ok(None);
    }
    let record = platform::variable(RECORD).context("--companion-of is not meant for users")?;
    Ok(Some(serde_json::from_str(&record)?))
}

fn this_command() -> io::Result<Command> {
    let mut command = Command::new(platform::this_program()?);
    command.arg0("cluster-host").stdin(Stdio::null()).stdout(Stdio::null());
    Ok(command)
}

impl Formation {
    /// Runs until the `program` has exited.
    pub(super) async fn accompany(&mut self, program: u32) {
        let mut conflicts = 0_u32;

        while platform::is_running(program) {
            if matches!(find_data(&self.args.data), Ok(Some(_))) {
                self.record.establish();
            }

            let mut warning = None;
            match self.survey_briefly().await {
                // Until then, the list is the one that a founder would have to repeat its start with.
                Ok(survey) if self.record.ballot.established || survey.is_healthy() => {
                    self.record.establish();
                    let size = self.record.ballot.size;
                    let length = if size == 0 { self.record.peers.len() } else { size };
                    self.record.follow(survey.own_address(), survey.started(), &survey.dead(), length);
                }
                Ok(_starting) => {}
                Err(error) => {
                    // The other ballot may be a leftover. If it isn't, the two directories take turns ever more slowly.
                    if matches!(error, CommandError::Unusable(_)) {
                        conflicts = conflicts.saturating_add(1);
                        self.has_daemon = !conflicts.is_power_of_two();
                    }
                    warning = Some(format!("warning: cannot announce this instance: {error}"));
                }
            }

            // A state transfer may have deleted the file. But once the program has exited, the directory isn't ours.
            let is_saved = Record::read(&self.args.data).is_ok_and(|saved| saved == self.record);
            if !is_saved
                && platform::is_running(program)
                && let Err(error) = self.record.write(&self.args.data)
            {
                warning = Some(format!("warning: {error:#}"));
            }

            match warning {
                Some(warning) => self.report(warning),
                None => self.status.clear(),
            }

            // A program that passes its check only briefly must not be missed.
            sleep(if self.record.ballot.established { INTERVAL } else { POLL_INTERVAL }).await;
        }
    }
}
