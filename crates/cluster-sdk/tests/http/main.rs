//! Tests of the HTTP client with a server on loopback.
#![cfg(test)]

mod connections;
mod fake_clock;
mod lines;
mod pages;
mod requests;
mod retries;
mod tls;

use std::io::{self, Read, Write};

use cluster_sdk::{
    http::{HttpClient, HttpError, HttpOptions},
    serde_json::{Value, from_value},
};

/// Creates a client with these options.
fn client(options: Value) -> HttpClient {
    let options: HttpOptions = from_value(options).unwrap();
    assert_eq!(options.errors(), []);
    HttpClient::new(options)
}

/// Reads a request without a body, and returns these bytes.
fn answer(stream: &mut (impl Read + Write), bytes: &[u8]) -> io::Result<()> {
    let mut request = Vec::new();
    let mut byte = [0];
    while !request.ends_with(b"\r\n\r\n") {
        if stream.read(&mut byte)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        request.push(byte[0]);
    }
    stream.write_all(bytes)
}

/// Checks a part of the message, and the suggested fix.
#[track_caller]
fn check(error: &HttpError, message: &str, help: &str) {
    let reason = error.reason();
    assert!(reason.message().contains(message), "{reason}");
    assert_eq!(reason.help().unwrap_or_default(), help, "{reason}");
}
