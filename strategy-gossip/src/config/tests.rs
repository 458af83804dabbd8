use cluster_sdk::config::parse;
use expect_test::{Expect, expect};
use serde_json::{Value, json};

use super::*;

/// Checks all errors in a configuration, as an operator sees them.
#[track_caller]
fn check(kind: StrategyKind, config: Value, expected: &Expect) {
    let errors = match parse::<Config>(config) {
        Ok(config) => config.errors(kind, &LocalNode::default()),
        Err(errors) => errors,
    };
    let lines: Vec<_> = errors.iter().map(ToString::to_string).collect();
    expected.assert_eq(&lines.join("\n"));
}

#[test]
fn a_configuration_of_libcluster_is_accepted() {
    let config = parse::<Config>(json!({})).unwrap();
    assert_eq!((config.port.get(), config.multicast_ttl, config.broadcast_only), (45_892, 1, false));
    assert_eq!(config.multicast_addr, DEFAULT_GROUPS);
    assert_eq!(config.heartbeat_timeout.get(), Duration::from_secs(30));
    assert!(config.errors(StrategyKind::Gossip, &LocalNode::default()).is_empty());

    let config = parse::<Config>(json!({
        "port": 45892, "if_addr": "0.0.0.0", "multicast_if": "192.168.1.1", "multicast_addr": "233.252.1.32",
        "multicast_ttl": 1, "broadcast_only": false, "secret": "somepassword", "max_new_node_names": 10_000,
    }))
    .unwrap();
    assert_eq!(config.multicast_addr, [Ipv4Addr::new(233, 252, 1, 32)]);
    assert!(config.errors(StrategyKind::Gossip, &LocalNode::default()).is_empty());
    assert!(config.errors(StrategyKind::Authenticated, &LocalNode::default()).is_empty());
    assert!(!format!("{config:?}").contains("somepassword"));
}

#[test]
fn secrets_are_one_or_a_list() {
    let secrets =
        |config| parse::<Config>(json!({ "secret": config })).unwrap().secrets(StrategyKind::Gossip);
    let reveal = |config| secrets(config).iter().map(|secret| secret.reveal().unwrap()).collect::<Vec<_>>();
    assert_eq!(reveal(json!("a")), ["a"]);
    assert_eq!(reveal(json!(["a", "b"])), ["a", "b"]);
    assert_eq!(secrets(json!({ "file": "/run/secrets/gossip" })).len(), 1);
    assert_eq!(secrets(json!([{ "file": "/run/secrets/gossip" }, { "env": "OLD" }])).len(), 2);
}

#[test]
fn only_the_secrets_that_erlang_reads_too_keep_their_white_space() {
    let cookie = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&cookie, " key \n\n").unwrap();
    for (kind, config, key) in [
        (StrategyKind::Gossip, json!({ "secret": " key\n" }), " key\n"),
        (StrategyKind::Gossip, json!({ "secret": "0x00\n", "secret_is_hex": true }), "0x00"),
        (StrategyKind::Authenticated, json!({ "secret": " key\n" }), "key"),
        (StrategyKind::Authenticated, json!({ "cookie_file": cookie.path() }), " key "),
    ] {
        let secrets = parse::<Config>(config.clone()).unwrap().secrets(kind);
        assert_eq!(secrets[0].reveal().unwrap(), key, "{config}");
    }
}

/// `strategies NAME` shows each option with its meaning and its default.
#[test]
fn options_are_described() {
    let schema = cluster_sdk::schemars::schema_for!(Config);
    let options = schema.get("properties").and_then(Value::as_object).unwrap();
    assert_eq!(options.len(), 14);
    for (name, option) in options {
        let description = option.get("description").and_then(Value::as_str).unwrap_or_default();
        assert!(!description.is_empty(), "{name}");
        let has_default = option.get("default").is_some_and(|default| !default.is_null());
        assert!(has_default || description.to_lowercase().contains("default"), "{name}: {description:?}");
    }
}

#[test]
fn errors_show_the_fix() {
    check(
        StrategyKind::Gossip,
        json!({ "multicast_addr": "10.0.0.255", "heartbeat_interval": "20s", "heartbeat_timeout": 30000 }),
        &expect![[r#"
            multicast_addr: 10.0.0.255 is not a multicast group (224.0.0.0 to 239.255.255.255); for a broadcast address, set broadcast_only = true; for the addresses of single nodes, use seeds
            heartbeat_timeout: 30s is less than twice the heartbeat_interval of 20s; with one lost heartbeat, a node would be silent"#]],
    );
    check(
        StrategyKind::Gossip,
        json!({ "broadcast_only": true, "heartbeat_interval": 5, "cookie_env": "C" }),
        &expect![[r#"
            multicast_addr: 233.252.1.32 is a multicast group; with broadcast_only, write a broadcast address such as "255.255.255.255"
            cookie_env: has no effect with the strategy "gossip"; set strategy = "authenticated_gossip"
            heartbeat_interval: 5ms is too short; write at least 10ms"#]],
    );
    check(
        StrategyKind::Authenticated,
        json!({ "multicast_addr": [], "secret": "s", "cookie_env": "C", "cookie_file": "c" }),
        &expect![[r#"
            multicast_addr: is empty; write a multicast group such as "233.252.1.32"
            cookie_env: has no effect together with cookie_file; remove one of them"#]],
    );
    for (config, expected) in [
        (
            json!({ "multicast_addr": ["233.252.1.32", "x"] }),
            expect!["multicast_addr[1]: invalid IPv4 address syntax"],
        ),
        (
            json!({ "multicast_adr": "230.1.1.251" }),
            expect![
                "multicast_adr: unknown key; did you mean `multicast_addr`? possible: `broadcast_only`, `cookie_env`, `cookie_file`, `heartbeat_interval`, `heartbeat_timeout`, `if_addr`, `max_clock_skew`, `max_new_node_names`, `multicast_addr`, `multicast_if`, `multicast_ttl`, `port`, `secret`, `secret_is_hex`"
            ],
        ),
        (json!({ "port": 0 }), expect!["port: expected a whole number from 1 to 65535, found 0"]),
        (
            json!({ "secret": ["a", { "fil": "b" }] }),
            expect![[
                r#"secret[1]: expected a secret: a string in quotes, { file = "PATH" } or { env = "NAME" }"#
            ]],
        ),
    ] {
        check(StrategyKind::Gossip, config, &expected);
    }
}

/// The check runs before the strategy starts.
#[test]
fn too_many_attributes_are_an_error() {
    let local = LocalNode::default()
        .with_name(Some("a@b".parse().unwrap()))
        .with_attributes([("notes".to_owned(), "x".repeat(2_000))].into());
    let errors = Config::default().errors(StrategyKind::Gossip, &local);
    assert_eq!(errors.len(), 1);
    assert!(errors[0].message.contains("need 2012 bytes, but a heartbeat has room for 1020"), "{errors:?}");
}
