//! Heartbeats with addresses that do not respond. In libcluster, each of them delays the heartbeats of the
//! receiver by seconds.

use std::net::{TcpListener, UdpSocket};

use crate::harness::{
    lab::{GOSSIP_PORT, run},
    lan::heartbeat,
};

const CONNECT: &str = "connect = { tcp = { port = 9000, hold = true } }";

/// Connection attempts to many dead addresses delay neither heartbeats nor connections to living nodes.
#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_dead_addresses_delay_no_other_node() {
    run(3, |lab| {
        // Machines 1 and 2 accept connections. Machine 3 drops all packets to this port without a response.
        let _listeners: Vec<TcpListener> =
            [1, 2].map(|host| lab.within(host, || TcpListener::bind("0.0.0.0:9000").unwrap())).into();
        lab.filter(3, "tcp dport 9000 counter drop");
        let options = "heartbeat_interval = \"200ms\"\nheartbeat_timeout = \"20s\"";
        let first = lab.start(1, options, CONNECT);
        first.wait("the local node", |view| view.members.len() == 1);

        // A third program announces forty nodes. For half of them, no machine has the address; for the
        // others, packets are dropped.
        let dead: Vec<String> = (0..40)
            .map(|number| {
                if number % 2 == 0 {
                    format!("dead{number}@10.77.9.{number}")
                } else {
                    format!("dead{number}@10.77.0.3")
                }
            })
            .collect();
        let sender = lab.within(3, || UdpSocket::bind("0.0.0.0:0").unwrap());
        let announce_all = || {
            for node in &dead {
                sender.send_to(&heartbeat(node), (lab.address(1), GOSSIP_PORT)).unwrap();
            }
        };
        first.wait_for("all dead nodes to be members", || {
            announce_all();
            let view = first.view();
            dead.iter().all(|node| view.members.contains_key(node)).then_some(())
        });

        // While these attempts are in progress, a new node is connected, and its heartbeats are received.
        let second = lab.start(2, options, CONNECT);
        let living = [lab.node(1), lab.node(2)];
        for (host, other) in [(&first, &living[1]), (&second, &living[0])] {
            host.wait("a connection between the living nodes", |view| view.state(other) == Some("up"));
        }

        // The second node dials no dead address, so its heartbeats are the clock. These rules only count packets.
        for (receiver, sender) in [(2, 1), (1, 2)] {
            lab.filter(
                receiver,
                &format!("ip saddr {} udp dport {GOSSIP_PORT} counter", lab.address(sender)),
            );
        }
        second.wait_for("120 datagrams from the second node", || {
            announce_all();
            (lab.dropped(1) >= 120).then_some(())
        });
        // Both send at the same average rate, but each interval is random.
        let sent = lab.dropped(2);
        assert!(sent >= 30, "the first node sent only {sent} datagrams in the meantime");

        let view = second.view();
        assert_eq!(view.events_of("node_down", &living[0]).count(), 0, "{view}");
        let view = first.view();
        assert_eq!(view.events_of("node_down", &living[1]).count(), 0, "{view}");
        assert!(dead.iter().all(|node| view.state(node) == Some("discovered")), "{view}");
        assert!(lab.dropped(3) > 0, "the daemon must try to connect to machine 3");
        first.wait("the connection failures", |view| view.count("connect_failed") > 0);
    });
}
