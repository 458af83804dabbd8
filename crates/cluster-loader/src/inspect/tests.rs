use std::{
    fs::{self, OpenOptions, Permissions},
    os::unix::{
        fs::{FileExt as _, PermissionsExt as _, symlink},
        net::UnixListener,
    },
    path::Path,
    sync::mpsc,
    thread,
    time::Duration,
};

use object::{
    NativeEndian, elf,
    read::elf::{FileHeader as _, SectionHeader as _},
};
use rustix::fs::{CWD, FileType, mknodat};

use super::*;
use crate::test_plugin::{
    self as test, assert_matches, padded, patched, plugin, scratch_directory, with_handshake, write,
};

const DT_TEXTREL: u64 = 22;

/// Returns why a file is rejected.
#[track_caller]
fn rejection(path: &Path) -> RejectReason {
    let rejected = inspect(path).unwrap_err();
    assert!(!rejected.to_string().contains(char::is_control), "not one plain line: {rejected}");
    rejected.reason
}

/// Returns why a file with this content is rejected.
#[track_caller]
fn rejection_of(content: &[u8]) -> RejectReason {
    let directory = scratch_directory();
    let path = directory.path().join("x.so");
    write(&path, content);
    rejection(&path)
}

/// Returns the plugin with another string near its beginning, where the dynamic loader has its strings.
fn replaced(plugin: &[u8], from: &[u8], to: &[u8]) -> Vec<u8> {
    let starts = (0..plugin.len().min(256 * 1024)).filter(|start| plugin[*start..].starts_with(from));
    let replaced = starts.fold(plugin.to_vec(), |bytes, start| patched(&bytes, start, to));
    assert!(replaced != plugin);
    replaced
}

/// Returns the plugin with another tag in its dynamic table. The replaced entry is only a hint for the
/// loader.
fn with_dynamic_tag(plugin: &[u8], tag: u64) -> Vec<u8> {
    const DT_RELACOUNT: u64 = 0x6fff_fff9;
    let relacount = DT_RELACOUNT.to_le_bytes();
    let mut positions = (0..plugin.len() - 8).step_by(8);
    let position = positions.find(|position| plugin[*position..].starts_with(&relacount)).unwrap();
    patched(plugin, position, &tag.to_le_bytes())
}

#[test]
fn accepts_a_plugin() {
    let directory = scratch_directory();
    let path = directory.path().join("libplugin.so");
    write(&path, &plugin());
    let plugin = inspect(&path).unwrap();
    assert_eq!(plugin.manifest.name, "plugin-faulty");
    assert!(plugin.manifest.unwinds);
    assert!(plugin.manifest.exports(cluster_sdk::ExportKind::Strategy, "fixed"));
}

#[test]
fn accepts_a_plugin_that_anyone_can_write_to() {
    let directory = scratch_directory();
    let path = directory.path().join("libplugin.so");
    write(&path, &plugin());

    for entry in [&path, directory.path()] {
        fs::set_permissions(entry, Permissions::from_mode(0o777)).unwrap();
    }
    inspect(&path).unwrap();
}

#[test]
fn rejects_other_files() {
    assert_matches!(rejection_of(b"hello"), RejectReason::UnknownFormat(start) if start == "hello");
    assert_matches!(rejection_of(b""), RejectReason::Empty);

    let executable = fs::read(std::env::current_exe().unwrap()).unwrap();
    assert_matches!(rejection_of(&executable), RejectReason::NotLibrary(_));

    // These libraries are loaded into each test.
    let maps = fs::read_to_string("/proc/self/maps").unwrap();
    for name in ["libc.so.6", "libgcc_s.so.1"] {
        let mut paths = maps.lines().filter_map(|line| line.split_whitespace().nth(5));
        let library = fs::read(paths.find(|path| path.ends_with(name)).unwrap()).unwrap();
        assert_matches!(rejection_of(&library), RejectReason::NotPlugin);
    }
}

#[test]
fn rejects_plugins_for_other_machines() {
    const MUSL: &str = "x86_64-unknown-linux-musl";
    let plugin = plugin();

    let narrow = patched(&plugin, 4, &[1]);
    assert_matches!(rejection_of(&narrow), RejectReason::OtherTarget(_));

    let other_order = patched(&plugin, 5, &[if cfg!(target_endian = "big") { 1 } else { 2 }]);
    assert_matches!(rejection_of(&other_order), RejectReason::OtherTarget(_));

    let s390x = patched(&plugin, 18, &22_u16.to_le_bytes());
    assert_matches!(rejection_of(&s390x), RejectReason::OtherTarget(target) if target == "s390x");

    let musl = with_handshake(&plugin, test::TARGET, &padded(MUSL, 64));
    assert_matches!(rejection_of(&musl), RejectReason::OtherTarget(target) if target == MUSL);

    let newer_glibc = replaced(&plugin, b"GLIBC_2.2.5\0", b"GLIBC_9.2.5\0");
    assert_matches!(
        rejection_of(&newer_glibc),
        RejectReason::GlibcTooOld { needed, .. } if needed.to_string() == "9.2"
    );

    let newer_processor = with_handshake(&plugin, test::CPU_FEATURES, &(1_u64 << 63).to_le_bytes());
    assert_matches!(rejection_of(&newer_processor), RejectReason::CpuFeaturesMissing(_));
}

#[test]
fn rejects_text_relocations() {
    let plugin = plugin();
    assert_matches!(rejection_of(&with_dynamic_tag(&plugin, DT_TEXTREL)), RejectReason::TextRelocations);
}

#[test]
fn rejects_too_many_library_versions() {
    const COUNT_OFFSET: usize = 2;
    let (plugin, endian) = (plugin(), NativeEndian);
    let header = elf::FileHeader64::<NativeEndian>::parse(&*plugin).unwrap();
    let sections = header.section_headers(endian, &*plugin).unwrap();
    let needs = sections.iter().find(|section| section.sh_type(endian) == elf::SHT_GNU_VERNEED).unwrap();
    let position = usize::try_from(needs.sh_offset(endian)).unwrap() + COUNT_OFFSET;

    // Our own limit must stop this, before the parser trips over anything.
    let reason = rejection_of(&patched(&plugin, position, &[0xff, 0xff]));
    assert_matches!(reason, RejectReason::Damaged(cause) if !cause.is::<object::Error>());
}

#[test]
fn rejects_plugins_for_other_versions() {
    let plugin = plugin();

    let other_symbol = replaced(&plugin, b"libcluster_plugin_v2__", b"libcluster_plugin_v3__");
    assert_matches!(rejection_of(&other_symbol), RejectReason::OtherAbi { major, .. } if major == "3");

    let other_major = with_handshake(&plugin, test::ABI_MAJOR, &7_u32.to_le_bytes());
    assert_matches!(rejection_of(&other_major), RejectReason::OtherAbi { major, .. } if major == "7");

    let other_interface = with_handshake(&plugin, test::INTERFACE, &9_u32.to_le_bytes());
    assert_matches!(rejection_of(&other_interface), RejectReason::UnknownInterface(9));

    let other_features = with_handshake(&plugin, test::FEATURES_NEEDED, &4_u32.to_le_bytes());
    assert_matches!(rejection_of(&other_features), RejectReason::FeaturesMissing(4));
}

#[test]
fn rejects_invalid_handshakes() {
    let plugin = plugin();
    for (offset, bytes) in [(0, b"X".as_slice()), (test::NAME, b"\x1b[2J"), (test::EXPORTS, b"s:../../x ")] {
        let content = with_handshake(&plugin, offset, bytes);
        assert_matches!(rejection_of(&content), RejectReason::InvalidHandshake(_));
    }
}

#[test]
fn accepts_a_later_minor_version_of_the_abi() {
    let directory = scratch_directory();
    let path = directory.path().join("x.so");
    write(&path, &with_handshake(&plugin(), test::ABI_MINOR, &5_u32.to_le_bytes()));
    assert_eq!(inspect(&path).unwrap().manifest.abi(), "2.5");
}

#[test]
fn rejects_files_that_are_not_regular() {
    let directory = scratch_directory();
    let (target, path) = (directory.path().join("good.so"), directory.path().join("x.so"));
    write(&target, &plugin());
    symlink(&target, &path).unwrap();
    assert_eq!(inspect(&path).unwrap().manifest.name, "plugin-faulty");
    fs::remove_file(&target).unwrap();
    assert_matches!(rejection(&path), RejectReason::NotRegular(_));
    fs::remove_file(&path).unwrap();

    fs::create_dir(&path).unwrap();
    assert_matches!(rejection(&path), RejectReason::NotRegular(_));
    fs::remove_dir(&path).unwrap();

    let socket = UnixListener::bind(&path).unwrap();
    assert_matches!(rejection(&path), RejectReason::NotRegular(_));
    drop(socket);
    fs::remove_file(&path).unwrap();

    let missing = rejection(&path);
    let source = std::error::Error::source(&missing).unwrap();
    assert_eq!(source.downcast_ref::<io::Error>().unwrap().kind(), io::ErrorKind::NotFound);
}

#[test]
fn does_not_wait_for_the_writer_of_a_fifo() {
    let directory = scratch_directory();
    let path = directory.path().join("x.so");
    mknodat(CWD, &path, FileType::Fifo, Mode::from_raw_mode(0o644), 0).unwrap();
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || sender.send(rejection(&path)).unwrap());
    let reason = receiver.recv_timeout(Duration::from_secs(20)).unwrap();
    assert_matches!(reason, RejectReason::NotRegular(_));
}

#[test]
fn rejects_truncated_plugins() {
    let directory = scratch_directory();
    let path = directory.path().join("x.so");
    let plugin = plugin();
    write(&path, &plugin);
    let file = OpenOptions::new().write(true).open(&path).unwrap();
    let lengths = (0..plugin.len()).rev().step_by(64 * 1024).chain((64..=4096).rev().step_by(61));
    for length in lengths {
        file.set_len(length as u64).unwrap();
        let reason = inspect(&path).unwrap_err().reason;
        assert!(matches!(reason, RejectReason::Truncated { .. }), "{length}: {reason}");
    }
}

/// A plugin with one wrong bit anywhere is accepted or rejected, without a panic and in a short time.
#[test]
#[ignore = "make test-long"]
fn long_survives_wrong_bits() {
    const THREADS: u64 = 2;
    const ROUNDS: u64 = 10_000 / THREADS;
    let plugin = with_one_relocation(&plugin());
    let directory = scratch_directory();
    thread::scope(|scope| {
        for seed in 1..=THREADS {
            let path = directory.path().join(format!("{seed}.so"));
            let plugin = &plugin;
            scope.spawn(move || flip_bits(&path, plugin, seed, ROUNDS));
        }
    });
}

/// Returns the plugin with only one visible relocation. Reading all of them in each round would take too
/// long.
fn with_one_relocation(plugin: &[u8]) -> Vec<u8> {
    const SECTION_BYTES: usize = size_of::<elf::SectionHeader64<NativeEndian>>();
    const OFFSET_OF_SIZE: usize = 32;
    let header = elf::FileHeader64::<NativeEndian>::parse(plugin).unwrap();
    let table = usize::try_from(header.e_shoff.get(NativeEndian)).unwrap();
    let sections = header.section_headers(NativeEndian, plugin).unwrap();
    let index = sections.iter().position(|section| section.sh_type(NativeEndian) == elf::SHT_RELA).unwrap();
    let one = size_of::<elf::Rela64<NativeEndian>>() as u64;
    patched(plugin, table + index * SECTION_BYTES + OFFSET_OF_SIZE, &one.to_le_bytes())
}

fn flip_bits(path: &Path, plugin: &[u8], seed: u64, rounds: u64) {
    write(path, plugin);
    let file = OpenOptions::new().write(true).open(path).unwrap();
    let mut state = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15);
    let mut random = move |below: usize| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        usize::try_from(state % below as u64).unwrap()
    };
    let edge = plugin.len().min(8 * 1024);
    let mut rejected = 0;
    for round in 0..rounds {
        // The headers are at both ends of the file.
        let position = match round % 4 {
            0 => random(plugin.len()),
            1 => plugin.len() - 1 - random(edge),
            2 => random(1024),
            _ => random(edge),
        };
        let flipped = plugin[position] ^ (1 << random(8));
        file.write_all_at(&[flipped], position as u64).unwrap();
        rejected += u64::from(inspect(path).is_err());
        file.write_all_at(&plugin[position..=position], position as u64).unwrap();
    }
    assert!(rejected > rounds / 100, "seed {seed}: only {rejected} files were rejected");
    inspect(path).unwrap();
}
