//! Closures as strategies.

use std::{
    convert::Infallible,
    future::{pending, ready},
    sync::Arc,
    thread,
    time::Duration,
};

use libcluster::{Health, Node, Topology};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::{in_time, node, wait_ports, wait_until, wait_up};

const INTERVAL: Duration = Duration::from_millis(20);

#[tokio::test]
async fn a_closure_lists_the_members_from_shared_state() {
    let registry = Arc::new(Mutex::new(Vec::new()));
    let nodes = [1, 2, 3].map(|port| {
        let listed = Arc::clone(&registry);
        let topology = Topology::new()
            .discover(move || ready(Ok::<_, Infallible>(listed.lock().clone())))
            .complete_list(true)
            .interval(INTERVAL);
        let node = node("list").service("cache", port).topology("registry", topology).start().unwrap();
        registry.lock().push(node.node().clone());
        node
    });

    for node in &nodes {
        wait_ports(&mut node.watch("cache"), &[1, 2, 3]).await;
    }
}

#[tokio::test]
async fn a_peer_has_its_own_port_even_if_the_list_has_none() {
    let server = node("ports").service("cache", 6379).start().unwrap();
    let entry = Node::new(server.name().clone())
        .address("127.0.0.1")
        .attribute("failure_detector", &server.local_addr().to_string());

    let (sender, mut dialed) = mpsc::unbounded_channel();
    let _client = node("ports")
        .discover(move || ready(Ok::<_, Infallible>(vec![entry.clone()])))
        .connect(move |peer| {
            sender.send(peer.address().to_owned()).unwrap();
            pending::<Result<(), Infallible>>()
        })
        .start()
        .unwrap();
    assert_eq!(in_time(dialed.recv()).await.unwrap(), "127.0.0.1:6379");
}

#[tokio::test]
async fn a_closure_finds_seeds() {
    let first = node("seeds").start().unwrap();
    let seed = first.local_addr();
    let second = node("seeds").discover(move || ready(Ok::<_, Infallible>(vec![seed]))).start().unwrap();

    wait_up(&first, 2).await;
    wait_up(&second, 2).await;
}

#[tokio::test]
async fn a_source_with_the_wrong_names_works_as_seeds_and_is_degraded_as_a_complete_list() {
    let peer = node("names").name("own-name").start().unwrap();
    let entry = Node::try_new("guessed@127.0.0.1").unwrap();
    let entry = entry.attribute("failure_detector", &peer.local_addr().to_string());
    let topology = Topology::new().discover(move || ready(Ok::<_, Infallible>(vec![entry.clone()])));

    let strict = node("names").topology("default", topology.clone().complete_list(true)).start().unwrap();
    let degraded = wait_until(&strict, |it| it.topologies["default"].health == Health::Degraded).await;
    let reason = degraded.topologies["default"].reason.as_ref().unwrap();
    assert_eq!(reason.message(), "none of the listed nodes has answered");

    let seeded = node("names").topology("default", topology).start().unwrap();
    wait_until(&seeded, |it| it.up().any(|member| member.name == *peer.name())).await;
}

#[tokio::test]
async fn an_error_or_a_panic_fails_only_that_lookup() {
    let mode = Arc::new(Mutex::new("works"));
    let application = thread::current().id();
    let lookup = {
        let mode = Arc::clone(&mode);
        move || {
            assert_eq!(thread::current().id(), application);
            let mode = *mode.lock();
            assert!(mode != "panics at once", "{mode}");
            async move {
                assert!(mode != "panics later", "{mode}");
                if mode == "fails" { Err(mode) } else { Ok(vec![Node::try_new("db@db.test").unwrap()]) }
            }
        }
    };
    let topology = Topology::new().discover(lookup).interval(INTERVAL).failure_detector(false);
    let cluster = node("faults").topology("databases", topology).start().unwrap();
    wait_up(&cluster, 2).await;

    for fault in ["fails", "panics at once", "panics later"] {
        *mode.lock() = fault;
        let degraded = wait_until(&cluster, |it| it.topologies["databases"].health == Health::Degraded).await;
        assert!(degraded.topologies["databases"].reason.as_ref().unwrap().message().ends_with(fault));
        assert_eq!(degraded.up().count(), 2);

        *mode.lock() = "works";
        wait_until(&cluster, |it| it.topologies["databases"].health == Health::Running).await;
    }
}
