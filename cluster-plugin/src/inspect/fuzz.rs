//! Entry point of `make fuzz`.

use std::{hint::black_box, io::Cursor};

use object::ReadCache;

use super::{PluginManifest, check_platform, elf};

/// Inspects the input as a plugin file.
pub fn elf(input: &[u8]) {
    let result = elf::read(&ReadCache::new(Cursor::new(input))).and_then(|plugin| {
        check_platform(&PluginManifest::parse(&plugin.symbol, &plugin.handshake)?, plugin.glibc_needed)
    });
    if let Err(reason) = result {
        black_box((reason.to_string(), reason.help("plugin.so".as_ref())));
    }
}
