//! Validates the function table of a plugin written in C.
//!
//! `libcluster_table` in `include/libcluster_plugin.h` is laid out like [`PluginTable`](crate::abi::table::PluginTable),
//! preceded by `abi_stable`'s metadata: one bit per function, and a pointer that we don't use.

#![allow(unsafe_code, reason = "reads a table that C code has written")]

use std::ffi::c_void;

use abi_stable::prefix_type::PrefixRef;

use crate::interface::table::{PluginTable_Prefix, PluginTable_Ref};

/// The functions in version 2.0, in table order. `LIBCLUSTER_FUNCTIONS` has one bit for each.
const FUNCTIONS: [&str; 8] =
    ["describe", "validate", "start", "update", "stop", "submit", "cancel", "destroy"];

/// The leading fields of `libcluster_table`.
#[repr(C)]
struct CTable {
    functions: u64,
    reserved: *const c_void,
    addresses: [usize; FUNCTIONS.len()],
}

/// Checks that all functions exist, and returns the table.
///
/// # Safety
/// `table` must be null, or point to a `libcluster_table` of this major version that is never freed.
pub(super) unsafe fn table(table: *const c_void) -> Result<PluginTable_Ref, String> {
    let c_table = table.cast::<CTable>();
    if c_table.is_null() || !c_table.is_aligned() {
        return Err("the pointer to its table is not valid".to_owned());
    }
    // SAFETY: the pointer is valid for a table, and the bits are its first field.
    let functions = unsafe { (*c_table).functions };
    let all = (1 << FUNCTIONS.len()) - 1;
    if functions & all != all {
        return Err(format!("`functions` is {functions:#x}; set it to LIBCLUSTER_FUNCTIONS"));
    }
    // SAFETY: the bits show that the table has these functions.
    let addresses = unsafe { (*c_table).addresses };
    if let Some((name, _)) = FUNCTIONS.iter().zip(addresses).find(|(_, address)| *address == 0) {
        return Err(format!("its function `{name}` is NULL"));
    }
    // SAFETY: the table has the layout of a `PluginTable` with its metadata, which the C header test checks.
    Ok(PluginTable_Ref(unsafe { PrefixRef::from_raw::<PluginTable_Prefix>(table.cast()) }))
}

#[cfg(test)]
mod tests {
    use abi_stable::prefix_type::PrefixRefTrait as _;

    use super::*;
    use crate::runtime::{
        export::{ExportDef, Plugin},
        plugin_functions::PluginFunctions,
    };

    struct Empty;
    impl Plugin for Empty {
        const EXPORTS: &'static [ExportDef] = &[];
    }

    #[test]
    fn rust_tables_have_the_layout_of_the_c_header() {
        let rust = PluginFunctions::<Empty>::TABLE.to_prefix_ref().to_raw_ptr().cast::<c_void>();
        // SAFETY: it points to a static table.
        let table = unsafe { table(rust) }.unwrap();
        let expected = PluginFunctions::<Empty>::TABLE;
        assert_eq!(table.describe() as usize, expected.describe() as usize);
        assert_eq!(table.destroy() as usize, expected.destroy() as usize);
    }

    #[test]
    fn incomplete_tables_are_rejected() {
        let error = |functions: u64, missing: usize| {
            let mut c_table =
                CTable { functions, reserved: std::ptr::null(), addresses: [1; FUNCTIONS.len()] };
            c_table.addresses[missing] = 0;
            // SAFETY: the table lives until the end of the call, and is not used afterwards.
            unsafe { table((&raw const c_table).cast()) }.err().unwrap()
        };
        assert!(error(0x7f, 0).ends_with("`functions` is 0x7f; set it to LIBCLUSTER_FUNCTIONS"));
        assert!(error(0xff, 4).ends_with("its function `stop` is NULL"));
        // SAFETY: a null pointer is allowed.
        assert!(unsafe { table(std::ptr::null()) }.is_err());
    }
}
