//! The builders can set every option in the strategies' schemas, and the strategies accept what they produce.

use std::{collections::BTreeSet, net::Ipv4Addr, time::Duration};

use cluster_sdk::{
    ConfigError, Configured, LocalNode, Secret,
    serde_json::{Value, json},
};
use strategy_basic::{ExecOptions, FileOptions, HttpOptions, TokenOptions};
use strategy_dns::{DnsOptions, IpFamily, KubernetesDnsOptions, KubernetesDnsSrvOptions, ResourceType};
use strategy_epmd::{
    DisconnectLive, EpmdOptions, ErlangHostsOptions, ErlangOptions, ErlangTlsOptions, LocalEpmdOptions,
};
use strategy_gossip::{AuthenticatedGossipOptions, GossipOptions};
use strategy_k8s::{Include, KubernetesOptions, LookupMode, Mode};
use strategy_postgres::{PostgresOptions, SslMode};

const SECOND: Duration = Duration::from_secs(1);

fn secret() -> Secret {
    Secret::inline("0x00112233445566778899aabbccddeeff")
}

fn errors(options: &Configured) -> Vec<ConfigError> {
    let local =
        LocalNode::default().with_name(Some("app@10.0.0.1".parse().unwrap())).with_cluster("shop".to_owned());
    options.open().unwrap().validate(options.kind(), options.name(), options.config(), &local).unwrap()
}

/// Checks that each variant is valid, and that together they set all options except those that have no effect.
#[track_caller]
fn check<const N: usize>(variants: [impl Into<Configured>; N], without_effect: &[&str]) {
    let variants: [Configured; N] = variants.map(Into::into);
    let exports = variants[0].open().unwrap().describe().unwrap();
    let export = exports.iter().find(|export| export.name == variants[0].name()).unwrap();

    let mut unset = option_paths(&export.schema, &export.schema);
    assert!(!unset.is_empty());
    for variant in &variants {
        assert_eq!(errors(variant), [], "{}", variant.config());
        unset.retain(|path| variant.config().pointer(&format!("/{path}")).is_none());
    }
    assert_eq!(Vec::from_iter(unset), without_effect, "options of {} that were not set", export.name);
}

/// Returns the options in a schema, including nested ones such as `tls/certfile`.
fn option_paths(schema: &Value, root: &Value) -> BTreeSet<String> {
    if let Some(reference) = schema["$ref"].as_str() {
        return option_paths(root.pointer(reference.trim_start_matches('#')).unwrap(), root);
    }

    let mut paths = BTreeSet::new();
    for alternative in schema["anyOf"].as_array().into_iter().flatten() {
        paths.extend(option_paths(alternative, root));
    }
    for (key, option) in schema["properties"].as_object().into_iter().flatten() {
        paths.insert(key.clone());
        // These are the forms of a secret, which have their own test.
        let is_form =
            |path: &String| ["file", "env", "exact", "exact/file", "exact/env"].contains(&path.as_str());
        let nested = option_paths(option, root).into_iter().filter(|path| !is_form(path));
        paths.extend(nested.map(|path| format!("{key}/{path}")));
    }
    paths
}

#[test]
fn secrets_arrive_intact_but_are_never_printed() {
    let secrets = [Secret::inline("hunter2"), Secret::file("/run/key"), Secret::env("KEY")];
    let options = GossipOptions::new().secret(secrets);
    let configured = Configured::from(options.clone());
    assert_eq!(configured.config()["secret"], json!(["hunter2", { "file": "/run/key" }, { "env": "KEY" }]));
    assert!(!format!("{options:?} {configured:?}").contains("hunter2"));

    let token = TokenOptions::from_url("https://a.example").form([("key", Secret::inline("hunter2"))]);
    let nested = Configured::from(HttpOptions::new("https://a.example").token(token));
    assert_eq!(nested.config()["token"]["form"]["key"], "hunter2");
}

#[test]
fn a_strategy_refuses_an_unexpanded_secret() {
    let errors = errors(&AuthenticatedGossipOptions::new(Secret::inline("${KEY}")).into());
    assert!(errors[0].path.starts_with("secret"), "{errors:?}");
    assert!(errors[0].message.contains("unexpanded variable"), "{errors:?}");
}

#[test]
fn every_dns_option_can_be_set() {
    macro_rules! variants {
        ($options:expr) => {
            [
                $options.polling_interval(SECOND).max_ttl(SECOND).nameservers(["10.0.0.10:53"]),
                $options.resolv_conf("/etc/resolv.conf").timeout(SECOND).attempts(2),
            ]
        };
    }

    let dns = || DnsOptions::new("app.internal").node_basename("app").resource_types([ResourceType::Srv]);
    check(variants!(dns().family(IpFamily::Ipv4).prune(false)), &["resolver"]);
    check(variants!(KubernetesDnsOptions::new("headless", "app").family(IpFamily::Both)), &["resolver"]);
    let srv = || KubernetesDnsSrvOptions::new("headless", "prod", "app").cluster_domain("k8s.local");
    check(variants!(srv()), &["resolver"]);
}

#[test]
fn every_gossip_option_can_be_set() {
    macro_rules! with_common {
        ($options:expr) => {
            $options
                .port(4000)
                .if_addr(Ipv4Addr::UNSPECIFIED)
                .multicast_if(Ipv4Addr::LOCALHOST)
                .multicast_addr([Ipv4Addr::new(233, 252, 1, 32)])
                .multicast_ttl(0)
                .broadcast_only(false)
                .secret_is_hex(true)
                .max_new_node_names(10)
                .heartbeat_interval(SECOND)
                .heartbeat_timeout(SECOND * 5)
        };
    }

    check(
        [with_common!(GossipOptions::new().secret([secret()]))],
        &["cookie_env", "cookie_file", "max_clock_skew"],
    );
    let authenticated = [
        with_common!(AuthenticatedGossipOptions::new(secret())).max_clock_skew(SECOND * 10),
        AuthenticatedGossipOptions::from_cookie_file("/run/cookie"),
        AuthenticatedGossipOptions::from_cookie_env("COOKIE"),
    ];
    check(authenticated, &[]);
}

#[test]
fn every_erlang_option_can_be_set() {
    check([EpmdOptions::new(["app@10.0.0.2"])], &["timeout"]);
    check([LocalEpmdOptions::new().polling_interval(SECOND).epmd_port(4370).host("10.0.0.1")], &[]);
    check([ErlangHostsOptions::new().file("/hosts").polling_interval(SECOND).epmd_port(4370)], &["timeout"]);

    let tls = ErlangTlsOptions::verify_peer("/ca.pem").certfile("/cert.pem").keyfile("/key.pem");
    let connectors = [
        ErlangOptions::new().cookie_file("/run/cookie").epmd_port(4370).tls(tls.clone().any_server_name()),
        ErlangOptions::new().cookie_env("COOKIE").port(9000).tls(tls.server_name_indication("app.example")),
        ErlangOptions::new().disconnect_live(DisconnectLive::Never).tls(ErlangTlsOptions::verify_none()),
    ];
    check(connectors, &[]);
}

#[test]
fn every_kubernetes_option_can_be_set() {
    let service = || KubernetesOptions::for_service("app").kubernetes_node_basename("app");
    let variants = [
        KubernetesOptions::for_selector("app=shop")
            .kubernetes_node_basename("app")
            .kubernetes_namespace(["a", "b"])
            .kubernetes_service_account_path("/account")
            .kubernetes_master("10.0.0.1:6443")
            .kubernetes_cluster_name("k8s")
            .kubernetes_ip_lookup_mode(LookupMode::Pods)
            .kubernetes_use_cached_resources(true)
            .kubernetes_trusted_peer_cert_file("/peer.pem"),
        service().kubernetes_namespace(["*"]).mode(Mode::Hostname).poll(true).polling_interval(SECOND),
        service().include(Include::All).prefer(strategy_k8s::IpFamily::Ipv6).field_selector("a=b"),
        service().cluster_domain("k8s.local").kubeconfig("/kubeconfig").context("prod").ca_file("/ca.pem"),
        service().proxy_url("http://proxy.example:3128").insecure_skip_tls_verify(true),
        service().pod_name("app-0").pod_ip(Ipv4Addr::LOCALHOST.into()),
    ];
    check(variants, &[]);
}

#[test]
fn every_postgres_option_can_be_set() {
    let options = PostgresOptions::new(Secret::inline("postgres://app@db.example/app"))
        .password(secret())
        .sslmode(SslMode::VerifyFull)
        .ca_file("/ca.pem")
        .client_cert("/cert.pem")
        .client_key("/key.pem")
        .table("app.nodes")
        .cluster("shop")
        .heartbeat_interval(SECOND)
        .channel_name(secret());
    check([options], &[]);
}

#[test]
fn every_option_of_exec_file_and_http_can_be_set() {
    macro_rules! with_common {
        ($options:expr) => {
            $options
                .interval(SECOND)
                .select("$.nodes[*]")
                .name_template("app@{ip}")
                .addresses(["ip"])
                .port(80)
                .attributes([("zone", "meta.zone")])
                .ready([("status", ["passing", "warning"])])
        };
    }

    let exec =
        ExecOptions::new(["echo", "[]"]).timeout(SECOND).env([("KEY", secret())]).output_bytes_max(100);
    check([with_common!(exec)], &[]);
    check([with_common!(FileOptions::new("/nodes").file_bytes_max(100))], &[]);

    let http = || HttpOptions::new("https://api.example/nodes");
    let token = TokenOptions::from_url("https://api.example/token")
        .headers([("a", secret())])
        .form([("b", secret())]);
    let variants = [
        with_common!(http()).unix_socket("/api.sock").index_header("X-Consul-Index").timeout(SECOND),
        http().next_link().retries(1).body_bytes_max(100).headers([("a", secret())]).bearer(secret()),
        http().next_url("/next").ca_file("/ca.pem").client_cert("/cert.pem").client_key("/key.pem"),
        http().next_token("/next", "page").token(token).port_field("port"),
        http().next_header("X-Next", "page").token(TokenOptions::from_command(["print-token"])),
    ];
    check(variants, &[]);
}
