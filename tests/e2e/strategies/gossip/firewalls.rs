//! `doctor` finds firewalls between the nodes.

use std::net::TcpListener;

use expect_test::expect;

use crate::harness::{
    doctor::Setup,
    host::{FAULTY, Plugins},
    lab::{GOSSIP_PORT, run},
};

const FAST: &str = "heartbeat_interval = \"500ms\"";

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_reports_that_a_firewall_blocks_multicast() {
    run(2, |lab| {
        let config = format!(
            "[node]\nname = \"{}\"\n[topologies.lan]\nstrategy = \"gossip\"\nconnect = \"none\"\n[topologies.lan.config]\n{FAST}\n",
            lab.node(1)
        );
        let other = lab.start(2, FAST, "connect = \"none\"");
        other.wait_for("its heartbeats", || (other.counter("lan", "datagrams_own") > 0).then_some(()));
        let setup = Setup::new(&config, lab.plugins()).network("n1");
        setup.diagnose().check_passed();
        lab.filter(1, &format!("udp dport {GOSSIP_PORT} counter drop"));
        setup.diagnose().check(&expect![[r#"
            fail multicast [lan] multicast is blocked: no datagram to 233.252.1.32, 230.1.1.251 returns, not even to this machine
              fix: allow UDP port 45892 to 233.252.1.32, 230.1.1.251 in the firewall of this machine ('nft list ruleset' shows it), set multicast_if to the address of an interface that carries multicast, or use seeds instead of gossip
            check failed: multicast (lan): multicast is blocked: no datagram to 233.252.1.32, 230.1.1.251 returns, not even to this machine; to fix it: allow UDP port 45892 to 233.252.1.32, 230.1.1.251 in the firewall of this machine ('nft list ruleset' shows it), set multicast_if to the address of an interface that carries multicast, or use seeds instead of gossip.
        "#]]);
        assert!(lab.dropped(1) > 0);
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_reports_that_a_firewall_blocks_the_port_of_a_node() {
    run(2, |lab| {
        let plugins = Plugins::with(&[FAULTY]);
        let listener = lab.within(2, || TcpListener::bind("0.0.0.0:9000").unwrap());
        let config = format!(
            "[node]\nname = \"{}\"\n[topologies.t]\nstrategy = \"fixed\"\nconfig = {{ nodes = [\"{}\"] }}\n\
             connect = {{ tcp = {{ port = 9000, connect_timeout = \"1s\" }} }}\n",
            lab.node(1),
            lab.node(2)
        );
        let setup = Setup::new(&config, plugins.path()).network("n1");
        setup.diagnose().check_passed();
        lab.filter(2, "tcp dport 9000 counter drop");
        setup.diagnose().check(&expect![[r#"
            fail tcp [t, n2@10.77.0.2] 10.77.0.2:9000: no answer within 1s
              fix: start the service of n2@10.77.0.2, check that it listens on port 9000, and allow the port in the firewall
            check failed: tcp (t, n2@10.77.0.2): 10.77.0.2:9000: no answer within 1s; to fix it: start the service of n2@10.77.0.2, check that it listens on port 9000, and allow the port in the firewall.
        "#]]);
        assert!(lab.dropped(2) > 0);
        drop(listener);
    });
}
