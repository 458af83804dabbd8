//! Runs the examples of the libraries, and compares their output. `cargo test` builds them; no test runs
//! Cargo.

use std::{fs, path::Path, process::Command};

use expect_test::{Expect, expect};

use super::repository;
use crate::harness::host::outcome;

/// Runs an example that `cargo test` has built.
#[track_caller]
fn check(package: &str, example: &str, expected: &Expect) {
    let program =
        Path::new(env!("CARGO_BIN_EXE_cluster-host-bare")).parent().unwrap().join("examples").join(example);
    let source = repository().join(package).join(format!("examples/{example}.rs"));
    let changed = |path: &Path| fs::metadata(path).and_then(|file| file.modified()).ok();
    assert!(changed(&program) >= changed(&source), "{example} is not built: run `cargo build --examples`");
    let output = Command::new(program).output().unwrap();
    let (code, out, errors) = outcome(&output);
    assert_eq!(code, Some(0), "{example}: {errors}");
    expected.assert_eq(&out);
}

#[test]
fn membership_prints_the_expected_lines() {
    check(
        "cluster-core",
        "membership",
        &expect![[r#"
        connect a@10.0.0.2
        connect b@10.0.0.3
         1 node_discovered me@10.0.0.1
         2 node_up me@10.0.0.1
         3 topology_changed 
         4 node_discovered a@10.0.0.2
         5 node_discovered b@10.0.0.3
         6 topology_changed 
         7 node_up a@10.0.0.2
         8 connect_failed b@10.0.0.3: connection refused
        repeated attempts: 1
         9 node_down a@10.0.0.2: connection reset
    "#]],
    );
}
