//! Reads the small files that the options name: certificates, keys and `.hosts.erlang`.

use std::{
    fs::{self, File},
    io::{self, Read as _},
    os::unix::fs::PermissionsExt as _,
    path::Path,
};

/// Maximum file size, about four times that of a bundle of all public CAs.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// Returns the content of a regular file. Other kinds are refused, because opening a pipe would block until it has
/// a writer.
pub fn read_small_file(path: &Path) -> io::Result<Vec<u8>> {
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("the file has more than {FILE_BYTES_MAX} bytes")));
    }
    Ok(bytes)
}

/// Returns the permissions of a file. Follows symbolic links.
pub(crate) fn mode(path: &Path) -> Option<u32> {
    Some(fs::metadata(path).ok()?.permissions().mode())
}
