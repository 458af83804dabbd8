//! A third party's plugin can do everything that ours can.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpListener,
    os::unix::net::UnixListener,
    path::Path,
    thread,
};

use cluster_host::{PluginRegistry, config, connectors};
use cluster_sdk::{Check, ConfigError, Context, LocalNode, Result, Strategy, StrategyProperties};
use rustix::process::Signal;
use strategy_gossip::{AuthenticatedGossip, Gossip};
use strategy_k8s::Kubernetes;
use test_support::write_file;

use crate::harness::host::{BASIC, Host, Launch, Plugins, TCP_CONNECTOR, private_directory};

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
    let directory = private_directory();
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

    let (diagnostics, derived) = match config::check(&file, &|_| None, &mut registry) {
        Ok(loaded) => (config::warnings(&loaded), format!("{:?}", loaded.config.topologies)),
        Err(errors) => (errors.to_vec(), String::new()),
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
        ("kubernetes", "pods", NODE, PODS, "kubernetes_node_basename: is required"),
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
fn a_strategy_that_fails_to_state_its_properties_gets_a_warning() {
    let reviewed = review("topologies.t.strategy = 'secretive'");
    assert!(reviewed.contains("topologies.t.config: the strategy failed to describe"), "{reviewed}");
    assert!(reviewed.contains("no comment"), "{reviewed}");
}

#[test]
fn a_connector_receives_attributes_and_follows_their_changes() {
    let plugins = Plugins::with(&[BASIC, TCP_CONNECTOR]);
    let directory = private_directory();
    let list = directory.path().join("nodes.json");
    write_file(&list, "[]");
    let config = format!(
        "[topologies.t]\nstrategy = 'file'\nconfig.path = {list:?}\nconnect.tcp-from-file = {{ port = 1, hold = true }}"
    );
    let host = Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() });

    let announce_new_endpoint = || {
        let service = TcpListener::bind("127.0.0.1:0").unwrap();
        service.set_nonblocking(true).unwrap();
        let endpoint = service.local_addr().unwrap();
        let nodes = serde_json::json!([{ "name": "b@127.0.0.1", "attributes": { "endpoint": endpoint } }]);
        write_file(&list, &nodes.to_string());

        let connection = host.wait_for("a connection", || service.accept().ok());
        host.wait_up(&["b@127.0.0.1"]);
        (service, connection)
    };

    // The first connection stays open on this side, so only the new attribute can cause the second.
    let _first = announce_new_endpoint();
    let _second = announce_new_endpoint();
}

/// Answers HTTP requests on a Unix socket with one node.
fn serve(socket: &Path, node: &'static str) {
    let listener = UnixListener::bind(socket).unwrap();
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let _request = client.read(&mut [0; 4096]);
            let _sent = write!(
                client,
                "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{node}",
                node.len()
            );
        }
    });
}

/// Landlock restricts Unix sockets since its ABI 9, in Linux 7.1.
#[test]
fn a_plugin_process_reaches_the_socket_that_its_config_names_but_not_the_daemons() {
    let plugins = Plugins::with(&[BASIC]);
    let directory = private_directory();
    let socket = directory.path().join("api.sock");
    let topology = |name: &str, socket: &Path| {
        format!(
            "[topologies.{name}]\nstrategy = 'http'\nconnect = 'none'\nopts.isolation = 'process'\n\
             config = {{ url = 'http://local/v1/members', unix_socket = {socket:?}, interval = '200ms' }}\n"
        )
    };
    serve(&socket, "a@h");
    let config = topology("named", &socket);
    let host = Host::start(Launch {
        config: config.clone(),
        plugins: plugins.path().to_owned(),
        ..Launch::default()
    });
    host.wait_up(&["a@h"]);

    // The server restarts.
    fs::remove_file(&socket).unwrap();
    serve(&socket, "b@h");
    host.wait("the new server's node", |view| view.state("b@h") == Some("up"));

    let link = directory.path().join("link.sock");
    std::os::unix::fs::symlink(host.socket(), &link).unwrap();
    write_file(&host.config_file(), &(config + &topology("own", &link)));
    host.signal(Signal::HUP);
    host.wait_for("the new topology", || host.log().contains("topology=own").then_some(()));
    host.wait_health("own", "degraded", &[if restricts_sockets() { "sandbox" } else { "expected a list" }]);
}

fn restricts_sockets() -> bool {
    use landlock::{AccessFs, CompatLevel, Compatible as _, Ruleset, RulesetAttr as _};
    Ruleset::default()
        .set_compatibility(CompatLevel::HardRequirement)
        .handle_access(AccessFs::ResolveUnix)
        .is_ok()
}
