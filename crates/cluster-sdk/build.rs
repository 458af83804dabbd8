//! Passes the compiler version and the target to the handshake. Cargo provides them only to build scripts.

use std::{env, process::Command};

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let rustc = env::var("RUSTC").unwrap_or_else(|_| "rustc".to_owned());
    let version = Command::new(rustc).arg("--version").output().ok();
    let version = version.and_then(|output| String::from_utf8(output.stdout).ok()).unwrap_or_default();
    // Returns "1.95.0" and the date of "rustc 1.95.0 (hash date)".
    let version = version.split_whitespace().nth(1).unwrap_or("unknown");
    println!("cargo::rustc-env=CLUSTER_SDK_RUSTC={version}");
    println!("cargo::rustc-env=CLUSTER_SDK_TARGET={}", env::var("TARGET").unwrap_or_default());
}
