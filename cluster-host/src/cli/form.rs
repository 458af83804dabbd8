//! `cluster-host form`: starts a clustered program as a founder, as a joiner, or on its existing data.
//!
//! The rule is in [`cluster_core::formation`]. This module connects it to the disk, the daemon and the program.

mod companion;
mod record;
mod survey;

use std::{
    ffi::OsString,
    fs::{DirBuilder, File, TryLockError},
    os::unix::{fs::DirBuilderExt as _, process::CommandExt as _},
    path::PathBuf,
    process::Command,
    time::Duration,
};

use anyhow::{Context as _, anyhow};
use clap::Args;
use cluster_client::NodeUpdate;
use cluster_core::{NodeName, formation::Step, host_and_port};
use cluster_sdk::ConfigDuration;
use futures_util::future::select_all;
use record::{Record, find_data};
use survey::{Survey, ballot_of, publish, replace};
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
/// How long a restart waits for the other instances.
const RESTART_WAIT_MAX: Duration = Duration::from_secs(10);
/// How long a check may go on passing after an earlier run of the program.
const STALE_CHECK_MAX: Duration = Duration::from_secs(10);

/// Start a program such as etcd as one cluster with the other instances
#[derive(Debug, Args)]
#[command(after_help = "\
Waits for the other instances of the local service, and then replaces itself with COMMAND.
If DIR already has data, COMMAND starts within 10 s. That needs the daemon only if no peers are saved.
COMMAND must stay in the foreground. It gets these variables:
  CLUSTER_START    new, join or restart
  CLUSTER_PEERS    the peers and this node, sorted, in FORMAT, separated by commas
  CLUSTER_SELF     this node, in FORMAT
  CLUSTER_ADDRESS  this node's host
  CLUSTER_FIRST    the first peer's host; for join, that of a running instance

There is never a second cluster as long as at most 2N-1 data directories take part, counting an emptied one again.
Switch to --join-only once the cluster is running.

Examples:
  cluster-host form --instance etcd --expect 3 --data /var/lib/etcd --format '{host}=http://{host}:2380' -- ./start-etcd
  cluster-host form --instance nats --join-only --data /var/lib/nats --format 'nats://{host}:6222' -- ./start-nats")]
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
    /// The instances that the last warning about invalid addresses has named.
    skipped: Vec<NodeName>,
    /// Whether any other directory's ballot has been removed from the daemon. That happens only once.
    has_daemon: bool,
    /// For a join, the address of a running instance.
    joined: Option<String>,
}

pub(super) async fn run(args: FormArgs) -> Result<Exit, CommandError> {
    // As PID 1 in a container, we would ignore these signals unless we install handlers. And if the program is PID 1, it
    // inherits the companion, which must then not look as if it had crashed.
    let kinds = [SignalKind::terminate(), SignalKind::interrupt(), SignalKind::quit()];
    let mut signals = kinds.into_iter().map(signal).collect::<Result<Vec<_>, _>>()?;
    let signaled = select_all(signals.iter_mut().map(|signal| Box::pin(signal.recv())));

    if let Some(program) = args.companion_of {
        let Some(record) = companion::detach()? else { return Ok(Exit::Success) };
        // A hangup is meant for the program, which may well go on.
        let _ignored = signal(SignalKind::hangup())?;
        let mut formation = Formation::new(args, record);
        tokio::select! {
            () = formation.accompany(program) => {}
            _ = signaled => {}
        }
        return Ok(Exit::Success);
    }

    let data =
        find_data(&args.data).with_context(|| format!("cannot read --data {}", args.data.display()))?;
    let record = match Record::read(&args.data) {
        Err(error) if data.is_some() => {
            print_error(&format!("warning: {error:#}"));
            Record::new()
        }
        record => record?,
    };
    let limit = args.timeout.map_or(Duration::MAX, ConfigDuration::get);
    let mut formation = Formation::new(args, record);

    let start = async {
        match &data {
            Some(file) => {
                formation.report(format!("found existing data: {}", file.display()));
                formation.prepare_restart(limit).await.then_some(Ok("restart"))
            }
            None => timeout(limit, formation.first_start()).await.ok(),
        }
    };
    let (kind, cause) = tokio::select! {
        biased;
        _ = signaled => (None, "received a signal"),
        kind = start => (kind, "timed out"),
    };
    if let Some(kind) = kind {
        return Err(formation.exec(kind?).into());
    }

    // The others must not choose an instance that has dropped out. A vote stays, because they may need it.
    let ballot = &formation.record.ballot;
    if formation.has_daemon && !ballot.started && ballot.founders.is_empty() {
        let withdraw = async { replace(&formation.args.api.client().await?, None).await };
        let _best_effort = timeout(OPTIONAL_REQUEST_MAX, withdraw).await;
    }
    print_error(&format!("{cause} while {}", formation.status));
    Ok(Exit::Negative)
}

impl Formation {
    fn new(args: FormArgs, mut record: Record) -> Self {
        record.ballot.size = args.expect.map_or(record.ballot.size, usize::from);
        Self { args, record, status: String::new(), skipped: Vec::new(), has_daemon: false, joined: None }
    }

    /// Waits a little for the peers, and updates the record. Returns `false` if there's no list to start with
    /// after `limit`. Nothing else may keep the program from starting.
    async fn prepare_restart(&mut self, limit: Duration) -> bool {
        self.record.establish();
        let saved = self.record.peers.clone();
        // Unless we know that the cluster is one instance, there is somebody to wait for.
        let size = self.record.ballot.size;
        let wanted = saved.len().max(if size == 0 { 2 } else { size });
        let mut began = clock::now().instant;
        let give_up_at = began.checked_add(limit);
        let mut last = None;

        loop {
            match self.survey_briefly().await {
                Ok(survey) => {
                    let dead = survey.dead().into_iter().filter(|it| saved.contains(it)).count();
                    let missing = wanted.saturating_sub(survey.started().len() + dead);
                    last = Some(survey);
                    if missing == 0 {
                        break;
                    }
                    self.report(format!("waiting for {missing} more of {wanted} instances"));
                }
                Err(error) => self.report(format!("waiting for the daemon: {error}")),
            }

            // To some programs, such as Galera, an empty list means that they should found a cluster.
            let now = clock::now().instant;
            let has_list = last.is_some() || !saved.is_empty();
            if !has_list {
                began = now;
            }
            if now >= began + RESTART_WAIT_MAX || give_up_at.is_some_and(|end| now >= end) {
                if !has_list {
                    return false;
                }
                break;
            }
            sleep(POLL_INTERVAL).await;
        }

        if let Some(survey) = last {
            // Beyond the number of founders, a dead peer has been replaced already.
            let dead = survey.dead();
            let alive = saved.iter().filter(|it| !dead.contains(it)).count();
            let length = if size == 0 { wanted } else { alive.max(size) };
            self.record.follow(survey.own_address(), survey.started(), &dead, length);
        }
        if let Err(error) = self.record.write(&self.args.data) {
            self.report(format!("warning: {error:#}"));
        }
        true
    }

    /// Takes a survey for a program that has started, or will in any case. Its ballot replaces another directory's.
    async fn survey_briefly(&mut self) -> Result<Survey, CommandError> {
        let client = self.args.api.client().await?;
        let survey = async {
            if !self.has_daemon {
                replace(&client, Some(&self.record.ballot)).await?;
                self.has_daemon = true;
            }
            self.survey().await
        };
        let answer = timeout(OPTIONAL_REQUEST_MAX, survey).await;
        answer.map_err(|_elapsed| CommandError::NoResponse(client.address().clone()))?
    }

    async fn survey(&mut self) -> Result<Survey, CommandError> {
        let survey = Survey::take(&self.args.api, &self.record.ballot).await?;
        if self.record.ballot.size == 0 {
            self.record.ballot.size = survey.size();
        }

        let skipped = survey.skipped();
        for name in skipped.iter().filter(|name| !self.skipped.contains(name)) {
            print_error(&format_args!(
                "warning: skipping {:?}, which has no valid host name or IP address",
                name.as_str()
            ));
        }
        self.skipped = skipped;
        Ok(survey)
    }

    /// Waits until the program can start without data, and returns the kind of start.
    async fn first_start(&mut self) -> Result<&'static str, CommandError> {
        // Two processes voting with the same disk could break its promises.
        let _lock = self.lock().with_context(|| format!("cannot use --data {}", self.args.data.display()))?;
        self.status = "waiting for the daemon".into();
        self.record.ballot.expect =
            if self.args.join_only { 0 } else { self.args.expect.unwrap_or(0).into() };
        // The others may choose this disk as soon as they see it, so it has to keep its ID from then on.
        self.record.write(&self.args.data)?;

        loop {
            match self.decide().await {
                Err(CommandError::Daemon(error)) if error.is_transient() => {
                    self.report(format!("waiting for the daemon: {error}"));
                    sleep(POLL_INTERVAL).await;
                }
                decision => return decision,
            }
        }
    }

    /// Makes sure that the daemon can tell whether this program runs, and that no other directory is using it.
    async fn claim_daemon(&mut self) -> Result<(), CommandError> {
        let client = self.args.api.client().await?;
        let no_change = NodeUpdate::default();

        let deadline = clock::now().instant + STALE_CHECK_MAX;
        let mut local = client.update_node(&no_change).await?;
        // The companion may have missed that the last run passed its check.
        if local.healthy
            && ballot_of(&local.member).is_some_and(|it| it.started && it.disk == self.record.ballot.disk)
        {
            self.record.establish();
            self.record.write(&self.args.data)?;
        }
        while local.healthy {
            let problem = format!("{} is healthy, although this program isn't running", local.member.name);
            if clock::now().instant >= deadline {
                let fix = "give the node a `check` that only this program passes; if it belongs to another program, add a \
                           table in [services], and pass --instance SERVICE";
                return Err(anyhow!("{problem}; {fix}").into());
            }
            self.report(format!("waiting, because {problem}"));
            sleep(POLL_INTERVAL).await;
            local = client.update_node(&no_change).await?;
        }

        // If that ballot isn't just a leftover, its owner restores it, and `publish` then fails.
        if ballot_of(&local.member).is_some_and(|other| other.disk != self.record.ballot.disk) {
            replace(&client, None).await?;
            sleep(companion::INTERVAL * 5 / 2).await;
        }
        self.has_daemon = true;
        Ok(())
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
        if !self.has_daemon {
            self.claim_daemon().await?;
        }

        let mut last_seen = Vec::new();
        let mut changed_at = clock::now().instant;
        let kind = loop {
            let survey = self.survey().await?;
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
                Step::Found if survey.first_running().is_none() => {
                    let status = "waiting for a running instance to join, because the addresses have changed since the vote";
                    self.report(status.to_owned());
                    sleep(POLL_INTERVAL).await;
                }
                Step::Found | Step::Join => {
                    self.record.peers = survey.started();
                    self.joined = survey.first_running();
                    break "join";
                }
                waiting => {
                    self.report(survey.explain(&waiting, &self.args.api));
                    sleep(POLL_INTERVAL).await;
                }
            }
        };

        self.record.ballot.started = true;
        self.record.write(&self.args.data)?;
        // If this fails, the companion publishes the ballot later.
        let announce = async { publish(&self.args.api.client().await?, &self.record.ballot).await };
        let _best_effort = timeout(OPTIONAL_REQUEST_MAX, announce).await;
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
        if let Err(error) = companion::start(&self.record) {
            print_error(&format!("warning: cannot start the process that announces this instance: {error}"));
        }

        let Record { address, peers, .. } = &self.record;
        let first = self.joined.as_ref().or_else(|| peers.first()).unwrap_or(address);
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

    /// Prints a message, unless it's the same as the last one.
    fn report(&mut self, status: String) {
        if status != self.status {
            print_error(&status);
            self.status = status;
        }
    }
}

fn parse_format(format: &str) -> Result<String, &'static str> {
    if !format.contains("{host}") || expand(format, "host").contains(['{', '}']) {
        return Err("write {host}, optionally {port}, and no other braces, as in nats://{host}:6222");
    }
    Ok(format.to_owned())
}

/// Fills in `format` with an address.
fn expand(format: &str, address: &str) -> String {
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
