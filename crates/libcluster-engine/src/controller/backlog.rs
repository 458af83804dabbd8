//! Measures how much of an instance's work is waiting for the controller, so that a plugin can't outrun it.

use std::{sync::Arc, time::Duration};

use parking_lot::{Condvar, Mutex};

/// The backlog beyond which an instance waits before it adds more. The controller handles a whole backlog in one turn,
/// so this also bounds how long the failure detector has to wait.
const BEHIND_BYTES: usize = 1024 * 1024;
/// What an item counts for besides its content, since even an empty one takes time.
const ITEM_BYTES: usize = 1024;

/// The size of what one instance has sent and the controller hasn't finished with.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    bytes: Mutex<usize>,
    shrunk: Condvar,
}

/// An item's share of a backlog, until it's dropped.
#[derive(Debug)]
pub(crate) struct Share {
    backlog: Arc<Backlog>,
    bytes: usize,
}

impl Backlog {
    pub(super) fn add(self: &Arc<Self>, content_bytes: usize) -> Share {
        let bytes = content_bytes + ITEM_BYTES;
        *self.bytes.lock() += bytes;
        Share { backlog: Arc::clone(self), bytes }
    }

    /// Adds an item if the total stays within `bytes_max`. While the controller keeps up, one of any size fits.
    pub(super) fn try_add(self: &Arc<Self>, content_bytes: usize, bytes_max: usize) -> Option<Share> {
        let waiting = *self.bytes.lock();
        (waiting <= BEHIND_BYTES || waiting + content_bytes <= bytes_max).then(|| self.add(content_bytes))
    }

    /// Blocks a plugin's thread while the controller is behind. Returns whether it was.
    pub(super) fn wait(&self, within: Duration) -> bool {
        let mut bytes = self.bytes.lock();
        let is_behind = *bytes > BEHIND_BYTES;
        if is_behind {
            self.shrunk.wait_while_for(&mut bytes, |bytes| *bytes > BEHIND_BYTES, within);
        }
        is_behind
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut bytes = self.backlog.bytes.lock();
        *bytes -= self.bytes;
        if *bytes <= BEHIND_BYTES {
            self.backlog.shrunk.notify_all();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1024 * 1024;

    #[test]
    fn the_first_item_may_have_any_size_and_further_ones_must_fit() {
        let backlog = Arc::<Backlog>::default();
        let first = backlog.try_add(40 * MIB, 32 * MIB).unwrap();
        assert!(backlog.try_add(1, 32 * MIB).is_none());
        assert!(backlog.wait(Duration::ZERO));

        drop(first);
        assert!(!backlog.wait(Duration::from_secs(3_600)));
        let _second = backlog.try_add(20 * MIB, 32 * MIB).unwrap();
        assert!(backlog.try_add(10 * MIB, 32 * MIB).is_some());
        assert!(backlog.try_add(20 * MIB, 32 * MIB).is_none());
    }
}
