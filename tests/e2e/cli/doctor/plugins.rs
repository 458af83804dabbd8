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
          fix: add the plugin to PLUGINS, choose another directory with --plugins, or install cluster-host with Cargo, which builds the standard strategies in
        check failed: plugin: DIR/host.toml:2: topologies.t.strategy: no plugin has the strategy "fixed" (searched PLUGINS); to fix it: add the plugin to PLUGINS, choose another directory with --plugins, or install cluster-host with Cargo, which builds the standard strategies in.
    "#]]);
    let plugins = Plugins::with(&[FAULTY]);
    Setup::new(&CONFIG.replace("fixed", "fixd"), plugins.path()).diagnose().check(&expect![[r#"
        fail plugin [] DIR/host.toml:2: topologies.t.strategy: no plugin has the strategy "fixd" (searched PLUGINS)
          fix: did you mean `fixed`? possible: `breaks`, `fails`, `finishes`, `fixed`, `noisy`, `panics`, `reports_empty`, `slow`, `static_list`, `stuck`, `too_many`
        check failed: plugin: DIR/host.toml:2: topologies.t.strategy: no plugin has the strategy "fixd" (searched PLUGINS); to fix it: did you mean `fixed`? possible: `breaks`, `fails`, `finishes`, `fixed`, `noisy`, `panics`, `reports_empty`, `slow`, `static_list`, `stuck`, `too_many`.
    "#]]);
}

#[test]
fn names_the_fix_for_a_damaged_plugin() {
    let plugins = Plugins::with(&[]);
    fs::write(plugins.path().join(FAULTY), "").unwrap();
    Setup::new(CONFIG, plugins.path()).diagnose().check(&expect![[r#"
        fail plugin [] DIR/host.toml:2: topologies.t.strategy: no plugin has the strategy "fixed" (searched PLUGINS): PLUGINS/libplugin_faulty.so is not loaded: empty
          fix: copy or build it again
        check failed: plugin: DIR/host.toml:2: topologies.t.strategy: no plugin has the strategy "fixed" (searched PLUGINS): PLUGINS/libplugin_faulty.so is not loaded: empty; to fix it: copy or build it again.
    "#]]);
}

#[test]
fn warns_about_a_world_writable_file_or_directory() {
    let plugins = Plugins::with(&[FAULTY]);
    for path in [plugins.path(), &plugins.path().join(FAULTY)] {
        fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(0o777)).unwrap();
    }
    Setup::new(CONFIG, plugins.path()).diagnose().check_warned(&expect![[r#"
        warn plugin [] PLUGINS is world-writable, so any user who can reach it can run code in the daemon
          fix: run 'chmod o-w PLUGINS', unless no other user can reach it, as in a container
        warn plugin [] PLUGINS/libplugin_faulty.so is world-writable, so any user who can reach it can run code in the daemon
          fix: run 'chmod o-w PLUGINS/libplugin_faulty.so', unless no other user can reach it, as in a container
        no check failed, but there is a warning: plugin: PLUGINS is world-writable, so any user who can reach it can run code in the daemon; to fix it: run 'chmod o-w PLUGINS', unless no other user can reach it, as in a container.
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
