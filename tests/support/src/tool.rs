//! Programs of the machine that tests run.

use std::{env, process::Command};

/// Returns the `PATH` with the directories of servers and administration tools, which users often lack.
#[must_use]
pub fn tool_path() -> String {
    format!("{}:/usr/sbin:/sbin", env::var("PATH").unwrap_or_default())
}

/// Checks that a program is installed.
///
/// # Panics
///
/// If it's missing. The message names its Debian package.
#[track_caller]
pub fn need(program: &str, package: &str) {
    let mut search = Command::new("sh");
    search.args(["-c", "command -v \"$0\" >/dev/null", program]).env("PATH", tool_path());
    assert!(
        search.status().is_ok_and(|found| found.success()),
        "{program} is missing (package {package}); install it with `make setup-tests`"
    );
}
