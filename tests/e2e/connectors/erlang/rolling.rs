//! Rolling updates with the default settings of OTP: the other nodes stay connected.

use std::collections::BTreeSet;

use super::{ALL, Beam, Pair, Site, by_epmd, check_no_nodedown, wait_formed};

#[test]
#[ignore = "needs erlang"]
fn long_replacing_four_nodes_one_by_one_disconnects_no_other() {
    replace_all(4);
}

#[test]
#[ignore = "make lab SUITE=soak"]
fn soak_replacing_twelve_nodes_one_by_one_disconnects_no_other() {
    replace_all(12);
}

/// Replaces all nodes and their daemons by nodes with other names. No node may lose one that was not stopped.
fn replace_all(nodes: usize) {
    let site = Site::new();
    let node = |generation: &str, number: usize| format!("{generation}{number}@127.0.0.1");
    let strategy = site.by_gossip();
    let mut pairs: Vec<Pair> =
        (0..nodes).map(|number| site.pair(&node("old", number), &[], &strategy, "")).collect();
    wait_all(&pairs);
    let mut stopped = BTreeSet::new();
    for number in 0..nodes {
        // The order must not matter, so alternate it: the daemon first, then the node first.
        let old = &pairs[number];
        if number % 2 == 0 {
            assert!(old.host.terminate().success(), "{}", old.host.log());
            old.beam.terminate();
        } else {
            old.beam.terminate();
            assert!(old.host.terminate().success(), "{}", old.host.log());
        }
        stopped.insert(old.beam.node().to_owned());
        pairs[number] = site.pair(&node("new", number), &[], &strategy, "");
        wait_all(&pairs);
        for pair in &pairs {
            check_lost_only(&pair.beam, &stopped);
        }
    }
    for pair in &pairs {
        pair.host.check_members_match_events();
    }
}

/// Waits until all nodes are connected, and each daemon reports them as up. It may have other members that
/// are down.
#[track_caller]
fn wait_all(pairs: &[Pair]) {
    let nodes: BTreeSet<&str> = pairs.iter().map(|pair| pair.beam.node()).collect();
    for pair in pairs {
        pair.host.wait("all nodes", |view| view.up() == nodes);
    }
    super::wait_connected(pairs.iter().map(|pair| &pair.beam));
}

#[track_caller]
fn check_lost_only(beam: &Beam, stopped: &BTreeSet<String>) {
    for down in beam.nodedowns() {
        let node = down.split(' ').next().unwrap_or_default();
        assert!(
            stopped.contains(node),
            "{} has lost {down}, which was not stopped\n{}",
            beam.node(),
            beam.log()
        );
    }
}

/// Daemons restart one by one while their nodes send messages to each other. No node loses another one, and
/// no message is lost.
#[test]
#[ignore = "needs erlang"]
fn long_restarting_all_daemons_loses_no_message() {
    for by_list in [true, false] {
        let site = Site::new();
        let strategy = if by_list { by_epmd(&ALL) } else { site.by_gossip() };
        let mut trio = site.trio(&[], &strategy, "");
        for pair in &trio {
            assert_eq!(pair.beam.eval("steered:traffic()."), "ok");
        }
        for index in 0..trio.len() {
            wait_traffic(&trio);
            assert!(trio[index].host.terminate().success(), "{}", trio[index].host.log());
            wait_traffic(&trio);
            trio[index].host.restart();
            wait_formed(&trio);
        }
        wait_traffic(&trio);
        check_no_nodedown(trio.iter().map(|pair| &pair.beam));
    }
}

/// Waits until each node has received more messages from each other node, and checks that none was lost.
#[track_caller]
fn wait_traffic(trio: &[Pair; 3]) {
    for pair in trio {
        assert_eq!(
            pair.beam.eval("steered:await_messages(20)."),
            "{2,0}",
            "connected nodes and lost messages"
        );
    }
}
