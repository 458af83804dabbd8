//! Every wait ends: when its condition holds, and when the node stops for any reason.

use std::{sync::Arc, time::Duration};

use cluster_types::{
    ConfigError, ExportKind, LocalNode, Operation, StopReason,
    plugin::{
        Export, HostCallbacks, Instance, InstanceArgs, InstanceHandle, NotRunning, Plugin, PluginError,
    },
};
use libcluster::{Configured, Snapshot, Topology, Unknown};
use serde_json::Value;

use crate::{in_time, node, wait_ports, wait_until};

/// Panics on the engine's thread when the local node gets the attribute `bug`.
#[derive(Debug)]
struct Buggy;

impl Plugin for Buggy {
    fn describe(&self) -> Result<Vec<Export>, PluginError> {
        Ok(vec![Export::new(ExportKind::Strategy, "buggy")])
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

    fn start(&self, _: &InstanceArgs, _: Arc<dyn HostCallbacks>) -> Result<InstanceHandle, PluginError> {
        Ok(Box::new(Self))
    }
}

impl Instance for Buggy {
    fn update(&self, local: &LocalNode) {
        assert!(!local.attributes.contains_key("bug"), "a planted bug");
    }

    fn stop(&self, _: StopReason, _: Duration) {}

    fn submit(&self, _: u64, _: &Operation, _: Duration) -> Result<(), NotRunning> {
        Err(NotRunning)
    }

    fn cancel(&self, _: u64) {}

    fn try_destroy(self: Box<Self>) -> Result<(), InstanceHandle> {
        Ok(())
    }
}

#[tokio::test]
async fn a_wait_sees_changes_that_come_without_an_event() {
    let first = node("waits").start().unwrap();
    wait_until(&first, Snapshot::is_complete).await;
    let second = node("waits").seeds([first.local_addr()]).start().unwrap();
    wait_until(&second, Snapshot::is_complete).await;
}

#[tokio::test]
async fn streams_and_waits_end_if_the_engine_dies() {
    let peer = node("bug").service("web", 1).start().unwrap();
    let buggy = Configured::loaded(Arc::new(Buggy), ExportKind::Strategy, "buggy", Value::Null);
    let builder = node("bug").service("web", 2).seeds([peer.local_addr()]);
    let cluster = builder.topology("buggy", Topology::new().strategy(buggy)).start().unwrap();
    let mut watch = cluster.watch("web");
    let mut events = cluster.events();
    wait_ports(&mut watch, &[1, 2]).await;

    let _may_be_refused = cluster.set_attribute("bug", "1").await;
    assert!(in_time(cluster.wait_until(|_| false)).await.is_none());
    while in_time(watch.next()).await.is_some() {}
    while in_time(events.next()).await.is_some() {}
    assert_eq!(cluster.endpoints("web"), Err(Unknown::Stopped));
    assert_eq!(cluster.watch("web").next().await, None);
}
