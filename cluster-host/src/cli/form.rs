//! `cluster-host form`: starts a clustered program as a founder, as a joiner, or on its existing data.
//!
//! The rule is in [`cluster_core::formation`]. This module connects it to the disk, the daemon and the program.

mod record;
mod survey;

use std::{
    env,
    ffi::OsString,
    fs::{DirBuilder, File, TryLockError},
    os::unix::{
        fs::DirBuilderExt as _,
        process::{CommandExt as _, parent_id},
    },
    path::PathBuf,
    process::{self, Command, Stdio},
    time::Duration,
};

use anyhow::{Context as _, anyhow};
use clap::Args;
use cluster_core::{formation::Step, host_and_port};
use cluster_sdk::ConfigDuration;
use record::{Record, find_data};
use survey::{Survey, publish};
use tokio::{
    signal::unix::{SignalKind, signal},
    time::{sleep, timeout},
};

use super::{ApiArgs, CommandError, Exit, print_error};
use crate::{clock, text::joined};

/// How often to poll the member list.
const POLL_INTERVAL: Duration = Duration::from_millis(150);
/// How long the set of instances must be stable before a vote. A daemon that has reached one member of a cluster learns
/// about the others well within this time.
const SETTLE_TIME: Duration = Duration::from_secs(1);
/// The timeout for requests that the program can do without. Only a frozen daemon hits it.
const OPTIONAL_REQUEST_MAX: Duration = Duration::from_secs(2);
/// How often the companion process runs its checks.
const COMPANION_INTERVAL: Duration = Duration::from_secs(1);

/// Start a program such as etcd as one cluster with the other instances
#[derive(Debug, Args)]
#[command(after_help = "\
Waits for the other instances of the local service, and then replaces itself with COMMAND.
If DIR already has data, COMMAND starts right away, even without the daemon. It gets these variables:
  CLUSTER_START    new, join or restart
  CLUSTER_PEERS    the peers and this node, in FORMAT, separated by commas
  CLUSTER_SELF     this node, in FORMAT
  CLUSTER_ADDRESS  this node's host
  CLUSTER_FIRST    the first founder's host; for join, that of a running instance

There is never a second cluster as long as at most 2N-1 data directories take part, counting an emptied one again.
Switch to --join-only once the cluster is running.

Examples:
  cluster-host form --expect 3 --data /var/lib/etcd --format '{host}=http://{host}:2380' -- ./start-etcd
  cluster-host form --join-only --data /var/lib/nats --format 'nats://{host}:6222' -- ./start-nats")]
pub(super) struct FormArgs {
    /// Number of instances that found the cluster, from 1 to 15
    // A ballot with 15 founders still leaves room for other attributes in a node's 700 bytes.
    #[arg(long, value_name = "N", required_unless_present = "join_only")]
    #[arg(value_parser = clap::value_parser!(u8).range(1..=15))]
    expect: Option<u8>,
    /// Never found a cluster, only join a running one
    #[arg(long)]
    join_only: bool,
    /// The program's data directory, which also holds this node's vote
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// How to write a peer, with {host} and {port}. An IPv6 address gets brackets if a colon follows it
    #[arg(long, default_value = "{host}", value_parser = parse_format)]
    format: String,
    /// Give up after this time, such as 90s or 5m [default: keep waiting]
    #[arg(long, value_name = "TIME")]
    timeout: Option<ConfigDuration>,
    /// The program to start, with its arguments
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
    /// Run as the companion of this process
    #[arg(long, hide = true)]
    companion_of: Option<u32>,
    #[command(flatten)]
    api: ApiArgs,
}

/// One run of the command.
struct Formation {
    args: FormArgs,
    record: Record,
    /// The last message, so that it isn't repeated.
    status: String,
}

pub(super) async fn run(args: FormArgs) -> Result<Exit, CommandError> {
    let data =
        find_data(&args.data).with_context(|| format!("cannot read --data {}", args.data.display()))?;
    let record = match Record::read(&args.data) {
        // The data has been deleted, so this disk's votes mean nothing any more.
        Ok(record) if record.has_had_data && data.is_none() => Record::new(),
        Ok(record) => record,
        Err(error) if data.is_some() => {
            print_error(&format!("warning: {error:#}"));
            Record::new()
        }
        Err(error) => return Err(error.into()),
    };
    let mut formation = Formation { args, record, status: String::new() };

    if let Some(parent) = formation.args.companion_of {
        formation.accompany(parent).await;
        return Ok(Exit::Success);
    }
    if let Some(data) = data {
        formation.report(format!("found existing data: {}", data.display()));
        formation.prepare_restart().await;
        return Err(formation.exec("restart").into());
    }
    formation.first_start().await
}

impl Formation {
    /// Updates the record on a best-effort basis. Nothing here may keep the program from starting.
    async fn prepare_restart(&mut self) {
        self.record.note_data();
        match timeout(OPTIONAL_REQUEST_MAX, Survey::take(&self.args.api, &self.record.ballot)).await {
            Ok(Ok(survey)) => self.record.note_peers(survey.own_address(), &survey.addresses()),
            Ok(Err(error)) => self.report(format!("warning: using the saved peers, if any: {error}")),
            Err(_elapsed) => {
                self.report("warning: using the saved peers, if any: the daemon doesn't respond".into());
            }
        }
        self.save_or_warn();
    }

    fn save_or_warn(&mut self) {
        if let Err(error) = self.record.write(&self.args.data) {
            self.report(format!("warning: {error:#}"));
        }
    }

    /// Waits until the program can start without data, and starts it.
    async fn first_start(mut self) -> Result<Exit, CommandError> {
        // Two processes voting with the same disk could break its promises. `exec` releases the lock.
        let _lock = self.lock().with_context(|| format!("cannot use --data {}", self.args.data.display()))?;

        // As PID 1 in a container, we would ignore these signals unless we install handlers.
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let limit = self.args.timeout.map_or(Duration::MAX, ConfigDuration::get);

        let cause = tokio::select! {
            biased;
            _ = terminate.recv() => "received SIGTERM",
            _ = interrupt.recv() => "received SIGINT",
            () = sleep(limit) => "timed out",
            kind = self.decide() => return Err(self.exec(kind?).into()),
        };

        // The others must not choose an instance that has dropped out. A vote stays, because they may need it.
        if self.record.ballot.founders.is_empty() {
            let _best_effort = timeout(OPTIONAL_REQUEST_MAX, publish(&self.args.api, None)).await;
        }
        print_error(&format!("{cause} while {}", self.status));
        Ok(Exit::Negative)
    }

    fn lock(&self) -> anyhow::Result<File> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.args.data)?;
        let directory = File::open(&self.args.data)?;
        match directory.try_lock() {
            Err(TryLockError::WouldBlock) => {
                Err(anyhow!("another process has locked it; give each instance its own directory"))
            }
            // Some network file systems can't lock a directory.
            Ok(()) | Err(TryLockError::Error(_)) => Ok(directory),
        }
    }

    /// Follows the rule until it lets the program start, and returns the kind of start.
    async fn decide(&mut self) -> Result<&'static str, CommandError> {
        self.status = "waiting for the daemon".into();
        self.record.ballot.expect =
            if self.args.join_only { 0 } else { self.args.expect.unwrap_or(0).into() };
        // The others may choose this disk as soon as they see it, so it has to keep its ID from then on.
        self.record.write(&self.args.data)?;

        let mut last_seen = Vec::new();
        let mut changed_at = clock::now().instant;
        let kind = loop {
            let survey = match Survey::take(&self.args.api, &self.record.ballot).await {
                Ok(survey) => survey,
                Err(CommandError::Daemon(error)) if error.is_transient() => {
                    self.report(format!("waiting for the daemon: {error}"));
                    last_seen.clear();
                    sleep(POLL_INTERVAL).await;
                    continue;
                }
                Err(error) => return Err(error),
            };

            self.record.address = survey.own_address();
            if self.args.format.contains("{port}") && host_and_port(&self.record.address).1.is_none() {
                return Err(
                    anyhow!("--format has {{port}}, but this node has none; set `port` in [node]").into()
                );
            }

            let now = clock::now().instant;
            if survey.addresses() != last_seen {
                last_seen = survey.addresses();
                changed_at = now;
            }

            // Only the list that was voted for may found the cluster. This node may have another address by now, or an
            // attempt to join may have replaced the list.
            let own_host = host_and_port(&self.record.address).0;
            let can_found = self.hosts().contains(&own_host) && self.checksum() == self.record.ballot.hosts;

            match survey.step(now >= changed_at + SETTLE_TIME) {
                Step::Save(mut ballot) => {
                    if ballot.founders.is_empty() {
                        // The instances disagree about who is there, so let that settle before the next round.
                        changed_at = now;
                        if self.record.ballot.is_bound() {
                            self.report(format!(
                                "the vote for {} has failed; trying again",
                                self.hosts().join(",")
                            ));
                        }
                    } else if !self.record.ballot.is_bound() {
                        // By the time the vote is decided, the daemon may have forgotten a founder.
                        self.record.peers = survey.addresses_of(&ballot.founders);
                        ballot.hosts = self.checksum();
                    }
                    self.record.ballot = ballot;
                    self.record.write(&self.args.data)?;
                }
                Step::Found if can_found => break "new",
                Step::Found if survey.running().is_empty() => {
                    let status = "waiting for a running instance to join, because the addresses have changed since \
                                  the vote; if the cluster has never worked, empty --data on all machines";
                    self.report(status.to_owned());
                    sleep(POLL_INTERVAL).await;
                }
                Step::Found | Step::Join => {
                    self.record.peers = survey.running();
                    self.record.peers.push(survey.own_address());
                    break "join";
                }
                waiting => {
                    self.report(survey.explain(&waiting));
                    sleep(POLL_INTERVAL).await;
                }
            }
        };

        self.record.ballot.started = true;
        self.record.write(&self.args.data)?;
        // If this fails, the companion publishes the ballot later.
        let _best_effort =
            timeout(OPTIONAL_REQUEST_MAX, publish(&self.args.api, Some(&self.record.ballot))).await;
        Ok(kind)
    }

    /// Returns the saved peers' hosts.
    fn hosts(&self) -> Vec<&str> {
        self.record.peers.iter().map(|address| host_and_port(address).0).collect()
    }

    /// See [`Ballot::hosts`](cluster_core::formation::Ballot::hosts).
    fn checksum(&self) -> u32 {
        crc32fast::hash(self.hosts().join(",").as_bytes())
    }

    /// Replaces this process with the program. It only returns if that fails.
    fn exec(&self, kind: &str) -> anyhow::Error {
        if let Err(error) = start_companion() {
            print_error(&format!("warning: cannot start the process that announces this instance: {error}"));
        }

        let Record { address, peers, .. } = &self.record;
        let first = peers.first().unwrap_or(address);
        let entry = |address: &String| expand(&self.args.format, address);
        let peers = joined(peers.iter().map(entry), ",");
        print_error(&format!("starting with CLUSTER_START={kind} CLUSTER_PEERS={peers}"));

        let mut words = self.args.command.iter();
        let program = words.next().cloned().unwrap_or_default();
        let error = Command::new(&program)
            .args(words)
            .env("CLUSTER_START", kind)
            .env("CLUSTER_PEERS", peers)
            .env("CLUSTER_SELF", entry(address))
            .env("CLUSTER_ADDRESS", host_and_port(address).0)
            .env("CLUSTER_FIRST", host_and_port(first).0)
            .exec();
        anyhow!("cannot start {}: {error}; check the command after --", program.display())
    }

    /// Keeps the ballot published for as long as the program runs.
    ///
    /// The daemon may start after the program, or restart without its state. Without the ballot, new instances couldn't
    /// tell that a cluster exists.
    async fn accompany(&mut self, parent: u32) {
        // The parent may have failed to save this.
        self.record.ballot.started = true;

        while parent_id() == parent {
            // From now on, an empty directory means that the data was lost, not that the first start failed.
            if !self.record.has_had_data && matches!(find_data(&self.args.data), Ok(Some(_))) {
                self.record.note_data();
                self.save_or_warn();
            }

            match timeout(OPTIONAL_REQUEST_MAX, publish(&self.args.api, Some(&self.record.ballot))).await {
                Ok(Err(error)) => self.report(format!("warning: cannot announce this instance: {error}")),
                Ok(Ok(_)) => self.status.clear(),
                Err(_elapsed) => {}
            }
            sleep(COMPANION_INTERVAL).await;
        }
    }

    /// Prints a message, unless it's the same as the last one.
    fn report(&mut self, status: String) {
        if status != self.status {
            print_error(&status);
            self.status = status;
        }
    }
}

/// Spawns this command again, to run [`Formation::accompany`] alongside the program.
fn start_companion() -> std::io::Result<process::Child> {
    Command::new(env::current_exe()?)
        .args(["form", "--companion-of", &process::id().to_string()])
        .args(env::args_os().skip(2))
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .spawn()
}

fn parse_format(format: &str) -> Result<String, &'static str> {
    if !format.contains("{host}") || expand(format, "host").contains(['{', '}']) {
        return Err("write {host}, optionally {port}, and no other braces, as in nats://{host}:6222");
    }
    Ok(format.to_owned())
}

/// Fills in `format` with an address. An unknown address yields an empty string.
fn expand(format: &str, address: &str) -> String {
    if address.is_empty() {
        return String::new();
    }
    let (host, port) = host_and_port(address);
    let before_port = if host.contains(':') { format!("[{host}]:") } else { format!("{host}:") };
    let port = port.unwrap_or(0).to_string();
    format.replace("{host}:", &before_port).replace("{host}", host).replace("{port}", &port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv6_addresses_get_brackets_only_before_a_port() {
        let etcd = "{host}=http://{host}:2380";
        assert_eq!(expand(etcd, "10.0.0.1:2379"), "10.0.0.1=http://10.0.0.1:2380");
        assert_eq!(expand(etcd, "[fd00::1]:2379"), "fd00::1=http://[fd00::1]:2380");
        assert_eq!(expand("{host}:{port}", "[fd00::1]:2379"), "[fd00::1]:2379");
        assert_eq!(expand("rabbit@{host}", "mq-0.shop"), "rabbit@mq-0.shop");
    }

    #[test]
    fn a_format_needs_the_host_and_has_no_other_placeholders() {
        assert!(parse_format("{host}:{port}").is_ok());
        for format in ["", "{port}", "{name}={host}", "{host}:{port"] {
            assert!(parse_format(format).is_err(), "{format}");
        }
    }
}
