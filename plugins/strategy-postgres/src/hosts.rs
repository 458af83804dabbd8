//! Picks the first host in `url` that accepts writes, like libpq's `target_session_attrs=read-write`.
//!
//! Unlike libpq, we try all hosts at the same time, so that several dead ones cost one timeout.

use std::{collections::BTreeSet, time::Duration};

use cluster_sdk::{Reason, Result};
use futures_util::{StreamExt as _, stream::FuturesOrdered};
use tokio::{
    net::lookup_host,
    time::{Instant, timeout_at},
};

use crate::{
    connection::{Channels, Connection},
    error,
    settings::{Server, Settings},
};

/// How long the hosts get to accept a connection and answer. This expires before the SDK's timeout.
const ANSWER_WITHIN: Duration = Duration::from_secs(4);
/// The maximum number of addresses per name. Each one costs a login.
const ADDRESSES_MAX: usize = 16;

/// The result of a login at one address.
enum Login {
    Writable(Connection),
    ReadOnly(Connection, Reason),
    Failed(Reason),
}

/// One attempt to connect to all hosts.
struct Attempt<'a> {
    settings: &'a Settings,
    channels: &'a Channels,
    deadline: Instant,
}

/// Connects to the first host that accepts writes. If there is none, and the settings allow it, connects to a standby.
pub(crate) async fn connect(settings: &Settings, channels: &Channels) -> Result<Connection> {
    let attempt = Attempt { settings, channels, deadline: Instant::now() + ANSWER_WITHIN };
    let mut hosts: FuturesOrdered<_> = settings.servers.iter().map(|host| attempt.try_host(host)).collect();

    let mut standby = None;
    let mut reasons = Vec::new();
    while let Some(logins) = hosts.next().await {
        for login in logins {
            match login {
                Login::Writable(connection) => return Ok(connection),
                Login::ReadOnly(connection, _) if !settings.needs_primary => {
                    standby.get_or_insert(connection);
                }
                Login::ReadOnly(_, reason) | Login::Failed(reason) => reasons.push(reason),
            }
        }
    }

    standby.ok_or_else(|| Reason::join(reasons).unwrap_or_else(|| "url has no host".into()).into())
}

impl Attempt<'_> {
    /// Logs in at the addresses of a host, up to the first that accepts writes.
    async fn try_host(&self, host: &Server) -> Vec<Login> {
        let addresses = match self.in_time(host, resolve(host)).await {
            Ok(addresses) => addresses,
            Err(reason) => return vec![Login::Failed(reason)],
        };
        let mut pending: FuturesOrdered<_> =
            addresses.iter().map(|server| self.in_time(server, self.log_in(server))).collect();

        let mut logins = Vec::new();
        while !matches!(logins.last(), Some(Login::Writable(_)))
            && let Some(login) = pending.next().await
        {
            logins.push(login.unwrap_or_else(Login::Failed));
        }
        logins
    }

    async fn log_in(&self, server: &Server) -> Result<Login, Reason> {
        let connection = Connection::open(server, self.settings, self.channels.clone()).await?;
        let rows = connection.query("SELECT current_setting('transaction_read_only')::bool", &[]).await;
        let rows = rows.map_err(|err| error::reason(&format!("reading the state of {server}"), &err))?;

        if rows.first().is_some_and(|row| row.try_get(0).unwrap_or(false)) {
            let refusal = Reason::new(format!("PostgreSQL at {server} does not allow writes"));
            return Ok(Login::ReadOnly(connection, refusal.with_help(error::READ_ONLY_HELP)));
        }
        Ok(Login::Writable(connection))
    }

    async fn in_time<T>(
        &self,
        server: &Server,
        step: impl Future<Output = Result<T, Reason>>,
    ) -> Result<T, Reason> {
        let result = timeout_at(self.deadline, step).await;
        result.unwrap_or_else(|_| Err(format!("PostgreSQL at {server} did not answer in time").into()))
    }
}

/// Returns the host at each of its addresses, in an order that doesn't depend on the resolver.
async fn resolve(host: &Server) -> Result<Vec<Server>, Reason> {
    if !host.needs_lookup() {
        return Ok(vec![host.clone()]);
    }

    let found = lookup_host((host.name.as_str(), host.port)).await.map_err(|err| {
        Reason::from_error(&err)
            .context(format!("resolving {host}"))
            .with_help("check the name in url, and the name server")
    })?;
    let addresses: BTreeSet<_> = found.map(|it| it.ip()).collect();

    Ok(addresses.into_iter().take(ADDRESSES_MAX).map(|address| host.at(address)).collect())
}
