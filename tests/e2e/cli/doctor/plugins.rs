//! Missing and refused plugins, and errors in the configuration.

use std::fs;

use expect_test::expect;

use super::Setup;
use crate::harness::host::{FAULTY, Plugins};

const CONFIG: &str =
    "[topologies.t]\nstrategy = \"fixed\"\nconnect = \"none\"\nconfig = { nodes = [\"a@127.0.0.1\"] }\n";

#[test]
fn passes_with_the_needed_plugin() {
    let plugins = Plugins::with(&[FAULTY]);
    Setup::new(CONFIG, plugins.path()).diagnose().check_passed();
}

#[test]
fn reports_an_unknown_strategy() {
    let plugins = Plugins::with(&[]);
    Setup::new(CONFIG, plugins.path()).diagnose().check(&expect![[r#"
        fail plugin [] DIR/host.toml:2: topologies.t.strategy: no plugin has the strategy "fixed" (searched PLUGINS)
          fix: add the plugin to PLUGINS, choose another directory with --plugins, or use cluster-host-bundle, which contains the standard strategies
        check failed: plugin: DIR/host.toml:2: topologies.t.strategy: no plugin has the strategy "fixed" (searched PLUGINS); to fix it: add the plugin to PLUGINS, choose another directory with --plugins, or use cluster-host-bundle, which contains the standard strategies.
    "#]]);
    let plugins = Plugins::with(&[FAULTY]);
    Setup::new(&CONFIG.replace("fixed", "fixd"), plugins.path()).diagnose().check(&expect![[r#"
        fail plugin [] DIR/host.toml:2: topologies.t.strategy: no plugin has the strategy "fixd" (searched PLUGINS)
          fix: did you mean `fixed`? possible: `breaks`, `fails`, `finishes`, `fixed`, `noisy`, `panics`, `reports_empty`, `slow`, `static_list`, `stuck`, `too_many`
        check failed: plugin: DIR/host.toml:2: topologies.t.strategy: no plugin has the strategy "fixd" (searched PLUGINS); to fix it: did you mean `fixed`? possible: `breaks`, `fails`, `finishes`, `fixed`, `noisy`, `panics`, `reports_empty`, `slow`, `static_list`, `stuck`, `too_many`.
    "#]]);
}

/// A file that everyone can write to is refused, with the command that fixes it.
#[test]
fn names_the_fix_for_a_refused_plugin() {
    let plugins = Plugins::with(&[FAULTY]);
    let mode = std::os::unix::fs::PermissionsExt::from_mode(0o666);
    fs::set_permissions(plugins.path().join(FAULTY), mode).unwrap();
    Setup::new(CONFIG, plugins.path()).diagnose().check(&expect![[r#"
        fail plugin [] DIR/host.toml:2: topologies.t.strategy: no plugin has the strategy "fixed" (searched PLUGINS): PLUGINS/libplugin_faulty.so is not loaded: PLUGINS/libplugin_faulty.so is world-writable (mode 0666)
          fix: run chmod go-w PLUGINS/libplugin_faulty.so
        check failed: plugin: DIR/host.toml:2: topologies.t.strategy: no plugin has the strategy "fixed" (searched PLUGINS): PLUGINS/libplugin_faulty.so is not loaded: PLUGINS/libplugin_faulty.so is world-writable (mode 0666); to fix it: run chmod go-w PLUGINS/libplugin_faulty.so.
    "#]]);
}

#[test]
fn reports_errors_of_the_configuration_first() {
    let plugins = Plugins::with(&[FAULTY]);
    Setup::new(&CONFIG.replace("nodes", "node"), plugins.path()).diagnose().check(&expect![[r#"
        fail config [] DIR/host.toml:4: topologies.t.config.node: unknown key
          fix: did you mean `nodes`? possible: `error`, `nodes`, `partial`, `ttl`
        check failed: config: DIR/host.toml:4: topologies.t.config.node: unknown key; to fix it: did you mean `nodes`? possible: `error`, `nodes`, `partial`, `ttl`.
    "#]]);
    Setup::new(&CONFIG.replace("connect", "conect"), plugins.path()).diagnose().check(&expect![[r#"
        fail config [] DIR/host.toml:3: topologies.t.conect: unknown key
          fix: did you mean `connect`? possible: `allow`, `config`, `connect`, `failure_detector`, `members_max`, `opts`, `prune`, `seeds`, `strategy`
        check failed: config: DIR/host.toml:3: topologies.t.conect: unknown key; to fix it: did you mean `connect`? possible: `allow`, `config`, `connect`, `failure_detector`, `members_max`, `opts`, `prune`, `seeds`, `strategy`.
    "#]]);
}
