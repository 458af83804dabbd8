//! A daemon's strategies and its connector, behind the same traits as real plugins.
//!
//! A real plugin runs on its own thread. Here, the controller's calls wait in a queue until the simulation gets to them.

use std::{
    collections::{BTreeMap, VecDeque},
    fmt,
    sync::Arc,
    time::Duration,
};

use cluster_sdk::{
    ConfigError, ExportKind, LocalNode, Operation, RegistryProtocol, StopReason, StrategyProperties,
    host::{
        Exit, ExitKind, Export, HostCallbacks, Instance, InstanceArgs, InstanceHandle, NotRunning, Plugin,
        PluginError,
    },
    serde_json::Value,
};
use parking_lot::Mutex;
use strategy_gossip::protocol::Protocol as GossipProtocol;

use crate::{
    rules::{GOSSIP, LIST, REGISTRY},
    script::SCRIPTED,
};

/// The strategy that lists seeds.
pub(crate) const SEEDS: &str = "seeds";
/// The connectors.
pub(crate) const TCP: &str = "tcp";
pub(crate) const ERLANG: &str = "erlang";

/// The instances of one daemon. The other strategies have the names of their topologies.
#[derive(Default)]
pub(crate) struct Plugins {
    pub(crate) queue: Queue,
    /// Where each running instance reports to.
    hosts: BTreeMap<String, Arc<dyn HostCallbacks>>,
    pub(crate) gossip: Option<GossipProtocol>,
    pub(crate) registry: Option<RegistryProtocol>,
}

/// The plugin that the controller sees.
#[derive(Clone, Default)]
pub(crate) struct Queue(Arc<Mutex<VecDeque<(String, Call)>>>);

/// What the controller asks of an instance.
pub(crate) enum Call {
    Start(LocalNode, Arc<dyn HostCallbacks>),
    Update(LocalNode),
    Stop(StopReason),
    Submit(u64, Operation),
    Cancel(u64),
}

#[derive(Debug)]
struct Started {
    name: String,
    queue: Queue,
}

impl Plugins {
    /// Takes the next call, with the name of its instance.
    pub(crate) fn poll_call(&self) -> Option<(String, Call)> {
        self.queue.0.lock().pop_front()
    }

    pub(crate) fn add(&mut self, name: String, host: Arc<dyn HostCallbacks>) {
        let earlier = self.hosts.insert(name, host);
        assert!(earlier.is_none(), "an instance starts before its predecessor has exited");
    }

    /// Returns the callbacks of an instance, if it runs.
    pub(crate) fn host(&self, name: &str) -> Option<&dyn HostCallbacks> {
        self.hosts.get(name).map(AsRef::as_ref)
    }

    pub(crate) fn connector(&self) -> Option<&dyn HostCallbacks> {
        self.host(TCP).or_else(|| self.host(ERLANG))
    }

    pub(crate) fn exit(&mut self, name: &str) {
        match name {
            GOSSIP => self.gossip = None,
            REGISTRY => self.registry = None,
            _ => {}
        }
        if let Some(host) = self.hosts.remove(name) {
            host.exited(Exit { kind: ExitKind::Stopped, reason: None });
        }
    }
}

impl Plugin for Queue {
    fn describe(&self) -> Result<Vec<Export>, PluginError> {
        let mut exports = Vec::new();
        for name in [GOSSIP, REGISTRY, LIST, SEEDS, SCRIPTED] {
            let mut strategy = Export::new(ExportKind::Strategy, name);
            strategy.announces_local_node = matches!(name, GOSSIP | REGISTRY);
            exports.push(strategy);
        }

        let mut connector = Export::new(ExportKind::Connector, TCP);
        connector.uses_addresses = true;
        exports.push(connector);

        let mut erlang = Export::new(ExportKind::Connector, ERLANG);
        erlang.is_erlang = true;
        erlang.keeps_unreachable = true;
        erlang.disconnects_dead_nodes = true;
        exports.push(erlang);
        Ok(exports)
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

    fn properties(&self, name: &str, _: &Value, _: &LocalNode) -> Result<StrategyProperties, PluginError> {
        let mut properties = StrategyProperties::default();
        properties.is_peer_to_peer = name == GOSSIP;
        Ok(properties)
    }

    fn start(
        &self,
        start: &InstanceArgs,
        host: Arc<dyn HostCallbacks>,
    ) -> Result<InstanceHandle, PluginError> {
        let instance = Started { name: start.name.clone(), queue: self.clone() };
        instance.push(Call::Start(start.local.clone(), host));
        Ok(Box::new(instance))
    }
}

impl Started {
    fn push(&self, call: Call) {
        self.queue.0.lock().push_back((self.name.clone(), call));
    }
}

impl Instance for Started {
    fn update(&self, local: &LocalNode) {
        self.push(Call::Update(local.clone()));
    }

    fn stop(&self, reason: StopReason, _within: Duration) {
        self.push(Call::Stop(reason));
    }

    fn submit(&self, op: u64, operation: &Operation, _within: Duration) -> Result<(), NotRunning> {
        self.push(Call::Submit(op, operation.clone()));
        Ok(())
    }

    fn cancel(&self, op: u64) {
        self.push(Call::Cancel(op));
    }

    fn try_destroy(self: Box<Self>) -> Result<(), InstanceHandle> {
        Ok(())
    }
}

impl fmt::Debug for Plugins {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.hosts.keys()).finish()
    }
}

impl fmt::Debug for Queue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Queue")
    }
}
