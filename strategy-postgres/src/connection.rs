//! Connection to the database, and the notifications that arrive through it.

use std::{collections::BTreeMap, future::poll_fn, time::Duration};

use cluster_sdk::{NodeName, Reason, Result};
use tokio::{
    sync::watch,
    task::spawn_local,
    time::{Instant, timeout},
};
use tokio_postgres::{AsyncMessage, Client, Notification, config::Host};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::{error, options::Settings};

/// Time after which a node of `libcluster_postgres` is gone: three of its heartbeats.
const HEARTBEAT_TTL: Duration = Duration::from_secs(15);
/// Maximum number of nodes of `libcluster_postgres`.
const HEARTBEATS_MAX: usize = 10_000;
/// Time limit for closing a connection, and for cancelling its query.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) client: Client,
    received: watch::Receiver<Received>,
}

/// Messages that the server has sent without a request.
#[derive(Debug, Default)]
struct Received {
    /// Number of changes of the table.
    changes: u64,
    /// Nodes that use `libcluster_postgres`, and when they sent their last heartbeat.
    heartbeats: BTreeMap<NodeName, Instant>,
    /// Why the connection has ended.
    end: Option<Reason>,
}

/// Channels on which notifications arrive.
#[derive(Debug)]
pub(crate) struct Channels {
    /// Channel for changes of the table. The payload is the name of the cluster.
    pub(crate) changes: String,
    pub(crate) cluster: String,
    /// Channel of `libcluster_postgres`. The payload is the name of a node.
    pub(crate) heartbeats: Option<String>,
}

impl Connection {
    pub(crate) async fn open(settings: Settings, channels: Channels) -> Result<Self> {
        let Settings { config, tls } = settings;
        let doing = format!("connecting to PostgreSQL at {}", hosts(&config));
        let tls = MakeRustlsConnect::new(tls.client_config()?);
        let (client, mut connection) =
            config.connect(tls.clone()).await.map_err(|err| error::reason(&doing, &err))?;
        let (sender, received) = watch::channel(Received::default());
        let cancel_token = client.cancel_token();
        spawn_local(async move {
            loop {
                let message = tokio::select! {
                    message = poll_fn(|cx| connection.poll_message(cx)) => message,
                    () = sender.closed() => break,
                };
                let end = match message {
                    Some(Ok(AsyncMessage::Notification(notification))) => {
                        sender.send_if_modified(|received| received.handle(&notification, &channels));
                        continue;
                    }
                    Some(Ok(_)) => continue,
                    Some(Err(err)) => error::reason("PostgreSQL ended the connection", &err),
                    None => "PostgreSQL closed the connection".into(),
                };
                return sender.send_modify(|received| received.end = Some(end));
            }
            // The client was dropped. A query that still runs would occupy a connection of the server indefinitely.
            if timeout(CLOSE_TIMEOUT, &mut connection).await.is_err() {
                let result = timeout(CLOSE_TIMEOUT, cancel_token.cancel_query(tls)).await;
                tracing::debug!(?result, "query cancelled");
            }
        });
        Ok(Self { client, received })
    }

    /// Waits for a notification that was not counted by [`Connection::changes`].
    pub(crate) async fn changed(&mut self) -> Result<()> {
        let is_open = self.received.changed().await.is_ok();
        match &self.received.borrow().end {
            Some(end) => Err(end.clone().into()),
            None if is_open => Ok(()),
            None => Err(Reason::new("the connection to PostgreSQL has ended").into()),
        }
    }

    /// Returns the number of notifications about the table.
    pub(crate) fn changes(&mut self) -> u64 {
        self.received.borrow_and_update().changes
    }

    /// Returns the nodes that use `libcluster_postgres`, with their last heartbeats.
    pub(crate) fn heartbeats(&self) -> Vec<(NodeName, Instant)> {
        let received = self.received.borrow();
        let fresh = received.heartbeats.iter().filter(|(_, at)| at.elapsed() < HEARTBEAT_TTL);
        fresh.map(|(name, at)| (name.clone(), *at)).collect()
    }
}

impl Received {
    /// Handles a notification. Returns whether the list may have changed.
    fn handle(&mut self, notification: &Notification, channels: &Channels) -> bool {
        if notification.channel() == channels.changes {
            let is_own = notification.payload() == channels.cluster;
            self.changes += u64::from(is_own);
            return is_own;
        }
        let is_heartbeat = |channel: &String| channel.eq_ignore_ascii_case(notification.channel());
        let name = notification.payload().parse::<NodeName>();
        let Ok(name) = name.map_err(drop).and_then(|name| {
            if channels.heartbeats.as_ref().is_some_and(is_heartbeat) { Ok(name) } else { Err(()) }
        }) else {
            return false;
        };
        let now = Instant::now();
        self.heartbeats.retain(|_, at| now.duration_since(*at) < HEARTBEAT_TTL);
        let is_known = self.heartbeats.contains_key(&name);
        if is_known || self.heartbeats.len() < HEARTBEATS_MAX {
            self.heartbeats.insert(name, now);
        }
        !is_known
    }
}

fn hosts(config: &tokio_postgres::Config) -> String {
    let hosts = config.get_hosts().iter().map(|host| match host {
        Host::Tcp(host) => host.clone(),
        Host::Unix(path) => path.display().to_string(),
    });
    hosts.collect::<Vec<_>>().join(", ")
}
