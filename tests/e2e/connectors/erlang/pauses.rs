//! A node is paused until the other nodes time it out, and continues.
//!
//! If it is connected again immediately, `global` of OTP 25.2.3 and 29.0.1 disconnects the healthy nodes from
//! each other.

use super::{A, B, C, Pair, Site, by_epmd, tls::Certificates, wait_connected, wait_formed, wait_refused};

const PAUSED: &str = "paused@127.0.0.1";
/// A node that starts during the pause, and so has not lost a connection.
const NEW: &str = "new@127.0.0.1";

#[test]
#[ignore = "needs erlang"]
fn long_a_paused_node_costs_the_healthy_nodes_no_connection() {
    check_pause(&[], "");
}

#[test]
#[ignore = "needs erlang, openssl"]
fn long_a_paused_node_costs_the_healthy_nodes_no_connection_with_tls() {
    let certificates = Certificates::make();
    check_pause(&certificates.arguments().each_ref().map(String::as_str), &certificates.options());
}

fn check_pause(arguments: &[&str], options: &str) {
    let site = Site::new();
    let arguments = [arguments, &["-kernel", "net_ticktime", "8"]].concat();
    let strategy = by_epmd(&[A, B, C, PAUSED, NEW]);
    let start = |node| site.pair(node, &arguments, &strategy, options);
    let mut healthy = Vec::from([A, B, C].map(start));
    let paused = start(PAUSED);
    wait_connected(healthy.iter().chain([&paused]).map(|pair| &pair.beam));
    // While `global` exchanges names with new nodes, its own messages connect a node that continues.
    for Pair { beam, .. } in healthy.iter().chain([&paused]) {
        assert_eq!(beam.eval("global:sync()."), "ok");
    }

    paused.beam.freeze();
    for Pair { host, .. } in &healthy {
        wait_refused(host, PAUSED, &["not paused"]);
    }
    let new = start(NEW);
    wait_refused(&new.host, PAUSED, &["not paused"]);
    healthy.push(new);
    wait_connected(healthy.iter().map(|pair| &pair.beam));
    paused.beam.thaw();

    wait_formed(healthy.iter().chain([&paused]));
    for Pair { beam, .. } in &healthy {
        // Waits until each `global` has handled its earlier messages. `global:sync()` has hung here with OTP 25;
        // erlang/otp#6524 reports such hangs after nodes reconnect.
        assert_eq!(beam.eval("element(2, rpc:multicall(global, info, []))."), "[]");
        let lost = beam.nodedowns();
        assert!(
            lost.iter().all(|line| line.contains(PAUSED)),
            "{} lost {lost:?}\n{}",
            beam.node(),
            beam.log()
        );
    }
}
