//! Creates plugins with `plugins new`, and builds them like an author outside of this repository. Cargo uses
//! dependencies that are already built, and no network.

mod guide;
mod new;
mod release;

use std::{
    path::{Path, PathBuf},
    process::{Command, Output},
};

use crate::harness::host::{linked_program, outcome};

/// Longest duration of a command, with its builds.
const SECONDS_MAX: &str = "900";

/// Returns a command in a directory, with `cluster-host` in its PATH.
fn command(directory: &Path, program: &str) -> Command {
    let host = Path::new(env!("CARGO_BIN_EXE_cluster-host-bare"));
    let mut path = linked_program().parent().unwrap().as_os_str().to_owned();
    path.push(":");
    path.push(std::env::var_os("PATH").unwrap());
    let mut command = Command::new("timeout");
    command.args(["--signal=KILL", SECONDS_MAX, program]).current_dir(directory);
    command
        .env("PATH", path)
        .env("CLUSTER_HOST_SDK", concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
        .env("CARGO_NET_OFFLINE", "true")
        .env("CARGO_TERM_COLOR", "never")
        .env("NO_COLOR", "1");
    // Intermediate files are shared with this workspace. The results are in the `target` of the new crate.
    let shared: PathBuf = host.ancestors().nth(2).unwrap().into();
    command.env("CARGO_BUILD_BUILD_DIR", shared);
    for inherited in ["CARGO_TARGET_DIR", "CLUSTER_HOST_API", "CLUSTER_HOST_LOG"] {
        command.env_remove(inherited);
    }
    command
}

/// Runs a command that must succeed, and returns its output.
#[track_caller]
fn run(directory: &Path, program: &str, arguments: &[&str]) -> String {
    let output = command(directory, program).args(arguments).output().unwrap();
    let (code, out, errors) = outcome(&output);
    assert_eq!(code, Some(0), "{program} {arguments:?}:\n{out}\n{errors}");
    out
}

/// Runs `cluster-host`, which may fail.
fn host(directory: &Path, arguments: &[&str]) -> Output {
    command(directory, "cluster-host").args(arguments).output().unwrap()
}
