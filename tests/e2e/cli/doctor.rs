//! `cluster-host doctor` finds the cause of a problem, and suggests a fix. Each strategy and connector has the tests of
//! its own checks.

mod daemon;
mod plugins;
mod source;

use crate::harness::doctor::Setup;

/// The output has the checks, a fix for each failed one, and a summary in the last line. Without a terminal,
/// it has no escape sequences.
#[test]
fn prints_checks_fixes_and_a_summary() {
    let plugins = crate::harness::host::Plugins::with(&[crate::harness::host::BASIC]);
    let config =
        "[topologies.t]\nstrategy = \"file\"\nconnect = \"none\"\nconfig = { path = \"/nowhere/nodes\" }\n";
    let setup = Setup::new(config, plugins.path());
    let (code, out, errors) = setup.run(&["--without-daemon"]);
    assert_eq!((code, errors.as_str()), (Some(1), ""));
    let lines: Vec<&str> = out.lines().collect();
    assert!(lines[0].starts_with("CHECK") && lines[1].starts_with("config"), "{out}");
    let last = lines.last().unwrap();
    assert!(last.starts_with("check failed: ") && last.contains("/nowhere/nodes"), "{out}");
    assert!(!out.contains('\x1b'), "{out:?}");
}

#[test]
fn rejects_an_unknown_topology() {
    let plugins = crate::harness::host::Plugins::with(&[crate::harness::host::GOSSIP]);
    let config = "[topologies.lan]\nstrategy = \"gossip\"\nconnect = \"none\"\n";
    let setup = Setup::new(config, plugins.path());
    let (code, _, errors) = setup.run(&["--without-daemon", "--topology", "lane"]);
    assert!(code == Some(2) && errors.contains("no topology \"lane\"") && errors.contains("lan"), "{errors}");
}
