//! A thread with a runtime of its own. The controller and each server get one, so none of them can delay another.

use std::{io, sync::mpsc, thread};

use tokio::{
    runtime::{EnterGuard, Handle},
    sync::oneshot,
    task::JoinHandle,
};

use crate::clock::{self, Timer};

/// A thread that runs tasks until this is dropped. It's for work that the application's own tasks must not delay.
#[derive(Debug)]
pub struct RuntimeThread {
    runtime: Handle,
    _running: oneshot::Sender<()>,
}

impl RuntimeThread {
    /// Starts a thread with this name.
    ///
    /// # Errors
    /// Fails if the system has run out of threads or open files.
    pub fn start(name: &str) -> io::Result<Self> {
        let (running, dropped) = oneshot::channel();
        let (sender, started) = mpsc::channel();
        thread::Builder::new().name(name.to_owned()).spawn(move || match clock::runtime() {
            Ok(runtime) => {
                drop(sender.send(Ok(runtime.handle().clone())));
                let _dropped = runtime.block_on(dropped);
                // Don't wait for blocking work, such as a host name lookup that hangs.
                runtime.shutdown_background();
            }
            Err(error) => drop(sender.send(Err(error))),
        })?;
        Ok(Self { runtime: started.recv().map_err(io::Error::other)??, _running: running })
    }

    /// While the guard lives, the caller's new sockets, timers and tasks belong to this thread.
    pub fn enter(&self) -> EnterGuard<'_> {
        self.runtime.enter()
    }

    /// Returns this thread's timer, which also works outside of Tokio.
    pub fn timer(&self) -> Timer {
        Timer::On(self.runtime.clone())
    }

    /// Runs the thread's main task. The thread and its other tasks end with it.
    pub fn run(self, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        self.runtime.clone().spawn(async move {
            task.await;
            drop(self);
        })
    }
}
