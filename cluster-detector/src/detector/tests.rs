//! Tests that need single messages. Clusters of detectors are tested in `tests/simulation`.

use std::net::{Ipv4Addr, SocketAddr};

use cluster_core::Node;

use super::*;
use crate::message::{ALERTS_MAX, Message};

/// By default, macOS allows a process 256 descriptors.
#[test]
#[expect(clippy::disallowed_methods, reason = "there is no other way to create an instant")]
fn alerts_about_hundreds_of_machines_occupy_few_sockets() {
    let now = Instant::now();
    let describe = |number: u32| Description::new(Node::try_new(&format!("n@{number}")).unwrap(), false);
    let id = |number| NodeId::of(describe(number).node.name());
    let address = |number: u32| SocketAddr::from((Ipv4Addr::from(0x0a00_0000 + number), 7950));
    let options = Options { timeout: Duration::from_millis(800), port: 7950, seed: 1 };
    let mut detector = Detector::new(options, describe(0), now);
    let receive = |detector: &mut Detector, from, body| {
        let message = Message { sender: id(from), incarnation: None, digest: detector.digest(), body };
        detector.handle_message(Endpoint::udp(address(from)), message, now);
    };
    for number in 1..500 {
        detector.set_member(describe(number).node.name(), Location::at(address(number).ip()), true, now);
        receive(&mut detector, number, Body::Ack { description: describe(number), relay_to: None });
    }
    detector.outputs.clear();

    let conclusion = Conclusion { liveness: Liveness::Unreachable, incarnation: None };
    let alerts = Vec::from_iter((2..500).map(|number| Alert { target: id(number), conclusion }));
    for alerts in alerts.chunks(ALERTS_MAX) {
        receive(&mut detector, 1, Body::Alerts(alerts.to_vec()));
    }

    let sockets = detector.outputs.iter().filter(|output| matches!(output, Output::Connect(..))).count();
    assert!((1..=256 / 4).contains(&sockets), "{sockets}");
}
