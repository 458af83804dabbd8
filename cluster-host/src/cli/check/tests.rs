use std::{fs, path::Path};

use cluster_loader::PluginRegistry;
use cluster_sdk::{ConfigError, Context, Discover, LocalNode, View, schemars, serde};
use expect_test::{Expect, expect};

use super::*;

/// A strategy that checks its options and the name of the local node.
struct Picky;

#[derive(Debug, serde::Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "only parsed")]
struct PickyConfig {
    hosts: Vec<String>,
    #[serde(default)]
    interval: u16,
}

impl Discover for Picky {
    const NAME: &'static str = "picky";
    type Config = PickyConfig;

    fn new(_: &PickyConfig) -> Result<Self> {
        Ok(Self)
    }

    fn validate(config: &PickyConfig, local: &LocalNode) -> Vec<ConfigError> {
        let wrong = config.hosts.iter().enumerate().filter(|(_, host)| !host.contains('.'));
        let mut errors: Vec<_> =
            wrong.map(|(index, _)| ConfigError::new(format!("hosts[{index}]"), "has no dot")).collect();
        if local.name.is_none() {
            errors.push(ConfigError::new("", "needs the name of the node: set [node].name"));
        }
        errors
    }

    async fn discover(&mut self, _: &PickyConfig, _: &Context) -> Result<View> {
        Ok(View::partial([]))
    }
}

mod picky {
    cluster_sdk::plugin!(discover: [super::Picky]);
}

/// Checks a configuration with the built-in connectors and the strategy `picky`.
fn run(text: &str) -> (ExitCode, String) {
    run_as(text, Format::Lines)
}

fn run_as(text: &str, format: Format) -> (ExitCode, String) {
    let scratch = tempfile::tempdir().unwrap();
    let path = scratch.path().join("host.toml");
    fs::write(&path, text).unwrap();
    let registry = PluginRegistry::scan(&scratch.path().join("plugins"));
    let mut registry =
        registry.with_builtin(crate::connectors::plugin()).unwrap().with_builtin(picky::plugin()).unwrap();
    let mut out = Vec::new();
    let code = report(&Scope::Everything.check(&path, &mut registry), format, &mut out).unwrap();
    let out = String::from_utf8(out).unwrap();
    (code, out.replace(&scratch.path().display().to_string(), "DIR"))
}

#[track_caller]
fn check_text(text: &str, code: ExitCode, expected: &Expect) {
    let (ended, out) = run(text);
    expected.assert_eq(&out);
    assert_eq!(ended, code);
}

#[test]
fn prints_a_summary_of_a_valid_configuration() {
    let text = "
        [node]
        name = 'a@127.0.0.1'
        [topologies.one]
        strategy = 'picky'
        config = { hosts = ['a.b'] }
        connect = { tcp = { port = 9000 } }
        [topologies.two]
        strategy = 'picky'
        config = { hosts = [] }
        connect = 'none'
    ";
    check_text(
        text,
        ExitCode::SUCCESS,
        &expect![[r#"
        ok: 2 topologies, strategies: picky, connectors: tcp
    "#]],
    );
    check_text(
        "",
        ExitCode::SUCCESS,
        &expect![[r#"
        ok: 0 topologies
    "#]],
    );
}

#[test]
fn a_list_of_seeds_needs_no_plugin_and_rules_out_a_strategy_that_only_lists() {
    let seeds = "
        cluster = 'shop'
        secret = 'the secret of the tests'
        node.name = 'a@h'
        [topologies.one]
        connect = 'none'
        seeds = ['10.0.0.2']
    ";
    assert_eq!(run(seeds).0, ExitCode::SUCCESS);

    let listing = format!("{seeds}strategy = 'picky'\nconfig.hosts = []");
    check_text(
        &listing,
        ExitCode::FAILURE,
        &expect![[r#"
        DIR/host.toml:7: topologies.one.seeds: a list can't be combined with picky, which only lists nodes; write `seeds = true` in the topology to use its nodes as seeds, or remove `strategy` and `config`
    "#]],
    );
}

#[test]
fn errors_of_plugins_have_lines_and_are_reported_with_the_other_errors() {
    let text = "
        api.allow_writes = true
        [topologies.one]
        strategy = 'picky'
        config = { hots = ['a'],
                   interval = 'x' }
        connect = { tcp = { prot = 9000 } }
        [topologies.two]
        strategy = 'pickey'
        connect = 'tpc'
        [topologies.three]
        strategy = 'picky'
        conect = 'none'
        [topologies.four]
        strategy = 'picky'
        config.hosts = [
            'a.b',
            'c',
        ]
        connect = { exec = { connect = [] } }
        [topologies.five]
        strategy = 'tcp'
        connect = 'erlang'
    ";
    check_text(
        text,
        ExitCode::FAILURE,
        &expect![[r#"
            DIR/host.toml:2: api.allow_writes: needs `token_file`, or `client_ca` in [api.tls]: otherwise any client could write
            DIR/host.toml:5: topologies.one.config.hots: unknown key; did you mean `hosts`? possible: `hosts`, `interval`
            DIR/host.toml:7: topologies.one.connect.tcp.prot: unknown key; did you mean `port`? possible: `connect_timeout`, `dead_after`, `hold`, `interval`, `port`
            DIR/host.toml:9: topologies.two.strategy: no plugin has the strategy "pickey" (searched DIR/plugins): the plugin directory DIR/plugins cannot be read: No such file or directory (os error 2); did you mean `picky`? possible: `picky`
            DIR/host.toml:10: topologies.two.connect: no plugin has the connector "tpc" (searched DIR/plugins): the plugin directory DIR/plugins cannot be read: No such file or directory (os error 2); possible: `exec`, `stdio`, `tcp`
            DIR/host.toml:13: topologies.three.conect: unknown key; did you mean `connect`? possible: `allow`, `config`, `connect`, `failure_detector`, `members_max`, `opts`, `prune`, `seeds`, `strategy`
            DIR/host.toml:16: topologies.four.config: needs the name of the node: set [node].name
            DIR/host.toml:18: topologies.four.config.hosts[1]: has no dot
            DIR/host.toml:20: topologies.four.connect.exec.connect: must begin with the name of a program
            DIR/host.toml:22: topologies.five.strategy: no plugin has the strategy "tcp" (searched DIR/plugins): "tcp" is a connector, the plugin directory DIR/plugins cannot be read: No such file or directory (os error 2); possible: `picky`
            DIR/host.toml:23: topologies.five.connect: no plugin has the connector "erlang" (searched DIR/plugins): the plugin directory DIR/plugins cannot be read: No such file or directory (os error 2); add libstrategy_epmd.so to the plugin directory, or set connect = "none"
        "#]],
    );
}

/// The errors of the plugins would only be consequences of the wrong node name.
#[test]
fn plugins_do_not_check_their_options_if_the_node_is_invalid() {
    let text = "
        [node]
        name = 'a@'
        [topologies.one]
        strategy = 'picky'
        config.hosts = ['a']
        connect = 'none'
    ";
    check_text(
        text,
        ExitCode::FAILURE,
        &expect![[r#"
            DIR/host.toml:3: node.name: node name "a@" is not of the form name@host
        "#]],
    );
}

/// The section decides which plugins may be loaded.
#[test]
fn no_plugin_is_loaded_if_the_plugins_section_has_an_error() {
    for (section, line) in [
        (
            "[plugin]",
            "2: plugin: unknown key; did you mean `plugins`? possible: `api`, `attributes`, `cluster`, `dns`, `failure_detector`, `node`, `on_event`, `plugins`, `ready`, `reload`, `secret`, `seeds`, `services`, `state`, `topologies`",
        ),
        (
            "[plugins.desks]\nsha256 = 'x'",
            "3: plugins.desks.sha256: \"x\" is not a SHA-256 hash: write its 64 hexadecimal digits",
        ),
    ] {
        let (code, out) =
            run(&format!("\n{section}\n[topologies.one]\nstrategy = 'picky'\nconnect = 'none'\n"));
        assert_eq!(code, ExitCode::FAILURE);
        assert_eq!(out, format!("DIR/host.toml:{line}\n"));
    }
}

#[test]
fn a_missing_file_is_one_error() {
    let mut out = Vec::new();
    let code = report(
        &Scope::Everything.check(Path::new("/no/such.toml"), &mut PluginRegistry::new()),
        Format::Lines,
        &mut out,
    )
    .unwrap();
    assert_eq!(code, ExitCode::FAILURE);
    expect![[r#"
        /no/such.toml: cannot open the file: No such file or directory (os error 2)
    "#]]
    .assert_eq(&String::from_utf8(out).unwrap());
}

#[track_caller]
fn check_json(text: &str, code: ExitCode, expected: &Expect) {
    let (ended, out) = run_as(text, Format::Json);
    let _object: serde_json::Value = serde_json::from_str(&out).unwrap();
    expected.assert_eq(&out);
    assert_eq!(ended, code);
}

#[test]
fn json_of_a_valid_configuration_has_the_warnings_and_a_summary() {
    let text = "
        [topologies.one]
        strategy = 'picky'
        config = { hosts = [] }
        connect = { tcp = { port = 9000 } }
        [[on_event]]
        name = 'pager'
        topologies = ['two']
        post = 'http://127.0.0.1:9/'
        [node]
        name = 'a@127.0.0.1'
        [state]
        enabled = false
    ";
    check_json(
        text,
        ExitCode::SUCCESS,
        &expect![[r#"
            {
              "valid": true,
              "errors": [],
              "warnings": [
                {
                  "file": "DIR/host.toml",
                  "line": 6,
                  "path": "on_event",
                  "message": "undelivered events are lost when the daemon restarts",
                  "help": "set `enabled = true` in [state]"
                },
                {
                  "file": "DIR/host.toml",
                  "line": 8,
                  "path": "on_event[0].topologies[0]",
                  "message": "there is no topology \"two\"",
                  "help": null
                }
              ],
              "summary": {
                "topologies": [
                  "one"
                ],
                "strategies": [
                  "picky"
                ],
                "connectors": [
                  "tcp"
                ],
                "hooks": [
                  "pager"
                ]
              }
            }
        "#]],
    );
}

#[test]
fn json_of_an_invalid_configuration_has_each_error_with_its_line_and_key() {
    let text = "
        topologies.two.stratgy = 'picky'
        [topologies.one]
        strategy = 'picky'
        config.hosts = ['a.b', 'c']
        connect = 'none'
    ";
    check_json(
        text,
        ExitCode::FAILURE,
        &expect![[r#"
            {
              "valid": false,
              "errors": [
                {
                  "file": "DIR/host.toml",
                  "line": 2,
                  "path": "topologies.two.stratgy",
                  "message": "unknown key",
                  "help": "did you mean `strategy`? possible: `allow`, `config`, `connect`, `failure_detector`, `members_max`, `opts`, `prune`, `seeds`, `strategy`"
                },
                {
                  "file": "DIR/host.toml",
                  "line": 5,
                  "path": "topologies.one.config.hosts[1]",
                  "message": "has no dot",
                  "help": null
                },
                {
                  "file": "DIR/host.toml",
                  "line": 5,
                  "path": "topologies.one.config",
                  "message": "needs the name of the node: set [node].name",
                  "help": null
                }
              ],
              "warnings": [],
              "summary": null
            }
        "#]],
    );
}

#[test]
fn json_contains_syntax_errors_and_missing_files() {
    check_json(
        "[node\n",
        ExitCode::FAILURE,
        &expect![[r#"
            {
              "valid": false,
              "errors": [
                {
                  "file": "DIR/host.toml",
                  "line": 1,
                  "path": null,
                  "message": "invalid TOML: unclosed table, expected `]`",
                  "help": null
                }
              ],
              "warnings": [],
              "summary": null
            }
        "#]],
    );
    let mut out = Vec::new();
    let code = report(
        &Scope::Everything.check(Path::new("/no/such.toml"), &mut PluginRegistry::new()),
        Format::Json,
        &mut out,
    )
    .unwrap();
    assert_eq!(code, ExitCode::FAILURE);
    expect![[r#"
        {
          "valid": false,
          "errors": [
            {
              "file": "/no/such.toml",
              "line": null,
              "path": null,
              "message": "cannot open the file: No such file or directory (os error 2)",
              "help": null
            }
          ],
          "warnings": [],
          "summary": null
        }
    "#]]
    .assert_eq(&String::from_utf8(out).unwrap());
}

#[test]
fn snippets_mark_the_key_and_show_no_secret() {
    let snippets = |text| run_as(text, Format::Snippets).1;
    let text = "[topologies.one]\nstrategy = 'picky'\nconnect = 'none'\n\
                config = { hosts = ['hunter2.ä'], secrt = \"hunter2\" } # was hunter1\n";
    expect![[r#"
        error: topologies.one.config.secrt: unknown key
         --> DIR/host.toml:4:27
          |
        4 | config = { hosts = ["…"], secrt = "…" } 
          |                           ^^^^^
          |
          = help: possible: `hosts`, `interval`

    "#]]
    .assert_eq(&snippets(text));
    let unquoted = snippets("secret = [47114711, 0x4711, 47.4711]\n");
    assert!(unquoted.contains("secret = […, …, …]") && !unquoted.contains("4711,"), "{unquoted}");
    let invalid = snippets("\nsecret = hunter2\n");
    assert!(invalid.contains("invalid TOML") && invalid.contains("--> DIR/host.toml:2"), "{invalid}");
    assert!(!invalid.contains("hunter2"), "{invalid}");
}
