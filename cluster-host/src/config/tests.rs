mod checks;
mod files;
mod hooks;
mod seeds;
mod services;
mod third_parties;

use std::{collections::HashMap, path::Path};

use cluster_core::{TopologyName, membership::PrunePolicy};
use cluster_loader::PluginRegistry;
use expect_test::{Expect, expect};
use proptest::prelude::*;

use super::*;

fn parse(text: &str) -> Result<LoadedConfig, Vec<Diagnostic>> {
    let env = HashMap::from([("POD_IP", "10.0.0.7"), ("SECRET", "hunter2")]);
    Config::parse(Path::new("host.toml"), text, &|name| env.get(name).map(|value| (*value).to_owned()))
        .map_err(|errors| errors.0)
}

fn lines(errors: &[Diagnostic]) -> String {
    errors.iter().map(|error| format!("{error}\n")).collect()
}

#[track_caller]
fn check(text: &str, expected: &Expect) {
    expected.assert_eq(&lines(&parse(text).err().unwrap_or_default()));
}

#[track_caller]
fn check_warnings(text: &str, expected: &Expect) {
    expected.assert_eq(&lines(&warnings_of(text)));
}

/// Returns the warnings of a configuration, including those that follow from its strategies' properties.
fn warnings_of(text: &str) -> Vec<Diagnostic> {
    let plugins =
        [strategy_dns::plugin(), strategy_epmd::plugin(), strategy_gossip::plugin(), strategy_k8s::plugin()];
    let registry = plugins.into_iter().try_fold(PluginRegistry::new(), PluginRegistry::with_builtin).unwrap();
    let mut loaded = parse(text).unwrap();
    let _errors = validate(&mut loaded, &registry);
    warnings(&loaded)
}

#[test]
fn reads_all_options_and_their_defaults() {
    let loaded = parse(
        r#"
        cluster = "shop"
        [node]
        name = "app@${POD_IP:-127.0.0.1}"
        attributes = { zone = "eu-1", "app.kubernetes.io/name" = "api" }
        addresses = ["${POD_IP}:9000"]
        [api]
        listen = "127.0.0.1:4444"
        [topologies.full]
        strategy = "gossip"
        config = { port = 45892, secret = "${SECRET}", at = 2026-01-01T00:00:00Z }
        connect = { tcp = { port = 9000, isolation = "process" } }
        opts = { restart = "transient", max_restarts = 5, max_seconds = 10, isolation = { process = { env = { A = "b" }, user = "nobody" } }, deadline = "2s" }
        prune = { after = "30s" }
        members_max = 1_000
        [topologies."a.b"]
        strategy = "dns"
        connect = "none"
        prune = "never"
        opts.retry.first = 100
        [topologies.c]
        strategy = "epmd"
        connect = "erlang"
        "#,
    );
    let loaded = loaded.unwrap_or_else(|errors| panic!("{}", lines(&errors)));
    assert_eq!(loaded.line_of("topologies.full.config.port"), Some(11));
    assert_eq!(loaded.line_of("topologies.full.config.hosts[1]"), Some(11));
    assert_eq!(loaded.line_of("topologies.\"a.b\".config"), Some(16));
    assert_eq!(loaded.line_of("nothing"), None);
    let config = &loaded.config;
    let topologies = config.topologies.iter().map(|(name, topology)| format!("{name}: {topology:?}\n"));
    let shown = format!("{} {:?}\n{:?}\n", config.cluster, config.api, config.node);
    expect![[r#"
        shop ApiConfig { listen: Some(Tcp(127.0.0.1:4444)), probe_listen: None, token_file: None, tls: None, allow_writes: false, allow_plaintext: false }
        Some(NodeConfig { service: None, port: None, ports: {}, interface: None, name: app@10.0.0.7, attributes: {"app.kubernetes.io/name": "api", "zone": "eu-1"}, addresses: ["10.0.0.7:9000"], check: None, roles: {}, finder: None })
        a.b: TopologyConfig { strategy: Some("dns"), config: {}, connect: None, failure_detector: true, seeds: FromStrategy(false), allow: None, opts: Options { restart: Permanent, max_restarts: 3, max_seconds: 5, restart_delay: 2s, isolation: ByPlugin, retry: ConnectRetry { first: 100ms, cap: 2s }, dials_max: 16, deadline: 5s, list_interval: 30s }, prune: Prune { policy: PrunePolicy { never: true, after: 10s, hold: 300s }, is_leaving: None }, members_max: 100000, properties: StrategyProperties { missing_is_leaving: false, parts_may_be_empty: false, lists_only_ready: None, is_peer_to_peer: false, is_loopback_only: false, is_unauthenticated: false, needs_secret: false, cookie_file: None, cookie_env: None, warnings: [] }, only_lists: false }
        c: TopologyConfig { strategy: Some("epmd"), config: {}, connect: Connector(ConnectorConfig { name: "erlang", config: {}, isolation: ByPlugin }), failure_detector: true, seeds: FromStrategy(false), allow: None, opts: Options { restart: Permanent, max_restarts: 3, max_seconds: 5, restart_delay: 2s, isolation: ByPlugin, retry: ConnectRetry { first: 500ms, cap: 2s }, dials_max: 16, deadline: 5s, list_interval: 30s }, prune: Prune { policy: PrunePolicy { never: false, after: 10s, hold: 300s }, is_leaving: None }, members_max: 100000, properties: StrategyProperties { missing_is_leaving: false, parts_may_be_empty: false, lists_only_ready: None, is_peer_to_peer: false, is_loopback_only: false, is_unauthenticated: false, needs_secret: false, cookie_file: None, cookie_env: None, warnings: [] }, only_lists: false }
        full: TopologyConfig { strategy: Some("gossip"), config: {"at": "***", "port": "***", "secret": "***"}, connect: Connector(ConnectorConfig { name: "tcp", config: {"port": "***"}, isolation: Process(ProcessConfig { env: {}, user: None, memory_mib_max: None, hang_after: 10s, core_dumps: false }) }), failure_detector: true, seeds: FromStrategy(false), allow: None, opts: Options { restart: Transient, max_restarts: 5, max_seconds: 10, restart_delay: 2s, isolation: Process(ProcessConfig { env: {"A": "***"}, user: Some("nobody"), memory_mib_max: None, hang_after: 10s, core_dumps: false }), retry: ConnectRetry { first: 500ms, cap: 2s }, dials_max: 16, deadline: 2s, list_interval: 30s }, prune: Prune { policy: PrunePolicy { never: false, after: 30s, hold: 300s }, is_leaving: None }, members_max: 1000, properties: StrategyProperties { missing_is_leaving: false, parts_may_be_empty: false, lists_only_ready: None, is_peer_to_peer: false, is_loopback_only: false, is_unauthenticated: false, needs_secret: false, cookie_file: None, cookie_env: None, warnings: [] }, only_lists: false }
    "#]].assert_eq(&topologies.fold(shown, |shown, topology| shown + &topology));
    let prune = |name: &str| config.topologies[&name.parse::<TopologyName>().unwrap()].prune.policy();
    assert_eq!(prune("a.b"), PrunePolicy { never: true, ..PrunePolicy::default() });
    assert_eq!(prune("c"), PrunePolicy::default());
}

#[test]
fn a_topologys_name_can_have_variables() {
    let topology = |name: &str| format!("[topologies.'{name}']\nstrategy = 'dns'\nconnect = 'none'\n");
    let loaded = parse(&topology("at-${POD_IP}")).unwrap();
    assert_eq!(loaded.config.topologies.keys().next().unwrap().as_str(), "at-10.0.0.7");

    let unset = lines(&parse(&topology("${NO}-nodes")).unwrap_err());
    assert!(unset.contains("environment variable NO is not set"), "{unset}");
    let twice = lines(&parse(&(topology("${POD_IP}") + &topology("10.0.0.7"))).unwrap_err());
    assert!(twice.contains("two topologies have this name"), "{twice}");
}

#[test]
fn shows_no_secrets() {
    let text = "[topologies.a]\nstrategy = 'gossip'\nconnect = { tcp = { token = '${SECRET}' } }\nconfig = { secret = '${SECRET}' }\n";
    let loaded = parse(text).unwrap();
    assert!(!format!("{loaded:?}").contains("hunter2"));
    assert_eq!(loaded.config.topologies.values().next().unwrap().config.to_value()["secret"], "hunter2");
    let errors = parse(&format!("{text}opst = {{}}\n")).unwrap_err();
    assert!(!lines(&errors).contains("hunter2"));
    let errors = parse(&text.replace("${SECRET}", "${SECRET-hunter2}")).unwrap_err();
    assert!(!lines(&errors).contains("hunter2"));
}

#[test]
fn reports_the_first_error_of_each_part() {
    check(
        r#"
        clutser = "shop"
        [node]
        name = "app@"
        [topologies.one]
        strategy = 5
        conect = "none"
        [topologies.two]
        strategy = "${STRATEGY}"
        members_max = 0
        [topologies.three]
        connect = "none"
        [topologies."not good"]
        strategy = "x"
        "#,
        &expect![[r#"
            host.toml:2: clutser: unknown key; did you mean `cluster`? possible: `api`, `attributes`, `cluster`, `dns`, `failure_detector`, `node`, `on_event`, `plugins`, `ready`, `reload`, `secret`, `seeds`, `services`, `state`, `topologies`
            host.toml:7: topologies.one.conect: unknown key; did you mean `connect`? possible: `allow`, `config`, `connect`, `failure_detector`, `members_max`, `opts`, `prune`, `seeds`, `strategy`
            host.toml:9: topologies.two.strategy: environment variable STRATEGY is not set; set it, or write `${STRATEGY:-default}`
            host.toml:10: topologies.two.members_max: expected a whole number from 1, found 0
            host.toml:11: topologies.three.strategy: missing; name a strategy, or write just a list of seeds, such as seeds = ["10.0.0.5"]
            host.toml:13: topologies."not good": topology name "not good" must be 1 to 64 letters, digits, '-', '_' or '.'
        "#]],
    );
}

#[test]
fn explains_each_invalid_option() {
    let wrong = [
        "node.name = 'app@'",
        "node.atributes = {}",
        "node = { name = 'a@h', addresses = ['10.0.0.1:9000', 'two words'] }",
        "secret = 'long enough for a test'\nnode = { name = 'a@h', port = 80, addresses = ['h'], roles.p = ['/bin/leads'] }",
        "api.listen = '0.0.0.0:80'",
        "api.probe_listen = ':4445'",
        "ready.min_members = -1",
        "topologies.a.strategy = 5",
        "topologies.a.opts.dials_max = '4'",
        "topologies.a.opts.isolation = { proces = {} }",
        "topologies.a.opts.max_seconds = 0",
        "topologies.a.opts.restart = 'sometimes'",
        "topologies.a.opts.retry.first = '0s'",
        "topologies.a.opts.deadline = -5",
        "topologies.a.prune = 'always'",
        "topologies.a.prune.after = 'soon'",
        "topologies.a.prune.holt = 1",
        "topologies.a.config = ['a']",
        "topologies.a.connect = { tcp = {}, exec = {} }",
        "topologies.a.connect.tcp.isolation.process.hang_after = 0",
        "topologies.a.connect.tcp.isolation.process.memory = 1",
        "on_event = [{ command = ['true'] }]",
        "on_event = [{ post = 'pager.example' }]",
        "on_event = [{ name = '../up' }]",
    ];
    expect![[r#"
        host.toml:1: node.name: node name "app@" is not of the form name@host
        host.toml:1: node.atributes: unknown key; did you mean `attributes`? possible: `addresses`, `attributes`, `check`, `interface`, `name`, `port`, `ports`, `roles`, `service`
        host.toml:1: node.addresses[1]: "two words" has a comma or a space; write one per line or list item
        host.toml:2: node.roles.p: expected a URL or a table, found a list; write a command as { exec = [...] }
        host.toml:1: api.listen: cannot listen on 0.0.0.0:80: other machines can reach it, but clients need no token and no certificate; set token_file and tls in [api], set client_ca in [api.tls], or use a loopback address or a Unix socket
        host.toml:1: api.probe_listen: ":4445" is not a valid address; use unix:PATH or ADDR:PORT, such as unix:/run/cluster-host.sock or 127.0.0.1:4444
        host.toml:1: ready.min_members: expected a whole number from 0 to 4294967295, found -1
        host.toml:1: topologies.a.strategy: expected a string, found a whole number
        host.toml:1: topologies.a.opts.dials_max: expected a whole number from 1, found a string: write the value itself, without quotes
        host.toml:1: topologies.a.opts.isolation.proces: unknown key; did you mean `process`? possible: `process`
        host.toml:1: topologies.a.opts.max_seconds: expected a whole number from 1 to 4294967295, found 0
        host.toml:1: topologies.a.opts.restart: `sometimes` is not possible here; possible: `permanent`, `transient`, `temporary`
        host.toml:1: topologies.a.opts.retry.first: must be greater than 0
        host.toml:1: topologies.a.opts.deadline: expected a duration such as "30s" or a number of milliseconds, found -5
        host.toml:1: topologies.a.prune: expected "never" or a table such as { after = "10s" }, found string "always"
        host.toml:1: topologies.a.prune.after: "soon" is not a duration: write "500ms", "30s", "1m30s", "1h" or a number of milliseconds
        host.toml:1: topologies.a.prune.holt: unknown key; did you mean `hold`? possible: `after`, `hold`, `leaving`
        host.toml:1: topologies.a.config: expected a table, found a list
        host.toml:1: topologies.a.connect: a topology has one connector, not `exec` and `tcp`
        host.toml:1: topologies.a.connect.tcp.isolation.process.hang_after: must be at least 100ms
        host.toml:1: topologies.a.connect.tcp.isolation.process.memory: unknown key; did you mean `memory_mib_max`? possible: `env`, `user`, `memory_mib_max`, `hang_after`, `core_dumps`
        host.toml:1: on_event[0].name: missing: this key is required (unique name, under which the hook's position is saved)
        host.toml:1: on_event[0].post: the URL must begin with http:// or https://
        host.toml:1: on_event[0].name: "../up" is not a valid name; use 1 to 64 letters, digits, '-' or '_'
    "#]]
    .assert_eq(&wrong.map(|text| lines(&parse(text).unwrap_err())).concat());
}

#[test]
fn a_node_connects_with_erlang_by_default() {
    let mut loaded = parse("[topologies.a]\nstrategy = 'gossip'\n[node]\nname = 'a@h'").unwrap();
    let written = parse("[topologies.a]\nstrategy = 'gossip'\nconnect = 'erlang'\n").unwrap();
    assert_eq!(loaded.config.topologies, written.config.topologies);
    let registry = PluginRegistry::new().with_builtin(crate::connectors::plugin()).unwrap();
    let errors = lines(&validate(&mut loaded, &registry));
    expect![[r#"
        host.toml:2: topologies.a.strategy: no plugin has the strategy "gossip"; name the plugin's directory with --plugins
        host.toml:1: topologies.a.connect: no plugin has the connector "erlang"; add libstrategy_epmd.so to the plugin directory, or set connect = "none"
    "#]].assert_eq(&errors);
}

#[test]
fn disconnect_after_needs_stdio_to_keep_unreachable_nodes() {
    for keeps in [false, true] {
        let text = format!(
            "[failure_detector]\nsecret = 's'\ndisconnect_after = '3s'\n\
             [topologies.a]\nstrategy = 'epmd'\nconnect.stdio.keep_unreachable = {keeps}\n"
        );
        let errors = lines(&validate(&mut parse(&text).unwrap(), &PluginRegistry::new()));
        assert_eq!(errors.contains("set `connect.stdio.keep_unreachable = true`"), !keeps, "{errors}");
    }
}

#[test]
fn the_sidecar_refuses_disconnect_after() {
    let text = "[failure_detector]\nsecret = 's'\ndisconnect_after = '3s'\n[topologies.a]\nstrategy = 'epmd'\n[node]\nname = 'a@h'";
    let errors = lines(&validate(&mut parse(text).unwrap(), &PluginRegistry::new()));
    let expected = "failure_detector.disconnect_after: the connector \"erlang\" does not support it";
    assert!(
        errors.contains(expected) && errors.contains("use the package for Elixir and Erlang"),
        "{errors}"
    );
}

#[test]
fn reports_an_invalid_connect() {
    for (connect, expected) in [
        ("", expect![""]),
        (
            "connect = 5",
            expect![[r#"
                host.toml:3: topologies.a.connect: expected "none", the name of a connector, or a table such as { tcp = { port = 9000 } }, found a whole number
            "#]],
        ),
        (
            "connect = ''",
            expect![[r#"
            host.toml:3: topologies.a.connect: expected "none", the name of a connector, or a table such as { tcp = { port = 9000 } }, found string ""
        "#]],
        ),
        (
            "connect = {}",
            expect![[r#"
                host.toml:3: topologies.a.connect: the name of the connector is missing; expected "none", the name of a connector, or a table such as { tcp = { port = 9000 } }
            "#]],
        ),
        (
            "connect = { none = {} }",
            expect![[r#"
            host.toml:3: topologies.a.connect: write connect = "none"
        "#]],
        ),
        (
            "connect = { tcp = 9000 }",
            expect![[r#"
                host.toml:3: topologies.a.connect.tcp: expected a table with the connector's config, found a whole number
            "#]],
        ),
        (
            "connect = { tcp = { isolation = 'container' } }",
            expect![[r#"
                host.toml:3: topologies.a.connect.tcp.isolation: expected "in-process", "process" or a table { process = { … } }, found string "container"
            "#]],
        ),
        (
            "connect = ['tcp']",
            expect![[r#"
            host.toml:3: topologies.a.connect: expected "none", the name of a connector, or a table such as { tcp = { port = 9000 } }, found a list
        "#]],
        ),
        ("connect = 'tcp'", expect![""]),
    ] {
        check(&format!("[topologies.a]\nstrategy = 'gossip'\n{connect}\n"), &expected);
    }
}

#[test]
fn reports_the_line_of_a_syntax_error() {
    for (text, expected) in [
        (
            "a = 1\nb = \n",
            expect![[r#"
                host.toml:2: invalid TOML: string values must be quoted, expected literal string
            "#]],
        ),
        (
            "[node\n",
            expect![[r#"
                host.toml:1: invalid TOML: unclosed table, expected `]`
            "#]],
        ),
        (
            "\n\nstray words\n",
            expect![[r#"
                host.toml:3: invalid TOML: key with no value, expected `=`
            "#]],
        ),
        (
            "cluster = 'a'\ncluster = 'b'\n",
            expect![[r#"
                host.toml:2: invalid TOML: duplicate key
            "#]],
        ),
        (
            "cluster = \"a\nb\"\n",
            expect![[r#"
                host.toml:2: invalid TOML: key with no value, expected `=`
            "#]],
        ),
        (
            "[node]\nname = 99999999999999999999\n",
            expect![[r#"
                host.toml:2: node.name: the number is too large
            "#]],
        ),
        (
            "[topologies.a]\nstrategy = 'x'\nconnect = 'none'\nconfig = { a = nan, b = [1, inf] }\n",
            expect![[r#"
                host.toml:4: topologies.a.config.a: the number must be finite
                host.toml:4: topologies.a.config.b[1]: the number must be finite
            "#]],
        ),
        (
            "cluster = '''\n${ONE}\n${TWO}'''\n[node]\nname = '${THREE}'\n",
            expect![[r#"
                host.toml:1: cluster: environment variable ONE is not set; set it, or write `${ONE:-default}`
                host.toml:5: node.name: environment variable THREE is not set; set it, or write `${THREE:-default}`
            "#]],
        ),
    ] {
        check(text, &expected);
    }
}

#[test]
fn reports_why_a_file_cannot_be_read() {
    let scratch = tempfile::tempdir().unwrap();
    let load = |name: &str, content: Option<&[u8]>| {
        let path = scratch.path().join(name);
        if let Some(content) = content {
            std::fs::write(&path, content).unwrap();
        }
        let errors = Config::load(&path, &|_| None).map_or_else(|errors| errors.0, |_| Vec::new());
        lines(&errors).replace(&scratch.path().display().to_string(), "DIR")
    };
    expect![[r#"
        DIR/missing.toml: cannot open the file: No such file or directory (os error 2)
    "#]]
    .assert_eq(&load("missing.toml", None));
    expect![[r#"
        DIR/: cannot read the file: Is a directory (os error 21)
    "#]]
    .assert_eq(&load("", None));
    expect![[r#"
        DIR/large.toml: the file has more than 1048576 bytes, which is too much for a configuration
    "#]]
    .assert_eq(&load("large.toml", Some(&vec![b'\n'; 1024 * 1024 + 1])));
    expect![[r#"
        DIR/latin.toml: line 2 is not valid UTF-8
    "#]]
    .assert_eq(&load("latin.toml", Some(b"# one\ncluster = '\xe9'\n")));
    assert_eq!(load("good.toml", Some(b"cluster = 'a'\n")), "");
    let utf16 = Vec::from_iter("\u{feff}cluster = 'a'\r\n".encode_utf16().flat_map(u16::to_le_bytes));
    assert_eq!(load("powershell.toml", Some(&utf16)), "");
    assert_eq!(load("full.toml", Some(&vec![b'\n'; 1024 * 1024])), "");
}

#[test]
fn a_relative_path_starts_at_the_directory_of_the_file() {
    let loaded = Config::parse(Path::new("/etc/host.toml"), "secret = { file = 'key' }", &|_| None).unwrap();
    assert_eq!(loaded.config.secret[0].path(), Some(Path::new("/etc/key")));
}

#[test]
fn reports_errors_in_the_plugins_section() {
    check(
        "[plugins.desks]\nsha256 = 'abc'\n",
        &expect![[r#"
            host.toml:2: plugins.desks.sha256: "abc" is not a SHA-256 hash: write its 64 hexadecimal digits
        "#]],
    );
    check(
        "[plugins.chairs]\nsha256 = []\n",
        &expect![[r#"
            host.toml:2: plugins.chairs.sha256: the list is empty, so no file would be loaded; add the file's hash
        "#]],
    );
}

#[test]
fn warns_about_settings_that_are_probably_not_intended() {
    check_warnings(
        "",
        &expect![[r#"
            host.toml:1: warning: topologies: without a topology, no node is discovered
        "#]],
    );
    let allow = "allow = ['10.0.0.0/8']";
    let gossip = |config: &str, connect: &str| {
        format!("[topologies.a]\nstrategy = 'gossip'\nconnect = {connect}\nconfig = {config}\n")
    };
    check_warnings(
        &gossip("{}", "{ tcp = { port = 1 } }"),
        &expect![[r#"
            host.toml:3: warning: topologies.a.connect: any machine on the network can make this node connect to any address; set `secret` in `config`, or `allow` in the topology
        "#]],
    );
    check_warnings(
        &(gossip("{}", "'erlang'") + allow),
        &expect![[r#"
        host.toml:2: warning: topologies.a.strategy: any machine that can send heartbeats to this node can run code on the Erlang nodes; use the strategy `authenticated_gossip`, or set `tls` of the connector
    "#]],
    );
    for quiet in [
        gossip("{}", "'none'"),
        gossip("{}", "{ erlang = { tls = { certfile = 'c' } } }") + allow,
        gossip("{ secret = 'the secret of the tests' }", "'erlang'")
            .replace("'gossip'", "'authenticated_gossip'"),
        gossip("{ secret = 'the secret of the tests' }", "{ tcp = { port = 1 } }"),
        gossip("{}", "{ tcp = { port = 1 } }") + allow,
    ] {
        check_warnings(&quiet, &expect![""]);
    }
    check_warnings(
        r#"
        [topologies.a]
        strategy = "dns"
        connect = { tcp = { port = 1 } }
        [topologies.b]
        strategy = "dns"
        connect = { tcp = { port = 1 } }
        opts.dials_max = 1
        [topologies.c]
        strategy = "dns"
        connect = { tcp = { port = 2 } }
        opts.dials_max = 1
        "#,
        &expect![[r#"
            host.toml:8: warning: topologies.b.opts: members of this topology and of a get two connections, because the topologies have the same `connect`, but different `opts`; use the same `retry`, `dials_max`, `deadline` and `list_interval`
        "#]],
    );
}

#[test]
fn an_error_of_a_plugin_is_one_line() {
    let loaded = parse("[topologies.a]\nstrategy = 'x'\nconnect = 'none'\n").unwrap();
    let error = loaded.error("topologies.a.config", "first\n\tsecond\r\n");
    assert_eq!(error.to_string(), "host.toml:1: topologies.a.config: first second");
}

#[test]
fn reads_the_conditions_of_readiness() {
    let of = |text: &str| parse(text).unwrap_or_else(|errors| panic!("{}", lines(&errors))).config;
    assert_eq!(
        of("").ready,
        ReadyConfig { require_peer: false, min_members: 0, topologies: None, once: true }
    );
    let config = of(r#"
        ready = { min_members = 3, topologies = ["a"], once = false }
        [api]
        probe_listen = "0.0.0.0:4445"
        [topologies.a]
        strategy = "epmd"
        "#);
    let topologies = Some(vec!["a".parse().unwrap()]);
    assert_eq!(config.ready, ReadyConfig { require_peer: false, min_members: 3, topologies, once: false });
    assert_eq!(config.api.probe_listen.unwrap().to_string(), "0.0.0.0:4445");
    check(
        "ready = { topologies = [\"ofice\", \"\"] }\n[topologies.office]\nstrategy = \"epmd\"\n",
        &expect![[r#"
            host.toml:1: ready.topologies[1]: topology name "" must be 1 to 64 letters, digits, '-', '_' or '.'
        "#]],
    );
    check(
        "ready = { topologies = [\"office\", \"ofice\", \"x\"] }\n[topologies.office]\nstrategy = \"epmd\"\n",
        &expect![[r#"
            host.toml:1: ready.topologies[1]: there is no topology ofice; did you mean office?
            host.toml:1: ready.topologies[2]: there is no topology x
        "#]],
    );
}

#[test]
fn warns_if_all_nodes_may_wait_for_each_other() {
    let topology = |strategy: &str, config: &str| {
        let required = match strategy {
            "dns" => "query = 'nodes', node_basename = 'app'",
            "kubernetes_dns" => "service = 'nodes', application_name = 'app'",
            "kubernetes_dns_srv" => "service = 'nodes', application_name = 'app', namespace = 'shop'",
            _ => "",
        };
        format!("[topologies.t]\nstrategy = \"{strategy}\"\nconfig = {{ {required}{config} }}\n")
    };
    let three = "ready.min_members = 3\n";
    check_warnings(
        &format!("{three}{}", topology("kubernetes", "")),
        &expect![[r#"
            host.toml:2: warning: topologies.t: `ready.min_members` is 3, but this strategy reports only ready pods, so all pods may wait for each other; set `include = "all"` in `config`, or set `publishNotReadyAddresses: true` in the headless Service
        "#]],
    );
    check_warnings(
        &format!("{three}{}", topology("dns", "")),
        &expect![[r#"
            host.toml:2: warning: topologies.t: `ready.min_members` is 3, but the name may be a headless Service, which has addresses only for ready pods, so all pods may wait for each other; if it is one, set `publishNotReadyAddresses: true` in it
        "#]],
    );
    check_warnings(
        &format!("{three}{}", topology("kubernetes_dns", "")),
        &expect![[r#"
            host.toml:2: warning: topologies.t: `ready.min_members` is 3, but a headless Service has addresses only for ready pods, so all pods may wait for each other; set `publishNotReadyAddresses: true` in the headless Service
        "#]],
    );
    let warns = |text: &str| !warnings_of(text).is_empty();
    for (head, strategy, config, expected) in [
        (three, "kubernetes", "include = \"serving\"", true),
        (three, "kubernetes", "include = \"ready\", kubernetes_ip_lookup_mode = \"pods\"", true),
        (three, "kubernetes", "include = \"all\"", false),
        (three, "kubernetes", "kubernetes_ip_lookup_mode = \"pods\"", false),
        ("ready.min_members = 1\n", "kubernetes", "", false),
        (three, "kubernetes_dns_srv", "", true),
        ("ready.topologies = [\"t\"]\n", "kubernetes_dns_srv", "", false),
        (three, "epmd", "", false),
    ] {
        assert_eq!(
            warns(&format!("{head}{}", topology(strategy, config))),
            expected,
            "{head}{strategy} {config}"
        );
    }
}

proptest! {
    #[test]
    fn random_text_causes_no_panic_and_each_rejection_has_an_error(text in junk_toml()) {
        match parse(&text) {
            Ok(loaded) => drop(warnings(&loaded)),
            Err(errors) => prop_assert!(!errors.is_empty()),
        }
    }
}

fn junk_toml() -> impl Strategy<Value = String> {
    let key = "(cluster|node|name|topologies|a|strategy|config|connect|opts|retry|first|prune|api|listen|log|[a-z\"'.é]{0,4})";
    let leaf = prop_oneof![
        "\"[^\"\\\\\n]{0,8}\"",
        "'[$a-z{}:-]{0,12}'",
        "-?[0-9a-fx_.]{1,6}",
        "(true|inf|nan|1979-05-27|\"none\"|'never'|[\\[\\]{},]{1,5})",
        "\\PC{0,6}",
    ];
    let value = leaf.prop_recursive(3, 12, 3, move |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..3).prop_map(|items| format!("[{}]", items.join(", "))),
            prop::collection::vec((key, inner), 0..3).prop_map(|pairs| {
                let pairs: Vec<_> = pairs.iter().map(|(key, value)| format!("{key} = {value}")).collect();
                format!("{{ {} }}", pairs.join(", "))
            }),
        ]
    });
    let line = prop_oneof![
        4 => (key, value).prop_map(|(key, value)| format!("{key} = {value}")),
        2 => prop::collection::vec(key, 1..4).prop_map(|keys| format!("[{}]", keys.join("."))),
        1 => "\\PC{0,20}".boxed(),
    ];
    prop::collection::vec(line, 0..8).prop_map(|lines| lines.join("\n"))
}

#[test]
fn a_list_is_not_read_as_a_table() {
    for text in
        ["ready = [3]", "reload = [false]", "dns = ['127.0.0.1:53']", "[[dns]]\nlisten = '127.0.0.1:53'"]
    {
        let errors = Config::parse("cluster.toml".as_ref(), text, &|_| None).unwrap_err().to_string();
        assert!(errors.contains(": expected a table, found a list"), "{text}: {errors}");
    }
}

#[test]
fn a_command_that_is_written_as_a_string_is_not_printed() {
    for text in [
        "on_event = [{ name = 'a', command = 'curl -u me:hunter2' }]",
        "node = { name = 'a@h', check.exec = 'ping -phunter2' }",
    ] {
        let errors = Config::parse("cluster.toml".as_ref(), text, &|_| None).unwrap_err().to_string();
        assert!(
            errors.contains("expected a list, found a string") && !errors.contains("hunter2"),
            "{errors}"
        );
    }
}

#[test]
fn a_long_list_of_bad_items_shows_the_first_and_counts_the_rest() {
    let hosts: Vec<_> = (0..1_000).map(|number| format!("\"host-{number}\",\n")).collect();
    let text =
        format!("[topologies.t]\nstrategy = 'epmd'\nconnect = 'none'\nconfig.hosts = [\n{}]", hosts.concat());
    let mut registry = PluginRegistry::new().with_builtin(strategy_epmd::plugin()).unwrap();
    let errors = pin_and_validate(&mut parse(&text).unwrap(), &mut registry);

    let (summary, shown) = errors.split_last().unwrap();
    assert_eq!(Vec::from_iter(shown.iter().filter_map(|error| error.line)), Vec::from_iter(5..15));
    assert_eq!(
        summary.to_string(),
        "host.toml:15: topologies.t.config.hosts: 990 more problems in this list aren't shown"
    );
}
