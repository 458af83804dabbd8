use std::{
    fs::{self, OpenOptions, Permissions},
    os::unix::{
        fs::{FileExt as _, PermissionsExt as _, chown, symlink},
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
use crate::test_plugin::{self as test, padded, patched, plugin, protected_directory, with_handshake, write};

const NOT_A_PLUGIN: &str = "remove it from the plugin directory";
const DT_TEXTREL: u64 = 22;
const DT_RUNPATH: u64 = 29;

/// Returns why a file is rejected, without its path.
#[track_caller]
fn rejection(path: &Path) -> String {
    let line = inspect(path).unwrap_err().to_string();
    assert!(!line.contains('\n'), "{line}");
    let line = line.strip_prefix(&format!("{}: ", path.display())).unwrap();
    line.replace(path.to_str().unwrap(), "FILE").replace(path.parent().unwrap().to_str().unwrap(), "DIR")
}

/// Checks that a file with this content is rejected for a reason that starts and ends with these texts.
#[track_caller]
fn expect_rejected(content: &[u8], reason: &str, help: &str) {
    let directory = protected_directory();
    let path = directory.path().join("x.so");
    write(&path, content);
    let line = rejection(&path);
    assert!(line.starts_with(reason) && line.ends_with(&format!("; {help}")), "{line}");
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
    let directory = protected_directory();
    let path = directory.path().join("libplugin.so");
    write(&path, &plugin());
    let plugin = inspect(&path).unwrap();
    assert_eq!(plugin.manifest.name, "plugin-faulty");
    assert!(plugin.manifest.unwinds);
    assert!(plugin.manifest.exports(cluster_sdk::ExportKind::Strategy, "fixed"));
}

#[test]
fn rejects_other_files() {
    expect_rejected(b"hello", "not a shared library: it starts with \"hello\"", NOT_A_PLUGIN);
    expect_rejected(b"", "empty", "copy or build it again");
    let executable = fs::read(std::env::current_exe().unwrap()).unwrap();
    expect_rejected(&executable, "an executable, not a shared library", NOT_A_PLUGIN);
    // These libraries are loaded into each test.
    let maps = fs::read_to_string("/proc/self/maps").unwrap();
    for name in ["libc.so.6", "libgcc_s.so.1"] {
        let mut paths = maps.lines().filter_map(|line| line.split_whitespace().nth(5));
        let library = fs::read(paths.find(|path| path.ends_with(name)).unwrap()).unwrap();
        expect_rejected(&library, "a valid shared library, but not a cluster-host plugin", NOT_A_PLUGIN);
    }
}

#[test]
fn rejects_plugins_for_other_machines() {
    const HELP: &str = "build it for this machine";
    let plugin = plugin();
    expect_rejected(&patched(&plugin, 4, &[1]), "a 32-bit library, but cluster-host has 64 bits", HELP);
    let other_order = if cfg!(target_endian = "big") { 1 } else { 2 };
    expect_rejected(&patched(&plugin, 5, &[other_order]), "built for the other byte order", HELP);
    let s390x = patched(&plugin, 18, &22_u16.to_le_bytes());
    expect_rejected(&s390x, "built for s390x, but this machine is ", HELP);
    let musl = with_handshake(&plugin, test::TARGET, &padded("x86_64-unknown-linux-musl", 64));
    expect_rejected(&musl, "built for x86_64-unknown-linux-musl, but cluster-host for ", HELP);
    let newer_glibc = replaced(&plugin, b"GLIBC_2.2.5\0", b"GLIBC_9.2.5\0");
    let directory = protected_directory();
    let path = directory.path().join("x.so");
    write(&path, &newer_glibc);
    let error = inspect(&path).unwrap_err();
    assert!(error.reason.to_string().starts_with("needs glibc 9.2, but this machine has "), "{error}");
    assert!(error.help().unwrap().starts_with("build it on a system with glibc "));
    expect_rejected(
        &with_handshake(&plugin, test::CPU_FEATURES, &(1_u64 << 63).to_le_bytes()),
        "needs a processor with features that this version of cluster-host does not know",
        "build it without target-cpu=native",
    );
}

#[test]
fn rejects_unsafe_libraries() {
    let plugin = plugin();
    expect_rejected(
        &with_dynamic_tag(&plugin, DT_RUNPATH),
        "has its own library search path (",
        "run patchelf --remove-rpath FILE",
    );
    expect_rejected(
        &with_dynamic_tag(&plugin, DT_TEXTREL),
        "has relocations in its code (TEXTREL)",
        "build it as position-independent code",
    );
}

#[test]
fn rejects_too_many_library_versions() {
    const COUNT_OFFSET: usize = 2;
    let (plugin, endian) = (plugin(), NativeEndian);
    let header = elf::FileHeader64::<NativeEndian>::parse(&*plugin).unwrap();
    let sections = header.section_headers(endian, &*plugin).unwrap();
    let needs = sections.iter().find(|section| section.sh_type(endian) == elf::SHT_GNU_VERNEED).unwrap();
    let position = usize::try_from(needs.sh_offset(endian)).unwrap() + COUNT_OFFSET;
    let reason = super::elf::read(&*patched(&plugin, position, &[0xff, 0xff])).unwrap_err().to_string();
    assert!(reason.contains("more than 1024 library versions"), "{reason}");
}

#[test]
fn rejects_plugins_for_other_versions() {
    const OTHER_VERSION: &str = "install the version of the plugin for this cluster-host";
    const NEWER: &str = "install a newer cluster-host";
    let plugin = plugin();
    let other_symbol = replaced(&plugin, b"libcluster_plugin_v2__", b"libcluster_plugin_v3__");
    expect_rejected(&other_symbol, "plugin_faulty needs ABI 3.x, but cluster-host has 2.1", OTHER_VERSION);
    let other_major = with_handshake(&plugin, test::ABI_MAJOR, &7_u32.to_le_bytes());
    expect_rejected(&other_major, "plugin_faulty needs ABI 7.x, but cluster-host has 2.1", OTHER_VERSION);
    let other_interface = with_handshake(&plugin, test::INTERFACE, &9_u32.to_le_bytes());
    expect_rejected(&other_interface, "has interface 9, ", NEWER);
    let other_features = with_handshake(&plugin, test::FEATURES_NEEDED, &4_u32.to_le_bytes());
    expect_rejected(&other_features, "needs features that this version of cluster-host does not have", NEWER);
}

#[test]
fn rejects_invalid_handshakes() {
    const HELP: &str = "build it with cluster-sdk's export_plugin!";
    let plugin = plugin();
    for (offset, bytes, reason) in [
        (0, b"X".as_slice(), "the magic number is wrong"),
        (test::NAME, b"\x1b[2J", "the plugin name is not a valid string"),
        (test::EXPORTS, b"s:../../x ", "the export \"s:../../x\" has no valid name"),
    ] {
        let content = with_handshake(&plugin, offset, bytes);
        expect_rejected(&content, &format!("has no valid handshake: {reason}"), HELP);
    }
}

#[test]
fn accepts_a_later_minor_version_of_the_abi() {
    let directory = protected_directory();
    let path = directory.path().join("x.so");
    write(&path, &with_handshake(&plugin(), test::ABI_MINOR, &5_u32.to_le_bytes()));
    assert_eq!(inspect(&path).unwrap().manifest.abi(), "2.5");
}

#[test]
fn rejects_files_that_are_not_regular() {
    let directory = protected_directory();
    let (target, path) = (directory.path().join("good.so"), directory.path().join("x.so"));
    write(&target, &plugin());
    symlink(&target, &path).unwrap();
    assert_eq!(inspect(&path).unwrap().manifest.name, "plugin-faulty");
    fs::remove_file(&target).unwrap();
    assert_eq!(
        rejection(&path),
        "a symbolic link to a missing file, not a regular file; remove it from the plugin directory"
    );
    fs::remove_file(&path).unwrap();

    fs::create_dir(&path).unwrap();
    assert_eq!(rejection(&path), format!("a directory, not a regular file; {NOT_A_PLUGIN}"));
    fs::remove_dir(&path).unwrap();

    let socket = UnixListener::bind(&path).unwrap();
    assert_eq!(rejection(&path), format!("a socket, not a regular file; {NOT_A_PLUGIN}"));
    drop(socket);
    fs::remove_file(&path).unwrap();
    assert_eq!(rejection(&path), "cannot be read: No such file or directory (os error 2)");
}

#[test]
fn does_not_wait_for_the_writer_of_a_fifo() {
    let directory = protected_directory();
    let path = directory.path().join("x.so");
    mknodat(CWD, &path, FileType::Fifo, Mode::from_raw_mode(0o644), 0).unwrap();
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || sender.send(rejection(&path)).unwrap());
    let line = receiver.recv_timeout(Duration::from_secs(20)).unwrap();
    assert_eq!(line, format!("a FIFO, not a regular file; {NOT_A_PLUGIN}"));
}

#[test]
fn rejects_files_that_other_users_can_write_to() {
    let directory = protected_directory();
    let path = directory.path().join("x.so");
    write(&path, &plugin());
    for (mode, line) in [
        (0o664, "group-writable (mode 0664); run chmod g-w FILE"),
        (0o666, "world-writable (mode 0666); run chmod go-w FILE"),
        (0o642, "world-writable (mode 0642); run chmod go-w FILE"),
    ] {
        fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
        assert_eq!(rejection(&path), line);
    }
}

#[test]
#[ignore = "needs root"]
fn as_root_rejects_files_and_directories_of_other_users() {
    let directory = protected_directory();
    let path = directory.path().join("x.so");
    write(&path, &plugin());
    chown(&path, Some(1234), None).unwrap();
    let line = "belongs to uid 1234, but cluster-host runs as uid 0; if you trust it, run chown 0 FILE";
    assert_eq!(rejection(&path), line);
    chown(&path, Some(0), None).unwrap();
    chown(directory.path(), Some(1234), None).unwrap();
    assert!(rejection(&path).starts_with("the directory DIR belongs to uid 1234, but "));
}

#[test]
fn rejects_files_below_directories_that_other_users_can_write_to() {
    let above = protected_directory();
    let directory = above.path().join("plugins");
    fs::create_dir(&directory).unwrap();
    fs::set_permissions(&directory, Permissions::from_mode(0o755)).unwrap();
    let path = directory.join("x.so");
    write(&path, &plugin());
    for directory in [directory.as_path(), above.path()] {
        fs::set_permissions(directory, Permissions::from_mode(0o777)).unwrap();
        let shown = directory.display();
        let rejected = inspect(&path).unwrap_err();
        assert_eq!(
            rejected.reason.to_string(),
            format!("the directory {shown} is world-writable (mode 0777)")
        );
        assert_eq!(rejected.help(), Some(format!("run chmod go-w {shown}")));
        // In a sticky directory, other users cannot replace the file.
        fs::set_permissions(directory, Permissions::from_mode(0o1777)).unwrap();
        inspect(&path).unwrap();
    }
}

#[test]
fn rejects_truncated_plugins() {
    let directory = protected_directory();
    let path = directory.path().join("x.so");
    let plugin = plugin();
    write(&path, &plugin);
    let file = OpenOptions::new().write(true).open(&path).unwrap();
    let lengths = (0..plugin.len()).rev().step_by(64 * 1024).chain((64..=4096).rev().step_by(61));
    for length in lengths {
        file.set_len(length as u64).unwrap();
        let reason = inspect(&path).unwrap_err().reason;
        assert!(reason.to_string().starts_with("cut off: "), "{length}: {reason}");
    }
}

/// A plugin with one wrong bit anywhere is accepted or rejected, without a panic and in a short time.
#[test]
#[ignore = "make test-long"]
fn survives_wrong_bits() {
    const THREADS: u64 = 2;
    const ROUNDS: u64 = 10_000 / THREADS;
    let plugin = with_one_relocation(&plugin());
    let directory = protected_directory();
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
