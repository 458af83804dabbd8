//! Notifies systemd of the daemon's state: ready, reloading, stopping, watchdog pings and a one-line cluster status.
//!
//! `sd_notify(3)` describes the messages. They are sent only if the service has `Type=notify`, which sets
//! `NOTIFY_SOCKET`. If a message cannot be sent, the daemon logs that and carries on.

#[cfg(test)]
mod tests;

use std::{
    ffi::OsString,
    fmt::Write as _,
    io,
    os::unix::{ffi::OsStrExt as _, net::SocketAddr, net::UnixDatagram},
    time::Duration,
};

use cluster_core::{Health, Snapshot, Start};
use sd_notify::NotifyState;
use tokio::{sync::watch, time::MissedTickBehavior};
use tracing::warn;

use super::HostHandle;
use crate::platform;

/// The minimum interval between status lines.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait for systemd to accept a message.
const SEND_MAX: Duration = Duration::from_secs(2);
/// How many topologies the status line names at most.
const TOPOLOGIES_MAX: usize = 3;

/// Sends messages to systemd. Does nothing if systemd did not start the daemon.
#[derive(Debug, Default)]
pub(crate) struct SystemdNotifier {
    socket: Option<SocketAddr>,
    /// How long systemd waits for `WATCHDOG=1` before it kills the daemon.
    watchdog: Option<Duration>,
}

impl SystemdNotifier {
    /// Creates a notifier from the values of `NOTIFY_SOCKET` and [`sd_notify::watchdog_enabled`].
    pub(crate) fn new(path: Option<OsString>, watchdog: Option<Duration>) -> Self {
        let Some(path) = path.filter(|path| !path.is_empty()) else {
            return Self::default();
        };
        let socket = match path.as_bytes() {
            [b'@', name @ ..] => platform::abstract_address(name),
            _ => SocketAddr::from_pathname(&path),
        };
        match socket {
            Ok(socket) => Self { socket: Some(socket), watchdog: watchdog.filter(|time| !time.is_zero()) },
            Err(error) => {
                warn!(?path, err = %error, "NOTIFY_SOCKET is not a valid address; systemd gets no messages");
                Self::default()
            }
        }
    }

    /// Reports that the daemon is ready, provided that the controller responds. Call it after startup and each reload.
    pub(crate) async fn ready(&self, host: &HostHandle) {
        if self.socket.is_some() && host.engine.is_alive().await {
            self.send(&[NotifyState::Ready, NotifyState::Status(&Self::status(host))]).await;
        }
    }

    /// Reports that a reload has begun. [`SystemdNotifier::ready`] reports that it has finished.
    pub(crate) async fn reloading(&self) {
        if let Ok(now) = NotifyState::monotonic_usec_now() {
            self.send(&[NotifyState::Reloading, now]).await;
        }
    }

    /// Reports that the daemon is stopping.
    pub(crate) async fn stopping(&self) {
        self.send(&[NotifyState::Stopping, NotifyState::Status("stopping")]).await;
    }

    /// Sends watchdog pings and status lines until the host stops.
    pub(crate) async fn follow(&self, host: &HostHandle) {
        if self.socket.is_some() {
            tokio::join!(self.keep_alive(host), self.send_status(host));
        }
    }

    async fn keep_alive(&self, host: &HostHandle) {
        let Some(watchdog) = self.watchdog else {
            return;
        };
        // systemd recommends pinging twice per timeout, so that one ping can be late.
        let mut due = tokio::time::interval(watchdog / 2);
        due.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            due.tick().await;
            if !host.engine.is_alive().await {
                break;
            }
            self.send(&[NotifyState::Watchdog]).await;
        }
    }

    async fn send_status(&self, host: &HostHandle) {
        let mut refused = host.reload_refused();
        loop {
            // Subscribe before reading the status, so that no change is missed.
            let mut changes = host.engine.log().subscribe(Start::Now);
            self.send(&[NotifyState::Status(&Self::status(host))]).await;
            let is_running = tokio::select! {
                change = changes.next() => change.is_some(),
                () = changed(refused.as_mut()) => true,
            };
            if !is_running {
                break;
            }
            tokio::time::sleep(STATUS_INTERVAL).await;
        }
    }

    fn status(host: &HostHandle) -> String {
        let is_refused = host.reload_refused().is_some_and(|refused| *refused.borrow());
        let refused = if is_refused { "reload refused, configuration unchanged: " } else { "" };
        format!("{refused}{}", status_line(&host.members()))
    }

    async fn send(&self, states: &[NotifyState<'_>]) {
        let lines: Vec<_> = states.iter().map(ToString::to_string).collect();
        if let Some(socket) = &self.socket
            && let Err(error) = send(socket, &lines.join("\n")).await
        {
            warn!(content = lines.first(), err = %error, "cannot send a message to systemd");
        }
    }
}

/// Waits until the reload outcome flips between accepted and refused. Without a config file there are no reloads, so
/// this never completes.
async fn changed(refused: Option<&mut watch::Receiver<bool>>) {
    let change = async { refused?.changed().await.ok() };
    if change.await.is_none() {
        std::future::pending::<()>().await;
    }
}

/// Sends a message, waiting up to [`SEND_MAX`] if the socket is full. `sd_notify::notify` would block the controller's
/// thread, and can't send to an abstract socket.
async fn send(socket: &SocketAddr, message: &str) -> io::Result<()> {
    let sender = UnixDatagram::unbound()?;
    sender.set_nonblocking(true)?;
    sender.connect_addr(socket)?;
    let sender = tokio::net::UnixDatagram::from_std(sender)?;
    let _bytes = tokio::time::timeout(SEND_MAX, sender.send(message.as_bytes())).await??;
    Ok(())
}

/// Summarizes the cluster's state in one line.
fn status_line(snapshot: &Snapshot) -> String {
    let up = snapshot.up_count();
    let mut line = format!("{up} of {} members up", snapshot.members.len());
    let unhealthy = snapshot.topologies.iter().filter(|(_, status)| status.health != Health::Running);
    for (index, (name, status)) in unhealthy.clone().take(TOPOLOGIES_MAX).enumerate() {
        let separator = if index == 0 { ';' } else { ',' };
        let health = match status.health {
            Health::Starting => "is starting",
            Health::Running => continue,
            Health::Degraded => "is degraded",
            Health::Denied => "is denied",
            Health::Stopped => "has stopped",
        };
        let _in_memory = write!(line, "{separator} {name} {health}");
    }
    let more = unhealthy.count().saturating_sub(TOPOLOGIES_MAX);
    if more > 0 {
        let _in_memory = write!(line, ", {more} more");
    }
    line
}
