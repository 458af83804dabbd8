//! Files in the plugin directory of a running daemon. `crates/cluster-loader/src/inspect/tests.rs` tests each kind
//! of bad file.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt as _,
};

use crate::harness::{
    host::{DNS, GOSSIP, Host, Launch, Plugins, built, cluster_host, outcome},
    lan::Lan,
};

const ALICE: &str = "alice@127.0.0.1";

/// `plugins` names the bad file with the reason, and the daemon uses the good one.
#[test]
fn a_bad_file_does_not_keep_good_plugins_from_working() {
    let lan = Lan::with(Plugins::with(&[GOSSIP]));
    fs::write(lan.plugins.path().join("text.so"), "just text\n").unwrap();
    let alice = lan.start(ALICE, "");
    alice.wait_up(&[ALICE]);
    let directory = lan.plugins.path().to_str().unwrap();
    let (code, text, errors) = outcome(&cluster_host(&["plugins", "--plugins", directory]));
    assert_eq!((code, errors.as_str()), (Some(0), ""));
    let lines: Vec<&str> = text.lines().filter(|line| line.contains("/text.so: ")).collect();
    assert!(matches!(lines.as_slice(), [line] if line.contains("not a shared library")), "{text}");
}

/// If the configuration needs a plugin that is refused, `check` and `run` fail and name the file and the
/// reason.
#[test]
fn refuses_to_start_without_a_needed_plugin() {
    let lan = Lan::with(Plugins::with(&[]));
    let file = lan.plugins.path().join(GOSSIP);
    fs::write(&file, &fs::read(built(GOSSIP)).unwrap()[..10_000]).unwrap();
    fs::set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
    let (config, plugins) = (lan.config(ALICE, ""), lan.plugins.path().to_owned());
    let host = Host::start(Launch { config, plugins, ..Launch::default() });
    assert_eq!(host.wait_end().code(), Some(2), "{}", host.log());
    let checked = cluster_host(&[
        "check",
        "--config",
        host.config_file().to_str().unwrap(),
        "--plugins",
        lan.plugins.path().to_str().unwrap(),
    ]);
    let (code, out, errors) = outcome(&checked);
    assert_eq!(code, Some(1), "{out}{errors}");
    for text in [host.log(), out + &errors] {
        assert!(text.contains(GOSSIP) && text.contains("cut off"), "{text}");
    }
}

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
    let drop_in = |mode| {
        fs::copy(built(DNS), &new).unwrap();
        fs::set_permissions(&new, Permissions::from_mode(mode)).unwrap();
        fs::rename(&new, &file).unwrap();
    };
    drop_in(0o666);
    logs("rejected");
    fs::set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
    logs("added (dns, ");
    drop_in(0o644);
    logs("replaced");
    fs::remove_file(&file).unwrap();
    logs("removed");
}
