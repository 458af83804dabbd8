//! Tests of the handshake over a stream in memory, with a scripted peer.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};

use super::*;

const COOKIE: &[u8] = b"secret";
const OURS: &str = "ours@h";
const THEIRS: &str = "theirs@h";

const LENGTH: LengthPrefix = LengthPrefix::Two;

async fn receive(stream: &mut DuplexStream) -> Result<Vec<u8>, HandshakeError> {
    Messages { stream, length: LENGTH }.receive().await
}

fn hello(cookie: &[u8]) -> Hello<'_> {
    Hello { name: OURS, cookie }
}

async fn put(stream: &mut DuplexStream, message: &[u8]) {
    let length = u16::try_from(message.len()).unwrap();
    stream.write_all(&[&length.to_be_bytes()[..], message].concat()).await.unwrap();
}

fn challenge(name: &str) -> Vec<u8> {
    challenge_with(Flags::OURS, name)
}

/// Encodes the challenge 1 of a node with the creation 2.
fn challenge_with(flags: Flags, name: &str) -> Vec<u8> {
    let length = u8::try_from(name.len()).unwrap();
    [&b"N"[..], &flags.0.to_be_bytes(), &[0, 0, 0, 1, 0, 0, 0, 2, 0, length], name.as_bytes()].concat()
}

fn ack(proof: [u8; 16]) -> Vec<u8> {
    [&b"a"[..], &proof].concat()
}

/// Performs a handshake in which the other node sends these bytes and closes the connection.
async fn dialed(script: &[u8]) -> Result<u32, HandshakeError> {
    let (mut ours, mut theirs) = duplex(64 * 1024);
    theirs.write_all(script).await.unwrap();
    let ours = async move { initiate(&mut ours, LENGTH, hello(COOKIE), THEIRS).await };
    let theirs = async move {
        theirs.shutdown().await.unwrap();
        let mut sent = Vec::new();
        // The other half is read to its end, so that the buffer does not fill up.
        theirs.read_to_end(&mut sent).await.unwrap();
    };
    tokio::join!(ours, theirs).0
}

fn framed(messages: &[&[u8]]) -> Vec<u8> {
    let frame =
        |message: &&[u8]| [&u16::try_from(message.len()).unwrap().to_be_bytes()[..], message].concat();
    messages.iter().flat_map(frame).collect()
}

#[tokio::test]
async fn completes_the_handshake_with_a_node_that_proves_the_cookie() {
    let (mut ours, mut theirs) = duplex(4096);
    let peer = async move {
        receive(&mut theirs).await.unwrap();
        put(&mut theirs, b"sok").await;
        put(&mut theirs, &challenge(THEIRS)).await;
        let reply = receive(&mut theirs).await.unwrap();
        let challenge = u32::from_be_bytes(reply[1..5].try_into().unwrap());
        assert_eq!((reply[0], &reply[5..]), (b'r', &proof(COOKIE, 1)[..]));
        put(&mut theirs, &ack(proof(COOKIE, challenge))).await;
    };
    let (dialed, ()) = tokio::join!(initiate(&mut ours, LENGTH, hello(COOKIE), THEIRS), peer);
    assert_eq!(dialed.unwrap(), 2);
}

#[tokio::test]
async fn refuses_a_node_that_does_not_prove_the_cookie() {
    let (mut ours, mut theirs) = duplex(4096);
    let peer = async move {
        receive(&mut theirs).await.unwrap();
        put(&mut theirs, b"sok").await;
        put(&mut theirs, &challenge(THEIRS)).await;
        receive(&mut theirs).await.unwrap();
        put(&mut theirs, &ack(proof(b"other", 5))).await;
    };
    let (dialed, ()) = tokio::join!(initiate(&mut ours, LENGTH, hello(COOKIE), THEIRS), peer);
    assert!(matches!(dialed, Err(HandshakeError::PeerCookieMismatch)), "{dialed:?}");
}

#[tokio::test]
async fn each_refusal_has_its_own_error() {
    type IsExpected = fn(&HandshakeError) -> bool;
    let cases: [(&[u8], IsExpected); 7] = [
        (b"snok", |error| matches!(error, HandshakeError::Nok)),
        (b"snot_allowed", |error| matches!(error, HandshakeError::NotAllowed)),
        (b"sperhaps", |error| {
            matches!(error, HandshakeError::Message(HandshakeMessageError::UnknownStatus(_)))
        }),
        (b"a0123456789abcdef", |error| {
            matches!(error, HandshakeError::Message(HandshakeMessageError::Unknown(b'a')))
        }),
        (b"", |error| matches!(error, HandshakeError::Message(HandshakeMessageError::Truncated))),
        (b"?", |error| matches!(error, HandshakeError::Message(HandshakeMessageError::Unknown(b'?')))),
        (b"n\0\x05\0\0\0\0x", |error| {
            matches!(error, HandshakeError::Message(HandshakeMessageError::Unknown(b'n')))
        }),
    ];
    for (status, is_expected) in cases {
        let error = dialed(&framed(&[status])).await.unwrap_err();
        assert!(is_expected(&error), "{}: {error:?}", String::from_utf8_lossy(status));
    }
    let other = dialed(&framed(&[b"sok", &challenge("another@h")])).await.unwrap_err();
    assert!(matches!(&other, HandshakeError::OtherNode { found } if found == "another@h"), "{other:?}");
    let old = dialed(&framed(&[b"sok", b"n\0\x05\0\0\0\0\0\0\0\0theirs@h"])).await.unwrap_err();
    assert!(old.to_string().contains("OTP 22"), "{old}");
    let tls = dialed(&[21, 3, 3, 0, 2, 2, 40]).await.unwrap_err();
    assert!(matches!(tls, HandshakeError::TlsRequired), "{tls:?}");
    let http = dialed(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.unwrap_err();
    assert!(matches!(http, HandshakeError::TooLong(_)), "{http:?}");
}

/// The error mentions the cookie only if the cookies were being compared.
#[tokio::test]
async fn a_connection_that_ends_early_is_an_error() {
    let whole = framed(&[b"sok", &challenge(THEIRS), &ack([0; 16])]);
    let before_the_ack = framed(&[b"sok", &challenge(THEIRS)]).len();
    for end in 0..whole.len() {
        let error = dialed(&whole[..end]).await.unwrap_err();
        let is_cookie = matches!(error, HandshakeError::CookieRejected);
        assert_eq!(is_cookie, end >= before_the_ack, "after {end} bytes: {error:?}");
        assert!(is_cookie || matches!(error, HandshakeError::Closed), "after {end} bytes: {error:?}");
    }
}

/// The connecting node owns its name, so it reports an older connection as dead.
#[tokio::test]
async fn handles_an_older_connection_of_the_same_name() {
    let (mut ours, mut theirs) = duplex(4096);
    let peer = async move {
        receive(&mut theirs).await.unwrap();
        put(&mut theirs, b"salive").await;
        assert_eq!(receive(&mut theirs).await.unwrap(), b"strue");
    };
    let _ended = tokio::join!(initiate(&mut ours, LENGTH, hello(COOKIE), THEIRS), peer);
}

#[tokio::test]
async fn refuses_a_node_without_the_required_capabilities() {
    let old = challenge_with(Flags(0), THEIRS);
    let refused = dialed(&framed(&[b"sok", &old])).await.unwrap_err();
    assert!(matches!(refused, HandshakeError::Flags(_)), "{refused:?}");
}
