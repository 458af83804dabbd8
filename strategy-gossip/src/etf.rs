//! libcluster's heartbeat: the map `%{node: name}` in Erlang's [external term format].
//!
//! ```text
//! 131 116 00000001    version of the format, and a map with one pair
//!   ATOM "node"
//!   ATOM NAME
//! ```
//!
//! No release of libcluster sends any other term, and those after 3.5 accept no other. So there is no need for a
//! general decoder, which would allocate whatever the counts in an untrusted datagram ask for.
//!
//! [external term format]: https://www.erlang.org/doc/apps/erts/erl_ext_dist.html

const MAP_OF_ONE_PAIR: &[u8] = &[131, 116, 0, 0, 0, 1];

/// Tags of atoms. The small ones have one byte for their length, and the others two.
const ATOM: u8 = 100;
const SMALL_ATOM: u8 = 115;
const ATOM_UTF8: u8 = 118;
const SMALL_ATOM_UTF8: u8 = 119;

/// The key `node`, in the long encoding. Erlang never uses that for a short atom, so it marks a heartbeat as
/// the [copy](crate::message) that a daemon sends for libcluster, which other daemons ignore.
const KEY_OF_COPY: &[u8] = b"\x76\0\x04node";

/// Reads a heartbeat. Returns the node's name, whether a daemon has sent it, and the remaining bytes.
pub(crate) fn read(bytes: &[u8]) -> Option<(String, bool, &[u8])> {
    let pair = bytes.strip_prefix(MAP_OF_ONE_PAIR)?;
    let (key, value) = read_atom(pair)?;
    let (name, rest) = read_atom(value)?;
    (key == "node").then_some((name, pair.starts_with(KEY_OF_COPY), rest))
}

/// Returns a daemon's copy of its heartbeat. The name is encoded as by OTP 26, which all versions since R16 can read.
pub(crate) fn write(name: &str) -> Vec<u8> {
    // A name has at most 255 characters of four bytes.
    let head = match u16::try_from(name.len()).unwrap_or(u16::MAX).to_be_bytes() {
        [0, length] => vec![SMALL_ATOM_UTF8, length],
        [high, low] => vec![ATOM_UTF8, high, low],
    };
    [MAP_OF_ONE_PAIR, KEY_OF_COPY, &head, name.as_bytes()].concat()
}

fn read_atom(bytes: &[u8]) -> Option<(String, &[u8])> {
    let (tag, length, rest) = match *bytes {
        [tag @ (SMALL_ATOM | SMALL_ATOM_UTF8), length, ref rest @ ..] => (tag, length.into(), rest),
        [tag @ (ATOM | ATOM_UTF8), high, low, ref rest @ ..] => (tag, u16::from_be_bytes([high, low]), rest),
        _ => return None,
    };
    let (text, rest) = rest.split_at_checked(length.into())?;
    let text = match tag {
        // Until OTP 25, names are written in Latin-1 if they can be.
        ATOM | SMALL_ATOM => text.iter().copied().map(char::from).collect(),
        _ => str::from_utf8(text).ok()?.to_owned(),
    };
    Some((text, rest))
}
