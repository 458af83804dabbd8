//! `make install` and `make uninstall`.

use std::{fs, process::Command};

use crate::harness::{
    host::{outcome, private_directory},
    tools::make,
};

#[test]
#[ignore = "needs make"]
fn long_the_installed_program_finds_its_plugins_from_any_directory() {
    let root = private_directory();
    let (destination, prefix) = (format!("DESTDIR={}", root.path().display()), "PREFIX=/my programs");
    make(&["install", &destination, prefix]);
    let program = root.path().join("my programs/bin/cluster-host");
    // Many projects have a directory with this name.
    fs::create_dir(root.path().join("plugins")).unwrap();
    let output = Command::new(&program).args(["strategies", "gossip"]).current_dir(&root).output().unwrap();
    let (code, options, errors) = outcome(&output);
    assert!(code == Some(0) && options.contains("multicast_if"), "{options}{errors}");

    let plugins = root.path().join("my programs/lib/cluster-host/plugins");
    fs::write(plugins.join("libstrategy_mine.so"), "").unwrap();
    make(&["uninstall", &destination, prefix]);
    let left: Vec<_> = fs::read_dir(plugins).unwrap().map(|file| file.unwrap().file_name()).collect();
    assert_eq!(left, ["libstrategy_mine.so"]);
    assert!(!program.exists());
}
