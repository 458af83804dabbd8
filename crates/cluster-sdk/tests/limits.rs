//! The limits on a plugin's lists, at the decoder that both kinds of isolation share.
#![cfg(test)]

use std::sync::{Arc, Mutex};

use cluster_sdk::{
    Health, Node, Report, ReportError,
    abi::table::{CHUNK_BYTES_MAX, Code, CompletenessCode, ReportCode, SectionCode, TTL_NONE},
    host::{
        Call, CallDecoder, CallLimits, Exit, HostCallbacks, InstanceStatus, LogRecord, RawHostCalls as _,
    },
};

const BEGIN: Call<'_> =
    Call::ReportBegin { kind: ReportCode::RESET, completeness: CompletenessCode::COMPLETE, ttl_ms: TTL_NONE };

struct Host {
    members_max: usize,
    reports: Mutex<Vec<Report>>,
    statuses: Mutex<Vec<InstanceStatus>>,
}

impl HostCallbacks for Host {
    fn limits(&self) -> Option<CallLimits> {
        Some(CallLimits::for_members(self.members_max))
    }

    fn report(&self, report: Report) -> Result<(), ReportError> {
        self.reports.lock().unwrap().push(report);
        Ok(())
    }

    fn status(&self, status: InstanceStatus) {
        self.statuses.lock().unwrap().push(status);
    }

    fn log(&self, _: &LogRecord<'_>) {}
    fn exited(&self, _: Exit) {}
}

fn start(members_max: usize) -> (Arc<Host>, CallDecoder) {
    let host = Arc::new(Host { members_max, reports: Mutex::default(), statuses: Mutex::default() });
    (Arc::clone(&host), CallDecoder::new(host))
}

/// Returns the records of `count` nodes, each with an attribute of `padding` bytes.
fn page(count: usize, padding: usize) -> Vec<u8> {
    let mut records = Vec::new();
    for number in 0..count {
        let node = Node::try_new(&format!("n{number}@h")).unwrap();
        node.attribute("a", &"x".repeat(padding)).encode(&mut records);
    }
    records
}

fn chunk(records: &[u8]) -> Call<'_> {
    Call::ReportChunk { section: SectionCode::UPSERTS, records }
}

#[test]
fn a_list_is_refused_at_a_size_that_grows_with_members_max() {
    let records = page(16, 16_000);
    for (members_max, expected_mib) in [(1, 32), (1_000, 32), (51_200, 50)] {
        let (_, decoder) = start(members_max);
        decoder.call(BEGIN);
        let accepted = (0..1_000).take_while(|_| decoder.call(chunk(&records)) == Code::OK).count();
        assert_eq!(accepted, (expected_mib << 20) / records.len());
    }
}

#[test]
fn a_refused_list_is_never_applied_in_part_and_shows_until_one_is_accepted() {
    let (host, decoder) = start(1_000);
    decoder.call(BEGIN);
    decoder.call(chunk(&page(1, 0)));
    assert_eq!(decoder.call(chunk(&vec![0; CHUNK_BYTES_MAX + 1])), Code::TOO_LARGE);

    let status = host.statuses.lock().unwrap().pop().unwrap();
    assert!(status.health == Health::Degraded && status.is_failing, "{status:?}");
    assert_eq!(decoder.call(chunk(&page(1, 0))), Code::TOO_LARGE);
    assert_eq!(decoder.call(Call::ReportCommit), Code::TOO_LARGE);
    assert_eq!(*host.reports.lock().unwrap(), []);

    for call in [BEGIN, chunk(&page(1, 0)), Call::ReportCommit] {
        assert_eq!(decoder.call(call), Code::OK);
    }
    assert_eq!(*host.statuses.lock().unwrap(), [InstanceStatus::new(Health::Running, None)]);
}

/// `allow` may shorten it to fit, which only the membership can tell.
#[test]
fn a_list_of_more_than_members_max_nodes_gets_through() {
    let (host, decoder) = start(10);
    for call in [BEGIN, chunk(&page(5_000, 0)), Call::ReportCommit] {
        assert_eq!(decoder.call(call), Code::OK);
    }
    assert!(matches!(&host.reports.lock().unwrap()[..], [Report::Reset(view)] if view.nodes.len() == 5_000));
}
