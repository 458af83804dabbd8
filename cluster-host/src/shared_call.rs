//! Lets concurrent requests share the result of an expensive call.

use std::{sync::Arc, time::Instant};

use tokio::{sync::Mutex, task::JoinError};

use crate::clock;

/// The last result of a call, and when that call began. Only one call runs at a time, however many callers there are.
#[derive(Debug, Clone)]
pub(crate) struct SharedCall<T>(Arc<Mutex<Option<(Instant, T)>>>);

impl<T> Default for SharedCall<T> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<T: Clone + Send + 'static> SharedCall<T> {
    /// Returns the result of a call that began at `not_before` or later, making the `call` if there is none.
    ///
    /// Callers that arrive during a call share the next one, so nobody waits for more than two. Fails if the call panics.
    pub(crate) async fn get(
        &self,
        not_before: Instant,
        call: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, JoinError> {
        let mut last = Arc::clone(&self.0).lock_owned().await;
        if let Some((began, result)) = &*last
            && *began >= not_before
        {
            return Ok(result.clone());
        }

        // The task holds the lock, so a client that disconnects can't make room for a second call.
        let task = tokio::spawn(async move {
            let began = clock::now().instant;
            last.insert((began, call.await)).1.clone()
        });
        task.await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

    use futures_util::future::join_all;

    use super::*;

    #[tokio::test]
    async fn waiting_callers_share_a_call_and_later_ones_get_a_new_one() {
        static CALLS: AtomicU32 = AtomicU32::new(0);
        let shared = SharedCall::default();
        let get = |asked| shared.get(asked, async { CALLS.fetch_add(1, Relaxed) });

        let asked = clock::now().instant;
        let results = join_all((0..100).map(|_| get(asked))).await;
        assert!(results.into_iter().all(|result| result.unwrap() == 0));
        assert_eq!(get(clock::now().instant).await.unwrap(), 1);
    }
}
