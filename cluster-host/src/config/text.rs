//! Reads a config file's text.

use std::{
    borrow::Cow,
    collections::BTreeMap,
    fs::File,
    io::Read as _,
    os::unix::fs::FileTypeExt as _,
    path::{Path, PathBuf},
};

use cluster_sdk::decode_text;
use parking_lot::Mutex;

/// The maximum size of a config file.
pub(crate) const CONFIG_BYTES_MAX: u64 = 1024 * 1024;

/// Returns a file's text, or why it can't be used.
pub(crate) fn read(path: &Path) -> Result<String, String> {
    // A pipe can only be read once, but a command reads its config file several times.
    if path.metadata().is_ok_and(|metadata| metadata.file_type().is_fifo()) {
        static PIPES: Mutex<BTreeMap<PathBuf, Result<String, String>>> = Mutex::new(BTreeMap::new());
        return PIPES.lock().entry(path.to_owned()).or_insert_with(|| read_file(path)).clone();
    }
    read_file(path)
}

fn read_file(path: &Path) -> Result<String, String> {
    let file = File::open(path).map_err(|error| format!("cannot open the file: {error}"))?;
    let mut bytes = Vec::new();
    file.take(CONFIG_BYTES_MAX + 1)
        .read_to_end(&mut bytes)
        .map_err(|error| format!("cannot read the file: {error}"))?;
    if bytes.len() as u64 > CONFIG_BYTES_MAX {
        return Err(format!(
            "the file has more than {CONFIG_BYTES_MAX} bytes, which is too much for a configuration"
        ));
    }
    decode_text(&bytes).map(Cow::into_owned).map_err(|error| error.to_string())
}
