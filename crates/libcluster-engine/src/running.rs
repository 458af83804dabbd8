//! Owns a running engine.

use tokio::sync::watch;

use super::EngineHandle;
use crate::controller::Stop;

/// A running engine. Dropping it stops it in the background, with [`Stop::Automatic`].
#[derive(Debug)]
pub struct Engine {
    pub(super) handle: EngineHandle,
    /// The controller's task holds the only receiver until it ends.
    pub(super) stop: watch::Sender<Option<Stop>>,
}

impl Engine {
    /// Returns a handle that you can clone and pass to other tasks.
    pub fn handle(&self) -> &EngineHandle {
        &self.handle
    }

    /// Stops the strategies, then the connectors, and waits for that. Each get two seconds. The first call decides what
    /// the other nodes are told.
    pub async fn stop(&self, how: Stop) {
        self.stop.send_modify(|first| *first = first.or(Some(how)));
        self.wait_ended().await;
    }

    /// Waits until the engine has ended. Unless you have stopped it, only a bug can cause that.
    pub async fn wait_ended(&self) {
        self.stop.closed().await;
    }
}
