use proptest::prelude::*;

use super::*;

const COOKIE: &[u8] = b"fixturecookie";

/// Returns a recorded message without its length.
fn recorded(file: &str) -> Vec<u8> {
    let path =
        format!("{}/../tests/fixtures/libcluster/dist-handshake/{file}.bin", env!("CARGO_MANIFEST_DIR"));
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
    let name = Message::Name { flags, creation, name: "fxa@127.0.0.1".to_owned() };
    let status = Message::decode(&recorded("2-fxb-to-fxa-status")).unwrap();
    assert_eq!(status, Message::Status(Status::Ok));
    let challenge = Message::decode_challenge(&recorded("3-fxb-to-fxa-challenge")).unwrap();
    let Message::Challenge { challenge: of_fxb, name: fxb, .. } = &challenge else { panic!("{challenge:?}") };
    assert_eq!((*of_fxb, fxb.as_str()), (0x93ef_d13d, "fxb@127.0.0.1"));
    let reply = Message::decode(&recorded("4-fxa-to-fxb-challenge_reply")).unwrap();
    assert_eq!(reply, Message::Reply { challenge: 0x2d8e_2bc2, digest: proof(COOKIE, *of_fxb) });
    let ack = Message::decode(&recorded("5-fxb-to-fxa-challenge_ack")).unwrap();
    assert_eq!(ack, Message::Ack { digest: proof(COOKIE, 0x2d8e_2bc2) });
    for (file, message) in [
        ("1-fxa-to-fxb-send_name", &name),
        ("2-fxb-to-fxa-status", &status),
        ("3-fxb-to-fxa-challenge", &challenge),
        ("4-fxa-to-fxb-challenge_reply", &reply),
        ("5-fxb-to-fxa-challenge_ack", &ack),
    ] {
        assert_eq!(message.encode(), recorded(file), "{file}");
    }
}

#[test]
fn an_incomplete_message_is_an_error() {
    type Decode = fn(&[u8]) -> Result<Message, HandshakeMessageError>;
    let cases: [(&str, Decode); 4] = [
        ("2-fxb-to-fxa-status", Message::decode),
        ("3-fxb-to-fxa-challenge", Message::decode_challenge),
        ("4-fxa-to-fxb-challenge_reply", Message::decode),
        ("5-fxb-to-fxa-challenge_ack", Message::decode),
    ];
    for (file, decode) in cases {
        let bytes = recorded(file);
        for end in 0..bytes.len() {
            decode(&bytes[..end]).expect_err(file);
        }
    }
}

#[test]
fn decodes_each_status() {
    let named = Status::Named { name: "X1@h".to_owned(), creation: 7 };
    for status in [
        Status::Ok,
        Status::OkSimultaneous,
        Status::Nok,
        Status::NotAllowed,
        Status::Alive,
        Status::IsDead(true),
        Status::IsDead(false),
        named,
    ] {
        let bytes = Message::Status(status.clone()).encode();
        assert_eq!(Message::decode(&bytes), Ok(Message::Status(status)));
    }
    assert_eq!(Message::decode(b"sperhaps"), Err(HandshakeMessageError::UnknownStatus("perhaps".to_owned())));
    assert_eq!(Message::decode_challenge(b"n\0\x05"), Err(HandshakeMessageError::TooOld));
}

proptest! {
    #[test]
    fn no_bytes_cause_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..100)) {
        let _read = (Message::decode(&bytes), Message::decode_challenge(&bytes));
    }
}
