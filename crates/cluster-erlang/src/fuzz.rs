//! Entry points of `make fuzz`.

use std::{
    hint::black_box,
    pin::pin,
    task::{Context, Waker},
};

use tokio::io::{join, sink};

use crate::{
    distribution::{
        frame::{Frame, Frames},
        handshake::{self, Hello, LengthPrefix},
        responder, term,
    },
    epmd::message::{parse_names_response, parse_port_response},
};

/// Decodes the input as the frames of a connection, and as a term that is then encoded again.
pub fn erlang_term(input: &[u8]) {
    if let Ok((decoded, _rest)) = term::decode(input) {
        black_box(decoded.summary());
        let mut encoded = Vec::new();
        decoded.encode_versioned(&mut encoded);
        assert!(matches!(term::decode(&encoded), Ok((_, []))), "invalid encoding of {decoded:?}");
    }
    let mut frames = Frames::default();
    frames.buffer().extend_from_slice(input);
    while let Ok(Some(frame)) = frames.next() {
        if let Frame::Message { control, payload } = frame {
            black_box(responder::respond(&control, payload.as_ref()));
        }
    }
}

/// Decodes the input as each response of epmd.
pub fn epmd(input: &[u8]) {
    drop(black_box((parse_port_response(input), parse_names_response(input))));
}

/// Runs the handshake in each form. The input is all that the other node sends.
pub fn handshake(input: &[u8]) {
    let name = "me@host";
    let stream = || join(input, sink());
    let roles = pin!(async {
        drop(handshake::request_flags(&mut stream(), name).await);
        for length in [LengthPrefix::Two, LengthPrefix::Four] {
            let hello = Hello { name, cookie: b"cookie" };
            drop(handshake::initiate(&mut stream(), length, hello, "fxb@127.0.0.1").await);
        }
    });
    let poll = roles.poll(&mut Context::from_waker(Waker::noop()));
    assert!(poll.is_ready(), "the handshake waits after the end of the stream");
}
