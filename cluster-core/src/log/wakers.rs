//! Wakers of subscriptions that wait for the next event.

use std::task::Waker;

/// Wakers of waiting subscriptions.
///
/// A new event takes all of them. A subscription that is dropped or polled again before that finds its waker
/// by its [`Slot`].
#[derive(Default)]
pub(super) struct WakerSet {
    wakers: Vec<Option<Waker>>,
    /// Indices of empty entries. They are reused, so the vector does not grow when subscriptions come and go
    /// without an event.
    free: Vec<usize>,
    /// Number that grows each time the wakers are taken. Slots of earlier rounds are no longer valid.
    round: u64,
}

/// Position of a waker.
#[derive(Clone, Copy)]
pub(super) struct Slot {
    round: u64,
    index: usize,
}

/// Runs wakers. Do not call this under a lock.
pub(super) fn wake(wakers: Vec<Option<Waker>>) {
    for waker in wakers.into_iter().flatten() {
        waker.wake();
    }
}

impl WakerSet {
    /// Stores a waker. If the waker at `slot` is still there, it is replaced and returned, so that the caller
    /// drops it after it has released the lock.
    pub(super) fn insert(&mut self, slot: &mut Option<Slot>, waker: Waker) -> Option<Waker> {
        if let Some(current) = slot.and_then(|slot| self.at(slot)) {
            return current.replace(waker);
        }
        let index = self.free.pop().unwrap_or(self.wakers.len());
        match self.wakers.get_mut(index) {
            Some(empty) => *empty = Some(waker),
            None => self.wakers.push(Some(waker)),
        }
        *slot = Some(Slot { round: self.round, index });
        None
    }

    /// Removes a waker, if it is still there.
    pub(super) fn remove(&mut self, slot: Slot) -> Option<Waker> {
        let waker = self.at(slot)?.take();
        self.free.push(slot.index);
        waker
    }

    /// Removes all wakers. The caller must wake them.
    pub(super) fn take(&mut self) -> Vec<Option<Waker>> {
        if self.wakers.is_empty() {
            return Vec::new();
        }
        self.round = self.round.wrapping_add(1);
        self.free.clear();
        // Most subscriptions wait again for the next event, so keep the capacity.
        let empty_with_capacity = Vec::with_capacity(self.wakers.len());
        std::mem::replace(&mut self.wakers, empty_with_capacity)
    }

    /// Returns the number of entries, including empty ones.
    #[cfg(test)]
    pub(super) fn slots(&self) -> usize {
        self.wakers.len()
    }

    fn at(&mut self, slot: Slot) -> Option<&mut Option<Waker>> {
        if slot.round == self.round { self.wakers.get_mut(slot.index) } else { None }
    }
}
