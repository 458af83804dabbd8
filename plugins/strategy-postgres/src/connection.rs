//! The database connection, and the notifications that arrive on it.

use std::future::poll_fn;

use cluster_sdk::{Check, NodeName, Reason, Result};
use futures_util::future::join3;
use tokio::{sync::watch, task::spawn_local, time::Instant};
use tokio_postgres::{
    AsyncMessage, Client, Error, Notification, Row,
    types::{ToSql, Type},
};

use crate::{
    error,
    peers::SharedPeers,
    process_id,
    settings::{Server, Settings},
    tls::{self, OpenedConnection},
};

/// Begins a transaction that is unaffected by server, database and role settings. `SET LOCAL` doesn't leak to other
/// PgBouncer clients.
///
/// - Stricter isolation would fail when two nodes write at the same time.
/// - The timeouts are slightly longer than the SDK's. They end a query whose client is gone.
/// - A commit would wait forever for a synchronous standby that is down. A lost renewal is repeated anyway.
/// - A policy that hides rows is an error, not an empty list.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED;
    SET LOCAL statement_timeout = '6s';
    SET LOCAL idle_in_transaction_session_timeout = '6s';
    SET LOCAL lock_timeout = 0;
    SET LOCAL synchronous_commit = off;
    SET LOCAL row_security = off;
    SET LOCAL search_path = pg_catalog";

/// Returns a row, and gives the session a default name, only if its process has the ID in the parameter. If we sent the
/// name at login, PgBouncer would pass it on to clients that have none.
const NAME_IF_DIRECT: &str = "SELECT set_config(
        'application_name', coalesce(nullif(current_setting('application_name'), ''), 'cluster-host'), false)
    WHERE pg_backend_pid() = $1";

pub(crate) type Parameter<'a> = (&'a (dyn ToSql + Sync), Type);

#[derive(Debug)]
pub(crate) struct Connection {
    client: Client,
    /// Changes with each notification that calls for a list. It holds the reason once the connection has ended.
    received: watch::Receiver<Option<Reason>>,
    /// A warning that the connection isn't using TLS, although `sslmode` prefers it.
    pub(crate) fallback: Option<Check>,
}

/// The channels that notifications arrive on. There is no `Debug`, because the heartbeat channel's name is a secret.
#[derive(Clone)]
pub(crate) struct Channels {
    /// The channel for changes to the table. The payload is the cluster name.
    pub(crate) changes: String,
    pub(crate) cluster: String,
    /// The `libcluster_postgres` channel. The payload is a node name.
    pub(crate) heartbeats: Option<String>,
    /// Where the heartbeats go.
    pub(crate) peers: SharedPeers,
}

impl Connection {
    pub(crate) async fn open(
        server: &Server,
        settings: &Settings,
        channels: Channels,
    ) -> Result<Self, Reason> {
        let OpenedConnection { client, mut driver, fallback } = tls::connect(server, settings).await?;
        let (sender, received) = watch::channel(None);
        spawn_local(async move {
            loop {
                let message = tokio::select! {
                    message = poll_fn(|cx| driver.poll_message(cx)) => message,
                    () = sender.closed() => return,
                };
                let end = match message {
                    Some(Ok(AsyncMessage::Notification(notification))) => {
                        sender.send_if_modified(|_| channels.handle(&notification));
                        continue;
                    }
                    Some(Ok(_)) => continue,
                    Some(Err(err)) => error::reason("PostgreSQL ended the connection", &err),
                    None => "PostgreSQL closed the connection".into(),
                };
                return sender.send_modify(|received| *received = Some(end));
            }
        });
        Ok(Self { client, received, fallback })
    }

    /// Runs one statement in its own transaction, in one round trip.
    pub(crate) async fn query(
        &self,
        statement: &str,
        parameters: &[Parameter<'_>],
    ) -> Result<Vec<Row>, Error> {
        self.query_after("", statement, parameters).await
    }

    /// Like [`Connection::query`], but first runs `setup` in the same transaction.
    pub(crate) async fn query_after(
        &self,
        setup: &str,
        statement: &str,
        parameters: &[Parameter<'_>],
    ) -> Result<Vec<Row>, Error> {
        let client = &self.client;
        let begin = format!("{BEGIN}; {setup}");
        // The requests are sent in the order they're first polled. After an error, `COMMIT` rolls back.
        let (begun, rows, committed) = join3(
            client.batch_execute(&begin),
            client.query_typed(statement, parameters),
            client.batch_execute("COMMIT"),
        )
        .await;
        begun.and(rows).and_then(|rows| committed.map(|()| rows))
    }

    /// Names the session and subscribes to the channels, unless it's pooled. Returns whether it listens.
    ///
    /// Behind a pooler, both would stay on a server connection that other clients get next. They would receive our
    /// notifications and could read the channels' names. A client can't find out the pool's mode without that risk, so
    /// this goes for session mode too.
    pub(crate) async fn set_up_session(&self, channels: &Channels) -> Result<bool, Reason> {
        let announced = process_id::announced(&self.client).await;
        let direct = self.query(NAME_IF_DIRECT, &[(&announced, Type::INT4)]).await;
        if direct.map_err(|err| error::reason("setting up the session", &err))?.is_empty() {
            return Ok(false);
        }

        // libcluster_postgres sends on the lowercased name, but listens on the exact one.
        let lowercased = channels.heartbeats.as_ref().map(|name| name.to_lowercase());
        for name in [&channels.changes].into_iter().chain(&channels.heartbeats).chain(&lowercased) {
            match self.query(&format!("LISTEN \"{}\"", name.replace('"', "\"\"")), &[]).await {
                Ok(_) => {}
                // A standby rejects `LISTEN`.
                Err(err) if err.as_db_error().is_some() => return Ok(false),
                Err(err) => return Err(error::reason("LISTEN", &err)),
            }
        }
        Ok(true)
    }

    /// Waits for a notification that has arrived since [`Connection::mark_seen`].
    pub(crate) async fn changed(&mut self) -> Result<()> {
        let is_open = self.received.changed().await.is_ok();
        match &*self.received.borrow() {
            Some(end) => Err(end.clone().into()),
            None if is_open => Ok(()),
            None => Err(Reason::new("the connection to PostgreSQL has ended").into()),
        }
    }

    /// Marks the notifications so far as seen, because a list is about to cover them.
    pub(crate) fn mark_seen(&mut self) {
        self.received.mark_unchanged();
    }
}

impl Channels {
    /// Handles a notification. Returns whether the list may have changed.
    fn handle(&self, notification: &Notification) -> bool {
        if notification.channel() == self.changes {
            return notification.payload() == self.cluster;
        }

        if !self.heartbeats.as_ref().is_some_and(|it| it.eq_ignore_ascii_case(notification.channel())) {
            return false;
        }
        let Ok(name) = notification.payload().parse::<NodeName>() else { return false };
        self.peers.lock().handle_heartbeat(name, Instant::now())
    }
}
