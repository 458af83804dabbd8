//! Calls that may block, such as a name lookup.
//!
//! A call can't be canceled, so an attempt that times out leaves it behind. The next attempt waits for that call instead of
//! taking another thread, and so does every other check that needs the same answer.

use std::{
    collections::HashMap,
    hash::Hash,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tokio::task::spawn_blocking;

use super::failure::{AttemptFailure, FailureKind};
use crate::{clock, shared_call::SharedCall};

/// The age up to which a check takes another's result for a fresh one.
const FRESH_AGE_MAX: Duration = Duration::from_secs(1);

type Call<T> = SharedCall<Result<T, AttemptFailure>>;

/// The calls of one kind that any check is using, by their arguments.
#[derive(Debug)]
pub(super) struct BlockingCalls<K, T>(Mutex<HashMap<K, Weak<Call<T>>>>);

/// One check's use of a call.
#[derive(Debug)]
pub(super) struct BlockingCall<T> {
    call: Arc<Call<T>>,
    /// This check has no use for a call that began earlier.
    not_before: Instant,
}

impl<K: Eq + Hash, T> BlockingCalls<K, T> {
    /// Returns a use of the call with these arguments.
    pub(super) fn join(&self, key: K) -> BlockingCall<T> {
        let mut calls = self.0.lock();
        calls.retain(|_, call| call.strong_count() > 0);
        let call = calls.get(&key).and_then(Weak::upgrade).unwrap_or_default();
        calls.insert(key, Arc::downgrade(&call));
        BlockingCall { call, ..BlockingCall::default() }
    }
}

impl<K, T> Default for BlockingCalls<K, T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Clone + Send + 'static> BlockingCall<T> {
    /// Returns a result that this check hasn't seen yet. Checks with the same interval thus share one call in each.
    pub(super) async fn fresh(
        &mut self,
        call: impl FnOnce() -> Result<T, AttemptFailure> + Send + 'static,
    ) -> Result<T, AttemptFailure> {
        if let Some(oldest) = clock::now().instant.checked_sub(FRESH_AGE_MAX) {
            self.not_before = self.not_before.max(oldest);
        }
        let result = self.cached(call).await;
        self.expire();
        result
    }

    /// Returns the last result, unless it has [expired](Self::expire).
    pub(super) async fn cached(
        &self,
        call: impl FnOnce() -> Result<T, AttemptFailure> + Send + 'static,
    ) -> Result<T, AttemptFailure> {
        // tokio panics if it can't start a thread.
        let no_thread = |error| AttemptFailure::new(FailureKind::Shortage, error);
        let call = async move { spawn_blocking(call).await.map_err(no_thread)? };
        self.call.get(self.not_before, call).await.map_err(no_thread)?
    }

    /// Rules out the calls that have begun so far.
    pub(super) fn expire(&mut self) {
        self.not_before = clock::now().instant;
    }
}

impl<T> Default for BlockingCall<T> {
    /// Returns a call that no other check shares.
    fn default() -> Self {
        Self { call: Arc::default(), not_before: clock::now().instant }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{
        atomic::{AtomicU32, Ordering::Relaxed},
        mpsc,
    };

    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn a_call_that_hangs_takes_one_thread_however_often_it_is_needed_and_blocks_no_other() {
        static CALLS: AtomicU32 = AtomicU32::new(0);
        let calls = BlockingCalls::default();
        let mut users = [(); 3].map(|()| calls.join("silent.example"));
        let (_hangs_until_dropped, receiver) = mpsc::channel::<()>();
        let receiver = Arc::new(Mutex::new(receiver));

        for index in 0..30 {
            let receiver = Arc::clone(&receiver);
            let lookup = users[index % 3].fresh(move || {
                CALLS.fetch_add(1, Relaxed);
                Ok(receiver.lock().recv().is_ok())
            });
            timeout(Duration::from_millis(1), lookup).await.unwrap_err();
        }

        assert_eq!(calls.join("localhost").fresh(|| Ok(true)).await, Ok(true));
        test_support::wait_until("the call", || CALLS.load(Relaxed) > 0);
        assert_eq!(CALLS.load(Relaxed), 1);
    }

    #[tokio::test]
    async fn checks_share_a_result_unless_it_is_older_than_what_they_have_seen() {
        let calls = BlockingCalls::default();
        let [mut first, mut second, mut drained] = [(); 3].map(|()| calls.join(()));

        assert_eq!(first.cached(|| Ok(1)).await, Ok(1));
        assert_eq!(second.cached(|| Ok(2)).await, Ok(1));
        drained.expire();
        assert_eq!(drained.cached(|| Ok(3)).await, Ok(3));
        assert_eq!(second.cached(|| Ok(4)).await, Ok(3));

        second.fresh(|| Ok(3)).await.unwrap();
        assert_eq!(second.fresh(|| Ok(5)).await, Ok(5));
        assert_eq!(first.fresh(|| Ok(5)).await, Ok(5));
    }
}
