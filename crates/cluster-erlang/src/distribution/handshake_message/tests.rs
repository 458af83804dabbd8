use proptest::prelude::*;

use super::*;

const COOKIE: &[u8] = b"fixturecookie";

/// Returns a recorded message without its length.
fn recorded(file: &str) -> Vec<u8> {
    let path =
        format!("{}/../../tests/fixtures/libcluster/dist-handshake/{file}.bin", env!("CARGO_MANIFEST_DIR"));
    let bytes = std::fs::read(&path).unwrap_or_else(|error| panic!("{path}: {error}"));
    let (length, message) = bytes.split_first_chunk::<2>().unwrap();
    assert_eq!(usize::from(u16::from_be_bytes(*length)), message.len());
    message.to_vec()
}

/// The digests are verified, and encoding returns the same bytes.
#[test]
fn decodes_a_recorded_handshake() {
    let flags = Flags(u64::from_be_bytes(recorded("1-fxa-to-fxb-send_name")[1..9].try_into().unwrap()));
    let creation = u32::from_be_bytes(recorded("1-fxa-to-fxb-send_name")[9..13].try_into().unwrap());
    assert!(flags.has(Flags::HANDSHAKE_23) && flags.has(Flags::PUBLISHED));
    assert_eq!(encode_name(flags, creation, "fxa@127.0.0.1"), recorded("1-fxa-to-fxb-send_name"));
    assert_eq!(Status::decode(&recorded("2-fxb-to-fxa-status")), Ok(Status::Ok));

    let Challenge { challenge, name, .. } = Challenge::decode(&recorded("3-fxb-to-fxa-challenge")).unwrap();
    assert_eq!((challenge, name.as_str()), (0x93ef_d13d, "fxb@127.0.0.1"));
    assert_eq!(
        encode_reply(0x2d8e_2bc2, &proof(COOKIE, challenge)),
        recorded("4-fxa-to-fxb-challenge_reply")
    );
    assert_eq!(decode_ack(&recorded("5-fxb-to-fxa-challenge_ack")), Ok(proof(COOKIE, 0x2d8e_2bc2)));
}

#[test]
fn an_incomplete_message_is_an_error() {
    type IsValid = fn(&[u8]) -> bool;
    let cases: [(&str, IsValid); 3] = [
        ("2-fxb-to-fxa-status", |bytes| Status::decode(bytes).is_ok()),
        ("3-fxb-to-fxa-challenge", |bytes| Challenge::decode(bytes).is_ok()),
        ("5-fxb-to-fxa-challenge_ack", |bytes| decode_ack(bytes).is_ok()),
    ];
    for (file, is_valid) in cases {
        let bytes = recorded(file);
        for end in 0..bytes.len() {
            assert!(!is_valid(&bytes[..end]), "{file} until {end}");
        }
    }
}

#[test]
fn decodes_each_status() {
    for (message, status) in [
        ("sok", Status::Ok),
        ("sok_simultaneous", Status::Ok),
        ("snok", Status::Nok),
        ("snot_allowed", Status::NotAllowed),
        ("salive", Status::Alive),
    ] {
        assert_eq!(Status::decode(message.as_bytes()), Ok(status));
    }
    assert_eq!(Status::decode(b"sperhaps"), Err(HandshakeMessageError::UnknownStatus("perhaps".to_owned())));
    assert_eq!(Challenge::decode(b"n\0\x05"), Err(HandshakeMessageError::TooOld));
}

proptest! {
    #[test]
    fn no_bytes_cause_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..100)) {
        let _read = (Status::decode(&bytes), Challenge::decode(&bytes), decode_ack(&bytes));
    }
}
