//! Files in the plugin directory of a running daemon. `crates/cluster-loader/src/inspect/tests.rs` tests each kind
//! of bad file.

use std::{fs, os::unix::fs::symlink};

use crate::harness::{
    host::{DNS, FAULTY, Host, Launch, Plugins, built, with_version},
    lan::Lan,
};

const ALICE: &str = "alice@127.0.0.1";

#[test]
fn the_log_reports_each_change_of_a_plugin_file() {
    let lan = Lan::new();
    let alice = lan.start(ALICE, "");
    alice.wait_up(&[ALICE]);
    let (new, file) = (lan.plugins.path().join("new"), lan.plugins.path().join(DNS));
    let logs = |change: &str| {
        let line = format!("reloaded: plugin file {} {change}", file.display());
        alice.wait_for(&line, || alice.log().contains(&line).then_some(()));
    };
    let drop_in = |content: &[u8]| {
        fs::write(&new, content).unwrap();
        fs::rename(&new, &file).unwrap();
    };
    drop_in(b"just text");
    logs("rejected");
    drop_in(&fs::read(built(DNS)).unwrap());
    logs("added (dns, ");
    drop_in(&with_version(DNS, "9.9.9"));
    logs("replaced");
    fs::remove_file(&file).unwrap();
    logs("removed");
}

fn start_fixed(plugins: &Plugins) -> Host {
    let config = "[topologies.t]\nstrategy = 'fixed'\nconfig.nodes = ['a@h']".to_owned();
    let host = Host::start(Launch { config, plugins: plugins.path().into(), ..Launch::default() });
    host.wait_up(&["a@h"]);
    host
}

/// Configuration management tools copy their files on every run.
#[test]
fn a_copy_with_the_same_contents_restarts_nothing() {
    let plugins = Plugins::with(&[FAULTY]);
    let host = start_fixed(&plugins);

    let new = plugins.path().join("new");
    fs::copy(built(FAULTY), &new).unwrap();
    fs::rename(&new, plugins.path().join(FAULTY)).unwrap();

    // The daemon may have noticed the file before it's asked to, so look at all of its reloads.
    assert!(host.cli("reload").status.success());
    host.terminate();
    let log = host.log();
    let reloads: Vec<_> = log.lines().filter(|line| line.contains("reloaded: ")).collect();
    assert!(!reloads.is_empty() && reloads.iter().all(|line| line.contains("no changes")), "{log}");
}

#[test]
fn a_file_that_is_replaced_behind_a_link_is_loaded() {
    let plugins = Plugins::with(&[]);
    let store = Plugins::with(&[FAULTY]);
    symlink(store.path().join(FAULTY), plugins.path().join(FAULTY)).unwrap();
    let host = start_fixed(&plugins);

    for version in ["8.8.8", "9.9.9"] {
        fs::write(store.path().join(FAULTY), with_version(FAULTY, version)).unwrap();
        host.wait_topology("t", version, |topology| topology["plugin_version"] == version);
    }
}
