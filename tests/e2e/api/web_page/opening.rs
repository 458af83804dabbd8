//! The web page of an operator who opens it after something has gone wrong.

use std::{
    fs,
    net::{TcpListener, UdpSocket},
};

use test_support::write_file;

use super::WebHost;
use crate::harness::{
    browser::Browser,
    host::{BASIC, GOSSIP, Plugins, private_directory},
    lab,
};

#[test]
#[ignore = "make test-long"]
fn long_the_page_shows_earlier_events_and_no_health_that_it_does_not_know() {
    lab::run(0, |_| {
        let (plugins, directory) = (Plugins::with(&[BASIC]), private_directory());
        let file = directory.path().join("nodes");
        write_file(&file, "a@h\n");
        // This server never responds, so its topology stays in the state `starting`.
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", silent.local_addr().unwrap());
        let config = format!(
            "[topologies.shop]\nstrategy = \"file\"\nconnect = \"none\"\nconfig = {{ path = {file:?} }}\n\
             [topologies.cache]\nstrategy = \"http\"\nconnect = \"none\"\nconfig = {{ url = {url:?}, timeout = \"10m\" }}\n"
        );
        let web_host = WebHost::start(&plugins, config);
        web_host.host.wait_for("the node", || web_host.host.log().contains("node up").then_some(()));
        fs::remove_file(&file).unwrap();
        web_host.host.wait_for("the error", || web_host.host.log().contains("does not exist").then_some(()));

        let browser = Browser::start();
        browser.block(&["*/v1/topologies"]);
        browser.open(&web_host.address());
        browser.wait_text(".tile", "a@h");
        browser.wait_text("#summary", "Disconnected");
        assert!(!browser.text("#summary").contains("Healthy"));
        browser.save_screenshot("opening-loading");

        browser.block(&[]);
        browser.wait_text("#summary", "Topology shop is degraded");
        browser.wait_text("#events li[data-kind=node_up]", "a@h");
        browser.wait_text("#events li[data-kind=topology_changed]", "degraded");
        assert_eq!(browser.count("#events li"), web_host.revision() + 1, "each event once, and the resync");
        browser.save_screenshot("opening-degraded");
        write_file(&file, "a@h\n");
        browser.wait_text("#summary", "cache is starting");
        browser.wait_text("#events li", "running");
        assert_eq!(browser.errors(), [""; 0]);
    });
}

#[test]
#[ignore = "make test-long"]
fn long_the_page_shows_a_member_that_the_failure_detector_does_not_watch() {
    lab::run(0, |_| {
        let config = "[node]\nname = \"a@127.0.0.1\"\n[failure_detector]\nsecret = \"s\"\n[topologies.lan]\n\
                      strategy = \"gossip\"\nconnect = \"none\"\n\
                      config = { multicast_if = \"127.0.0.1\", heartbeat_timeout = \"1h\" }\n";
        let plugins = Plugins::with(&[GOSSIP]);
        let web_host = WebHost::start(&plugins, config.to_owned());
        let (socket, heartbeat) =
            (UdpSocket::bind("127.0.0.1:0").unwrap(), crate::harness::lan::heartbeat("b@127.0.0.2"));
        web_host.host.wait_for("the warning", || {
            socket.send_to(&heartbeat, ("127.0.0.1", lab::GOSSIP_PORT)).unwrap();
            web_host.host.log().contains("not watched by the failure detector").then_some(())
        });

        let browser = Browser::start();
        browser.open(&web_host.address());
        browser.wait_text("#summary", "Not watched by the failure detector: b@127.0.0.2");
        browser.click("[aria-label='Members of lan'] .tile");
        browser.wait_text("#drawer-body", "unanswered");
        browser.wait_text("#drawer-body", "127.0.0.2:7950");
    });
}
