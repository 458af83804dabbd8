//! Queries for the DNS interface.

use std::{net::UdpSocket, time::Duration};

use hickory_proto::{
    op::{Message, Query},
    rr::{Name, RData, Record, RecordType},
};
use test_support::wait_for;

pub(crate) fn query(service: &str, kind: RecordType) -> Vec<u8> {
    query_name(&format!("{service}.service"), kind)
}

fn query_name(name: &str, kind: RecordType) -> Vec<u8> {
    let name = Name::from_ascii(format!("{name}.cluster.internal.")).unwrap();
    let mut query = Message::query();
    query.metadata.recursion_desired = true;
    query.add_query(Query::query(name, kind)).to_vec().unwrap()
}

/// Returns the sorted answers, or the code of a response without any. Of an SRV record, it has only the port.
pub(crate) fn summary(response: &[u8]) -> String {
    let response = Message::from_vec(response).unwrap();
    let text = |record: &Record| match &record.data {
        RData::SRV(srv) => srv.port.to_string(),
        other => other.to_string(),
    };
    let mut answers: Vec<_> = response.answers.iter().map(text).collect();
    answers.sort();
    if answers.is_empty() { format!("{:?}", response.response_code) } else { answers.join(" ") }
}

/// Returns the [`summary`] of the SRV records of a service.
pub(crate) fn ask(port: u16, service: &str) -> String {
    ask_for(port, service, RecordType::SRV)
}

/// Returns the [`summary`] of a service's records of one type.
pub(crate) fn ask_for(port: u16, service: &str, kind: RecordType) -> String {
    ask_name(port, &format!("{service}.service"), kind)
}

/// Sends a query for any name in the domain by UDP, until a response arrives.
pub(crate) fn ask_name(port: u16, name: &str, kind: RecordType) -> String {
    wait_for("a response", || {
        let (socket, mut buffer) = (UdpSocket::bind("127.0.0.1:0").unwrap(), [0; 512]);
        socket.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
        socket.connect(("127.0.0.1", port)).unwrap();
        let bytes = socket.send(&query_name(name, kind)).and_then(|_| socket.recv(&mut buffer)).ok()?;
        Some(summary(&buffer[..bytes]))
    })
}
