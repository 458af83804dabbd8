//! The symbol that a plugin exports.

#![allow(unsafe_code, reason = "the name of the symbol and the handshake show what it points to")]

use std::{ffi::c_void, fmt};

use abi_stable::{
    library::{AbiHeaderRef, CheckTypeLayout, LibHeader, RootModule, RootModuleResult},
    marker_type::ErasedPrefix,
    prefix_type::PrefixRefTrait,
    sabi_types::VersionStrings,
    std_types::{ROk, RStr},
};

use super::{
    export::{Plugin, exports_text},
    plugin_functions::PluginFunctions,
};
use crate::interface::{handshake::Handshake, table::PluginTable_Ref};

/// The contents of a plugin's exported symbol: its handshake, and a pointer to its function table.
///
/// # Examples
///
/// ```
/// # use cluster_sdk::{Context, Discover, Node, Result, View, schemars, serde};
/// # #[derive(serde::Deserialize, schemars::JsonSchema)]
/// # #[serde(crate = "cluster_sdk::serde")]
/// # #[schemars(crate = "cluster_sdk::schemars")]
/// # struct Config {}
/// # struct Here;
/// # impl Discover for Here {
/// #     const NAME: &'static str = "here";
/// #     type Config = Config;
/// #     fn new(_: &Config) -> Result<Self> { Ok(Self) }
/// #     async fn discover(&mut self, _: &Config, _: &Context) -> Result<View> {
/// #         Ok(View::complete([Node::try_new("a@h")?]))
/// #     }
/// # }
/// # cluster_sdk::plugin!(discover: [Here]);
/// use cluster_sdk::host::LoadedPlugin;
///
/// // The handshake can be read before any plugin code runs.
/// let entry = plugin();
/// assert_eq!(entry.handshake().exports().count(), 1);
/// assert!(LoadedPlugin::from_entry(entry).is_ok());
/// ```
#[repr(C)]
pub struct PluginEntry {
    handshake: Handshake,
    header: HeaderPtr,
}

/// Points to an `abi_stable` header, or to a C plugin's table. The handshake says which.
#[repr(transparent)]
struct HeaderPtr(*const LibHeader);

// SAFETY: the pointer refers to an immutable static.
unsafe impl Sync for HeaderPtr {}
// SAFETY: as above.
unsafe impl Send for HeaderPtr {}

impl RootModule for PluginTable_Ref {
    abi_stable::declare_root_module_statics! {PluginTable_Ref}
    const BASE_NAME: &'static str = "libcluster_plugin";
    const NAME: &'static str = "libcluster_plugin";
    // Unused: the handshake carries the version.
    const VERSION_STRINGS: VersionStrings = VersionStrings { version: RStr::from_str("1.0.0") };
}

/// Returns the header that a plugin stores in a `static`. Used by the macros.
#[doc(hidden)]
#[must_use]
pub const fn header<P: Plugin>() -> LibHeader {
    extern "C" fn construct<P: Plugin>() -> RootModuleResult {
        // SAFETY: `header` restores the erased type.
        ROk(unsafe { PluginFunctions::<P>::TABLE.to_prefix_ref().cast::<ErasedPrefix>() })
    }
    // SAFETY: `construct` returns an erased `PluginTable_Ref`.
    unsafe { LibHeader::from_constructor::<PluginTable_Ref>(construct::<P>, CheckTypeLayout::Yes) }
}

/// Returns the entry at the address of an exported symbol.
///
/// # Safety
/// The symbol's name must start with [`SYMBOL_PREFIX`](crate::abi::handshake::SYMBOL_PREFIX), and the library must never be
/// unloaded. The caller must already have checked the magic, major version and target in the file's handshake.
#[must_use]
pub unsafe fn entry_from_symbol(symbol: *const c_void) -> &'static PluginEntry {
    // SAFETY: the caller checked that this is an entry.
    unsafe { &*symbol.cast::<PluginEntry>() }
}

impl PluginEntry {
    /// Creates an entry. Used by the macros.
    #[doc(hidden)]
    #[must_use]
    pub const fn new<P: Plugin>(
        plugin: &str,
        version: &str,
        repository: &str,
        header: &'static LibHeader,
    ) -> Self {
        let handshake = Handshake::new(plugin, version, repository, exports_text(P::EXPORTS));
        Self { handshake, header: HeaderPtr(header) }
    }

    /// Returns the handshake.
    #[must_use]
    pub const fn handshake(&self) -> &Handshake {
        &self.handshake
    }

    /// Returns the pointer to a C plugin's table.
    pub(crate) const fn c_table(&self) -> *const c_void {
        self.header.0.cast()
    }

    /// Returns the header, once `abi_stable` has checked its magic and version.
    pub(crate) fn library(&'static self) -> Result<&'static LibHeader, String> {
        // SAFETY: the handshake says that this is an `abi_stable` header, and every version of that starts
        // with an `AbiHeader`.
        let header = unsafe { std::mem::transmute::<*const LibHeader, AbiHeaderRef>(self.header.0) };
        header.upgrade().map_err(|err| err.to_string())
    }
}

impl fmt::Debug for PluginEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PluginEntry").field(&self.handshake).finish()
    }
}
