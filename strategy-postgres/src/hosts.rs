//! Selects one of the hosts in `url`, and watches the others.
//!
//! A connection to a former primary works as well as one to its successor. So only the other hosts show that the
//! nodes are split. Each of them has its own connection, because a query costs less than a login.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc, time::Duration};

use cluster_sdk::{Check, Reason, Result};
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout, timeout_at},
};
use tokio_postgres::{Error, Row};

use crate::{
    connection::{Channels, Connection},
    error,
    options::PostgresConfig,
    settings::{Server, Settings},
    timeline::{Age, History, Identity, OLDER_AFTER, Primary},
};

/// Time for which the other hosts are awaited when one accepts writes. A frozen host causes this delay.
const OTHERS_WITHIN: Duration = Duration::from_secs(1);
/// Time for a connection to one host, and for its answer. It ends before the time limit of the SDK.
const ANSWER_WITHIN: Duration = Duration::from_secs(4);

/// By default, each role may call these functions. The timeline of `pg_control_checkpoint` would be late: it
/// changes only with the first checkpoint after a promotion.
const IDENTITY: &str = "SELECT system_identifier, pg_postmaster_start_time() AS started_at,
        ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::bigint AS timeline
    FROM pg_control_system()";

/// Hosts of one connection.
#[derive(Debug)]
pub(crate) struct Hosts {
    /// `HOST:PORT` of each host.
    names: Vec<String>,
    own: Primary,
    history: History,
    age: Age,
    /// Other hosts that accepted writes at their last answer.
    others: Primaries,
    /// Those of them that were other servers at the last review.
    rivals: Vec<Primary>,
    /// The tasks end with this value.
    _watchers: JoinSet<()>,
}

type Primaries = Rc<RefCell<BTreeMap<usize, Primary>>>;

/// Answers of the hosts to the first connections.
#[derive(Default)]
struct Survey {
    connections: BTreeMap<usize, Connection>,
    primaries: Vec<Primary>,
    failures: BTreeMap<usize, Reason>,
}

/// Task that watches another host.
struct Watcher {
    host: usize,
    config: PostgresConfig,
    channels: Channels,
    others: Primaries,
}

impl Hosts {
    /// Connects to the preferred host.
    pub(crate) async fn connect(config: &PostgresConfig, channels: &Channels) -> Result<(Self, Connection)> {
        let settings = Settings::read(config)?;
        let Survey { mut connections, primaries, failures } =
            survey(&settings, channels, &config.history).await;
        let chosen =
            Primary::preferred(&primaries).and_then(|own| Some((own, connections.remove(&own.host)?)));
        let Some((own, connection)) = chosen else {
            return Err(Reason::join(failures.into_values())
                .unwrap_or_else(|| "url has no host".into())
                .into());
        };
        let others = primaries.into_iter().filter(|it| *it != own).map(|it| (it.host, it));
        let others = Rc::new(RefCell::new(others.collect()));
        let mut watchers = JoinSet::new();
        for host in (0..settings.servers.len()).filter(|host| *host != own.host) {
            let watcher = Watcher {
                host,
                config: config.clone(),
                channels: channels.clone(),
                others: Rc::clone(&others),
            };
            watchers.spawn_local(watcher.run(connections.remove(&host)));
        }
        let mut hosts = Self {
            names: settings.servers.iter().map(name).collect(),
            own,
            history: config.history.clone(),
            age: Age::Newest,
            others,
            rivals: Vec::new(),
            _watchers: watchers,
        };
        if let Err(refusal) = hosts.admit(own) {
            let reasons = [refusal.clone()].into_iter().chain(failures.into_values());
            return Err(Reason::join(reasons).unwrap_or(refusal).into());
        }
        if let Age::Accepted { newest } = hosts.age {
            tracing::warn!(host = hosts.describe(own), newest, "older timeline is used");
        }
        Ok((hosts, connection))
    }

    /// Compares the own host with the others. An error ends the connection, and the next one uses the better
    /// host.
    pub(crate) async fn review(&mut self, connection: &Connection) -> Result<(), Reason> {
        self.rivals.clear();
        if self.others.borrow().is_empty() {
            return Ok(());
        }
        // A pooler can replace the server without closing the connection.
        let own = examine(self.own.host, connection).await?;
        let all: Vec<_> = self.others.borrow().values().copied().chain(own).collect();
        let Some(best) = Primary::preferred(&all) else { return Ok(()) };
        self.admit(best)?;
        let Some(own) = own.filter(|own| own.is_same_server(best)) else {
            let (from, to) = (self.describe(self.own), self.describe(best));
            tracing::warn!(from, to, "changing to another primary");
            return Err(format!("{to} has precedence over {from}").into());
        };
        self.own = own;
        self.rivals = all.into_iter().filter(|other| !own.is_same_server(*other)).collect();
        Ok(())
    }

    pub(crate) fn checks(&self) -> Vec<Check> {
        let (own, mut checks) = (self.describe(self.own), Vec::new());
        if !self.rivals.is_empty() {
            let rivals: Vec<_> = self.rivals.iter().map(|it| self.describe(*it)).collect();
            checks.push(Check::fail(
                "primary",
                format!("several hosts accept writes: this node uses {own}, and not {}", rivals.join(", ")),
                "stop the former primary, or make it a standby; a node that reaches only that host is in another cluster",
            ));
        }
        if let Age::Accepted { newest } = self.age {
            checks.push(Check::warn(
                "timeline",
                format!("this node uses {own}, although it has seen timeline {newest}"),
                "start the promoted host; if you have restored a backup, restart the daemon to end this warning",
            ));
        }
        checks
    }

    /// Refuses a host that is older than the history allows.
    fn admit(&mut self, primary: Primary) -> Result<(), Reason> {
        self.age = self.history.handle(primary, Instant::now());
        let Age::Refused { newest } = self.age else { return Ok(()) };
        let (host, seconds) = (self.describe(primary), OLDER_AFTER.as_secs());
        Err(Reason::new(format!("{host} is a former primary: this node has seen timeline {newest}"))
            .with_help(format!(
                "start the promoted host; otherwise, the former primary is used after {seconds} s"
            )))
    }

    /// Returns `HOST:PORT (timeline 2)`.
    fn describe(&self, primary: Primary) -> String {
        let name = self.names.get(primary.host).map(String::as_str).unwrap_or_default();
        let timeline = primary.identity.map(|it| format!(" (timeline {})", it.timeline));
        format!("{name}{}", timeline.unwrap_or_default())
    }
}

/// Connects to all hosts at the same time.
async fn survey(settings: &Settings, channels: &Channels, history: &History) -> Survey {
    let attempt = async |(host, server)| {
        let connection = Connection::open(server, settings, channels.clone()).await?;
        let primary = examine(host, &connection).await?;
        Ok::<_, Reason>((connection, primary))
    };
    let servers = settings.servers.iter().enumerate();
    let mut attempts: FuturesUnordered<_> =
        servers.map(|it| Box::pin(async move { (it, attempt(it).await) })).collect();
    let (mut survey, begin, mut deadline) = (Survey::default(), Instant::now(), None);
    loop {
        let next = match deadline {
            Some(deadline) => timeout_at(deadline, attempts.next()).await.unwrap_or_default(),
            None => attempts.next().await,
        };
        let Some(((host, server), result)) = next else { return survey };
        let (connection, primary) = match result {
            Ok(answer) => answer,
            Err(reason) => {
                survey.failures.insert(host, reason);
                continue;
            }
        };
        survey.connections.insert(host, connection);
        let Some(primary) =
            primary.or_else(|| (!settings.needs_primary).then_some(Primary { host, identity: None }))
        else {
            let reason = Reason::new(format!("PostgreSQL at {} does not allow writes", name(server)));
            survey.failures.insert(host, reason.with_help(error::READ_ONLY_HELP));
            continue;
        };
        survey.primaries.push(primary);
        // A slow successor must not lose against a former primary that is fast.
        let until =
            if history.has_newer(primary) { begin + ANSWER_WITHIN } else { Instant::now() + OTHERS_WITHIN };
        deadline = Some(deadline.map_or(until, |earlier: Instant| earlier.min(until)));
    }
}

impl Watcher {
    async fn run(self, mut connection: Option<Connection>) {
        loop {
            sleep(self.config.heartbeat_interval.get()).await;
            let answer = timeout(ANSWER_WITHIN, self.examine(&mut connection)).await;
            let primary = answer.unwrap_or_else(|late| Err(late.into())).unwrap_or_else(|err| {
                tracing::debug!(position = self.host, %err, "another host does not answer");
                None
            });
            match primary {
                Some(primary) => self.others.borrow_mut().insert(self.host, primary),
                None => self.others.borrow_mut().remove(&self.host),
            };
        }
    }

    /// Examines the host. Only after an answer, `kept` has a connection.
    async fn examine(&self, kept: &mut Option<Connection>) -> Result<Option<Primary>> {
        let connection = if let Some(connection) = kept.take() {
            connection
        } else {
            let settings = Settings::read(&self.config)?;
            let Some(server) = settings.servers.get(self.host) else { return Ok(None) };
            Connection::open(server, &settings, self.channels.clone()).await?
        };
        let primary = examine(self.host, &connection).await?;
        *kept = Some(connection);
        Ok(primary)
    }
}

/// Returns a host as a primary, unless it refuses writes.
async fn examine(host: usize, connection: &Connection) -> Result<Option<Primary>, Reason> {
    let failed = |err| error::reason("reading the state of the server", &err);
    let rows = connection.query("SELECT current_setting('transaction_read_only')::bool", &[]).await;
    if rows.map_err(failed)?.first().is_some_and(|row| row.try_get(0).unwrap_or(false)) {
        return Ok(None);
    }
    let identity = match connection.query(IDENTITY, &[]).await {
        Ok(rows) => rows.first().map(identity).transpose().map_err(failed)?,
        // The functions were revoked, or the server only resembles PostgreSQL. Class 57 is a time-out or a shutdown.
        Err(err) if err.code().is_some_and(|code| !code.code().starts_with("57")) => None,
        Err(err) => return Err(failed(err)),
    };
    Ok(Some(Primary { host, identity }))
}

fn identity(row: &Row) -> Result<Identity, Error> {
    Ok(Identity {
        system: row.try_get("system_identifier")?,
        timeline: row.try_get("timeline")?,
        started_at: row.try_get("started_at")?,
    })
}

fn name(server: &Server) -> String {
    format!("{}:{}", server.name, server.port)
}
