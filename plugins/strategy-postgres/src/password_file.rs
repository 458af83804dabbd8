//! libpq's password file: <https://www.postgresql.org/docs/17/libpq-pgpass.html>.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
};

use cluster_sdk::{Result, Secret, anyhow::Context as _};

/// Whether we have already warned about the file's permissions. With several hosts, it's read at every interval.
static HAS_WARNED: AtomicBool = AtomicBool::new(false);

/// Returns the password from the first line that matches the host, port, database and user.
pub(crate) fn find(path: &Path, wanted: [&str; 4]) -> Result<Option<String>> {
    let Some(file) = fs::metadata(path).ok().filter(|file| file.is_file() && file.len() > 0) else {
        return Ok(None);
    };
    if file.permissions().mode() & 0o077 != 0 {
        if !HAS_WARNED.swap(true, Ordering::Relaxed) {
            tracing::warn!(fix = "chmod 600", "password file is not used: other users have access");
        }
        return Ok(None);
    }
    let text = Secret::file(path).exact().reveal().context("reading the password file")?;
    Ok(text.lines().filter(|line| !line.starts_with('#')).find_map(|line| {
        let [host, port, dbname, user, password] = fields(line).first_chunk()?.clone();
        let is_match = [host, port, dbname, user]
            .iter()
            .zip(wanted)
            .all(|(field, wanted)| field == "*" || field == wanted);
        is_match.then_some(password)
    }))
}

/// Splits a line at every `:` that isn't escaped with `\`.
fn fields(line: &str) -> Vec<String> {
    let (mut fields, mut field, mut characters) = (Vec::new(), String::new(), line.chars());
    while let Some(character) = characters.next() {
        match character {
            ':' => fields.push(std::mem::take(&mut field)),
            '\\' => field.push(characters.next().unwrap_or('\\')),
            _ => field.push(character),
        }
    }
    fields.push(field);
    fields
}
