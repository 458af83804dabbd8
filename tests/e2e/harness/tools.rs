//! Programs of the machine that tests run.

use std::{path::Path, process::Command};

pub(crate) use test_support::need;

use crate::harness::host::{GOSSIP, built, outcome};

/// Runs `make` with the program and the plugins of this test run, in place of a release build.
pub(crate) fn make(arguments: &[&str]) {
    let output = Command::new("make")
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."))
        .args(["--assume-old=build", concat!("PROGRAM=", env!("CARGO_BIN_EXE_cluster-host-bare"))])
        .arg(format!("LIBRARIES={}", built(GOSSIP).parent().unwrap().display()))
        .args(arguments)
        .output()
        .unwrap();
    assert!(output.status.success(), "{:?}", outcome(&output));
}
