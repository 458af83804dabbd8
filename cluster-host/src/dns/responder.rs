//! Turns the bytes of a query into the bytes of its response, without I/O.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    sync::Once,
};

use cluster_core::Instances;
use hickory_proto::{
    ProtoError,
    op::{Edns, Header, Message, MessageType, Metadata, OpCode, Query, ResponseCode},
    rr::{
        DNSClass, Name, RData, Record, RecordType,
        rdata::{SOA, SRV},
    },
    serialize::binary::{BinDecodable as _, BinEncodable as _, BinEncoder},
};
use parking_lot::Mutex;
use tracing::warn;

use super::{
    directory::{Directory, Found, Instance},
    serial::Serial,
    subject::{QuerySubject, address_label},
};
use crate::{config::DnsConfig, status::counters::QueryResult, text::joined};

/// The size of an OPT record without options, and of the smallest other record.
const OPT_BYTES: u16 = 11;
const RECORD_BYTES_MIN: u16 = 16;

/// How the query arrived, which limits the size of the response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Transport {
    Tcp,
    /// UDP from this machine.
    LocalUdp,
    /// UDP from another machine. The source address may be spoofed to flood a third machine with large responses.
    RemoteUdp,
}

#[derive(Debug)]
pub(super) struct Responder {
    domain: Name,
    remote_bytes_max: u16,
    serial: Mutex<Serial>,
    truncation_warning: Once,
    missing_port_warning: Once,
}

impl Responder {
    pub(super) fn new(domain: &str, remote_bytes_max: u16) -> Result<Self, ProtoError> {
        let mut domain = Name::from_ascii(domain)?.to_lowercase();
        domain.set_fqdn(true);
        Ok(Self {
            domain,
            remote_bytes_max,
            serial: Mutex::default(),
            truncation_warning: Once::new(),
            missing_port_warning: Once::new(),
        })
    }

    /// Returns a query's result and its response. Anything that lacks a query header gets no response.
    pub(super) fn respond(
        &self,
        bytes: &[u8],
        transport: Transport,
        directory: Directory<'_>,
    ) -> (QueryResult, Option<Vec<u8>>) {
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
        response.metadata.response_code = match request
            .as_ref()
            .and_then(|it| Some((it.queries.first()?, it.version())))
        {
            _ if metadata.op_code != OpCode::Query => ResponseCode::NotImp,
            None => ResponseCode::FormErr,
            // RFC 6891, section 6.1.3.
            Some((_, 1..)) => ResponseCode::BADVERS,
            // Ask for one more record than can fit, so that truncation is detected.
            Some((query, _)) => {
                self.answer(query, directory, usize::from(bytes_max / RECORD_BYTES_MIN) + 1, &mut response)
            }
        };
        let result = match response.metadata.response_code {
            ResponseCode::NoError => QueryResult::NoError,
            ResponseCode::NXDomain => QueryResult::NxDomain,
            ResponseCode::ServFail => QueryResult::ServFail,
            ResponseCode::FormErr => QueryResult::Malformed,
            _ => QueryResult::Refused,
        };
        let Ok(bytes) = encode(&mut response, bytes_max, transport) else {
            return (QueryResult::Dropped, None);
        };
        if response.truncation {
            self.truncation_warning.call_once(|| {
                let help = "HAProxy does not repeat a query by TCP; raise its accepted_payload_size, and for other \
                            machines `udp_bytes_max` in [dns]";
                warn!(bytes_max, help, "DNS answer truncated");
            });
        }
        (result, Some(bytes))
    }

    fn answer(
        &self,
        query: &Query,
        directory: Directory<'_>,
        records_max: usize,
        response: &mut Message,
    ) -> ResponseCode {
        let is_transfer = matches!(query.query_type, RecordType::AXFR | RecordType::IXFR);
        if is_transfer || query.query_class != DNSClass::IN || !self.domain.zone_of(&query.name) {
            return ResponseCode::Refused;
        }
        let labels = query.name.iter().take(query.name.iter().len().saturating_sub(self.domain.iter().len()));
        let name = joined(labels.map(String::from_utf8_lossy), ".").to_ascii_lowercase();
        let found = match QuerySubject::parse(&name) {
            None => Some(Found::Nothing),
            // `PgBouncer` treats a name minus its first label as the zone, and resolves it again when the serial
            // changes.
            Some(QuerySubject::Apex | QuerySubject::Parent | QuerySubject::Service(_))
                if query.query_type == RecordType::SOA =>
            {
                let serial = self.serial.lock().update(directory.fingerprint(), directory.now.wall);
                response.answers.push(self.soa(&query.name, serial));
                None
            }
            Some(QuerySubject::Service(service)) => Some(directory.service(&service)),
            Some(QuerySubject::Peers(service)) => Some(directory.find(Instances::Peers(&service))),
            Some(QuerySubject::Node(label)) => Some(directory.node(&label)),
            Some(QuerySubject::Address(ip)) => {
                response
                    .answers
                    .extend(is_of_type(ip, query.query_type).then(|| address_record(&query.name, ip)));
                None
            }
            Some(QuerySubject::Apex | QuerySubject::Parent) => None,
        };
        let code = match found {
            Some(Found::Unknown) => return ResponseCode::ServFail,
            Some(Found::Nothing) => ResponseCode::NXDomain,
            Some(Found::Endpoints(instances)) => {
                self.add_instances(query, &instances, records_max, response);
                ResponseCode::NoError
            }
            None => ResponseCode::NoError,
        };
        response.metadata.authoritative = true;
        // Without this record, resolvers decide for themselves how long to cache a negative answer (RFC 2308, section
        // 5).
        response.authorities.extend(response.answers.is_empty().then(|| self.soa(&self.domain, 1)));
        code
    }

    /// Adds one record per instance, in random order.
    fn add_instances(
        &self,
        query: &Query,
        instances: &[Instance<'_>],
        records_max: usize,
        response: &mut Message,
    ) {
        let is_srv = query.query_type == RecordType::SRV;
        let address = |instance: &Instance<'_>| {
            if is_srv {
                return self.srv_address(instance);
            }
            let ip =
                instance.addresses.iter().map(SocketAddr::ip).find(|ip| is_of_type(*ip, query.query_type));
            Some(SocketAddr::new(ip?, 0))
        };
        // A record set must not contain duplicates (RFC 2181, section 5).
        let mut addresses = Vec::from_iter(BTreeSet::from_iter(instances.iter().filter_map(address)));
        fastrand::shuffle(&mut addresses);
        for address in addresses.into_iter().take(records_max) {
            if !is_srv {
                response.answers.push(address_record(&query.name, address.ip()));
            } else if let Ok(target) = self
                .domain
                .prepend_label("addr")
                .and_then(|it| it.prepend_label(address_label(address.ip()).as_bytes()))
            {
                // `HAProxy` 2.6 uses an additional record for one server only, so instances on one machine repeat it.
                response.additionals.push(address_record(&target, address.ip()));
                // `HAProxy` sends nothing to a server with weight 0.
                let srv = SRV::new(1, 1, address.port(), target);
                response.answers.push(Record::from_rdata(query.name.clone(), 0, RData::SRV(srv)));
            }
        }
    }

    /// Returns the first address with a port. Without one, the port is 0, as in Consul.
    fn srv_address(&self, instance: &Instance<'_>) -> Option<SocketAddr> {
        instance.addresses.iter().copied().find(|address| address.port() != 0).or_else(|| {
            self.missing_port_warning.call_once(|| {
                let help = "write HOST:PORT in `addresses` of each [node]";
                warn!(node = %instance.name, help, "SRV records have the port 0, because members have no port");
            });
            instance.addresses.first().copied()
        })
    }

    /// Returns the SOA record. Its timers have no effect, because there are no secondary servers.
    fn soa(&self, name: &Name, serial: u32) -> Record {
        let soa = SOA::new(self.domain.clone(), self.domain.clone(), serial, 3_600, 600, 86_400, 0);
        Record::from_rdata(name.clone(), 0, RData::SOA(soa))
    }
}

/// Whether an address matches the query type. ANY may be answered with a subset of the records (RFC 8482, section 4.1).
fn is_of_type(ip: IpAddr, kind: RecordType) -> bool {
    matches!(
        (ip, kind),
        (IpAddr::V4(_), RecordType::A) | (IpAddr::V6(_), RecordType::AAAA) | (_, RecordType::ANY)
    )
}

fn address_record(name: &Name, ip: IpAddr) -> Record {
    Record::from_rdata(name.clone(), 0, ip.into())
}

/// Encodes a response with as many answers as fit.
///
/// Additional records are dropped first, which doesn't count as truncation (RFC 2181, section 9). Over TCP, the
/// truncation flag is never set, because the client has no way to get more.
fn encode(response: &mut Message, bytes_max: u16, transport: Transport) -> Result<Vec<u8>, ProtoError> {
    let edns = response.edns.take();
    let mut trial = Vec::new();
    let mut encoder = BinEncoder::new(&mut trial);
    encoder.set_max_size(bytes_max - if edns.is_some() { OPT_BYTES } else { 0 });
    // `hickory-proto`'s encoder logs a warning for this code without EDNS.
    let code = std::mem::replace(&mut response.metadata.response_code, ResponseCode::NoError);
    response.emit(&mut encoder)?;
    let Header { metadata, counts } = Header::from_bytes(&trial)?;
    if metadata.truncation {
        response.metadata.truncation =
            transport != Transport::Tcp && usize::from(counts.answers) < response.answers.len();
        response.answers.truncate(counts.answers.into());
        response.authorities.truncate(counts.authorities.into());
        response.additionals.clear();
    }
    (response.edns, response.metadata.response_code) = (edns, code);
    response.to_vec()
}
