//! Runs the recipes of the guide as they are printed. These tests run in a [lab](crate::lab), where the
//! servers have their usual ports.

use std::{fs, process::Command};

use crate::host::outcome;

/// Returns the blocks of a page in `docs/strategies/` that begin with this text after their fence, such as
/// `toml`.
pub(crate) fn blocks(page: &str, language: &str) -> Vec<String> {
    let page =
        fs::read_to_string(format!("{}/../docs/strategies/{page}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let blocks = page.split("```").filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'));
    blocks.map(str::to_owned).collect()
}

/// Replaces `/run` in the lab by a directory that has only an empty `/run/secrets`.
pub(crate) fn mount_run() {
    output(Command::new("mount").args(["-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run"]));
    fs::create_dir("/run/secrets").unwrap();
}

/// Runs a command that must succeed, and returns its output.
#[track_caller]
pub(crate) fn output(command: &mut Command) -> String {
    let (code, out, errors) = outcome(&command.output().unwrap());
    assert_eq!(code, Some(0), "{command:?}: {out}{errors}");
    out
}
