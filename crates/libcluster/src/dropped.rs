//! Lets a node that starts right after another was dropped have the same port, and so the same default name.
//!
//! A dropped node says goodbye in the background, and keeps its sockets until then. `Drop` must not block, so it leaves a
//! note here, and the next start does the waiting. This is the crate's only global state.

use std::{ops::RangeInclusive, time::Duration};

use libcluster_engine::{SocketWatch, clock};
use parking_lot::Mutex;

/// A goodbye takes up to 200 ms, so this leaves room for a busy machine.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The sockets of dropped nodes. Each new entry clears out the closed ones, so the list can't outgrow the running nodes.
static CLOSING: Mutex<Vec<SocketWatch>> = Mutex::new(Vec::new());

/// Notes that a node's sockets are about to close, when the node is dropped.
#[derive(Debug)]
pub(crate) struct DropNotice(pub(crate) SocketWatch);

impl Drop for DropNotice {
    fn drop(&mut self) {
        let mut closing = CLOSING.lock();
        closing.push(self.0.clone());
        closing.retain(SocketWatch::is_open);
    }
}

/// Blocks until no dropped node has one of these ports, or for at most a second.
pub(crate) fn wait_for_ports(ports: &RangeInclusive<u16>) {
    let deadline = clock::now().instant + WAIT_MAX;

    // Wait without the lock, which a `Drop` may need.
    let closing = CLOSING.lock().clone();
    for sockets in closing.iter().filter(|sockets| ports.contains(&sockets.port)) {
        sockets.wait_closed(deadline);
    }
}
