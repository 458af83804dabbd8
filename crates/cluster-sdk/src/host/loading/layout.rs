//! Compares the function tables of a plugin and a host that were built separately.
//!
//! `abi_stable` checks that an implementation has everything an interface requires. Its own loader always treats the
//! host as the interface, so a newer host would reject older plugins. Here, **the older side is the interface**, and
//! the newer side may have extra functions at the end of a table. All builds with the same minor version must therefore
//! have the same functions.

use abi_stable::{
    StableAbi,
    abi_stability::abi_checking::{AbiInstability, AbiInstabilityError, check_layout_compatibility},
    type_layout::{TLFieldOrFunction, TypeLayout},
};

use crate::interface::{handshake::ABI_MINOR, table::PluginTable_Ref};

/// The maximum length of an error message. `abi_stable`'s errors run to several pages.
const ERROR_CHARS_MAX: usize = 300;

/// Checks that a plugin's tables are compatible with this build's.
///
/// # Errors
/// Returns a one-line description of the first difference.
pub fn check(theirs: &'static TypeLayout, their_minor: u32) -> Result<(), String> {
    compare(ours(), ABI_MINOR, theirs, their_minor)
}

/// Returns the layout of this build's tables.
#[must_use]
pub fn ours() -> &'static TypeLayout {
    <PluginTable_Ref as StableAbi>::LAYOUT
}

fn compare(
    ours: &'static TypeLayout,
    our_minor: u32,
    theirs: &'static TypeLayout,
    their_minor: u32,
) -> Result<(), String> {
    let (interface, implementation) = if their_minor < our_minor { (theirs, ours) } else { (ours, theirs) };
    let Err(found) = check_layout_compatibility(interface, implementation) else {
        return Ok(());
    };
    // `abi_stable` also compares crate versions, so SDK 0.2 would reject 0.1. Only the layout matters here.
    let is_real = |err: &&AbiInstability| !matches!(err, AbiInstability::PackageVersion(_));
    let real = found.errors.iter().find_map(|err| Some((err, err.errs.iter().find(is_real)?)));
    real.map_or(Ok(()), |(err, first)| Err(one_line(err, first)))
}

fn one_line(err: &AbiInstabilityError, first: &AbiInstability) -> String {
    // Pointers are named "0", functions appear twice, and their parameters show up as a comma-separated list.
    let mut place: Vec<_> = err.stack_trace.iter().map(|step| name(&step.found)).collect();
    place.retain(|step| *step != "0" && !step.contains(','));
    place.dedup();
    let mut shown = err.clone();
    shown.errs = vec![first.clone()].into();
    let shown = shown.to_string();
    // `abi_stable` prints the location, both layouts, and then "Error:" followed by the difference.
    let what = shown.rsplit_once("Error:").map_or(shown.as_str(), |(_, what)| what);
    let words = what.split_whitespace().collect::<Vec<_>>().join(" ");
    let place = if place.is_empty() { "the table".to_owned() } else { place.join(".") };
    let line = format!("ABI layout differs at {place}: {words}");
    line.chars().take(ERROR_CHARS_MAX).collect()
}

fn name(step: &TLFieldOrFunction) -> &'static str {
    match step {
        TLFieldOrFunction::Field(field) => field.name(),
        TLFieldOrFunction::Function(function) => function.name.as_str(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(
        unsafe_code,
        dead_code,
        non_local_definitions,
        non_camel_case_types,
        unused_qualifications,
        missing_debug_implementations,
        unnameable_types,
        clippy::mem_forget,
        clippy::ptr_as_ptr,
        reason = "emitted by the macros of abi_stable"
    )]

    use abi_stable::StableAbi;

    use super::*;

    /// Defines a table of a past or future version of the SDK.
    macro_rules! version {
        ($module:ident { $($function:ident: $type:ty),+ ; $last:ident: $last_type:ty $(; $added:ident: $added_type:ty)* }) => {
            mod $module {
                use abi_stable::StableAbi;
                #[repr(C)]
                #[derive(StableAbi)]
                #[sabi(kind(Prefix(prefix_ref = Table_Ref, prefix_fields = Table_Prefix)))]
                pub(super) struct Table {
                    $($function: $type,)+
                    #[sabi(last_prefix_field)]
                    $last: $last_type,
                    $($added: $added_type,)*
                }
            }
        };
    }

    version!(first { echo: extern "C" fn(u64) -> u64; stop: extern "C" fn(u32) });
    version!(second { echo: extern "C" fn(u64) -> u64; stop: extern "C" fn(u32); more: extern "C" fn(u8) });
    version!(changed { echo: extern "C" fn(u32) -> u64; stop: extern "C" fn(u32) });
    version!(swapped { stop: extern "C" fn(u32); echo: extern "C" fn(u64) -> u64 });

    fn layout<T: StableAbi>() -> &'static TypeLayout {
        T::LAYOUT
    }

    #[test]
    fn functions_may_only_be_added_at_the_end() {
        let (first, second) = (layout::<first::Table_Ref>(), layout::<second::Table_Ref>());
        assert_eq!(compare(first, 0, first, 0), Ok(()));
        assert_eq!(compare(first, 0, second, 1), Ok(()), "newer plugin");
        assert_eq!(compare(second, 1, first, 0), Ok(()), "older plugin");
        for wrong in [layout::<changed::Table_Ref>(), layout::<swapped::Table_Ref>()] {
            for (ours, theirs) in [(0, 0), (0, 1), (1, 0)] {
                let line = compare(first, ours, wrong, theirs).unwrap_err();
                assert!(line.starts_with("ABI layout differs at ") && !line.contains('\n'), "{line}");
            }
        }
        let line = compare(first, 0, layout::<changed::Table_Ref>(), 0).unwrap_err();
        assert!(line.starts_with("ABI layout differs at echo: mismatched"), "{line}");
        let line = compare(second, 1, first, 1).unwrap_err();
        assert!(line.contains("too many fields"), "one minor version must be one set of functions: {line}");
    }
}
