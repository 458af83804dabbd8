//! The Erlang cookie as the secret of gossip.

use std::fs;

use crate::harness::host::{EPMD, GOSSIP, Plugins, private_directory};

/// Without `secret`, `authenticated_gossip` uses the cookie of the connector, so their cookie options must be
/// equal.
#[test]
fn check_requires_one_cookie_for_strategy_and_connector() {
    let check = |config: &str| {
        let scratch = private_directory();
        let path = scratch.path().join("host.toml");
        let text = format!(
            "[node]\nname = 'a@127.0.0.1'\n[topologies.t]\nstrategy = 'authenticated_gossip'\nconfig = {{ {config} }}\n\
             connect = {{ erlang = {{ cookie_env = 'COOKIE' }} }}\n"
        );
        fs::write(&path, text).unwrap();
        let plugins = Plugins::with(&[GOSSIP, EPMD]);
        let output = std::process::Command::new(env!("CARGO_BIN_EXE_cluster-host-bare"))
            .args([
                "check".as_ref(),
                "--config".as_ref(),
                path.as_os_str(),
                "--plugins".as_ref(),
                plugins.path().as_os_str(),
            ])
            .output()
            .unwrap();
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    let error =
        "config.cookie_env: differs from the connector \"erlang\", but the strategy uses the same cookie";
    assert!(check("").contains(error), "{}", check(""));
    for valid in ["cookie_env = 'COOKIE'", "secret = 's'"] {
        assert!(!check(valid).contains("cookie"), "{}", check(valid));
    }
}
