//! Faults of the source of a topology. Each fault lasts longer than a missing node stays, and a node joins
//! meanwhile.

use std::{
    net::{SocketAddr, UdpSocket},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    thread,
};

use test_apiserver::Fault;
use test_support::now;

use super::{SELF, check_losses, start, sustain, wait_health_event, within};
use crate::{
    harness::{
        host::{DNS, Plugins},
        knot::Knot,
        lab::run,
    },
    strategies::kubernetes::Site,
};

const NODES: [&str; 3] = [SELF, "app@127.0.0.2", "app@127.0.0.3"];
/// `polling_interval`, and three attempts of 2 s.
const DNS_ROUND_S: u64 = 5 + 3 * 2;

#[test]
#[ignore = "make lab SUITE=faults"]
fn slow_dns_changes_no_member() {
    run(0, |_| {
        let knot = Knot::start(&[("example.", "app 1 A 127.0.0.1\napp 1 A 127.0.0.2")]);
        let delay_s = Arc::new(AtomicU64::new(0));
        let relay = start_relay(knot.address().parse().unwrap(), Arc::clone(&delay_s));
        let plugins = Plugins::with(&[DNS]);
        // Without `timeout` and `attempts`, the times would depend on /etc/resolv.conf.
        let lines = format!(
            "strategy = \"dns\"\n[topologies.t.config]\nquery = \"app.example.\"\nnode_basename = \"app\"\n\
             nameservers = [\"{relay}\"]\ntimeout = \"2s\"\nattempts = 3"
        );
        let host = start(&plugins, &lines);
        host.wait_up(&NODES[..2]);
        let began = now();
        delay_s.store(10, Ordering::Relaxed);
        within(DNS_ROUND_S, || wait_health_event(&host, "degraded", "no answer"));
        knot.change("example.", &[], &["app 1 A 127.0.0.3"]);
        sustain(began, 30);
        host.wait_up(&NODES[..2]);
        delay_s.store(0, Ordering::Relaxed);
        within(DNS_ROUND_S, || {
            host.wait_up(&NODES);
            wait_health_event(&host, "running", "");
        });
        check_losses(&host, 0);
    });
}

#[test]
#[ignore = "make lab SUITE=faults"]
fn a_failing_api_server_changes_no_member() {
    run(0, |_| {
        let site = Site::new();
        let host = site.start_with(&NODES[..2], "");
        site.await_watch();
        let began = now();
        site.api.fail(Fault::UNAVAILABLE);
        site.api.tear_watches();
        within(2, || wait_health_event(&host, "degraded", "503"));
        site.publish(NODES);
        site.api.compact();
        sustain(began, 30);
        host.wait_up(&NODES[..2]);
        site.api.heal();
        within(2, || {
            host.wait_up(&NODES);
            wait_health_event(&host, "running", "");
        });
        check_losses(&host, 0);
    });
}

/// Forwards queries to a DNS server, and delays each response. Returns the address of the relay.
fn start_relay(server: SocketAddr, delay_s: Arc<AtomicU64>) -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap();
    thread::spawn(move || {
        let mut buffer = [0; 1_500];
        while let Ok((query_bytes, client)) = socket.recv_from(&mut buffer) {
            let (socket, seconds) = (socket.try_clone().unwrap(), delay_s.load(Ordering::Relaxed));
            thread::spawn(move || {
                let upstream = UdpSocket::bind("127.0.0.1:0").unwrap();
                upstream.send_to(&buffer[..query_bytes], server).unwrap();
                let response_bytes = upstream.recv(&mut buffer).unwrap();
                sustain(now(), seconds);
                socket.send_to(&buffer[..response_bytes], client).unwrap();
            });
        }
    });
    address
}
