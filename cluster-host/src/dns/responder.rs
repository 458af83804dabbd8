//! Turns the bytes of a query into the bytes of its response, without I/O.

use std::{
    net::SocketAddr,
    sync::atomic::{AtomicU32, Ordering},
};

use cluster_core::{Instances, Now};
use hickory_proto::{
    ProtoError,
    op::{Edns, Header, Message, MessageType, Metadata, OpCode, Query, ResponseCode},
    rr::{DNSClass, Name, RData, Record, RecordType, rdata::SOA},
    serialize::binary::BinDecodable as _,
};
use parking_lot::Mutex;
use tracing::warn;

use super::{
    directory::{Directory, Found, Wanted},
    encoding::{Answers, RECORD_BYTES_MIN},
    pool::Sample,
    records::is_of_type,
    serial::Serial,
    subject::{QuerySubject, split_port},
};
use crate::{
    config::DnsConfig,
    status::{Counters, counters::QueryResult},
    text::joined,
};

/// How the query arrived, which limits the size of the response.
///
/// Without EDNS, UDP has room for about 28 A records. TCP has room for about 4,000, or for 1,300 SRV records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Transport {
    Tcp,
    /// UDP from this machine.
    LocalUdp,
    /// UDP from another machine. The source address may be spoofed to flood a third machine with large responses.
    RemoteUdp,
}

/// What a query is answered from.
#[derive(Debug)]
pub(super) struct Context<'a> {
    pub(super) directory: &'a mut Directory,
    pub(super) counters: &'a Counters,
    pub(super) now: Now,
}

#[derive(Debug)]
pub(super) struct Responder {
    domain: Name,
    remote_bytes_max: u16,
    serial: Mutex<Serial>,
    /// The logarithm of the largest UDP limit that has truncated an answer. A resolver with a small limit retries over TCP,
    /// so its warning must not silence that of a proxy with a large one.
    truncated_size_class: AtomicU32,
}

impl Responder {
    pub(super) fn new(domain: &str, remote_bytes_max: u16) -> Result<Self, ProtoError> {
        let mut domain = Name::from_ascii(domain)?.to_lowercase();
        domain.set_fqdn(true);
        Ok(Self {
            domain,
            remote_bytes_max,
            serial: Mutex::default(),
            truncated_size_class: AtomicU32::new(0),
        })
    }

    /// Returns a query's result and its response. Anything that lacks a query header gets no response.
    pub(super) fn respond(
        &self,
        bytes: &[u8],
        transport: Transport,
        context: Context<'_>,
    ) -> (QueryResult, Option<Vec<u8>>) {
        let counters = context.counters;
        let header =
            Header::from_bytes(bytes).ok().filter(|it| it.metadata.message_type == MessageType::Query);
        let Some(Header { metadata, counts }) = header else { return (QueryResult::Malformed, None) };
        let mut response = Message::response(metadata.id, metadata.op_code);
        response.metadata = Metadata::response_from_request(&metadata);
        let request = (counts.queries == 1).then(|| Message::from_vec(bytes).ok()).flatten();
        let own_max =
            if transport == Transport::RemoteUdp { self.remote_bytes_max } else { DnsConfig::UDP_BYTES_MAX };
        let bytes_max = match (transport, &request) {
            (Transport::LocalUdp | Transport::RemoteUdp, Some(request)) => request.max_payload().min(own_max),
            _ => u16::MAX,
        };
        if let Some(request) = &request {
            response.queries.clone_from(&request.queries);
            response.edns = request.edns.as_ref().map(|_| Edns::new().set_max_payload(own_max).clone());
        }
        let mut sample = Sample::default();
        response.metadata.response_code = if metadata.op_code != OpCode::Query {
            ResponseCode::NotImp
        } else {
            match request.as_ref().and_then(|it| Some((it.queries.first()?, it.version()))) {
                None => ResponseCode::FormErr,
                // RFC 6891, section 6.1.3.
                Some((_, 1..)) => ResponseCode::BADVERS,
                Some((query, _)) => {
                    let wanted = Wanted {
                        kind: query.query_type,
                        count_max: usize::from(bytes_max) / RECORD_BYTES_MIN,
                    };
                    self.answer(query, wanted, context, &mut response, &mut sample)
                }
            }
        };
        let result = match response.metadata.response_code {
            ResponseCode::NoError => QueryResult::NoError,
            ResponseCode::NXDomain => QueryResult::NxDomain,
            ResponseCode::ServFail => QueryResult::ServFail,
            ResponseCode::FormErr => QueryResult::Malformed,
            _ => QueryResult::Refused,
        };

        let query = response.queries.first();
        let srv_domain = query.is_some_and(|it| it.query_type == RecordType::SRV).then_some(&self.domain);
        let answers = Answers { addresses: &sample.addresses, weights: &sample.weights, srv_domain };
        let Ok((bytes, sent)) = answers.encode(&response, bytes_max, transport != Transport::Tcp) else {
            return (QueryResult::Dropped, None);
        };
        if let Some(Query { name, query_type, .. }) = query
            && sent < sample.total
        {
            let all = sample.total;
            let details =
                format!("only {sent} of the {all} {query_type} records of {name} fit into a DNS answer");
            let size_class = bytes_max.ilog2();
            if transport == Transport::Tcp {
                counters.set_incomplete_answer(details);
            } else if self.truncated_size_class.fetch_max(size_class, Ordering::Relaxed) < size_class {
                let help = "HAProxy does not repeat a query by TCP; raise its accepted_payload_size, and for other \
                            machines `udp_bytes_max` in [dns]";
                warn!(details, bytes_max, help, "DNS answer truncated");
            }
        }
        (result, Some(bytes))
    }

    /// Adds any SOA record to the response, and sets the `sample` of addresses that get a record each. If that
    /// lacks any, it has more than fit beside the header, so the response is marked as truncated.
    fn answer(
        &self,
        query: &Query,
        wanted: Wanted,
        context: Context<'_>,
        response: &mut Message,
        sample: &mut Sample,
    ) -> ResponseCode {
        let Context { directory, counters, now } = context;
        let is_transfer = matches!(query.query_type, RecordType::AXFR | RecordType::IXFR);
        if is_transfer || query.query_class != DNSClass::IN || !self.domain.zone_of(&query.name) {
            return ResponseCode::Refused;
        }
        let labels = query.name.iter().take(query.name.iter().len().saturating_sub(self.domain.iter().len()));
        let name = joined(labels.map(String::from_utf8_lossy), ".").to_ascii_lowercase();
        let (name, port) = split_port(&name);
        let find = |directory: &mut Directory, instances: Instances<'_>| {
            counters.engine.endpoints_requested(instances);
            directory.find(instances, port, wanted, now)
        };
        let found = match QuerySubject::parse(name) {
            None => Some(Found::Nothing),
            // `PgBouncer` treats a name minus its first label as the zone, and resolves it again when the serial
            // changes.
            Some(QuerySubject::Apex | QuerySubject::Parent | QuerySubject::Service(_))
                if query.query_type == RecordType::SOA =>
            {
                let serial = self.serial.lock().update(|| directory.fingerprint(now), now);
                response.answers.push(self.soa(&query.name, serial));
                None
            }
            Some(QuerySubject::Service(service)) => {
                let instances = directory.service(&service);
                Some(find(directory, instances))
            }
            Some(QuerySubject::Peers(service)) => Some(find(directory, Instances::Peers(&service))),
            Some(QuerySubject::Node(label)) => Some(find(directory, Instances::Node(&label))),
            Some(QuerySubject::Address(ip)) => {
                sample.addresses.extend(is_of_type(ip, query.query_type).then_some(SocketAddr::new(ip, 0)));
                None
            }
            Some(QuerySubject::Apex | QuerySubject::Parent) => None,
        };
        let code = match found {
            Some(Found::Unknown) => return ResponseCode::ServFail,
            Some(Found::Nothing) => ResponseCode::NXDomain,
            Some(Found::Endpoints(drawn)) => {
                *sample = drawn;
                ResponseCode::NoError
            }
            None => ResponseCode::NoError,
        };
        response.metadata.authoritative = true;
        // Without this record, resolvers decide for themselves how long to cache a negative answer (RFC 2308, section
        // 5).
        if response.answers.is_empty() && sample.addresses.is_empty() {
            response.authorities.push(self.soa(&self.domain, 1));
        }
        code
    }

    /// Returns the SOA record. Its timers have no effect, because there are no secondary servers.
    fn soa(&self, name: &Name, serial: u32) -> Record {
        let soa = SOA::new(self.domain.clone(), self.domain.clone(), serial, 3_600, 600, 86_400, 0);
        Record::from_rdata(name.clone(), 0, RData::SOA(soa))
    }
}
