//! Writes the records for a list of addresses, as many as fit.
//!
//! `hickory-proto` 0.26 compresses only the first 120 names of a message, after which an A record takes 45 bytes instead
//! of 16. So it encodes the rest of a response, and we add these records ourselves (RFC 1035, section 4.1).

use std::net::{IpAddr, SocketAddr};

use hickory_proto::{
    ProtoError,
    op::{Header, Message},
    rr::{DNSClass, Name, RecordType},
    serialize::binary::{BinDecodable as _, BinEncodable as _},
};

use super::subject::address_label;

/// The size of an A record, which is the smallest.
pub(super) const RECORD_BYTES_MIN: usize = 16;
/// The size of an OPT record without options.
const OPT_BYTES: usize = 11;
/// The question's name follows the header.
const QUESTION_OFFSET: u16 = 12;
/// A pointer to a name has these bits set, which leaves 14 for the offset (RFC 1035, section 4.1.4).
const POINTER: u16 = 0xc000;

/// The addresses that answer a query.
#[derive(Debug)]
pub(super) struct Answers<'a> {
    pub(super) addresses: &'a [SocketAddr],
    /// Their weights, if any instance has one.
    pub(super) weights: &'a [u8],
    /// For SRV records, the domain of their targets. Otherwise, the records are of type A or AAAA.
    pub(super) srv_domain: Option<&'a Name>,
}

impl Answers<'_> {
    /// Encodes a response with as many of the answers as fit in `bytes_max`. Returns it, and how many that is.
    ///
    /// If the additional records don't all fit, they are left out, which isn't a truncation (RFC 2181, section 9). The
    /// truncation flag tells a client to try TCP, so it is only set if the client `can_retry`.
    pub(super) fn encode(
        &self,
        response: &Message,
        bytes_max: u16,
        can_retry: bool,
    ) -> Result<(Vec<u8>, usize), ProtoError> {
        let mut bytes = response.to_vec()?;
        let mut header = Header::from_bytes(&bytes)?;
        let opt = bytes.split_off(bytes.len() - if response.edns.is_some() { OPT_BYTES } else { 0 });
        let room = usize::from(bytes_max) - opt.len();

        let srv_domain =
            self.srv_domain.map(|domain| domain.prepend_label("addr")?.to_bytes()).transpose()?;
        let mut additionals = Vec::new();
        let mut count = 0;
        for (index, address) in self.addresses.iter().enumerate() {
            let start = bytes.len();
            bytes.extend((POINTER | QUESTION_OFFSET).to_be_bytes());
            match &srv_domain {
                Some(domain) => {
                    push_srv(
                        &mut bytes,
                        &mut additionals,
                        *address,
                        self.weights.get(index).copied(),
                        domain,
                    );
                }
                None => push_address(&mut bytes, address.ip()),
            }
            if bytes.len() > room {
                bytes.truncate(start);
                header.metadata.truncation = can_retry;
                break;
            }
            count += 1;
        }

        header.counts.answers += count;
        if !additionals.is_empty()
            && bytes.len() + additionals.len() <= room
            && usize::from(count) == self.addresses.len()
        {
            bytes.extend(additionals);
            header.counts.additionals += count;
        }
        bytes.extend(opt);
        bytes.splice(..usize::from(QUESTION_OFFSET), header.to_bytes()?);
        Ok((bytes, count.into()))
    }
}

/// Writes an SRV record after its name, and an additional record with its target's address.
fn push_srv(
    bytes: &mut Vec<u8>,
    additionals: &mut Vec<u8>,
    address: SocketAddr,
    weight: Option<u8>,
    domain: &[u8],
) {
    // RFC 2782 doesn't allow compressing the target.
    let label = address_label(address.ip());
    let target = [&[u8::try_from(label.len()).unwrap_or_default()], label.as_bytes(), domain].concat();
    // `HAProxy` divides a weight by 256, and rounds up. Without weights, each server gets 1, as its fixed servers do.
    // With weights, the default is 100, so any fixed servers in the same backend need a weight too.
    let weight = weight.map_or(1, |weight| u16::from(weight) * 256);
    let [priority, weight, port] = [1, weight, address.port()].map(u16::to_be_bytes);
    push_fields(bytes, RecordType::SRV, &[&priority[..], &weight, &port, &target].concat());

    // `HAProxy` 2.6 uses an additional record for one server only, so instances on one machine repeat it.
    match u16::try_from(bytes.len() - target.len()) {
        Ok(offset) if offset & POINTER == 0 => additionals.extend((POINTER | offset).to_be_bytes()),
        _ => additionals.extend(target),
    }
    push_address(additionals, address.ip());
}

/// Writes an A or AAAA record after its name.
fn push_address(bytes: &mut Vec<u8>, ip: IpAddr) {
    match ip {
        IpAddr::V4(ip) => push_fields(bytes, RecordType::A, &ip.octets()),
        IpAddr::V6(ip) => push_fields(bytes, RecordType::AAAA, &ip.octets()),
    }
}

/// Writes a record's type, its class, a TTL of 0 in two words, and its data.
fn push_fields(bytes: &mut Vec<u8>, kind: RecordType, data: &[u8]) {
    let words: [u16; 5] = [kind.into(), DNSClass::IN.into(), 0, 0, data.len().try_into().unwrap_or_default()];
    bytes.extend(words.into_iter().flat_map(u16::to_be_bytes));
    bytes.extend(data);
}
