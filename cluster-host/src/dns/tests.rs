//! Queries and responses as bytes. The expected values are those of the RFCs and of `docs/guides/proxies.md`.

mod changes;

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use cluster_core::{Health, Member, MemberState, ReasonCode, Rfc3339, Snapshot, TopologyStatus};
use hickory_proto::{
    op::{Edns, Message, OpCode, Query, ResponseCode},
    rr::{DNSClass, Name, RData, RecordType},
};
use proptest::prelude::*;
use serde_json::json;

use super::{
    directory::Directory,
    responder::{Context, Responder, Transport},
};
use crate::status::{Counters, counters::QueryResult};

/// Time since the last change of each member.
const AGE: Duration = Duration::from_secs(60);

struct Zone {
    /// The snapshot has no members yet, so that a test can still change them.
    snapshot: Snapshot,
    members: BTreeMap<String, Member>,
    directory: RefCell<Directory>,
    responder: Responder,
    counters: Counters,
    /// The time of the last query. Queries are a second apart.
    asked_at: Cell<Instant>,
}

impl Default for Zone {
    fn default() -> Self {
        Self {
            snapshot: Snapshot::default(),
            members: BTreeMap::new(),
            directory: RefCell::default(),
            responder: Responder::new("Consul.", 1_232).unwrap(),
            counters: Counters::new(std::time::UNIX_EPOCH, "", Default::default()),
            asked_at: Cell::new(crate::clock::now().instant),
        }
    }
}

impl Zone {
    /// Adds a member that is up, and its topology.
    fn add(&mut self, topology: &str, name: &str, addresses: &[&str]) -> &mut Member {
        let since = Rfc3339::format(std::time::UNIX_EPOCH).to_string();
        let member = json!({
            "name": name, "self": false, "state": "up", "incarnation": null, "addresses": addresses, "attributes": {},
            "topologies": [{ "name": topology, "connection": "none", "since": since, "reason": null, "removed_at": null }],
            "since": since, "reason": null,
        });
        let member: Member = serde_json::from_str(&member.to_string()).unwrap();
        self.topology(topology);
        self.members.entry(name.to_owned()).or_insert(member)
    }

    fn add_down(&mut self, topology: &str, name: &str, code: ReasonCode) {
        let member = self.add(topology, name, &[]);
        (member.state, member.reason) = (MemberState::Down, Some(code.because("")));
    }

    fn topology(&mut self, name: &str) -> &mut TopologyStatus {
        let status = TopologyStatus::builder()
            .health(Health::Running)
            .reason(None)
            .since(std::time::UNIX_EPOCH)
            .answered(true)
            .includes_self(false)
            .seeds_answer(None)
            .heartbeat_timeout_ms(None)
            .missing(Vec::new())
            .unmanaged(Vec::new())
            .build();
        Arc::make_mut(
            Arc::make_mut(&mut self.snapshot.topologies)
                .entry(name.parse().unwrap())
                .or_insert_with(|| Arc::new(status)),
        )
    }

    fn update_directory(&self) {
        let mut snapshot = self.snapshot.clone();
        snapshot.members = self.members.values().cloned().map(Arc::new).collect();
        self.directory.borrow_mut().update(&snapshot);
    }

    fn resolve(&self, host: &str, addresses: Vec<std::net::IpAddr>) {
        self.update_directory();
        self.directory.borrow_mut().handle_lookup(host, addresses);
    }

    fn respond(&self, query: &[u8], transport: Transport) -> (QueryResult, Option<Vec<u8>>) {
        self.asked_at.set(self.asked_at.get() + Duration::from_secs(1));
        let now = cluster_core::Now { wall: std::time::UNIX_EPOCH + AGE, instant: self.asked_at.get() };
        self.update_directory();
        let context = Context { directory: &mut self.directory.borrow_mut(), counters: &self.counters, now };
        self.responder.respond(query, transport, context)
    }

    fn send(&self, query: &Message, transport: Transport) -> Message {
        let bytes = self.respond(&query.to_vec().unwrap(), transport).1.unwrap();
        assert!(transport == Transport::Tcp || bytes.len() <= query.max_payload().into());
        let response = Message::from_vec(&bytes).unwrap();
        assert_eq!((response.id, response.recursion_available), (query.id, false));
        assert!(response.all_sections().all(|record| record.ttl == 0));
        response
    }

    /// Returns the sorted answers, or the code of a response without any.
    #[track_caller]
    fn ask(&self, name: &str, kind: RecordType) -> String {
        let response = self.send(&query(name, kind), Transport::LocalUdp);
        assert_eq!(response.queries[0].name.to_ascii(), format!("{name}."));
        let mut answers: Vec<_> = response.answers.iter().map(|record| record.data.to_string()).collect();
        answers.sort();
        let is_negative = answers.is_empty()
            && matches!(response.response_code, ResponseCode::NoError | ResponseCode::NXDomain);
        let has_soa =
            response.authorities.iter().any(|it| matches!(&it.data, RData::SOA(soa) if soa.minimum == 0));
        assert_eq!(has_soa, is_negative);
        if answers.is_empty() { format!("{:?}", response.response_code) } else { answers.join(", ") }
    }
}

fn query(name: &str, kind: RecordType) -> Message {
    let mut query = Message::query();
    query.add_query(Query::query(Name::from_ascii(format!("{name}.")).unwrap(), kind));
    query
}

fn with_edns(mut query: Message, bytes: u16, version: u8) -> Message {
    query.set_edns(Edns::new().set_max_payload(bytes).set_version(version).clone());
    query
}

fn with_members(count: u16) -> Zone {
    let mut zone = Zone::default();
    for number in 0..count {
        zone.add("web", &format!("web-{number}@h"), &[&format!("10.0.{}.{}:80", number / 256, number % 256)]);
    }
    zone
}

/// `HAProxy` divides by 256, and its fixed servers have 1.
#[test]
fn srv_records_only_have_weights_while_an_instance_has_one() {
    let mut zone = with_members(4);
    let weights = |zone: &Zone| {
        let records = zone.send(&query("web.service.consul", RecordType::SRV), Transport::Tcp).answers;
        let by_target = BTreeMap::from_iter(records.into_iter().filter_map(|record| match record.data {
            RData::SRV(srv) => Some((srv.target, srv.weight)),
            _ => None,
        }));
        Vec::from_iter(by_target.into_values())
    };
    assert_eq!(weights(&zone), [1; 4]);

    for (number, weight) in ["0", "255", "256"].into_iter().enumerate() {
        zone.add("web", &format!("web-{number}@h"), &[]).attributes =
            [("weight", weight)].into_iter().collect();
        weights(&zone);
    }
    assert_eq!(weights(&zone), [0, 65_280, 25_600, 25_600]);

    zone.members.retain(|_, member| member.attributes.get("weight").is_none());
    assert_eq!(weights(&zone), [1]);
}

#[test]
fn answers_the_names_of_consul() {
    use RecordType::{A, AAAA, SRV, TXT};
    let mut zone = Zone::default();
    zone.add("web", "web-1@h", &["10.0.0.1:80", "[fd00::1]:80", "10.1.0.1:80"]);
    zone.add("web", "web-2@h", &["10.0.0.1:81"]);
    zone.add("web", "shop@10.0.0.3", &[]).attributes = [("service", "My.Shop")].into_iter().collect();
    let draining = zone.add("web", "web-4@h", &["10.0.0.4:80"]);
    (draining.state, draining.reason) = (MemberState::Leaving, Some(ReasonCode::Draining.because("")));
    zone.add_down("web", "web-5@10.0.0.5", ReasonCode::Left);
    zone.add("db", "db@h", &["fd00::5", "[fd00::5]:5432"]).attributes =
        [("tags", "primary,_sip._udp,_sip._tcp,_new")].into_iter().collect();
    let web = "1 1 80 0a000001.addr.consul., 1 1 81 0a000001.addr.consul.";
    for (name, kind, expected) in [
        ("web.service.consul", A, "10.0.0.1"),
        ("wEb.SERVICE.coNsul", AAAA, "fd00::1"),
        ("web.service.consul", SRV, web),
        ("_web._tcp.service.consul", SRV, web),
        ("_web._tcp.consul", SRV, web),
        ("web.service.consul", TXT, "NoError"),
        ("my.shop.service.consul", A, "10.0.0.3"),
        ("my.shop.service.consul", AAAA, "NoError"),
        ("db.service.consul", SRV, "1 1 5432 fd000000000000000000000000000005.addr.consul."),
        ("fd000000000000000000000000000005.addr.consul", AAAA, "fd00::5"),
        ("0a000001.addr.consul", A, "10.0.0.1"),
        ("0a000001.addr.consul", AAAA, "NoError"),
        ("web-2.node.consul", A, "10.0.0.1"),
        ("shop-10-0-0-3.node.consul", A, "10.0.0.3"),
        ("web-4.node.consul", A, "10.0.0.4"),
        ("web-5.node.consul", A, "NXDomain"),
        ("web.peers.consul", A, "10.0.0.1, 10.0.0.4"),
        ("other.peers.consul", A, "NXDomain"),
        ("peers.consul", A, "NoError"),
        ("other.service.consul", A, "NXDomain"),
        ("0a0000.addr.consul", A, "NXDomain"),
        ("web.consul", A, "NXDomain"),
        ("_tcp.service.consul", SRV, "NoError"),
        ("service.consul", A, "NoError"),
        ("primary.db.service.consul", AAAA, "fd00::5"),
        ("_db._primary.service.consul", AAAA, "fd00::5"),
        ("_sip._udp.db.service.consul", AAAA, "fd00::5"),
        ("_sip._tcp.db.service.consul", AAAA, "fd00::5"),
        ("_new.db.service.consul", AAAA, "fd00::5"),
        ("replica.db.service.consul", AAAA, "NXDomain"),
        ("_primary.service.consul", A, "NoError"),
        ("example.org", A, "Refused"),
        ("web.service.xconsul", A, "Refused"),
        ("consul", RecordType::AXFR, "Refused"),
    ] {
        assert_eq!(zone.ask(name, kind), expected, "{name} {kind}");
    }
}

#[test]
fn the_local_node_belongs_only_to_topologies_that_announce_or_list_it() {
    let mut zone = Zone::default();
    let local = zone.add("web", "me@10.0.0.1", &[]);
    (local.is_self, local.topologies) = (true, [].into());
    zone.topology("web").includes_self = true;
    zone.add("db", "db@10.0.0.2", &[]);
    assert_eq!(zone.ask("web.service.consul", RecordType::A), "10.0.0.1");
    assert_eq!(zone.ask("db.service.consul", RecordType::A), "10.0.0.2");

    zone.add("web", "web@10.0.0.3", &[]);
    assert_eq!(zone.ask("web.service.consul", RecordType::A), "10.0.0.1, 10.0.0.3");
    zone.add_down("web", "me@10.0.0.1", ReasonCode::CheckFailed);
    assert_eq!(zone.ask("web.service.consul", RecordType::A), "10.0.0.3");
}

#[test]
fn unknown_members_are_servfail_and_blank_no_other_service() {
    let mut zone = Zone::default();
    zone.add("web", "web@10.0.0.1", &[]);
    zone.add_down("failing", "failing@10.0.0.3", ReasonCode::CheckFailed);
    zone.add("named", "named@unresolved.example", &[]);
    zone.topology("broken").answered = false;
    let ask = |zone: &Zone, services: &str| {
        let ask = |service| zone.ask(&format!("{service}.service.consul"), RecordType::A);
        Vec::from_iter(services.split(' ').map(ask)).join(" ")
    };
    assert_eq!(ask(&zone, "web failing"), "10.0.0.1 NXDomain");
    assert_eq!(ask(&zone, "broken named other"), "ServFail ServFail ServFail");
    zone.resolve("unresolved.example", vec![[10, 0, 0, 5].into()]);
    zone.topology("broken").answered = true;
    assert_eq!(ask(&zone, "broken named other"), "NXDomain 10.0.0.5 NXDomain");

    zone.snapshot.is_isolated = true;
    assert_eq!(ask(&zone, "failing other"), "NXDomain ServFail");
}

#[test]
fn an_answer_waits_for_the_first_lookup_of_a_host_name_and_then_keeps_its_last_address() {
    let mut zone = with_members(1);
    zone.add("web", "named@web.example", &[]);
    assert_eq!(zone.ask("web.service.consul", RecordType::A), "ServFail");
    for (found, expected) in
        [(None, "10.0.0.0"), (Some([10, 0, 0, 1]), "10.0.0.0, 10.0.0.1"), (None, "10.0.0.0, 10.0.0.1")]
    {
        zone.resolve("web.example", Vec::from_iter(found.map(Into::into)));
        assert_eq!(zone.ask("web.service.consul", RecordType::A), expected);
    }
}

#[test]
fn large_responses_lose_additional_records_first_and_then_are_truncated() {
    let zone = with_members(60);
    let shape = |zone: &Zone, query: Message, transport| {
        let response = zone.send(&query, transport);
        assert_eq!(response.edns.is_some(), query.edns.is_some());
        (response.answers.len(), response.additionals.len(), response.truncation)
    };
    let [a, srv] = [RecordType::A, RecordType::SRV].map(|kind| query("web.service.consul", kind));
    // The header and the question have 36 bytes, and each address has 16.
    for query in [a.clone(), with_edns(a.clone(), 512, 0)] {
        assert!(matches!(shape(&zone, query, Transport::LocalUdp), (28..=29, 0, true)));
    }
    assert_eq!(shape(&zone, with_edns(a.clone(), 1_232, 0), Transport::LocalUdp), (60, 0, false));
    assert_eq!(shape(&zone, a, Transport::Tcp), (60, 0, false));
    assert_eq!(shape(&zone, with_edns(srv.clone(), 2_500, 0), Transport::LocalUdp), (60, 0, false));
    assert_eq!(shape(&zone, with_edns(srv.clone(), 8_192, 0), Transport::LocalUdp), (60, 60, false));
    assert_eq!(shape(&zone, srv.clone(), Transport::Tcp), (60, 60, false));
    let remote = zone.send(&with_edns(srv, 8_192, 0), Transport::RemoteUdp);
    assert!(remote.truncation && (1_100..=1_232).contains(&remote.to_vec().unwrap().len()));
    assert_eq!(zone.counters.incomplete_answer(), None, "over UDP, the flag says that records are missing");
}

/// A message has at most 65,535 bytes, of which the header and the question take 36. An A record has 16 bytes. An SRV
/// record has 18, plus 22 for its target.
#[test]
fn an_answer_over_tcp_has_as_many_records_as_fit_and_warns_about_the_rest() {
    let [a, srv] = [RecordType::A, RecordType::SRV].map(|kind| query("web.service.consul", kind));
    let zone = with_members(700);
    assert_eq!(zone.respond(&a.to_vec().unwrap(), Transport::Tcp).1.unwrap().len(), 36 + 700 * 16);

    // A pointer only reaches the first 16 KiB, so this has additional records with and without one.
    let response = zone.send(&srv, Transport::Tcp);
    assert_eq!((response.answers.len(), response.additionals.len()), (700, 700));
    for (answer, additional) in response.answers.iter().zip(&response.additionals) {
        let (RData::SRV(srv), RData::A(address)) = (&answer.data, &additional.data) else {
            panic!("{answer}")
        };
        assert_eq!(srv.target, additional.name);
        assert_eq!(srv.target.to_ascii(), format!("{:08x}.addr.consul.", u32::from(address.0)));
    }
    assert_eq!(zone.counters.incomplete_answer(), None);

    let zone = with_members(5_000);
    for (query, fitting) in [(a, (65_535 - 36) / 16), (srv, (65_535 - 36) / 40)] {
        let response = zone.send(&query, Transport::Tcp);
        assert_eq!((response.answers.len(), response.truncation), (fitting, false));
        assert!(
            zone.counters.incomplete_answer().unwrap().starts_with(&format!("only {fitting} of the 5000 "))
        );
    }
}

#[test]
fn the_serial_of_a_zone_changes_with_the_endpoints_and_their_tags() {
    for name in ["consul", "service.consul", "web.service.consul"] {
        let mut zone = with_members(1);
        zone.ask(name, RecordType::SOA);
        let first = zone.ask(name, RecordType::SOA);
        zone.add_down("web", "failing@10.0.0.3", ReasonCode::CheckFailed);
        assert_eq!(zone.ask(name, RecordType::SOA), first);
        zone.add("web", "new@10.0.0.4", &[]);
        let second = zone.ask(name, RecordType::SOA);
        zone.add("web", "new@10.0.0.4", &[]).attributes = [("tags", "primary")].into_iter().collect();
        assert!(first < second && second < zone.ask(name, RecordType::SOA));
    }
}

#[test]
fn each_member_can_be_the_first_answer() {
    let zone = with_members(3);
    let first = |_| {
        zone.send(&query("web.service.consul", RecordType::A), Transport::LocalUdp).answers[0]
            .data
            .to_string()
    };
    assert_eq!((0..200).map(first).collect::<BTreeSet<_>>().len(), 3);
}

#[test]
fn other_requests_receive_the_error_of_their_kind() {
    let (zone, valid) = (with_members(1), query("web.service.consul", RecordType::A));
    let code = |query: &Message| u16::from(zone.send(query, Transport::LocalUdp).response_code);
    let changed = |change: fn(&mut Message)| {
        let mut query = valid.clone();
        change(&mut query);
        query
    };
    assert_eq!(code(&changed(|it| it.queries.clear())), 1);
    assert_eq!(code(&changed(|it| it.metadata.op_code = OpCode::Update)), 4);
    assert_eq!(code(&changed(|it| it.queries[0].query_class = DNSClass::CH)), 5);
    assert_eq!(code(&with_edns(valid.clone(), 512, 1)), 16);
    let bytes = valid.to_vec().unwrap();
    assert_eq!(zone.respond(&bytes[..20], Transport::LocalUdp).0, QueryResult::Malformed);
    assert_eq!(zone.respond(&bytes[..5], Transport::LocalUdp), (QueryResult::Malformed, None));
    // An answer to a response could start a loop between two servers.
    assert_eq!(zone.respond(&valid.into_response().to_vec().unwrap(), Transport::LocalUdp).1, None);
}

proptest! {
    #[test]
    fn a_damaged_query_has_a_valid_response_or_none(position in 0..47_usize, byte: u8) {
        let mut bytes = with_edns(query("web.service.consul", RecordType::SRV), 600, 0).to_vec().unwrap();
        bytes[position] = byte;
        if let (_, Some(response)) = with_members(20).respond(&bytes, Transport::LocalUdp) {
            prop_assert!(Message::from_vec(&response).is_ok());
        }
    }
}
