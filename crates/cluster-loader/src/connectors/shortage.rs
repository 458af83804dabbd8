//! Distinguishes the daemon's own lack of file descriptors, buffers or processes from another node's failure.

use std::{cell::Cell, fmt, io, os::unix::net::UnixDatagram, rc::Rc, time::Duration};

use cluster_sdk::{ConnectorContext, Reason};
use rustix::io::Errno;
use tokio::{task::spawn_local, time::sleep};

/// What to do about a shortage.
pub const SHORTAGE_HELP: &str =
    "raise the daemon's limits on open files, tasks and memory, or find out what uses them up";
/// How often a connector looks whether the shortage is over.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The errors that always mean a shortage.
const SHORTAGES: [Errno; 5] = [Errno::MFILE, Errno::NFILE, Errno::NOBUFS, Errno::NOMEM, Errno::AGAIN];
/// The errors that come from the network or its other end, and so count even during a shortage.
const NETWORK_ERRORS: [Errno; 6] = [
    Errno::CONNREFUSED,
    Errno::CONNRESET,
    Errno::PIPE,
    Errno::TIMEDOUT,
    Errno::HOSTUNREACH,
    Errno::NETUNREACH,
];

/// Makes a connector unavailable while the shortage lasts. That degrades its topologies, and changes no member.
#[derive(Debug, Clone)]
pub(super) struct Shortage {
    ctx: ConnectorContext,
    is_reported: Rc<Cell<bool>>,
}

impl Shortage {
    pub(super) fn new(ctx: ConnectorContext) -> Self {
        Self { ctx, is_reported: Rc::default() }
    }

    /// Reports an error that [is a shortage](is_shortage). Call it before the failed operation returns.
    pub(super) fn report(&self, error: &dyn fmt::Display) {
        if self.is_reported.replace(true) {
            return;
        }
        let reason = Reason::new(format!("the daemon is out of resources: {error}"));
        self.ctx.unavailable(reason.with_help(SHORTAGE_HELP));

        let Self { ctx, is_reported } = self.clone();
        spawn_local(async move {
            sleep(RETRY_INTERVAL).await;
            while lacks_sockets() {
                sleep(RETRY_INTERVAL).await;
            }
            is_reported.set(false);
            ctx.available();
        });
    }
}

/// Whether an error comes from this process's own shortage of resources, and so says nothing about anybody else.
#[must_use]
pub fn is_shortage(error: &io::Error) -> bool {
    match Errno::from_io_error(error) {
        Some(code) if SHORTAGES.contains(&code) => true,
        Some(code) if NETWORK_ERRORS.contains(&code) => false,
        // A library that can't open its files may say anything. glibc's resolver says that the name is unknown, and
        // with `libnss-mdns`, that a device is busy.
        _ => lacks_sockets(),
    }
}

fn lacks_sockets() -> bool {
    let code = UnixDatagram::unbound().err().and_then(|error| Errno::from_io_error(&error));
    code.is_some_and(|code| SHORTAGES.contains(&code))
}
