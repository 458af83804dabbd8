//! Runs the examples of the libraries, and compares their output. `cargo test` builds them; no test runs
//! Cargo.

use std::{collections::BTreeSet, fs, path::Path, process::Command};

use expect_test::{Expect, expect};

use super::repository;
use crate::harness::host::outcome;

/// Runs an example that `cargo test` has built.
#[track_caller]
fn check(package: &str, example: &str, expected: &Expect) {
    let program =
        Path::new(env!("CARGO_BIN_EXE_cluster-host")).parent().unwrap().join("examples").join(example);
    let source = repository().join(package).join(format!("examples/{example}.rs"));
    let changed = |path: &Path| fs::metadata(path).and_then(|file| file.modified()).ok();
    assert!(changed(&program) >= changed(&source), "{example} is not built: run `cargo build --examples`");
    let output = Command::new(program).output().unwrap();
    let (code, out, errors) = outcome(&output);
    assert_eq!(code, Some(0), "{example}: {errors}");
    expected.assert_eq(&out);
}

#[test]
fn each_example_has_a_test() {
    let source = fs::read_to_string(repository().join("tests/e2e/guide/examples.rs")).unwrap();
    for package in ["cluster-core", "cluster-host"] {
        let examples = fs::read_dir(repository().join(package).join("examples")).unwrap();
        let examples: BTreeSet<_> =
            examples.map(|entry| entry.unwrap().path().file_stem().unwrap().to_owned()).collect();
        for example in examples {
            let call = format!("check(\"{package}\", \"{}\"", example.display());
            // rustfmt may break the call into several lines.
            let words: String = source.split_whitespace().collect();
            let call: String = call.split_whitespace().collect();
            assert!(words.contains(&call), "no test runs {package}/examples/{}", example.display());
        }
    }
}

#[test]
fn embed_prints_the_expected_lines() {
    check(
        "cluster-host",
        "embed",
        &expect![[r#"
            3 members are up
            member: a@10.0.0.2
            member: b@10.0.0.3
            member: service@10.0.0.1
            end of the list
            changed topology: shop
            up: c@10.0.0.4
            down: b@10.0.0.3
            left: b@10.0.0.3
            stopped
        "#]],
    );
}

#[test]
fn static_plugin_prints_the_expected_lines() {
    check(
        "cluster-host",
        "static_plugin",
        &expect![[r#"
        db@10.0.0.8 at 10.0.0.8 of Some("machines")
        web@10.0.0.7 at 10.0.0.7 of Some("machines")
    "#]],
    );
}

#[test]
fn members_prints_the_expected_lines() {
    check(
        "cluster-host",
        "members",
        &expect![[r#"
        gone@127.0.0.2 is discovered: down by shop
        there@127.0.0.1 is up: up by shop
        shop is running
        gone: connection refused
    "#]],
    );
}

#[test]
fn connector_prints_the_expected_lines() {
    check(
        "cluster-host",
        "connector",
        &expect![[r#"
        a@one.eu: up 
        b@two.eu: up 
        c@one.us: discovered c@one.us is not in eu
    "#]],
    );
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
