//! The thread on which all of a daemon's checks run, and what they share.
//!
//! It isn't the failure detector's thread, so no number of handshakes or commands can delay a ping.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Instant,
};

use libcluster_engine::RuntimeThread;
use tokio::task::JoinSet;

use super::{
    blocking::{BlockingCall, BlockingCalls},
    dial::Lookups,
    schedule::Schedule,
    sockets::Listeners,
    tls::TlsConfigs,
    turns::Turns,
};
use crate::{clock, config::CheckConfig};

/// How many checks over the network share a phase, and so a wake-up. More would save little, and would hit a server that
/// has many of the ports all at once.
const REQUESTS_PER_PHASE: u32 = 32;

/// Runs checks. Its thread ends with the last clone.
#[derive(Debug, Clone)]
pub(crate) struct Checker(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    thread: RuntimeThread,
    /// The time from which phases are counted.
    epoch: Instant,
    /// How many checks of each sort have been given a phase.
    commands: AtomicU32,
    requests: AtomicU32,
    turns: Arc<Turns>,
    lookups: Lookups,
    tls_configs: TlsConfigs,
    socket_scans: BlockingCalls<(), Arc<Listeners>>,
}

impl Checker {
    /// Starts the thread.
    pub(crate) fn start() -> io::Result<Self> {
        Ok(Self(Arc::new(Shared {
            thread: RuntimeThread::start("checks")?,
            epoch: clock::now().instant,
            commands: AtomicU32::new(0),
            requests: AtomicU32::new(0),
            turns: Arc::new(Turns::new()),
            lookups: Lookups::default(),
            tls_configs: TlsConfigs::default(),
            socket_scans: BlockingCalls::default(),
        })))
    }

    /// Runs a task on the checker's thread, until the returned future is dropped. That yields `None` if the task panics.
    pub(super) fn run<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        task: F,
    ) -> impl Future<Output = Option<T>> + use<T, F> {
        let _on_thread = self.0.thread.enter();
        let mut tasks = JoinSet::new();
        tasks.spawn(task);
        async move { tasks.join_next().await?.ok() }
    }

    /// Returns the schedule of a health check that starts now. Each command has a phase of its own.
    pub(super) fn schedule(&self, config: &CheckConfig, now: Instant) -> Schedule {
        let phase = if config.exec.is_some() {
            self.0.commands.fetch_add(1, Relaxed)
        } else {
            self.0.requests.fetch_add(1, Relaxed) / REQUESTS_PER_PHASE
        };
        Schedule::new(self.0.epoch, phase, config.interval.get(), now)
    }

    pub(super) fn turns(&self) -> &Arc<Turns> {
        &self.0.turns
    }

    pub(super) fn lookups(&self) -> &Lookups {
        &self.0.lookups
    }

    pub(super) fn tls_configs(&self) -> &TlsConfigs {
        &self.0.tls_configs
    }

    pub(super) fn socket_scans(&self) -> BlockingCall<Arc<Listeners>> {
        self.0.socket_scans.join(())
    }
}
