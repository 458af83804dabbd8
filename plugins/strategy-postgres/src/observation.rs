//! The state of one host address: whether the server there accepts writes, and which timeline it's on.

use cluster_sdk::{Check, Reason};
use tokio_postgres::{Error, Row, types::Type};

use crate::{
    connection::{Channels, Connection},
    error,
    plain_hosts::PlainHosts,
    settings::{Server, Settings},
    timeline::{Endpoint, Identity, Primary},
};

/// By default, any role may call these functions. The timeline from `pg_control_checkpoint` would lag, because it only
/// changes at the first checkpoint after a promotion.
const IDENTITY: &str = "SELECT system_identifier, pg_postmaster_start_time() AS started_at,
        ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::bigint AS timeline
    FROM pg_control_system()";
/// On a standby, only the control file shows the timeline to every role, and it may be one restartpoint behind.
const STANDBY_IDENTITY: &str = "SELECT system_identifier,
        greatest(timeline_id, min_recovery_end_timeline)::bigint AS timeline
    FROM pg_control_system(), pg_control_checkpoint(), pg_control_recovery()";
const START: &str = "SELECT pg_postmaster_start_time() AS started_at";
/// Names our session on a former primary after the timeline that this node uses. This changes no data, and only lasts
/// as long as the session.
const SHOW_SUCCESSOR: &str =
    "SELECT set_config('application_name', 'cluster-host uses timeline ' || $1, false)";
/// Reads those session names. Only our own role's sessions count. If a machine loses power, its session lingers for
/// hours, but is idle.
const SUCCESSOR: &str = "SELECT
        max(substring(application_name FROM '^cluster-host uses timeline ([0-9]{1,10})$')::bigint) AS timeline
    FROM pg_stat_activity WHERE usename = session_user AND state_change > now() - interval '1 minute'";

/// The result of the last attempt at one address.
#[derive(Debug, Clone)]
pub(crate) struct ObservedServer {
    /// The host and port, for messages.
    pub(crate) name: String,
    pub(crate) state: State,
    /// A warning that the connection isn't using TLS, although `sslmode` prefers it.
    pub(crate) fallback: Option<Check>,
}

#[derive(Debug, Clone)]
pub(crate) enum State {
    Writable(Primary),
    ReadOnly(Option<Identity>),
    Failed(Reason),
}

/// Everything that a login needs, except the host.
#[derive(Clone, Copy)]
pub(crate) struct Login<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) channels: &'a Channels,
    pub(crate) plain_hosts: &'a PlainHosts,
}

impl ObservedServer {
    pub(crate) fn failed(server: &Server, reason: Reason) -> Self {
        Self { name: server.to_string(), state: State::Failed(reason), fallback: None }
    }

    pub(crate) fn unanswered(server: &Server) -> Self {
        Self::failed(server, format!("PostgreSQL at {server} did not answer in time").into())
    }

    pub(crate) fn primary(&self) -> Option<Primary> {
        if let State::Writable(primary) = self.state { Some(primary) } else { None }
    }

    pub(crate) fn identity(&self) -> Option<Identity> {
        match self.state {
            State::Writable(primary) => primary.identity,
            State::ReadOnly(identity) => identity,
            State::Failed(_) => None,
        }
    }

    pub(crate) fn failure(&self) -> Option<&Reason> {
        if let State::Failed(reason) = &self.state { Some(reason) } else { None }
    }

    /// Returns `HOST:PORT (timeline 2)`.
    pub(crate) fn describe(&self) -> String {
        let timeline = self.identity().map(|it| format!(" (timeline {})", it.timeline));
        format!("{}{}", self.name, timeline.unwrap_or_default())
    }
}

impl Login<'_> {
    /// Examines a server, and returns the connection if it answered. If `kept` fails, we try again on a new connection,
    /// because servers close idle ones.
    pub(crate) async fn observe(
        self,
        endpoint: Endpoint,
        server: &Server,
        kept: Option<Connection>,
    ) -> (ObservedServer, Option<Connection>) {
        let observed = async |connection: Connection| {
            let state = examine(endpoint, &connection).await;
            let state =
                state.map_err(|err| error::reason(&format!("reading the state of {server}"), &err))?;
            let fallback = connection.fallback.clone();
            Ok((ObservedServer { name: server.to_string(), state, fallback }, Some(connection)))
        };
        if let Some(connection) = kept
            && let Ok(answer) = observed(connection).await
        {
            return answer;
        }
        let answer = match Connection::open(server, self.settings, self.channels.clone()).await {
            Ok(connection) => {
                self.plain_hosts.handle_login(server.to_string(), connection.fallback.as_ref());
                observed(connection).await
            }
            Err(reason) => Err(reason),
        };
        answer.unwrap_or_else(|reason| (ObservedServer::failed(server, reason), None))
    }
}

/// Reads a server's state. The result is never [`State::Failed`].
pub(crate) async fn examine(endpoint: Endpoint, connection: &Connection) -> Result<State, Error> {
    let rows = connection.query("SELECT current_setting('transaction_read_only')::bool", &[]).await?;
    if rows.first().is_some_and(|row| row.try_get(0).unwrap_or(false)) {
        // On a standby, `IDENTITY` would write an error to the server's log at every interval.
        let recovery = optional_row(connection, "SELECT pg_is_in_recovery()").await?;
        let is_standby = recovery.is_some_and(|row| row.try_get(0).unwrap_or(false));
        let row = optional_row(connection, if is_standby { STANDBY_IDENTITY } else { IDENTITY }).await?;
        return Ok(State::ReadOnly(row.as_ref().map(identity).transpose()?));
    }
    let (identity, start) = match optional_row(connection, IDENTITY).await? {
        Some(row) => (Some(identity(&row)?), Some(row)),
        None => (None, optional_row(connection, START).await?),
    };
    let started_at = start.and_then(|row| row.try_get("started_at").ok());
    let shown = optional_row(connection, SUCCESSOR).await?.and_then(|row| row.try_get("timeline").ok());
    let successor = identity
        .zip(shown)
        .and_then(|(own, timeline)| Some(Identity { timeline, ..own }).filter(|it| !own.is_newer_than(*it)));
    Ok(State::Writable(Primary { endpoint, identity, started_at, successor }))
}

/// Records on a primary that this node uses another copy, which takes precedence. Without this, a node that can only
/// reach this primary couldn't detect the other one.
pub(crate) async fn show_successor(connection: &Connection, successor: Identity) -> Result<(), Error> {
    connection.query(SHOW_SUCCESSOR, &[(&successor.timeline, Type::INT8)]).await.map(drop)
}

/// Returns `None` if access to the functions was revoked, or the server only resembles PostgreSQL.
async fn optional_row(connection: &Connection, statement: &str) -> Result<Option<Row>, Error> {
    match connection.query(statement, &[]).await {
        Ok(rows) => Ok(rows.into_iter().next()),
        // Class 57 is a timeout or a shutdown.
        Err(err) if err.code().is_some_and(|code| !code.code().starts_with("57")) => Ok(None),
        Err(err) => Err(err),
    }
}

fn identity(row: &Row) -> Result<Identity, Error> {
    Ok(Identity { system: row.try_get("system_identifier")?, timeline: row.try_get("timeline")? })
}
