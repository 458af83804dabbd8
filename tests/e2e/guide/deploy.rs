//! Runs the code in "Deploy without failed requests" of the Rust guide. Its documentation test only compiles it.

use std::thread;

use libcluster::{MemberState, Secret};
use rustix::process::{Signal, getpid, kill_process};
use test_support::wait_until;

use crate::harness::lab;

include!("serve.rs");

#[test]
fn the_guide_shows_the_code_that_is_tested() {
    assert!(include_str!("../../../docs/guides/embedding.md").contains(include_str!("serve.rs")));
}

/// The lab gives the test a process of its own, which it can send the signal to.
#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_the_guides_server_drains_on_sigterm() {
    lab::run(0, |_| {
        let node = libcluster::Cluster::builder("guide", Secret::inline("a secret for the tests"))
            .ignore_hold(true)
            .service("cache", 8080);
        let node = node.seeds(["127.0.0.1"]);
        let peer = node.clone().start().unwrap();
        let server = node.ready(false).start().unwrap();
        let name = server.name().clone();
        let state = || peer.members().members.get(&name).map(|member| member.state);

        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let serving = thread::spawn(move || runtime.block_on(serve(server)).unwrap());
        wait_until("the server to be up", || state() == Some(MemberState::Up));

        let mut events = peer.events();
        events.try_next();
        kill_process(getpid(), Signal::TERM).unwrap();
        serving.join().unwrap();
        wait_until("the server to leave", || state().is_none());

        let deliveries = format!("{:?}", Vec::from_iter(std::iter::from_fn(|| events.try_next())));
        assert!(deliveries.contains("it is draining"), "{deliveries}");
    });
}
