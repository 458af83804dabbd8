//! A third party's strategy gets the same defaults and warnings as ours.

#![allow(unreachable_pub, reason = "`plugin!` defines a public function")]

use std::fs;

use cluster_loader::{PluginRegistry, connectors};
use cluster_sdk::{Check, ConfigError, Context, LocalNode, Result, Strategy, StrategyProperties};
use strategy_gossip::{AuthenticatedGossip, Gossip};
use strategy_k8s::Kubernetes;

use crate::config;

/// Defines a strategy that is one of ours in everything but its name.
macro_rules! renamed {
    ($type:ident, $name:literal, $ours:ty) => {
        struct $type;

        impl Strategy for $type {
            const NAME: &'static str = $name;
            type Config = <$ours as Strategy>::Config;
            const ANNOUNCES_LOCAL_NODE: bool = <$ours>::ANNOUNCES_LOCAL_NODE;

            fn validate(config: &Self::Config, local: &LocalNode) -> Vec<ConfigError> {
                <$ours>::validate(config, local)
            }

            fn properties(config: &Self::Config, local: &LocalNode) -> StrategyProperties {
                <$ours>::properties(config, local)
            }

            async fn run(config: Self::Config, ctx: Context) -> Result<()> {
                <$ours>::run(config, ctx).await
            }

            async fn diagnose(config: &Self::Config, local: &LocalNode) -> Vec<Check> {
                <$ours>::diagnose(config, local).await
            }
        }
    };
}

renamed!(Pods, "pods", Kubernetes);
renamed!(Chatter, "chatter", Gossip);
renamed!(Whisper, "whisper", AuthenticatedGossip);

/// Panics when it's asked for its properties.
struct Secretive;

impl Strategy for Secretive {
    const NAME: &'static str = "secretive";
    type Config = <Gossip as Strategy>::Config;

    fn properties(_config: &Self::Config, _local: &LocalNode) -> StrategyProperties {
        panic!("no comment")
    }

    async fn run(config: Self::Config, ctx: Context) -> Result<()> {
        Gossip::run(config, ctx).await
    }
}

cluster_sdk::plugin!(strategies: [Pods, Chatter, Whisper, Secretive]);

/// Returns the errors or the warnings of a configuration, followed by what the daemon derives for its topologies.
fn review(text: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("cluster.toml");
    fs::write(&file, text).unwrap();
    let plugins = [
        connectors::plugin(),
        strategy_epmd::plugin(),
        strategy_gossip::plugin(),
        strategy_k8s::plugin(),
        plugin(),
    ];
    let mut registry =
        plugins.into_iter().try_fold(PluginRegistry::new(), PluginRegistry::with_builtin).unwrap();

    let (diagnostics, derived) =
        match config::load_file(&file, &config::services::NothingRuns, &|_| None, Some(&mut registry)) {
            Ok(loaded) => {
                let diagnostics = [loaded.plugin_errors.clone(), config::warnings(&loaded)].concat();
                (diagnostics, format!("{:?}", loaded.config.topologies))
            }
            Err(errors) => (errors, String::new()),
        };
    let lines = diagnostics.iter().map(|it| format!("{}: {}; {:?}\n", it.path, it.message, it.help));
    lines.chain([derived]).collect()
}

#[test]
fn our_strategies_have_the_same_defaults_and_warnings_under_other_names() {
    const NODE: &str = "node.name = 'app@10.0.0.5'\n";
    const SERVICE: &str = "node = { service = 'web', addresses = ['10.0.0.5:80'] }\n";
    const PODS: &str = "config.kubernetes_selector = 'app=web'";
    const LOOPBACK: &str = "node = { service = 'web', addresses = ['127.0.0.1:80'] }\n";
    let cookie = "connect.erlang.cookie_env = 'COOKIE'";

    for (ours, theirs, top, topology, expected) in [
        ("kubernetes", "pods", SERVICE, PODS, "missing_is_leaving: true"),
        ("kubernetes", "pods", "", PODS, "kubernetes_node_basename: is required"),
        ("kubernetes", "pods", &format!("{SERVICE}ready.min_members = 2\n"), PODS, "may wait for each other"),
        ("gossip", "chatter", NODE, "", "can run code on the Erlang nodes"),
        ("gossip", "chatter", NODE, "connect.tcp.port = 1", "connect to any address"),
        (
            "gossip",
            "chatter",
            &format!("secret = '0123456789abcdef'\n{SERVICE}"),
            "",
            "does not protect this strategy",
        ),
        ("gossip", "chatter", LOOPBACK, "", "announces 127.0.0.1:80 to other machines"),
        (
            "gossip",
            "chatter",
            "node = { service = 'web', interface = '127.0.0.1' }\n",
            "",
            "is_loopback_only: true",
        ),
        ("authenticated_gossip", "whisper", SERVICE, "", "the key is the Erlang cookie"),
        (
            "authenticated_gossip",
            "whisper",
            &format!("secret = '0123456789abcdef'\n{SERVICE}"),
            "",
            "cookie_file: None",
        ),
        ("authenticated_gossip", "whisper", NODE, cookie, "differs from the connector"),
    ] {
        let review = |name| {
            let reviewed = review(&format!("{top}[topologies.t]\nstrategy = '{name}'\n{topology}"));
            reviewed.replace(&format!("strategy: Some({name:?})"), "")
        };
        assert!(review(ours).contains(expected), "{expected}: {}", review(ours));
        assert_eq!(review(ours), review(theirs));
    }
}

#[test]
fn a_cluster_secret_is_refused_beside_a_strategy_that_has_no_secret() {
    let refusal = "topologies.t.strategy: the cluster secret does not protect this strategy";
    for (top, options, is_refused) in [
        ("secret", "{}", true),
        ("secret", "{ secret = 'the secret of gossip' }", false),
        ("failure_detector.secret", "{}", false),
    ] {
        let topology = format!("topologies.t = {{ strategy = 'gossip', config = {options} }}");
        let reviewed = review(&format!("{top} = 'the secret of the tests'\n{topology}"));
        assert_eq!(reviewed.contains(refusal), is_refused, "{reviewed}");
    }
}

#[test]
fn a_strategy_that_fails_to_state_its_properties_is_unusable() {
    let reviewed = review("topologies.t.strategy = 'secretive'");
    assert!(reviewed.contains("topologies.t.strategy: panicked: no comment"), "{reviewed}");
}
