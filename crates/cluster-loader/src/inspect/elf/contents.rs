//! Reads a plugin's symbol, [handshake](crate#terms) and requirements from an ELF file that has passed the
//! checks.

use std::ops::Range;

use cluster_sdk::abi::handshake::HANDSHAKE_BYTES;
use object::{
    ReadRef, elf,
    read::elf::{Rel as _, Rela as _, SectionHeader as _, Sym as _},
};

use super::{ENDIAN, Image};
use crate::inspect::{
    GlibcVersion, RejectReason,
    error::{damaged, invalid_handshake},
    library::{LIBRARIES_MAX, PluginSymbols, read_failed},
};

/// The most library versions that a plugin may need. A damaged file can repeat each entry 65,535 times.
const VERSIONS_MAX: usize = 1024;

impl<'d, R: ReadRef<'d>> Image<'d, R> {
    /// Returns the symbol that makes the library a plugin, and its address.
    pub(super) fn plugin_symbol(&self) -> Result<(String, u64), RejectReason> {
        let table = self.sections.symbols(ENDIAN, self.data, elf::SHT_DYNSYM).map_err(damaged)?;
        let mut symbols = PluginSymbols::default();
        for symbol in table.iter() {
            if symbol.is_undefined(ENDIAN) || symbol.is_local() {
                continue;
            }
            let name = table.symbol_name(ENDIAN, symbol).map_err(damaged)?;
            symbols.add(name, symbol.st_value(ENDIAN));
        }
        symbols.into_only()
    }

    /// Returns the names of the libraries that the dynamic loader must find.
    pub(super) fn libraries(&self) -> Result<Vec<String>, RejectReason> {
        let needed = self.dynamic.iter().filter(|(tag, _)| *tag == elf::DT_NEEDED);
        needed.take(LIBRARIES_MAX).map(|(_, offset)| self.dynamic_string(*offset)).collect()
    }

    fn dynamic_string(&self, offset: u64) -> Result<String, RejectReason> {
        let strings = self.sections.strings(ENDIAN, self.data, self.dynamic_strings).map_err(damaged)?;
        let text = u32::try_from(offset).ok().and_then(|offset| strings.get(offset).ok());
        Ok(String::from_utf8_lossy(text.unwrap_or_default()).into_owned())
    }

    /// Whether the dynamic loader would have to change the code.
    pub(super) fn has_text_relocations(&self) -> bool {
        let flags = self.dynamic(elf::DT_FLAGS).unwrap_or(0);
        self.dynamic(elf::DT_TEXTREL).is_some() || flags & elf::DF_TEXTREL.0 != 0
    }

    /// Returns the newest version of glibc that the plugin needs.
    pub(super) fn glibc_needed(&self) -> Result<Option<GlibcVersion>, RejectReason> {
        let Some((needs, strings)) = self.sections.gnu_verneed(ENDIAN, self.data).map_err(damaged)? else {
            return Ok(None);
        };
        let strings = self.sections.strings(ENDIAN, self.data, strings).map_err(damaged)?;

        let mut newest = None;
        let mut count = 0;
        for need in needs {
            let (library, versions) = need.map_err(damaged)?;
            count += usize::from(library.vn_cnt.get(ENDIAN));
            if count > VERSIONS_MAX {
                return Err(damaged(format!("the file needs more than {VERSIONS_MAX} library versions")));
            }
            for version in versions {
                let name = version.map_err(damaged)?.name(ENDIAN, strings).map_err(damaged)?;
                newest = newest.max(GlibcVersion::parse(name));
            }
        }
        Ok(newest)
    }

    /// Returns the handshake at the symbol's address. It's an error if loading the library would change those
    /// bytes, because we would then have checked different ones.
    pub(super) fn handshake(&self, address: u64) -> Result<[u8; HANDSHAKE_BYTES], RejectReason> {
        let range = self
            .file_range(address, HANDSHAKE_BYTES as u64)
            .ok_or_else(|| invalid_handshake("its symbol is outside of the file"))?;
        if self.is_relocated(&(address..address.saturating_add(HANDSHAKE_BYTES as u64)))? {
            return Err(invalid_handshake("it is not constant data"));
        }
        let bytes = self.data.read_bytes_at(range.start, HANDSHAKE_BYTES as u64).map_err(read_failed)?;
        bytes.try_into().map_err(|_other_length| invalid_handshake("it is cut off"))
    }

    /// Whether the dynamic loader writes to a range of addresses.
    fn is_relocated(&self, range: &Range<u64>) -> Result<bool, RejectReason> {
        let is_written = |address: u64| {
            let pointer = u64::from(usize::BITS / 8);
            address < range.end && address.saturating_add(pointer) > range.start
        };
        for section in self.sections.iter() {
            // Sections without an address aren't loaded, so their relocations only matter to debuggers.
            if section.sh_addr(ENDIAN) == 0 {
                continue;
            }
            if let Some((entries, _)) = section.rela(ENDIAN, self.data).map_err(damaged)?
                && entries.iter().any(|entry| is_written(entry.r_offset(ENDIAN)))
            {
                return Ok(true);
            }
            if let Some((entries, _)) = section.rel(ENDIAN, self.data).map_err(damaged)?
                && entries.iter().any(|entry| is_written(entry.r_offset(ENDIAN)))
            {
                return Ok(true);
            }
            if let Some(mut addresses) = section.relr(ENDIAN, self.data).map_err(damaged)?
                && addresses.any(is_written)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
