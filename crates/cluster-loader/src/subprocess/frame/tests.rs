use cluster_sdk::{
    abi::table::{
        Code, CompletenessCode, ExitCode, Flag, HealthCode, LevelCode, OperationCode, OutcomeCode,
        ReportCode, SectionCode, StopCode,
    },
    host::{Call, ReasonBytes},
};
use proptest::prelude::*;

use super::*;
use crate::{
    isolation::ProcessConfig,
    subprocess::{
        limits::Limits,
        message::{Init, PluginId, ToHost, ToPlugin},
    },
};

const BYTES: &[u8] = b"some bytes";
const REASON: ReasonBytes<'_> = ReasonBytes { message: BYTES, help: b"" };

fn to_host() -> Vec<ToHost<'static>> {
    let calls = [
        Call::Heartbeat,
        Call::Log { level: LevelCode::WARN, target: b"module", message: BYTES },
        Call::ReportBegin {
            kind: ReportCode::APPLY,
            completeness: CompletenessCode::PARTIAL,
            ttl_ms: u64::MAX,
        },
        Call::ReportChunk { section: SectionCode::REMOVALS, records: BYTES },
        Call::ReportCommit,
        Call::Status { health: HealthCode::DENIED, reason: REASON, counters: b"{}" },
        Call::Completed { op: 7, outcome: OutcomeCode::RETAINED, reason: REASON },
        Call::Connection { generation: 3, node: b"a@h", up: Flag::YES, reason: REASON },
        Call::ConnectionsBegin { generation: 4 },
        Call::ConnectionsChunk { records: BYTES },
        Call::ConnectionsCommit,
        Call::Availability { available: Flag::NO, reason: REASON },
        Call::Local { node: b"{}" },
        Call::Exited { kind: ExitCode::PANICKED, reason: REASON },
    ];
    let response = ToHost::Response { code: Code::INVALID, body: BYTES };
    calls.into_iter().map(ToHost::Call).chain([response]).collect()
}

fn to_plugin() -> Vec<ToPlugin<'static>> {
    vec![
        ToPlugin::Init(Init {
            plugin: PluginId::File("libplugin.so".into()),
            limits: Limits::of(&ProcessConfig::default()),
        }),
        ToPlugin::Request(BYTES),
        ToPlugin::Update(BYTES),
        ToPlugin::Stop { reason: StopCode::RESTART, within: std::time::Duration::from_secs(2) },
        ToPlugin::Submit {
            op: 9,
            kind: OperationCode::LIST,
            within: std::time::Duration::from_secs(5),
            record: BYTES,
        },
        ToPlugin::Cancel { op: 9 },
        ToPlugin::Committed(Code::TOO_MANY),
    ]
}

fn reader(bytes: &[u8]) -> FrameReader {
    let mut reader = FrameReader::new(TO_HOST_BYTES_MAX);
    reader.buffer().extend_from_slice(bytes);
    reader
}

#[test]
fn reads_what_it_writes() {
    for message in to_host() {
        let mut reader = reader(&to_frame(&message));
        assert_eq!(reader.next_message(), Ok(Some(message)));
        assert_eq!(reader.next_message::<ToHost<'_>>(), Ok(None));
    }
    for message in to_plugin() {
        assert_eq!(reader(&to_frame(&message)).next_message(), Ok(Some(message)));
    }
}

#[test]
fn rejects_extra_bytes() {
    let mut frame = to_frame(&ToHost::Call(Call::ReportCommit));
    frame.push(0);
    frame[0] += 1;
    assert_eq!(reader(&frame).next_message::<ToHost<'_>>(), Err(FrameError::ExtraBytes(1)));
}

#[test]
fn reserves_no_memory_for_an_announced_length() {
    let length = |bytes: usize| u32::try_from(bytes).unwrap().to_le_bytes();
    let error = reader(&length(TO_HOST_BYTES_MAX + 1)).next_message::<ToHost<'_>>().unwrap_err();
    assert_eq!(error.to_string(), "a message of 1048577 bytes, the limit is 1048576");
    let mut reader = reader(&length(TO_HOST_BYTES_MAX));
    assert_eq!(reader.next_message::<ToHost<'_>>(), Ok(None));
    assert!(reader.buffer().capacity() < TO_HOST_BYTES_MAX / 8);
}

#[test]
fn frees_the_memory_of_a_large_message() {
    let records = vec![7; TO_HOST_BYTES_MAX / 2];
    let mut reader = reader(&to_frame(&ToHost::Call(Call::ConnectionsChunk { records: &records })));
    assert!(reader.next_message::<ToHost<'_>>().unwrap().is_some());
    assert!(reader.buffer().capacity() <= IDLE_BYTES_MAX);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    #[test]
    fn reads_messages_that_arrive_in_pieces(indices in prop::collection::vec(0_usize..15, 1..20), piece_bytes in 1_usize..64) {
        let messages: Vec<_> = indices.into_iter().map(|index| to_host()[index]).collect();
        let mut bytes = Vec::new();
        for message in &messages { bytes.extend(to_frame(message)); }
        let mut reader = FrameReader::new(TO_HOST_BYTES_MAX);
        let mut received = 0;
        for piece in bytes.chunks(piece_bytes) {
            reader.buffer().extend_from_slice(piece);
            while let Some(message) = reader.next_message::<ToHost<'_>>().unwrap() {
                prop_assert_eq!(message, messages[received]);
                received += 1;
            }
        }
        prop_assert_eq!(received, messages.len());
    }

    #[test]
    fn does_not_panic_on_random_bytes(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let mut frame = u32::try_from(bytes.len()).unwrap().to_le_bytes().to_vec();
        frame.extend(&bytes);
        let _to_host = reader(&frame).next_message::<ToHost<'_>>();
        let _to_plugin = reader(&frame).next_message::<ToPlugin<'_>>();
        let mut reader = reader(&bytes);
        while let Ok(Some(_)) = reader.next_message::<ToHost<'_>>() {}
    }
}
