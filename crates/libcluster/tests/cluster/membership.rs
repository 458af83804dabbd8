//! Joining, readiness, attributes, draining and leaving.

use std::time::Duration;

use libcluster::{Delivery, EventKind, MemberState, Secret, Topology, UpdateError};
use tokio::task::JoinSet;

use crate::{in_time, node, wait_ports, wait_until, wait_up};

#[tokio::test]
async fn twenty_clusters_of_three_run_in_one_process() {
    let mut clusters = JoinSet::new();
    for _ in 0..20 {
        clusters.spawn(async {
            // All of them have the same name, secret and service, so only their seeds keep them apart.
            let builder = node("twenty").service("cache", 8080);
            let first = builder.clone().start().unwrap();
            let [second, third] =
                [(); 2].map(|()| builder.clone().seeds([first.local_addr()]).start().unwrap());

            let nodes = [first, second, third];
            for node in &nodes {
                wait_ports(&mut node.watch("cache"), &[8080; 3]).await;
            }
            nodes
        });
    }

    for node in clusters.join_all().await.iter().flatten() {
        assert_eq!(node.members().members.len(), 3);
    }
}

#[tokio::test]
async fn nobody_sees_a_node_as_up_before_it_is_ready() {
    let first = node("ready").service("cache", 1).start().unwrap();
    let mut events = first.events();
    events.next().await;
    let second = node("ready").service("cache", 2).seeds([first.local_addr()]).ready(false).start().unwrap();
    assert!(!second.members().local().unwrap().is_up());

    wait_until(&first, |it| it.members.get(second.name()).is_some_and(|member| member.reason.is_some()))
        .await;
    wait_ports(&mut second.watch("cache"), &[1]).await;
    while let Some(Delivery::Events(batch)) = events.try_next() {
        assert!(batch.iter().all(|(_, event)| event.kind != EventKind::NodeUp));
    }

    let mut watch = first.watch("cache");
    second.set_ready(true);
    wait_ports(&mut watch, &[1, 2]).await;
    second.set_ready(false);
    wait_ports(&mut watch, &[1]).await;
}

#[tokio::test]
async fn a_peer_sees_attributes_a_drain_and_the_leave() {
    let first = node("changes").service("cache", 1).start().unwrap();
    let second = node("changes")
        .service("cache", 2)
        .attribute("zone", "a")
        .seeds([first.local_addr()])
        .start()
        .unwrap();
    let wait_zone = async |zone| {
        wait_until(&first, |it| {
            it.members.get(second.name()).is_some_and(|member| member.attributes.get("zone") == zone)
        })
        .await;
    };
    wait_zone(Some("a")).await;
    second.set_attribute("zone", "b").await.unwrap();
    wait_zone(Some("b")).await;
    second.remove_attribute("zone").await.unwrap();
    wait_zone(None).await;
    for (key, value) in [("large", "x".repeat(700)), ("failure_detector", "10.0.0.1:1".to_owned())] {
        assert!(matches!(second.set_attribute(key, &value).await, Err(UpdateError::Invalid(_))), "{key}");
    }

    second.set_draining(true).await.unwrap();
    wait_ports(&mut first.watch("cache"), &[1]).await;
    assert_eq!(first.members().members.get(second.name()).unwrap().state, MemberState::Leaving);

    let mut own = second.watch("cache");
    second.leave().await;
    wait_until(&first, |it| it.members.len() == 1).await;
    while in_time(own.next()).await.is_some() {}
    assert_eq!(second.set_draining(false).await, Err(UpdateError::Stopping));
}

#[tokio::test]
async fn dropping_a_cluster_makes_it_leave() {
    let first = node("drop").start().unwrap();
    let second = node("drop").seeds([first.local_addr()]).start().unwrap();
    wait_up(&first, 2).await;
    wait_up(&second, 2).await;

    let mut events = second.events();
    drop(second);
    wait_until(&first, |it| it.members.len() == 1).await;
    while in_time(events.next()).await.is_some() {}
}

#[tokio::test]
async fn an_aborted_node_is_down_and_stays_a_member() {
    let builder = node("abort").timeout(Duration::from_secs(1));
    let first = builder.clone().start().unwrap();
    let second = builder.seeds([first.local_addr()]).start().unwrap();
    wait_up(&first, 2).await;

    second.abort().await;
    let members = wait_until(&first, |it| it.up().count() == 1).await;
    assert_eq!(members.members.get(second.name()).unwrap().state, MemberState::Down);
}

/// The watch isn't read while the node is away, so the lists before and after differ in nothing else.
#[tokio::test]
async fn a_watch_shows_a_quick_restart() {
    let observer = node("quick").start().unwrap();
    let address = ([127, 0, 0, 1], test_support::free_port());
    let builder = node("quick").service("cache", 1).bind(address).seeds([observer.local_addr()]);
    let mut watch = observer.watch("cache");

    let mut previous = None;
    for _ in 0..2 {
        let instance = builder.clone().start().unwrap();
        let incarnation = instance.members().local().unwrap().incarnation;
        assert!(incarnation > previous);
        wait_until(&observer, |it| {
            it.up().any(|member| !member.is_self && member.incarnation == incarnation)
        })
        .await;

        while in_time(watch.next()).await.unwrap().endpoints.first().and_then(|it| it.incarnation)
            != incarnation
        {}
        instance.abort().await;
        previous = incarnation;
    }
}

#[tokio::test]
async fn a_node_joins_several_topologies() {
    let [east, west] =
        ["east", "west"].map(|name| node("two").topology(name, Topology::new()).start().unwrap());
    let both = node("two")
        .topology("east", Topology::new().seeds([east.local_addr()]))
        .topology("west", Topology::new().seeds([west.local_addr()]))
        .start()
        .unwrap();

    wait_up(&both, 3).await;
    wait_up(&east, 2).await;
    assert!(!east.members().members.contains_key(west.name()));
}

#[tokio::test]
async fn nodes_that_accept_each_others_secret_join() {
    let [old, new] = ["the secret of last year", "the secret of this year"].map(Secret::inline);
    let builder = |own: &Secret, other: &Secret| {
        libcluster::Cluster::builder("rotation", own.clone())
            .ignore_hold(true)
            .accept_secret(other.clone())
            .bind(([127, 0, 0, 1], 0))
    };

    let first = builder(&old, &new).start().unwrap();
    let _second = builder(&new, &old).seeds([first.local_addr()]).start().unwrap();
    wait_up(&first, 2).await;
}

#[tokio::test]
async fn running_nodes_rotate_their_secret_without_losing_each_other() {
    let [old, new] = ["the secret of last year", "the secret of this year"].map(Secret::inline);
    let builder = |secret: &Secret| {
        let builder = libcluster::Cluster::builder("live-rotation", secret.clone()).ignore_hold(true);
        builder.bind(([127, 0, 0, 1], 0)).timeout(Duration::from_secs(5))
    };
    let first = builder(&old).start().unwrap();
    let second = builder(&old).seeds([first.local_addr()]).start().unwrap();
    wait_up(&first, 2).await;
    let mut events = first.events();

    for (step, secrets) in [vec![&old, &new], vec![&new, &old], vec![&new]].into_iter().enumerate() {
        for node in [&first, &second] {
            node.set_secrets(secrets.iter().copied().cloned()).await.unwrap();
        }
        // The attribute only arrives if the two still talk to each other.
        let step = step.to_string();
        second.set_attribute("step", &step).await.unwrap();
        wait_until(&first, |all| all.up().any(|member| member.attributes.has("step", &step))).await;
    }

    assert!(first.set_secrets([]).await.is_err());
    assert!(first.set_secrets([Secret::env("NO_SUCH_VARIABLE")]).await.is_err());
    let outdated = builder(&old).name("outdated").seeds([first.local_addr()]).start().unwrap();
    let _third = builder(&new).seeds([first.local_addr()]).start().unwrap();
    assert!(!wait_until(&first, |all| all.up().count() >= 3).await.members.contains_key(outdated.name()));

    while let Some(delivery) = events.try_next() {
        if let Delivery::Events(batch) = delivery {
            assert!(batch.events().iter().all(|event| event.kind != EventKind::NodeDown));
        }
    }
}
