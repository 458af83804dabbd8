//! Runs the application's closures as strategies and connectors.
//!
//! To the controller, they look like any other plugin. But they run as tasks on the application's runtime, with its
//! tracing subscriber and its panic hook, and nothing crosses the plugin ABI.

mod lookup;
mod outcome;
mod session;

use std::{fmt, sync::Arc, time::Duration};

use cluster_types::{
    ConfigError, ExportKind, LocalNode, Operation, StopReason,
    plugin::{
        Configured, Exit, ExitKind, Export, HostCallbacks, Instance, InstanceArgs, InstanceHandle,
        NotRunning, Plugin, PluginError,
    },
};
use serde_json::Value;
use tokio::{runtime::Handle, sync::mpsc};
use tracing::{Instrument as _, Span};

use self::session::Request;
pub use self::{lookup::Discovered, session::Peer};
pub(crate) use self::{lookup::LookupClosure, session::Connect};

/// What `status` and the log call such a strategy or connector.
const NAME: &str = "closure";

/// A closure, and what it's for.
#[derive(Clone)]
pub(crate) enum Closure {
    Lookup { lookup: LookupClosure, interval: Duration },
    Connect(Connect),
}

struct ClosurePlugin {
    closure: Closure,
    runtime: Handle,
    /// The span in which the node was started.
    span: Span,
}

#[derive(Debug)]
struct ClosureInstance(mpsc::UnboundedSender<Request>);

/// Reports an instance's exit when it's dropped, so that the end of the application's runtime counts too.
struct ExitGuard(Arc<dyn HostCallbacks>);

impl Closure {
    /// Returns a plugin that runs the closure on the current runtime, or `None` outside a runtime.
    pub(crate) fn into_plugin(self) -> Option<Configured> {
        let kind = self.kind();
        let plugin =
            ClosurePlugin { closure: self, runtime: Handle::try_current().ok()?, span: Span::current() };
        Some(Configured::loaded(Arc::new(plugin), kind, NAME, Value::Null))
    }

    fn kind(&self) -> ExportKind {
        match self {
            Self::Lookup { .. } => ExportKind::Strategy,
            Self::Connect(_) => ExportKind::Connector,
        }
    }

    async fn run(self, mut requests: mpsc::UnboundedReceiver<Request>, exit: ExitGuard) {
        match self {
            Self::Lookup { lookup, interval } => tokio::select! {
                () = lookup.repeat(interval, &*exit.0) => {}
                // The only request that a strategy gets is the one to stop.
                _stop = requests.recv() => {}
            },
            Self::Connect(connect) => connect.serve(requests, &exit.0).await,
        }
    }
}

impl Plugin for ClosurePlugin {
    fn describe(&self) -> Result<Vec<Export>, PluginError> {
        let mut export = Export::new(self.closure.kind(), NAME);
        export.uses_addresses = true;
        Ok(vec![export])
    }

    fn validate(
        &self,
        _: ExportKind,
        _: &str,
        _: &Value,
        _: &LocalNode,
    ) -> Result<Vec<ConfigError>, PluginError> {
        Ok(Vec::new())
    }

    fn start(&self, _: &InstanceArgs, host: Arc<dyn HostCallbacks>) -> Result<InstanceHandle, PluginError> {
        let (sender, requests) = mpsc::unbounded_channel();
        let task = self.closure.clone().run(requests, ExitGuard(host));
        self.runtime.spawn(task.instrument(self.span.clone()));
        Ok(Box::new(ClosureInstance(sender)))
    }
}

impl Instance for ClosureInstance {
    fn update(&self, _: &LocalNode) {}

    fn stop(&self, _: StopReason, _: Duration) {
        let _ended = self.0.send(Request::Stop);
    }

    fn submit(&self, id: u64, operation: &Operation, within: Duration) -> Result<(), NotRunning> {
        let request = match operation {
            Operation::Connect(node) => Request::Connect { id, node: node.clone(), within },
            Operation::Disconnect(node) => Request::Disconnect { id, node: node.clone() },
            // The connector only declares these two operations, so the engine submits no other.
            _ => return Err(NotRunning),
        };
        self.0.send(request).map_err(|_ended| NotRunning)
    }

    fn cancel(&self, id: u64) {
        let _ended = self.0.send(Request::Cancel { id });
    }

    fn try_destroy(self: Box<Self>) -> Result<(), InstanceHandle> {
        Ok(())
    }
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        self.0.exited(Exit { kind: ExitKind::Stopped, reason: None });
    }
}

impl fmt::Debug for ClosurePlugin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(NAME)
    }
}
