//! Messages of the epmd protocol. All integers are big-endian.
//!
//! ```text
//! length (u16) 122 NAME                     PORT_PLEASE2_REQ: look up the port of a node
//!   119 0 port (u16) kind 0 highest (u16) lowest (u16) length (u16) NAME length (u16) EXTRA
//!   119 RESULT                              RESULT is not 0: the name is not registered
//! length (u16) 110                          NAMES_REQ: list all nodes
//!   port of epmd (u32) "name NAME at port PORT\n" …, until the connection ends
//! ```
//!
//! Requests have a length prefix but responses don't, so a parser gets everything received so far and returns
//! `None` if that isn't enough. A name here is the part before the `@`.

use crate::byte_reader::{ByteReader, Truncated};

/// Maximum size of a name in bytes: 255 characters, as for every atom.
const ALIVE_BYTES_MAX: usize = 4 * 255;
/// Maximum size of the response to `NAMES_REQ` in bytes. This is enough for about 30,000 nodes.
pub(crate) const NAMES_BYTES_MAX: usize = 1 << 20;
/// Maximum size of all other responses in bytes: a name and extra data with the maximum length.
pub(crate) const RESPONSE_BYTES_MAX: usize = 2 * (1 << 16) + 14;
/// Maximum number of characters of an invalid line in an error.
const LINE_CHARS_MAX: usize = 80;

/// First byte of a message.
mod tag {
    pub(super) const NAMES_REQ: u8 = 110;
    pub(super) const PORT2_RESP: u8 = 119;
    pub(super) const PORT_PLEASE2_REQ: u8 = 122;
}

/// How a node has registered itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeKind {
    /// The node appears in its peers' `nodes()`. Hidden BEAM nodes register as this too.
    Visible,
    /// A node that isn't a BEAM, and doesn't appear in `nodes()`.
    Hidden,
}

/// Response to `PORT_PLEASE2_REQ`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PortResponse {
    /// The name is not registered.
    NotRegistered,
    /// The node is registered.
    Registered(Registered),
}

/// Registration of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Registered {
    /// Port of the node.
    pub(crate) port: u16,
    /// Kind of the node.
    pub(crate) kind: NodeKind,
    /// Name in the response, which must be the name of the request.
    pub(crate) alive: Vec<u8>,
}

/// One node in the response to `NAMES_REQ`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeEntry {
    /// Name before the `@`.
    pub alive: String,
    /// Port of the node.
    pub port: u16,
}

/// An invalid epmd message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EpmdMessageError {
    /// The connection ended before the response was complete.
    #[error("the response is incomplete")]
    Truncated,
    /// The response begins with a wrong byte.
    #[error("the response begins with the byte {0}")]
    UnexpectedTag(u8),
    /// The response is too long.
    #[error("the response has more than {0} bytes")]
    TooLong(usize),
    /// The response is about another node than the request.
    #[error("the response is about another node")]
    OtherName,
    /// A line in the list of names is invalid.
    #[error("the line {0:?} is not of the form \"name NAME at port PORT\"")]
    Line(String),
    /// The name in the request is empty or too long.
    #[error("the name has {0} bytes; 1 to {ALIVE_BYTES_MAX} are possible")]
    NameLength(usize),
}

/// Encodes `PORT_PLEASE2_REQ`.
pub(crate) fn encode_port_request(alive: &str) -> Result<Vec<u8>, EpmdMessageError> {
    match alive.len() {
        1..=ALIVE_BYTES_MAX => Ok(with_length(&[&[tag::PORT_PLEASE2_REQ], alive.as_bytes()].concat())),
        length => Err(EpmdMessageError::NameLength(length)),
    }
}

/// Encodes `NAMES_REQ`.
pub(crate) fn encode_names_request() -> Vec<u8> {
    with_length(&[tag::NAMES_REQ])
}

/// Parses `PORT2_RESP`.
pub(crate) fn parse_port_response(bytes: &[u8]) -> Result<Option<PortResponse>, EpmdMessageError> {
    match bytes {
        [] | [tag::PORT2_RESP] => Ok(None),
        [tag::PORT2_RESP, 0, rest @ ..] => {
            Ok(registered(&mut ByteReader::new(rest)).ok().map(PortResponse::Registered))
        }
        [tag::PORT2_RESP, ..] => Ok(Some(PortResponse::NotRegistered)),
        [other, ..] => Err(EpmdMessageError::UnexpectedTag(*other)),
    }
}

/// Parses the part after the result in `PORT2_RESP`.
fn registered(bytes: &mut ByteReader<'_>) -> Result<Registered, Truncated> {
    let port = bytes.u16()?;
    let kind = if bytes.u8()? == b'H' { NodeKind::Hidden } else { NodeKind::Visible };
    let _protocol_and_versions = bytes.take(5)?;
    let alive = bytes.prefixed()?.to_vec();
    let _extra = bytes.prefixed()?;
    Ok(Registered { port, kind, alive })
}

/// Parses `NAMES_RESP`, which is complete when the connection has ended.
///
/// Blank lines and surrounding white space are ignored. An invalid line fails the whole list, because
/// skipping it would remove a node.
pub(crate) fn parse_names_response(bytes: &[u8]) -> Result<Vec<NodeEntry>, EpmdMessageError> {
    let (_port_of_epmd, text) = bytes.split_first_chunk::<4>().ok_or(EpmdMessageError::Truncated)?;
    let lines = text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).filter(|line| !line.is_empty());
    lines.map(|line| name_in(line).ok_or_else(|| EpmdMessageError::Line(shorten(line)))).collect()
}

fn name_in(line: &[u8]) -> Option<NodeEntry> {
    let line = std::str::from_utf8(line).ok()?;
    let (alive, port) = line.strip_prefix("name ")?.rsplit_once(" at port ")?;
    let alive = alive.trim();
    let is_name = (1..=ALIVE_BYTES_MAX).contains(&alive.len());
    let port = port.trim_start().parse().ok()?;
    is_name.then(|| NodeEntry { alive: alive.to_owned(), port })
}

fn shorten(line: &[u8]) -> String {
    let text = String::from_utf8_lossy(line);
    let ellipsis = if text.chars().count() > LINE_CHARS_MAX { "…" } else { "" };
    format!("{text:.LINE_CHARS_MAX$}{ellipsis}")
}

fn with_length(body: &[u8]) -> Vec<u8> {
    // `encode_port_request` has rejected anything that wouldn't fit.
    let length = u16::try_from(body.len()).unwrap_or(u16::MAX);
    [&length.to_be_bytes(), body].concat()
}

#[cfg(test)]
mod tests;
