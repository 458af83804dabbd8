//! Loads plugins into this process.
//!
//! Only a [sealed copy](crate#terms) is ever loaded, because writing to a loaded library's file crashes the
//! process. On Linux, the dynamic loader opens the copy through its descriptor's name in `/proc`. That
//! descriptor is never closed: glibc identifies a library by the name it was opened with, so it would return
//! the old library if the number were reused.
//!
//! The macOS dynamic loader needs a real path, so there the open file is copied to a private directory,
//! loaded and removed.
//!
//! Libraries are never unloaded, because a plugin's threads and thread-local destructors can outlive its
//! instances. Each old version therefore keeps as much memory as its file takes, and up to three file descriptors: the
//! sealed copy, and the socket pair that its own tokio keeps for signals.

#![allow(unsafe_code, reason = "a shared library runs code that the compiler cannot check")]

pub(crate) mod shared_copy;

use std::{
    collections::{HashMap, hash_map::Entry},
    error::Error as _,
    fs::File,
    os::fd::AsRawFd as _,
    path::Path,
    ptr,
    sync::{Arc, LazyLock},
};

use cluster_sdk::{
    abi::{
        PluginEntry, entry_from_symbol,
        handshake::{HANDSHAKE_BYTES, Handshake},
    },
    host::LoadedPlugin,
};
use libloading::os::unix::{Library, RTLD_LOCAL, RTLD_NOW};
use parking_lot::{Mutex, MutexGuard};

use self::shared_copy::open_shared;
use crate::{
    error::LoadError,
    inspect::{ContentHash, InspectedPlugin, PLUGIN_BYTES_MAX, RejectReason},
    platform::{DESCRIPTORS, LOADS_DESCRIPTORS, RTLD_NODELETE},
    private_copy::PrivateCopy,
    source::Source,
};

/// Loads a plugin into this process, or returns it if it's already loaded.
///
/// # Examples
///
/// ```
/// use cluster_loader::{PluginRegistry, connectors, load};
/// use cluster_sdk::ExportKind;
///
/// let registry = PluginRegistry::new().with_builtin(connectors::plugin())?;
/// let plugin = load(registry.find(ExportKind::Connector, "tcp")?)?;
/// assert!(plugin.describe()?.iter().any(|connector| connector.name == "tcp"));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
/// [`LoadError`]. Other plugins are not affected.
pub fn load(source: Source<'_>) -> Result<LoadedPlugin, LoadError> {
    let plugin = match source {
        Source::Builtin(builtin) => return source.check_tables(builtin.entry),
        Source::File(plugin) => plugin,
    };

    // A plugin that aborts on panic would take the daemon down with it. It can still run in its own process,
    // which doesn't go through this function.
    if !plugin.manifest.unwinds {
        return Err(RejectReason::PanicAborts.at(&plugin.path).into());
    }

    // A loaded copy stays valid, even if its file has changed since.
    let loaded = plugin.known_hash().and_then(|hash| loaded_plugins().get(&hash).copied());
    if let Some(loaded) = loaded {
        return Ok(loaded);
    }
    let copy = open_shared(plugin)?;

    // Hold the lock while loading, so that two threads can't load the same code twice.
    match loaded_plugins().entry(plugin.content_hash()?) {
        Entry::Occupied(loaded) => Ok(*loaded.get()),
        Entry::Vacant(entry) => Ok(*entry.insert(load_open_file(copy, plugin)?)),
    }
}

/// Whether this program is statically linked, in which case the dynamic loader can't find any C library
/// function in it.
///
/// `cfg!` can't tell, because a release's static program and its daemon share one build of this crate.
pub(crate) fn is_static_program() -> bool {
    // SAFETY: without a file name, this loads nothing, and returns a handle of the running program.
    let program = unsafe { Library::open(None::<&Path>, RTLD_NOW) };
    // SAFETY: the address is not used.
    !program.is_ok_and(|program| unsafe { program.get::<*const ()>(c"malloc") }.is_ok())
}

/// Loads an open file that has passed the checks.
pub(crate) fn load_open_file(copy: Arc<File>, plugin: &InspectedPlugin) -> Result<LoadedPlugin, LoadError> {
    let library = if LOADS_DESCRIPTORS { open_descriptor(copy, plugin) } else { open_copy(&copy, plugin) };
    let entry = find_entry(library?, plugin)?;
    let tables = Source::File(plugin).check_tables(entry)?;
    tracing::debug!(path = %plugin.path.display(), version = plugin.manifest.version, "plugin loaded");
    Ok(tables)
}

/// Returns the plugins that this process has loaded from files.
fn loaded_plugins() -> MutexGuard<'static, HashMap<ContentHash, LoadedPlugin>> {
    static LOADED: LazyLock<Mutex<HashMap<ContentHash, LoadedPlugin>>> = LazyLock::new(Mutex::default);
    LOADED.lock()
}

/// Loads a library through its file descriptor, as Linux allows.
fn open_descriptor(copy: Arc<File>, plugin: &InspectedPlugin) -> Result<Library, LoadError> {
    // A debugger opens the library by this name too, so the name must not contain `self`.
    let directory = Path::new(DESCRIPTORS).canonicalize().unwrap_or_else(|_| DESCRIPTORS.into());
    let library = open_library(&directory.join(copy.as_raw_fd().to_string()), plugin)?;
    let _never_closed = Arc::into_raw(copy);
    Ok(library)
}

/// Loads a library from a temporary copy, as macOS requires.
fn open_copy(file: &File, plugin: &InspectedPlugin) -> Result<Library, LoadError> {
    let copy = PrivateCopy::new(file, PLUGIN_BYTES_MAX)
        .map_err(|error| RejectReason::NoSealedCopy(error).at(&plugin.path))?;
    open_library(&copy.path(), plugin)
}

fn open_library(path: &Path, plugin: &InspectedPlugin) -> Result<Library, LoadError> {
    // SAFETY: this runs the initialisers of the library. The file has the handshake of a plugin, and the
    // configuration names it. Its code is trusted from here on.
    let library = unsafe { Library::open(Some(path), RTLD_NOW | RTLD_LOCAL | RTLD_NODELETE) };

    // The user has never heard of the copy, so name the original file instead.
    library.map_err(|error| {
        let message = cause(&error).replace(&*path.to_string_lossy(), &plugin.path.to_string_lossy());
        loader_error(plugin, &message)
    })
}

/// Finds the plugin's entry point, and verifies that it has the handshake that we checked in the file.
fn find_entry(library: Library, plugin: &InspectedPlugin) -> Result<&'static PluginEntry, LoadError> {
    // SAFETY: this only returns the address. The bytes there are checked below.
    let symbol = unsafe { library.get::<*const ()>(plugin.symbol.as_bytes()) };
    let symbol = symbol.map_err(|error| loader_error(plugin, &cause(&error)))?.as_raw_ptr();
    let _never_unloaded = library.into_raw();

    // SAFETY: the symbol has the name of a plugin entry, its handshake in the file was checked, and the
    // library stays loaded.
    let entry = unsafe { entry_from_symbol(symbol) };
    if handshake_bytes(entry.handshake()) != &plugin.handshake {
        let path = plugin.path.display();
        return Err(LoadError::Unusable(format!(
            "{path}: its handshake in memory differs from the one in the file"
        )));
    }
    Ok(entry)
}

/// Returns the bytes of a handshake as they are in a file.
fn handshake_bytes(handshake: &Handshake) -> &[u8; HANDSHAKE_BYTES] {
    // SAFETY: a handshake consists of numbers and byte arrays without padding, and has exactly this size.
    unsafe { &*ptr::from_ref(handshake).cast() }
}

/// Returns the dynamic loader's message. `libloading` itself only names the function that failed.
fn cause(error: &libloading::Error) -> String {
    error.source().map_or_else(|| error.to_string(), ToString::to_string)
}

/// Adds the fix to the dynamic loader's message. The loader only reports the cause as text.
fn loader_error(plugin: &InspectedPlugin, message: &str) -> LoadError {
    let help = if message.contains("static TLS") {
        "its thread-local storage is too large for a plugin, which usually comes from jemalloc or another allocator; \
         build it with the system allocator, or with the feature `disable_initial_exec_tls` of tikv-jemallocator"
    } else {
        "install the libraries that 'cluster-host plugins inspect' lists in a system directory, or set LD_LIBRARY_PATH \
         for the daemon; $ORIGIN doesn't work, because a copy of the file is loaded"
    };
    LoadError::Unusable(format!("{}: cannot be loaded: {message}; {help}", plugin.path.display()))
}

#[cfg(test)]
mod tests;
