//! Notices when a task that the host can't do without has ended.

use libcluster_engine::RuntimeThread;
use tokio::{sync::watch, task::JoinHandle};

/// Holds the name of the first part that has ended.
#[derive(Debug, Clone, Default)]
pub(super) struct Parts(watch::Sender<Option<&'static str>>);

/// Reports a part's end when it's dropped, so that a panic counts too.
struct EndGuard {
    name: &'static str,
    parts: Parts,
}

impl Parts {
    /// Runs a part as its thread's main task.
    pub(super) fn run(
        &self,
        name: &'static str,
        thread: RuntimeThread,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> JoinHandle<()> {
        let guard = EndGuard { name, parts: self.clone() };
        // Otherwise, each wrapper would double the size of a large future.
        let task = Box::pin(task);
        thread.run(async move {
            task.await;
            drop(guard);
        })
    }

    /// Waits until a part has ended, and returns its name.
    pub(super) async fn wait_ended(&self) -> &'static str {
        let mut ended = self.0.subscribe();
        // This can't fail, because we hold a sender.
        ended.wait_for(Option::is_some).await.ok().and_then(|name| *name).unwrap_or_default()
    }
}

impl Drop for EndGuard {
    fn drop(&mut self) {
        self.parts.0.send_modify(|first| *first = first.or(Some(self.name)));
    }
}
