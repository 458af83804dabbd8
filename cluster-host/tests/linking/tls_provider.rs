//! rustls derives a program's provider from its Cargo features, and panics if two are enabled.

use std::process::Command;

const STRATEGIES_WITH_TLS: [&str; 5] =
    ["strategy-basic", "strategy-docker", "strategy-epmd", "strategy-k8s", "strategy-postgres"];

/// Returns the rustls features that a package enables, or `None` if it doesn't depend on rustls.
fn rustls_features(package_and_flags: &str) -> Option<String> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--frozen", "--edges=normal", "--prefix=none", "--format={p} {f}", "--package"])
        .args(package_and_flags.split(' '))
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let tree = String::from_utf8(output.stdout).unwrap();
    tree.lines().find_map(|line| line.strip_prefix("rustls v")).map(str::to_owned)
}

fn providers(package_and_flags: &str) -> Vec<&'static str> {
    let features = rustls_features(package_and_flags).unwrap_or_default();
    ["ring", "aws_lc_rs", "custom-provider"].into_iter().filter(|name| features.contains(name)).collect()
}

#[test]
#[ignore = "runs Cargo"]
fn long_crates_that_need_no_tls_bring_none() {
    for package in [
        "cluster-client --no-default-features",
        "cluster-loader",
        "cluster-sdk",
        "strategy-dns",
        "strategy-gossip",
    ] {
        assert_eq!(rustls_features(package), None, "{package}");
    }
}

#[test]
#[ignore = "runs Cargo"]
fn long_libraries_leave_the_provider_to_the_program() {
    for package in [
        "cluster-client --all-features",
        "cluster-host --no-default-features",
        "cluster-sdk --features=http-no-provider,tls-lenient-no-provider",
    ] {
        assert!(providers(package).is_empty(), "{package}");
    }
    for strategy in STRATEGIES_WITH_TLS {
        assert!(providers(&format!("{strategy} --no-default-features")).is_empty(), "{strategy}");
    }
}

#[test]
#[ignore = "runs Cargo"]
fn long_programs_and_plugin_files_bring_their_own_provider() {
    let others = [
        "cluster-host",
        "cluster-host-bare",
        "cluster-sdk --features=http",
        "cluster-sdk --features=tls-lenient",
    ];
    for package in STRATEGIES_WITH_TLS.into_iter().chain(others) {
        assert_eq!(providers(package), ["ring"], "{package}");
    }
}
