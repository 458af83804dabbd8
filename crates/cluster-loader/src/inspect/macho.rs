//! Reads the [handshake](crate#terms) from a Mach-O file, the library format on macOS.
//!
//! The macOS dynamic loader validates the structures that it uses, so this module checks less than `elf`.

use cluster_sdk::abi::handshake::HANDSHAKE_BYTES;
use object::{
    LittleEndian, ReadRef,
    macho::{self, SegmentCommand64, SymtabCommand},
    read::macho::{LoadCommandVariant, MachHeader as _, Nlist as _, Segment as _},
};

use super::{
    RejectReason,
    error::{damaged, invalid_handshake},
    library::{PluginLibrary, PluginSymbols, check_inside, read_failed},
};

// Both processors that macOS runs on are 64-bit and little-endian.
type Header = macho::MachHeader64<LittleEndian>;
const ENDIAN: LittleEndian = LittleEndian;
const MAGIC: [u8; 4] = macho::MH_MAGIC_64.to_le_bytes();
/// How a file with code for several processors begins.
const UNIVERSAL_MAGIC: [u8; 4] = macho::FAT_MAGIC.to_be_bytes();

/// Whether a file starts like a Mach-O file.
pub(super) fn is_macho<'d, R: ReadRef<'d>>(data: R) -> bool {
    starts_with(data, MAGIC) || starts_with(data, UNIVERSAL_MAGIC)
}

/// Reads and checks a plugin file.
pub(super) fn read<'d, R: ReadRef<'d>>(data: R) -> Result<PluginLibrary, RejectReason> {
    if starts_with(data, UNIVERSAL_MAGIC) {
        return Err(RejectReason::Universal);
    }

    let bytes = data.len().map_err(read_failed)?;
    let header_bytes = size_of::<Header>() as u64;
    check_inside("the Mach-O header", 0, header_bytes, bytes)?;
    let header = Header::parse(data, 0).map_err(damaged)?;
    check_inside("the list of load commands", header_bytes, header.sizeofcmds(ENDIAN).into(), bytes)?;
    match header.filetype(ENDIAN) {
        macho::MH_DYLIB | macho::MH_BUNDLE => {}
        macho::MH_EXECUTE => return Err(RejectReason::NotLibrary("an executable")),
        _ => return Err(RejectReason::NotLibrary("a Mach-O file of another type")),
    }

    let mut segments = Vec::new();
    let mut table = None;
    let mut libraries = Vec::new();
    for command in header.load_commands(ENDIAN, data, 0).map_err(damaged)? {
        let command = command.map_err(damaged)?;
        match command.variant().map_err(damaged)? {
            LoadCommandVariant::Segment64(segment, _) => {
                // The last segment ends with the file, so this detects every truncation.
                let (start, size) = segment.file_range(ENDIAN);
                check_inside("a segment", start, size, bytes)?;
                segments.push(segment);
            }
            LoadCommandVariant::Symtab(symbols) => table = Some(symbols),
            LoadCommandVariant::Dylib(library) => {
                let name = command.string(ENDIAN, library.dylib.name).map_err(damaged)?;
                if libraries.len() < super::library::LIBRARIES_MAX {
                    libraries.push(String::from_utf8_lossy(name).into_owned());
                }
            }
            _ => {}
        }
    }

    let (symbol, address) = plugin_symbol(data, table)?;
    let handshake = segments.iter().find_map(|segment| handshake(data, segment, address));
    let handshake = handshake.ok_or_else(|| invalid_handshake("its symbol is outside of the file"))?;
    Ok(PluginLibrary { symbol, handshake, glibc_needed: None, libraries })
}

fn starts_with<'d, R: ReadRef<'d>>(data: R, magic: [u8; 4]) -> bool {
    data.read_bytes_at(0, magic.len() as u64).is_ok_and(|start| start == magic)
}

/// Returns the name of the plugin's symbol for `dlsym`, and its address.
fn plugin_symbol<'d, R: ReadRef<'d>>(
    data: R,
    table: Option<&SymtabCommand<LittleEndian>>,
) -> Result<(String, u64), RejectReason> {
    let mut symbols = PluginSymbols::default();
    let Some(table) = table else { return symbols.into_only() };
    let table = table.symbols::<Header, R>(ENDIAN, data).map_err(damaged)?;
    for symbol in table.iter().filter(|symbol| symbol.is_definition() && symbol.n_type().is_ext()) {
        // Reading fails for names longer than 4 KiB, which debug builds have. A plugin's name is short, so
        // skip them.
        let name = symbol.name(ENDIAN, table.strings()).unwrap_or_default();
        // C symbols have a leading underscore in the file.
        if let Some(name) = name.strip_prefix(b"_") {
            symbols.add(name, symbol.n_value(ENDIAN));
        }
    }
    symbols.into_only()
}

/// Returns the bytes at an address, if the segment contains all of them.
fn handshake<'d, R: ReadRef<'d>>(
    data: R,
    segment: &SegmentCommand64<LittleEndian>,
    address: u64,
) -> Option<[u8; HANDSHAKE_BYTES]> {
    let (start, size) = segment.file_range(ENDIAN);
    let offset = address.checked_sub(segment.vmaddr(ENDIAN))?;
    if offset.checked_add(HANDSHAKE_BYTES as u64)? > size {
        return None;
    }
    data.read_bytes_at(start.checked_add(offset)?, HANDSHAKE_BYTES as u64).ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        inspect::{PluginManifest, parse_library},
        test_plugin::{assert_matches, patched},
    };

    /// `examples/strategy-c`, linked for `aarch64-apple-darwin`. Its README has the command.
    fn plugin() -> Vec<u8> {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fuzz/corpus/elf/strategy-c.dylib");
        std::fs::read(path).unwrap()
    }

    fn replaced(from: &[u8], to: &[u8]) -> Vec<u8> {
        let plugin = plugin();
        let starts = (0..plugin.len()).filter(|start| plugin[*start..].starts_with(from));
        starts.fold(plugin.clone(), |bytes, start| patched(&bytes, start, to))
    }

    #[test]
    fn reads_the_manifest_of_a_plugin_for_macos() {
        let library = read(&*plugin()).unwrap();
        assert_eq!(library.symbol, "libcluster_plugin_v2__strategy_c");
        let manifest = PluginManifest::parse(&library.symbol, &library.handshake).unwrap();
        assert_eq!((&*manifest.name, &*manifest.target), ("strategy-c", "aarch64-apple-darwin"));
        assert_eq!(manifest.names(cluster_sdk::ExportKind::Strategy), ["machines"]);
        match parse_library(&*plugin()) {
            Ok(_) => assert_eq!(cluster_sdk::abi::handshake::TARGET, manifest.target),
            Err(reason) => {
                assert!(matches!(reason, RejectReason::OtherTarget(target) if target == manifest.target));
            }
        }
    }

    #[test]
    fn rejects_unsuitable_files() {
        const FILE_TYPE: usize = 12;

        let universal = patched(&plugin(), 0, b"\xca\xfe\xba\xbe");
        assert_matches!(parse_library(&*universal), Err(RejectReason::Universal));

        let executable = patched(&plugin(), FILE_TYPE, &[2]);
        assert_matches!(parse_library(&*executable), Err(RejectReason::NotLibrary(_)));

        let next_abi = replaced(b"_v2__", b"_v3__");
        assert_matches!(parse_library(&*next_abi), Err(RejectReason::OtherAbi { major, .. }) if major == "3");

        let other_library = replaced(b"_libcluster_", b"_other");
        assert_matches!(parse_library(&*other_library), Err(RejectReason::NotPlugin));
    }

    #[test]
    fn rejects_truncated_plugins() {
        let plugin = plugin();
        for length in (MAGIC.len()..plugin.len()).rev().step_by(7) {
            let reason = read(&plugin[..length]).unwrap_err();
            assert!(matches!(reason, RejectReason::Truncated { .. }), "{length}: {reason}");
        }
    }

    #[test]
    fn survives_a_wrong_bit_in_the_load_commands() {
        let plugin = plugin();
        let flipped = |bit: usize| patched(&plugin, bit / 8, &[plugin[bit / 8] ^ (1 << (bit % 8))]);
        let rejected = (0..8 * 2048).filter(|bit| read(&*flipped(*bit)).is_err()).count();
        assert!(rejected > 100, "{rejected}");
    }
}
