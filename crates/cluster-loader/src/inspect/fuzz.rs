//! Entry point of `make fuzz`.

use std::{hint::black_box, io::Cursor};

use object::ReadCache;

use super::parse_library;

/// Inspects the input as a plugin file.
pub fn elf(input: &[u8]) {
    if let Err(reason) = parse_library(&ReadCache::new(Cursor::new(input))) {
        black_box((reason.to_string(), reason.help()));
    }
}
