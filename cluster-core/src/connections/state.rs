//! The states of a [connection](super::connection), each with the data that only makes sense in it.

use std::{
    sync::LazyLock,
    time::{Duration, Instant},
};

use cluster_types::{Now, Reason, ReasonCode, internal::later};

use super::interface::ConnectionLifetime;

/// How long a connection to a dead machine can survive. With the default `net_ticktime`, Erlang gives up within 75 s,
/// so one that lasts longer has a live node at the other end.
const MAYBE_DEAD_MAX: Duration = Duration::from_secs(75);

/// The table in [`connection`](super::connection) has the transitions.
#[derive(Debug, Clone, Copy)]
pub(super) enum State {
    /// There is no connection. If a topology wants one, an attempt starts at `due`.
    Down { due: Instant, downtime: Downtime },
    /// An attempt has been due since `due`, but is waiting for the node's next heartbeat.
    AwaitingHeartbeat { due: Instant, downtime: Downtime },
    /// An attempt is in flight. If it succeeds, the connection inherits `maybe_dead`.
    Connecting { downtime: Downtime, maybe_dead: Option<MaybeDead> },
    /// The connection exists.
    Up { maybe_dead: Option<MaybeDead> },
    /// The connection exists, and we'll ask the connector to close it at `due`.
    Disconnecting { due: Instant, maybe_dead: Option<MaybeDead> },
    /// The connection existed when its connector stopped, or if it `is_restored`, when the daemon stopped.
    Unknown { until: Instant, is_restored: bool, maybe_dead: Option<MaybeDead> },
}

/// The time without a connection, which lasts through failed attempts until one succeeds.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Downtime {
    /// When the running connector first found the node down. A silent node's removal is timed from here.
    pub(super) since: Option<Now>,
    /// When the connection was lost, unless we closed it ourselves or the node has recovered since.
    pub(super) lost_at: Option<Instant>,
    /// Whether attempts go ahead without a heartbeat, because the last connection ended while its machine was
    /// unreachable. The application may be fine while its daemon stays silent, as behind a blocked port.
    pub(super) redials_without_heartbeat: bool,
}

/// Marks a connection that doesn't count as up, because its machine has been unreachable. A dead machine can't close
/// its connections, so they still look open from here.
///
/// We normally close such a connection. If its connector [keeps](ConnectionLifetime::Member) it, the mark stays until
/// the same incarnation answers, the connection ends, or [`MAYBE_DEAD_MAX`] has passed. Just any answer isn't enough,
/// because it may come from another machine, as in a replaced pod.
#[derive(Debug, Clone, Copy)]
pub(super) struct MaybeDead {
    /// The incarnation that had the connection. It is `None` if no answer can remove the mark.
    incarnation: Option<u64>,
    pub(super) until: Instant,
    /// Whether we close the connection, rather than wait for the mark to go.
    pub(super) must_close: bool,
}

impl State {
    /// Whether the connection exists, according to the connector's last report.
    pub(super) fn exists(self) -> bool {
        self.downtime().is_none()
    }

    pub(super) fn downtime(mut self) -> Option<Downtime> {
        self.downtime_mut().copied()
    }

    pub(super) fn downtime_mut(&mut self) -> Option<&mut Downtime> {
        match self {
            Self::Down { downtime, .. }
            | Self::AwaitingHeartbeat { downtime, .. }
            | Self::Connecting { downtime, .. } => Some(downtime),
            Self::Up { .. } | Self::Disconnecting { .. } | Self::Unknown { .. } => None,
        }
    }

    pub(super) fn maybe_dead(self) -> Option<MaybeDead> {
        match self {
            Self::Down { .. } | Self::AwaitingHeartbeat { .. } => None,
            Self::Connecting { maybe_dead, .. }
            | Self::Up { maybe_dead }
            | Self::Disconnecting { maybe_dead, .. }
            | Self::Unknown { maybe_dead, .. } => maybe_dead,
        }
    }

    /// Marks or unmarks the connection, or the attempt in flight. Without either, there is nothing to mark.
    pub(super) fn set_maybe_dead(&mut self, mark: Option<MaybeDead>) {
        match self {
            Self::Down { .. } | Self::AwaitingHeartbeat { .. } => {}
            Self::Connecting { maybe_dead, .. }
            | Self::Up { maybe_dead }
            | Self::Disconnecting { maybe_dead, .. }
            | Self::Unknown { maybe_dead, .. } => *maybe_dead = mark,
        }
    }
}

impl MaybeDead {
    pub(super) fn new(incarnation: Option<u64>, lifetime: ConnectionLifetime, now: Instant) -> Self {
        let must_close = lifetime != ConnectionLifetime::Member;
        Self { incarnation, until: later(now, MAYBE_DEAD_MAX), must_close }
    }

    /// Returns what is left of the mark once an incarnation has answered the failure detector.
    ///
    /// The one that had the connection removes it. After an answer from any other, only the connection's end or the
    /// time limit can.
    pub(super) fn after_answer(self, incarnation: u64) -> Option<Self> {
        (self.incarnation != Some(incarnation)).then_some(Self { incarnation: None, ..self })
    }

    /// Returns the reason that a member shows for a marked connection.
    pub(super) fn reason() -> &'static Reason {
        static REASON: LazyLock<Reason> = LazyLock::new(|| {
            let reason = "its connection dates from before its machine was unreachable, and may be dead";
            ReasonCode::ConnectionLost.because(reason)
        });
        &REASON
    }
}
