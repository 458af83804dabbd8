//! Every application that links `libcluster` has to compile and audit its dependencies.

use std::{collections::BTreeSet, process::Command};

const CRATES_ADDED_MAX: usize = 79;

/// Parts of the names of crates for HTTP, TLS, TOML and the plugin ABI.
const DAEMON_ONLY: [&str; 4] = ["http", "tls", "toml", "abi_stable"];

/// Returns each crate that a package compiles, as `name version`.
fn crates(package: &str) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--frozen", "--edges=normal,build", "--prefix=none", "--package", package])
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let tree = String::from_utf8(output.stdout).unwrap();
    tree.lines().map(|line| Vec::from_iter(line.split(' ').take(2)).join(" ")).collect()
}

#[test]
#[ignore = "runs Cargo"]
fn long_the_library_adds_few_crates_to_tokio() {
    let added = &crates("libcluster") - &crates("tokio");
    assert!(added.len() <= CRATES_ADDED_MAX, "{} crates: {added:#?}", added.len());
}

#[test]
#[ignore = "runs Cargo"]
fn long_only_the_daemon_brings_http_tls_toml_and_the_plugin_abi() {
    let library = crates("libcluster");
    let daemon = crates("cluster-host");

    for part in DAEMON_ONLY {
        assert_eq!(library.iter().find(|name| name.contains(part)), None);
        assert!(daemon.iter().any(|name| name.contains(part)), "{part:?} no longer matches any crate");
    }
}

/// `cargo install` builds a package with its default features.
#[test]
#[ignore = "runs Cargo"]
fn long_the_installed_program_links_our_strategies_and_the_bare_one_none() {
    let strategies = |package: &str| {
        let names = crates(package).into_iter().map(|line| line.split(' ').next().unwrap().to_owned());
        Vec::from_iter(names.filter(|name| name.starts_with("strategy-")))
    };

    let ours = ["basic", "dns", "docker", "epmd", "gossip", "k8s", "postgres"]
        .map(|name| format!("strategy-{name}"));
    assert_eq!(strategies("cluster-host"), ours);
    assert_eq!(strategies("cluster-host-bare"), [""; 0]);
}
