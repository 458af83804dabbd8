use std::net::Ipv6Addr;

use cluster_core::FAILURE_BYTES_MAX;

use super::*;
use crate::datagram::{DATAGRAM_BYTES_MAX, Sessions};

/// Returns a message of the node 7 with the revision `[1, 2]`. The bytes follow RFC 8949, appendix B.
fn with_body(body: &[u8]) -> Vec<u8> {
    [&[0xa3, 0, 7, 2, 0x82, 1, 2, 3], body].concat()
}

#[test]
fn a_ping_has_the_documented_bytes() {
    // [0, {0: {0: 9}}]
    let bytes = with_body(&[0x82, 0, 0xa1, 0, 0xa1, 0, 9]);
    let body = Body::Ping(Ping { number: PingNumber(9), relay_to: None });
    let message = Message::new(NodeId(7), None, Revision { run: 1, number: 2 }, body);
    assert_eq!((message.encode(), Message::decode(&bytes)), (bytes, Some(message)));
}

#[test]
fn a_message_of_a_later_version_is_readable_and_unknown() {
    // [23, {0: "x"}], alone and as a message of the guard.
    let unknown = [0x82, 23, 0xa1, 0, 0x61, b'x'];
    for body in [unknown.to_vec(), [&[0x82, 11, 0xa1, 0], &unknown[..]].concat()] {
        assert!(!Message::decode(&with_body(&body)).unwrap().is_known());
    }
}

#[test]
fn an_unknown_result_is_no_death_and_does_not_hide_the_next_alert() {
    // [6, {0: [{0: 4, 1: {0: 23}}, {0: 5, 1: {0: 1}}]}]
    let bytes = with_body(&[0x82, 6, 0xa1, 0, 0x82, 0xa2, 0, 4, 1, 0xa1, 0, 23, 0xa2, 0, 5, 1, 0xa1, 0, 1]);
    let Some(Body::Alerts(alerts)) = Message::decode(&bytes).unwrap().body else { panic!("no alerts") };
    assert_eq!(Vec::from_iter(alerts.iter().map(|it| it.result.liveness.is_dead())), [false, true]);
}

#[test]
fn the_largest_messages_fit_in_a_datagram() {
    let (id, number, incarnation) = (NodeId(u64::MAX), PingNumber(u64::MAX), Some(u64::MAX));
    let revision = Revision { run: u32::MAX, number: u32::MAX };
    // The limit includes the name, the key and the two lengths.
    let node = Node::try_new("a@h").unwrap().attribute("k", &"x".repeat(DESCRIPTION_BYTES_MAX - 8));
    assert_eq!(node.name().as_str().len() + node.entry_bytes().len(), DESCRIPTION_BYTES_MAX);
    let node = node.with_incarnation(u64::MAX).with_leaving().with_not_ready().with_erlang(false);
    let node = node.with_failure(&"x".repeat(2 * FAILURE_BYTES_MAX)).with_services_digest(u64::MAX);
    let topologies = Some(vec![TopologyTag(u16::MAX); TAGS_MAX]);
    let description =
        Description { revision, observer: Some(id), topologies, ..Description::new(node, true) };
    let mut digest = Digest::default();
    digest.replace(3, 0, u64::MAX);
    let from = PeerAddress::tcp((Ipv6Addr::from(u128::MAX), u16::MAX).into());
    let ack = Ack {
        ping: Ping { number, relay_to: Some(from) },
        description,
        digest,
        is_subscribed: false,
        refusal: Some(Refusal::Superseded),
    };
    let result = ProbeResult { liveness: Liveness::Unreachable, incarnation };
    let targets = vec![Target { id, address: Some(from.address) }; ITEMS_MAX];
    for body in [
        Body::Ack(ack.clone()),
        Body::IndirectAck { ack, from },
        Body::Alerts(vec![Alert { target: id, result }; ITEMS_MAX]),
        Body::PingRequest(PingRequest { number, targets, transport: from.transport }),
        Body::Nack(Nack {
            number,
            opinions: vec![
                Opinion {
                    target: id,
                    result: Some(result),
                    departure: Some(Departure { incarnation })
                };
                ITEMS_MAX
            ],
        }),
    ] {
        let ping = matches!(body, Body::Ack(_)).then_some(Ping { number, relay_to: None });
        let message = Message { ping, ..Message::new(id, incarnation, revision, body) };
        assert_eq!(Message::decode(&message.encode()).as_ref(), Some(&message));
        let bytes = message.encode().len() + Sessions::OVERHEAD_BYTES;
        assert!(bytes <= DATAGRAM_BYTES_MAX, "{bytes}");
    }
}

/// The bytes also contain the hashes that all daemons must compute alike: ids, digests and groups.
#[test]
fn messages_have_the_bytes_of_the_last_release() {
    let node =
        Node::try_new("a@h").unwrap().address("10.0.0.1:80").attribute("zone", "eu").with_incarnation(7);
    let (sender, id) = (NodeId::of(node.name()), NodeId::of(&"b@h".parse().unwrap()));
    let (number, revision, incarnation) = (PingNumber(9), Revision { run: 1, number: 2 }, Some(7));
    let description = Description { revision, observer: Some(id), ..Description::new(node.clone(), true) };
    let topologies = Some(vec![TopologyTag::of("lan")]);
    let tagged = Description { topologies, ..Description::new(node.clone(), false) };
    let services = vec![Service(node.clone())];
    let services = Body::Services { digest: Service::version(&node), services, daemon: None, obsolete: None };
    let tags = ServiceTags::new(
        0x0123_4567_89ab_cdef,
        [Service::tag(Service::version(&node), 0x0123_4567_89ab_cdef)].into_iter(),
    );
    let obsolete =
        Body::Services { digest: 0, services: Vec::new(), daemon: None, obsolete: Some(tags.clone()) };
    let with_services = Description::new(node.clone().with_services_digest(0xabc), true);
    let frozen = Description { is_frozen: true, ..Description::new(node, false) };
    let mut digest = Digest::default();
    digest.replace(sender.0, frozen.version(), description.version());
    let from = PeerAddress::tcp("[fd00::1]:7950".parse().unwrap());
    let ping = Ping { number, relay_to: Some(PeerAddress::udp("10.0.0.2:7950".parse().unwrap())) };
    let ack = Ack { ping, description, digest, is_subscribed: true, refusal: None };
    let alerts = [Liveness::Unreachable, Liveness::Stopped, Liveness::Frozen]
        .map(|liveness| Alert { target: id, result: ProbeResult { liveness, incarnation } });
    let targets = vec![Target { id, address: Some(from.address) }];
    let opinions = vec![Opinion { target: id, result: Some(alerts[0].result), departure: None }];
    let departures = vec![Opinion { target: id, result: None, departure: Some(Departure { incarnation }) }];
    let group = Group::of([sender, id].into_iter());
    let answer =
        |clearance| Body::Guard(GuardMessage::Answer { poll: 5, summary: Summary { group, clearance } });
    let request = MembersRequest {
        topology: "lan".into(),
        reply_topology: "app".into(),
        digest: group,
        count: 2,
        saved_peer: Some(id),
    };
    let members = vec![("b@h".to_owned(), from.address)];
    let members = Members { topology: "app".into(), source: Some("lan".into()), members, page: None };
    let page = Members { page: Some(Page { index: 1, count: 2 }), ..members.clone() };
    let bodies = [
        ("ping", Body::Ping(ping)),
        ("ack", Body::Ack(ack.clone())),
        ("ping_request", Body::PingRequest(PingRequest { number, targets, transport: Transport::Tcp })),
        ("nack", Body::Nack(Nack { number, opinions })),
        ("nack.departure", Body::Nack(Nack { number, opinions: departures })),
        ("departures", Body::Departures(vec![(id, Departure { incarnation })])),
        ("found", Body::Found(vec![id])),
        ("name_taken", Body::NameTaken(from.address)),
        ("indirect_ack", Body::IndirectAck { ack: ack.clone(), from }),
        ("description", Body::Description(frozen)),
        ("description.topologies", Body::Description(tagged)),
        ("alerts", Body::Alerts(alerts.to_vec())),
        ("unobserved", Body::Unobserved(id)),
        ("unsubscribe", Body::Unsubscribe),
        ("forget", Body::Forget(id)),
        ("secrets_request", Body::SecretsRequest),
        ("secrets", Body::Secrets(Secrets { fingerprints: vec![1, 2], watchers: vec![from.address] })),
        ("dead_peers_request", Body::DeadPeersRequest),
        ("dead_peers", Body::DeadPeers(vec![id])),
        ("started", Body::Started(id)),
        ("guard.request", Body::Guard(GuardMessage::Request { poll: 5, is_vote: true })),
        ("guard.clear", answer(Clearance::Clear)),
        ("guard.stale", answer(Clearance::Stale(id))),
        ("guard.unguarded", answer(Clearance::Unguarded)),
        ("guard.close", Body::Guard(GuardMessage::Close { group })),
        ("members_request", Body::MembersRequest(request)),
        ("members", Body::Members(members)),
        ("members.page", Body::Members(page)),
        ("description.services", Body::Description(with_services)),
        ("services_request", Body::ServicesRequest { daemon: None, known: None }),
        ("services_request.known", Body::ServicesRequest { daemon: None, known: Some(tags) }),
        ("services.obsolete", obsolete),
        ("services", services),
    ];
    let message = |body| Message::new(sender, incarnation, revision, body);
    let join = Join { name: "a@h".into(), topologies: vec!["lan".into()], advertised: Some(from.address) };
    let combined = [
        ("join", Message { join: Some(Box::new(join)), ..message(Body::Ping(ping)) }),
        ("ack_with_ping", Message { ping: Some(ping), ..message(Body::Ack(ack)) }),
    ];
    for (name, message) in bodies.map(|(name, body)| (name, message(body))).into_iter().chain(combined) {
        test_support::check_released_bytes(&format!("detector.{name}"), &message.encode());
        assert_eq!(Message::decode(&message.encode()), Some(message));
    }
}
