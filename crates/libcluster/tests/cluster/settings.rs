//! Each setting either takes effect or is refused.

use std::{convert::Infallible, future::ready, time::Duration};

use libcluster::{Cluster, Secret, StartError, Topology};

use crate::{node, wait_up};

#[test]
fn a_setting_that_cannot_be_honored_is_an_error() {
    let base = || node("settings");
    let nothing = || ready(Ok::<_, Infallible>(Vec::<String>::new()));
    let with = |topology| base().topology("t", topology);
    let second = Duration::from_secs(1);

    for (builder, expected) in [
        (node(""), "cluster name: "),
        (base().service("my cache", 1), "service: \"my cache\" is not a valid DNS label"),
        (base().service("cache", 0), "service: nobody can connect to port 0"),
        (base().service("a", 1).service("b", 2), "service: a node has one service"),
        (base().name("@"), "name: "),
        (base().address([0, 0, 0, 0]), "address: "),
        (base().advertise(([127, 0, 0, 1], 0)), "advertise: "),
        (base().address([192, 0, 2, 1]), "bind: it's on loopback, but 192.0.2.1 is not"),
        (base().seeds(["192.0.2.2:7950"]), "bind: it's on loopback, but 192.0.2.2 is not"),
        (
            with(Topology::new()).connect(|_| ready(Ok::<_, Infallible>(()))),
            "connect: it applies to the default topology",
        ),
        (base().timeout(Duration::ZERO), "timeout: "),
        (base().attribute("service", "db"), "attribute \"service\": it's reserved"),
        (base().attribute("roles", "primary"), "attribute \"roles\": it's reserved"),
        (base().attribute("maintenance", "disk"), "attribute \"maintenance\": it's reserved"),
        (base().attribute("key", &"x".repeat(700)), "attributes: they need"),
        (base().seeds(["http://seed"]), "topology default: the seed \"http://seed\""),
        (
            base().seeds(["127.0.0.1:1"]).topology("default", Topology::new()),
            "topology default: it's defined twice",
        ),
        (base().discover(nothing).discover(nothing), "topology default: it has two ways"),
        (base().discover(nothing), "topology default: its closures need a tokio runtime"),
        (base().interface("*").address([127, 0, 0, 1]), "interface: `address` is set too"),
        (base().interface("no-such-0"), "interface: \"no-such-0\" must select one of"),
        (with(Topology::new().complete_list(true)), "topology t: `complete_list` needs a strategy"),
        (with(Topology::new().discover(nothing).complete_list(true)), "topology t: a complete list needs"),
        (with(Topology::new().interval(second)), "topology t: `interval` only applies"),
        (with(Topology::new().connect_timeout(second)), "topology t: `connect_timeout` has no effect"),
        (with(Topology::new().failure_detector(false)), "topology t: seeds need the failure detector"),
    ] {
        let error = builder.start().unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
        assert!(!error.contains("[node]") && !error.contains("cluster-host"), "{error}");
    }
}

#[test]
fn a_placeholder_is_not_a_secret() {
    for secret in [Secret::inline("${CLUSTER_SECRET}"), Secret::inline(""), Secret::env("NO_SUCH_VARIABLE")] {
        let started = Cluster::builder("secret", secret).bind(([127, 0, 0, 1], 0)).start();
        assert!(matches!(started, Err(StartError::Secret(_))), "{started:?}");
    }
}

#[tokio::test]
async fn a_chosen_port_is_used_exactly_and_is_free_again_after_leaving() {
    let port = test_support::free_port();
    let builder = node("port").service("cache", 1).bind(([127, 0, 0, 1], port));
    let first = builder.clone().start().unwrap();
    assert_eq!(first.name().as_str(), format!("cache-{port}@127.0.0.1"));
    assert!(matches!(builder.clone().start(), Err(StartError::Bind { .. })));

    first.leave().await;
    assert_eq!(builder.start().unwrap().local_addr().port(), port);
}

/// A node without peers has nobody to say goodbye to, and would free its port too quickly to show anything.
#[tokio::test]
async fn a_node_that_starts_right_after_another_was_dropped_gets_its_port_and_name() {
    let peer = node("successor").start().unwrap();
    let builder =
        node("successor").bind(([127, 0, 0, 1], test_support::free_port())).seeds([peer.local_addr()]);

    let mut current = builder.clone().start().unwrap();
    let name = current.name().clone();
    for _ in 0..3 {
        wait_up(&current, 2).await;
        drop(current);
        current = builder.clone().start().unwrap();
        assert_eq!(*current.name(), name);
    }
    wait_up(&current, 2).await;
    wait_up(&peer, 2).await;
}
