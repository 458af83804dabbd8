//! Compares the ABI with `golden/abi-v2.txt`.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test's helpers may fail the test"
)]

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    mem::{align_of, offset_of, size_of},
    path::Path,
};

use abi_stable::type_layout::{TLData, TLField, TypeLayout};
use cluster_sdk::abi::{
    PluginEntry,
    handshake::{ABI_MAJOR, ABI_MINOR, Handshake, SYMBOL_PREFIX},
    layout,
    table::{Bytes, CODES, Code, HostCtx, Instance, RawReason, Sink, StartArgs},
};

const GOLDEN: &str = "tests/golden/abi-v2.txt";
/// ABI of version 2.0, which never changes.
const FROZEN: &str = include_str!("golden/abi-v2.0.txt");
const HOW: &str = "\
The ABI has changed. If you added functions at the end of a table, or codes, raise ABI_MINOR in handshake.rs, and run
    UPDATE_GOLDEN=1 cargo test -p cluster-sdk --test layout
Other changes break existing plugins: undo them, or raise ABI_MAJOR and change SYMBOL_PREFIX.";

#[test]
#[cfg(target_pointer_width = "64")]
fn sizes_and_offsets_are_fixed() {
    assert_eq!((size_of::<Bytes>(), align_of::<Bytes>()), (16, 8));
    assert_eq!((size_of::<RawReason>(), align_of::<RawReason>()), (32, 8));
    assert_eq!((size_of::<Sink>(), align_of::<Sink>()), (16, 8));
    assert_eq!((size_of::<HostCtx>(), size_of::<Instance>(), size_of::<Code>()), (8, 8, 4));
    assert_eq!((size_of::<StartArgs>(), align_of::<StartArgs>()), (72, 8));
    let places = [
        offset_of!(StartArgs, kind),
        offset_of!(StartArgs, name),
        offset_of!(StartArgs, config),
        offset_of!(StartArgs, context),
        offset_of!(StartArgs, host),
        offset_of!(StartArgs, host_ctx),
    ];
    assert_eq!(places, [0, 8, 24, 40, 56, 64]);
    assert_eq!((size_of::<Handshake>(), align_of::<Handshake>()), (840, 8));
    let places = [
        offset_of!(Handshake, magic),
        offset_of!(Handshake, handshake_bytes),
        offset_of!(Handshake, abi_major),
        offset_of!(Handshake, abi_minor),
        offset_of!(Handshake, interface),
        offset_of!(Handshake, flags),
        offset_of!(Handshake, features_needed),
        offset_of!(Handshake, cpu_features),
        offset_of!(Handshake, sdk),
        offset_of!(Handshake, rustc),
        offset_of!(Handshake, target),
        offset_of!(Handshake, plugin),
        offset_of!(Handshake, version),
        offset_of!(Handshake, exports),
    ];
    assert_eq!(places, [0, 16, 20, 24, 28, 32, 36, 40, 48, 72, 120, 184, 248, 328]);
    assert_eq!((size_of::<PluginEntry>(), align_of::<PluginEntry>()), (848, 8));
}

#[test]
#[cfg(target_pointer_width = "64")]
fn abi_matches_the_golden_file() {
    let found = dump();
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(GOLDEN);
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, &found).unwrap();
    }
    let golden = std::fs::read_to_string(&path).unwrap_or_default();
    let differs = found.lines().zip(golden.lines()).find(|(found, golden)| found != golden);
    assert!(found == golden, "{HOW}\nFirst difference (found, golden): {differs:#?}");
}

/// Types have the same layout, functions the same place, and codes the same value.
#[test]
fn plugins_of_version_2_0_still_work() {
    if let Some(broken) = breaks(FROZEN, &dump()) {
        panic!("{broken}\n{HOW}");
    }
}

#[test]
fn breaking_changes_are_detected() {
    let found = dump();
    let changed = |from: &str, to: &str| {
        assert!(found.contains(from), "{from:?} is not in the dump");
        breaks(FROZEN, &found.replacen(from, to, 1))
    };
    let exited = found.lines().find(|line| line.starts_with("    exited: ")).unwrap();
    let later = format!("{exited}\n    later: unsafe extern \"C\" fn() -> ()");
    for (from, to) in [
        (exited, later.as_str()),
        ("    EXHAUSTED = 10\n", "    EXHAUSTED = 10\n    LATER = 11\n"),
        ("table HostTable: ", "table HostTable: 9"),
    ] {
        assert_eq!(changed(from, to), None, "{from:?} -> {to:?}");
    }
    for (from, to) in [
        ("    log: ", "    before: unsafe extern \"C\" fn() -> ()\n    log: "),
        ("    ptr: *const u8\n", "    ptr: *const u8\n    more: usize\n"),
        ("struct Bytes: 16 bytes", "struct Bytes: 24 bytes"),
        ("    MALFORMED = 3\n", ""),
        ("    MALFORMED = 3\n", "    MALFORMED = 30\n"),
        ("    availability: ", "    available: "),
        ("struct Sink", "struct Drain"),
        ("libcluster_plugin_v2__", "libcluster_plugin_v3__"),
    ] {
        assert!(changed(from, to).is_some(), "{from:?} -> {to:?}");
    }
}

/// Function tables of an older and a newer minor version. The newer one has another function.
mod minor_versions {
    #![allow(
        unsafe_code,
        non_local_definitions,
        non_camel_case_types,
        missing_debug_implementations,
        missing_docs,
        unnameable_types,
        clippy::mem_forget,
        clippy::ptr_as_ptr,
        reason = "emitted by the macros of abi_stable"
    )]

    use abi_stable::{StableAbi, prefix_type::WithMetadata};

    #[repr(C)]
    #[derive(StableAbi)]
    #[sabi(kind(Prefix(prefix_ref = Old_Ref, prefix_fields = Old_Prefix)))]
    struct Old {
        #[sabi(last_prefix_field)]
        echo: extern "C" fn(u64) -> u64,
    }

    #[repr(C)]
    #[derive(StableAbi)]
    #[sabi(kind(Prefix(prefix_ref = New_Ref, prefix_fields = New_Prefix)))]
    struct New {
        #[sabi(last_prefix_field)]
        echo: extern "C" fn(u64) -> u64,
        added: extern "C" fn(),
    }

    const OLD: &WithMetadata<Old> = &WithMetadata::new(Old { echo });
    const NEW: &WithMetadata<New> = &WithMetadata::new(New { echo, added });

    extern "C" fn echo(value: u64) -> u64 {
        value
    }

    extern "C" fn added() {}

    #[test]
    fn older_and_newer_tables_can_be_called() {
        let (old, new) = (OLD.static_as_prefix(), NEW.static_as_prefix());
        assert!(New_Ref(new).added().is_some());
        // SAFETY: both tables start with the same functions.
        let new_in_old_host = Old_Ref(unsafe { new.cast::<Old_Prefix>() });
        assert_eq!(new_in_old_host.echo()(7), 7);
        // SAFETY: as above; the table contains the number of its functions.
        let old_in_new_host = New_Ref(unsafe { old.cast::<New_Prefix>() });
        assert_eq!(old_in_new_host.echo()(7), 7);
        assert!(old_in_new_host.added().is_none(), "the host knows that the function does not exist");
    }
}

/// Returns the first difference that breaks existing plugins.
fn breaks(frozen: &str, found: &str) -> Option<String> {
    let symbol = |text: &str| text.lines().next()?.split_once(", ").map(|(_, symbol)| symbol.to_owned());
    if symbol(frozen) != symbol(found) {
        return Some(format!("the symbol was {:?}", symbol(frozen)));
    }
    let found: BTreeMap<_, _> = found.split("\n\n").skip(1).filter_map(type_of).collect();
    frozen.split("\n\n").skip(1).filter_map(type_of).find_map(|(name, (head, lines))| {
        let Some((head_now, lines_now)) = found.get(name) else {
            return Some(format!("{name} is missing"));
        };
        let is_table = head.starts_with("table");
        if !is_table && head != *head_now {
            return Some(format!("{head} is {head_now}"));
        }
        let (fields, codes) = parts(&lines);
        let (fields_now, codes_now) = parts(lines_now);
        let is_kept = if is_table { fields_now.starts_with(&fields) } else { fields_now == fields };
        if !is_kept {
            return Some(format!("{name} has other fields"));
        }
        codes.iter().find(|code| !codes_now.contains(code)).map(|code| format!("{name} has no {code}"))
    })
}

/// Returns the fields and the codes of a type.
fn parts<'a>(lines: &[&'a str]) -> (Vec<&'a str>, Vec<&'a str>) {
    lines.iter().partition(|line| !line.contains(" = "))
}

/// Type in a dump, with its name, its title and its lines.
fn type_of(block: &str) -> Option<(&str, (&str, Vec<&str>))> {
    let mut lines = block.lines();
    let head = lines.next()?;
    let name = head.split_once(' ')?.1.split(':').next()?;
    Some((name, (head, lines.collect())))
}

/// Returns all types of the SDK in the function tables.
fn dump() -> String {
    let mut types = BTreeMap::new();
    collect(layout::ours(), &mut BTreeSet::new(), &mut types);
    let mut text = format!("ABI {ABI_MAJOR}.{ABI_MINOR}, symbol {SYMBOL_PREFIX}CRATE\n");
    for (name, layout) in types {
        describe(&mut text, name, layout);
        for (_, code, value) in CODES.iter().filter(|(of, ..)| *of == name) {
            writeln!(text, "    {code} = {value}").unwrap();
        }
    }
    text
}

fn collect(
    layout: &'static TypeLayout,
    seen: &mut BTreeSet<usize>,
    types: &mut BTreeMap<&'static str, &'static TypeLayout>,
) {
    if !seen.insert(std::ptr::from_ref(layout).addr()) {
        return;
    }
    if layout.package().as_str() == "cluster-sdk" {
        types.insert(layout.name(), layout);
    }
    for nested in layout.shared_vars().type_layouts() {
        collect(nested(), seen, types);
    }
}

fn describe(text: &mut String, name: &str, layout: &TypeLayout) {
    let fields = match layout.data() {
        TLData::Struct { fields } => fields,
        TLData::PrefixType(prefix) => prefix.fields,
        other => panic!("{name} is {other:?}: only structs and tables cross"),
    };
    let kind = if matches!(layout.data(), TLData::PrefixType(_)) { "table" } else { "struct" };
    writeln!(text, "\n{kind} {name}: {} bytes", layout.size()).unwrap();
    for field in fields.iter() {
        writeln!(text, "    {}: {}", field.name(), shown(&field)).unwrap();
    }
}

fn shown(field: &TLField) -> String {
    let functions: Vec<_> = field.function_range().iter().collect();
    if let [function] = functions.as_slice() {
        let names = function.param_names.as_str().split([',', ';']);
        let types = function.param_type_layouts.iter().map(|layout| layout().full_type().to_string());
        let parameters: Vec<_> =
            names.zip(types).map(|(name, of)| format!("{name}: {}", of.trim())).collect();
        let returned = function
            .return_type_layout()
            .map_or_else(|| "()".to_owned(), |layout| layout().full_type().to_string());
        let safety = if function.fn_qualifs.is_unsafe() { "unsafe " } else { "" };
        return format!("{safety}extern \"C\" fn({}) -> {returned}", parameters.join(", "));
    }
    field.full_type().to_string().trim().to_owned()
}
