//! Operations, deadlines and connections of connectors, through the function tables.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test's helpers may fail the test"
)]

use std::{cell::RefCell, future::pending, rc::Rc, time::Duration};

use cluster_sdk::{
    Connector, ConnectorContext, LocalIdentity, LocalReport, Node, NodeName, Operation, Outcome, Result,
    abi::table::LOCAL_BYTES_MAX,
    anyhow::bail,
    host::{ExitKind, LoadedPlugin, OperationOutcome},
    testing::TestHost,
};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

/// The name of the node selects the result.
struct Scripted {
    ctx: ConnectorContext,
    old: RefCell<Option<ConnectorContext>>,
    /// Each hanging operation holds a clone.
    hanging: Rc<()>,
}

/// Config of the connector.
#[derive(Deserialize, JsonSchema)]
struct Config {
    #[serde(default)]
    fails: bool,
    #[serde(default)]
    lists: Option<Vec<String>>,
}

impl Connector for Scripted {
    const NAME: &'static str = "scripted";
    type Config = Config;
    const CONNECTIONS_PERSIST: bool = true;
    const USES_ADDRESSES: bool = true;
    const TRACKS_LOCAL_NODE: bool = true;

    async fn start(config: Config, ctx: ConnectorContext) -> Result<Self> {
        if config.fails {
            bail!("no socket");
        }
        if let Some(names) = config.lists {
            ctx.set_connections(&names.iter().map(|name| name.parse()).collect::<Result<Vec<_>, _>>()?);
        }
        Ok(Self { ctx, old: RefCell::new(None), hanging: Rc::default() })
    }

    async fn connect(&self, node: &Node) -> Outcome {
        let name = node.name();
        match name.as_str().split('@').next().unwrap() {
            "panics" => panic!("at {}", node.addresses().next().unwrap()),
            "hangs" => {
                let _held = Rc::clone(&self.hanging);
                pending::<()>().await;
            }
            "unreachable" => return Outcome::Unreachable("connection refused".into()),
            "alone" => return Outcome::NotPartOfNetwork("not alive".into()),
            "unavailable" => self.ctx.unavailable("no local node"),
            "available" => self.ctx.available(),
            "attached" => self.ctx.local_up(&identity(node.name().clone())),
            "detached" => self.ctx.local_down("connection closed"),
            "verbose" => self.ctx.local_down("x".repeat(LOCAL_BYTES_MAX)),
            "kept" => return Outcome::Retained("no connection to retain".into()),
            "restart" => {
                let new = self.old.borrow().as_ref().unwrap_or(&self.ctx).new_generation();
                new.connection_up(name);
                self.ctx.connection_down(name, "late report");
                *self.old.borrow_mut() = Some(new);
            }
            _ => self.ctx.connection_up(name),
        }
        Outcome::Done
    }

    async fn disconnect(&self, node: &NodeName) -> Outcome {
        if node.as_str() == "kept@h" {
            return Outcome::Retained("other nodes need it".into());
        }
        self.ctx.connection_down(node, "on request");
        Outcome::Done
    }

    async fn list(&self) -> Result<Option<Vec<NodeName>>> {
        Ok(self.old.borrow().is_some().then(|| vec!["listed@h".parse().unwrap()]))
    }

    async fn stop(&self) {
        assert_eq!(Rc::strong_count(&self.hanging), 1, "an operation is still running");
        tracing::info!(reason = ?self.ctx.stop_reason(), "stopping");
    }
}

cluster_sdk::plugin!(connectors: [Scripted]);

fn identity(name: NodeName) -> LocalIdentity {
    LocalIdentity::new(name, 3).outliving_host()
}

fn start() -> TestHost {
    TestHost::connector::<Scripted>(json!({})).unwrap()
}

fn connect(name: &str) -> Operation {
    Operation::Connect(Node::try_new(&format!("{name}@h")).unwrap().address("10.0.0.9:1"))
}

fn name(name: &str) -> NodeName {
    format!("{name}@h").parse().unwrap()
}

/// An operation that blocks or panics does not affect the others.
#[test]
fn operations_return_their_result() {
    let host = start();
    let hanging = host.submit(&connect("hangs"), Duration::from_millis(1_500)).unwrap();
    let panicking = host.perform(&connect("panics")).unwrap();
    let OperationOutcome::Unreachable(reason) = panicking else { panic!("{panicking:?}") };
    assert!(
        reason
            .message()
            .starts_with("connector panicked: at 10.0.0.9:1, at crates/cluster-sdk/tests/operations.rs:"),
        "{reason}"
    );
    for (operation, outcome) in [
        (connect("a"), OperationOutcome::Done),
        (connect("unreachable"), OperationOutcome::Unreachable("connection refused".into())),
        (connect("alone"), OperationOutcome::NotPartOfNetwork("not alive".into())),
        (Operation::Disconnect(name("a")), OperationOutcome::Done),
        (Operation::Disconnect(name("kept")), OperationOutcome::Retained("other nodes need it".into())),
        (connect("kept"), OperationOutcome::Unreachable("no connection to retain".into())),
        (Operation::List, OperationOutcome::Unsupported),
    ] {
        assert_eq!(host.perform(&operation).unwrap(), outcome, "{operation:?}");
    }
    assert_eq!(host.outcome(hanging).unwrap(), OperationOutcome::Unreachable("no answer within 1.5s".into()));
}

#[test]
fn cancelled_operation_returns_no_result() {
    let host = start();
    let hanging = host.submit(&connect("hangs"), Duration::from_secs(3_600)).unwrap();
    host.cancel(hanging);
    assert_eq!(host.perform(&connect("a")).unwrap(), OperationOutcome::Done);
    let exit = host.stop().unwrap();
    assert_eq!(exit.to_string(), "stopped");
    assert!(host.outcome(hanging).is_err());
}

#[test]
fn operations_in_flight_are_dropped_before_the_connector_stops() {
    let host = start();
    host.submit(&connect("hangs"), Duration::from_secs(3_600)).unwrap();
    // Operations start in order, so the first one is running once this one has finished.
    host.perform(&connect("a")).unwrap();

    assert_eq!(host.stop().unwrap().to_string(), "stopped");
}

#[test]
fn connections_of_old_generations_are_ignored() {
    let host = start();
    host.perform(&connect("a")).unwrap();
    let up = host.next_connection_change().unwrap();
    assert_eq!((up.generation, up.node, up.up, up.reason), (0, name("a"), true, None));
    host.perform(&Operation::Disconnect(name("a"))).unwrap();
    let down = host.next_connection_change().unwrap();
    assert_eq!((down.up, down.reason), (false, Some("on request".into())));

    host.perform(&connect("b")).unwrap();
    host.perform(&connect("restart")).unwrap();
    host.wait_for_connections(|up| *up == [name("restart")]).unwrap();
    assert_eq!(host.perform(&Operation::List).unwrap(), OperationOutcome::Done);
    host.wait_for_connections(|up| *up == [name("listed")]).unwrap();
    host.perform(&connect("restart")).unwrap();
    host.wait_for_connections(|up| *up == [name("restart")]).unwrap();
}

#[test]
fn first_list_of_connections_is_complete() {
    let names: Vec<_> = (0..20_000).map(|number| format!("n{number:05}@h")).collect();
    let host = TestHost::connector::<Scripted>(json!({ "lists": names })).unwrap();
    host.wait_for_connections(|up| up.iter().map(NodeName::as_str).eq(names.iter().map(String::as_str)))
        .unwrap();
}

#[test]
fn availability_is_reported() {
    let host = start();
    host.perform(&connect("unavailable")).unwrap();
    host.perform(&connect("available")).unwrap();
    assert_eq!(host.next_availability().unwrap(), Err("no local node".into()));
    assert_eq!(host.next_availability().unwrap(), Ok(()));
}

/// An oversized report is ignored.
#[test]
fn state_of_the_local_node_is_reported() {
    let host = start();
    for word in ["attached", "verbose", "detached"] {
        host.perform(&connect(word)).unwrap();
    }
    assert_eq!(host.next_local().unwrap(), LocalReport::Up(identity(name("attached"))));
    assert_eq!(host.next_local().unwrap(), LocalReport::Down("connection closed".into()));
}

#[test]
fn start_error_and_stop_end_the_connector() {
    let host = TestHost::connector::<Scripted>(json!({ "fails": true })).unwrap();
    assert_eq!(host.exit().unwrap().to_string(), "failed: no socket");

    let host = start();
    host.submit(&connect("hangs"), Duration::from_secs(3_600)).unwrap();
    assert_eq!(host.stop().unwrap().kind, ExitKind::Stopped);
    assert_eq!(host.logs()[0].message, "stopping reason=Some(Leave)");
    let error = host.submit(&connect("a"), Duration::from_secs(3_600)).unwrap_err();
    assert_eq!(error.to_string(), "instance accepts no operations: it has ended, or is not a connector");
}

#[test]
fn description_contains_the_properties_of_the_connector() {
    let [export] = &LoadedPlugin::from_entry(plugin()).unwrap().describe().unwrap()[..] else { panic!() };
    assert_eq!((export.name.as_str(), export.description.as_str()), ("scripted", "Config of the connector."));
    assert_eq!(
        (export.connections_persist, export.uses_addresses, export.tracks_local_node),
        (true, true, true)
    );
    assert!(export.schema["properties"]["lists"].is_object());
    let handshake = plugin().handshake();
    assert_eq!(handshake.exports().collect::<Vec<_>>(), [(cluster_sdk::ExportKind::Connector, "scripted")]);
    assert_eq!((handshake.plugin(), handshake.version()), ("cluster-sdk", env!("CARGO_PKG_VERSION")));
    assert!(
        handshake.panics_unwind() && handshake.rustc().starts_with("1.") && handshake.target().contains('-')
    );
}
