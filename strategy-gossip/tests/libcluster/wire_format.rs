//! Independent implementation of libcluster's gossip after version 3.5, written from its documentation.

#![allow(dead_code, reason = "not every test uses all functions")]

use std::time::{SystemTime, UNIX_EPOCH};

use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, Nonce},
    hkdf::{HKDF_SHA256, Salt},
};

const HEADER: &[u8] = b"LCAG\x01";

fn key(secret: &str) -> LessSafeKey {
    let salt = Salt::new(HKDF_SHA256, b"libcluster authenticated gossip v1");
    LessSafeKey::new(salt.extract(secret.as_bytes()).expand(&[b"aes-256-gcm"], &AES_256_GCM).unwrap().into())
}

/// Returns a heartbeat of the strategy `AuthenticatedGossip`.
#[expect(clippy::disallowed_methods, reason = "libcluster has its own clock")]
pub(crate) fn authenticated_heartbeat(name: &str, secret: &str) -> Vec<u8> {
    let millis = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
    authenticated_heartbeat_at(name, secret, millis.try_into().unwrap())
}

/// Returns such a heartbeat with a timestamp, in milliseconds since 1970.
pub(crate) fn authenticated_heartbeat_at(name: &str, secret: &str, millis: u64) -> Vec<u8> {
    let mut content = [&millis.to_be_bytes(), name.as_bytes()].concat();
    let nonce = [7; 12];
    let unique = Nonce::assume_unique_for_key(nonce);
    key(secret).seal_in_place_append_tag(unique, Aad::from(HEADER), &mut content).unwrap();
    [HEADER, &nonce, &content].concat()
}

/// Returns the node to which the strategy `AuthenticatedGossip` connects when it receives this datagram.
pub(crate) fn authenticated_node_in(datagram: &[u8], secret: &str) -> Option<String> {
    let (nonce, encrypted) = datagram.strip_prefix(HEADER)?.split_first_chunk()?;
    let mut content = encrypted.to_vec();
    let nonce = Nonce::assume_unique_for_key(*nonce);
    let content = key(secret).open_in_place(nonce, Aad::from(HEADER), &mut content).ok()?;
    String::from_utf8(content.get(8..)?.to_vec()).ok()
}

/// Returns the node to which libcluster connects when it receives this datagram (without `secret`).
///
/// The datagram must be exactly the map `%{node: name}` in the external term format, without further pairs or
/// bytes. The name must have at most 255 characters, and the form `name@host`.
pub(crate) fn node_in(datagram: &[u8]) -> Option<String> {
    let pair = datagram.strip_prefix(b"heartbeat::\x83\x74\0\0\0\x01")?;
    let (key, rest) = atom(pair)?;
    let (name, rest) = atom(rest)?;
    let (node, host) = name.split_once('@')?;
    let is_name = !node.is_empty() && !host.is_empty() && !host.contains('@') && name.chars().count() <= 255;
    (key == "node" && rest.is_empty() && is_name).then_some(name)
}

fn atom(bytes: &[u8]) -> Option<(String, &[u8])> {
    let (tag, rest) = bytes.split_first()?;
    let (length, rest) = match tag {
        100 | 118 => {
            let (length, rest) = rest.split_first_chunk()?;
            (usize::from(u16::from_be_bytes(*length)), rest)
        }
        115 | 119 => {
            let (length, rest) = rest.split_first()?;
            (usize::from(*length), rest)
        }
        _ => return None,
    };
    let (text, rest) = rest.split_at_checked(length)?;
    let is_latin1 = matches!(tag, 100 | 115);
    let text = if is_latin1 {
        text.iter().copied().map(char::from).collect()
    } else {
        String::from_utf8(text.to_vec()).ok()?
    };
    Some((text, rest))
}
