use cluster_sdk::config;
use serde_json::{Value, json};

use super::*;

fn parse(value: Value) -> Result<KubernetesConfig, Vec<ConfigError>> {
    let config: KubernetesConfig = config::parse(value)?;
    let errors = config.errors();
    if errors.is_empty() { Ok(config) } else { Err(errors) }
}

/// The input is the example of libcluster.
#[test]
fn has_the_defaults_of_libcluster() {
    let config =
        parse(json!({ "kubernetes_selector": "app=myapp", "kubernetes_node_basename": "myapp" })).unwrap();
    assert_eq!(config.mode, Mode::Ip);
    assert_eq!(config.kubernetes_ip_lookup_mode, LookupMode::Endpoints);
    assert_eq!(config.kubernetes_service_account_path.to_str(), Some(SERVICE_ACCOUNT));
    assert_eq!((config.include(), config.prefer), (Include::Ready, None));
    assert_eq!(config.domain(None), "cluster.local");
    assert!(!config.poll && !config.kubernetes_use_cached_resources && !config.insecure_skip_tls_verify);
    let pods = json!({
        "kubernetes_selector": "app=myapp", "kubernetes_node_basename": "myapp", "kubernetes_ip_lookup_mode": "pods",
    });
    assert_eq!(parse(pods).unwrap().include(), Include::All);
}

#[test]
fn accepts_all_options_of_libcluster() {
    let config = parse(json!({
        "mode": "hostname",
        "kubernetes_node_basename": "myapp",
        "kubernetes_selector": "app=myapp,tier in (a,b)",
        "kubernetes_namespace": "my_namespace".replace('_', "-"),
        "kubernetes_service_name": "myapp-headless",
        "kubernetes_service_account_path": "/tmp/sa",
        "kubernetes_master": "kubernetes.default.svc",
        "kubernetes_cluster_name": "cluster",
        "kubernetes_ip_lookup_mode": "endpoint_slices",
        "kubernetes_use_cached_resources": true,
        "kubernetes_trusted_peer_cert_file": "/tmp/peers.pem",
        "polling_interval": 10_000,
    }))
    .unwrap();
    assert_eq!(config.kubernetes_namespace, Some(Namespaces::Names(vec!["my-namespace".to_owned()])));
    assert_eq!(config.service_account("token").to_str(), Some("/tmp/sa/token"));
    assert_eq!(config.polling_interval, ConfigDuration::from_secs(10));
}

#[test]
fn accepts_one_or_several_namespaces() {
    let parse = |value: Value| serde_json::from_value::<Namespaces>(value);
    let these = |names: &[&str]| Namespaces::Names(names.iter().map(|name| (*name).to_owned()).collect());
    assert_eq!(parse(json!("*")).unwrap(), Namespaces::All);
    assert_eq!(parse(json!("a")).unwrap(), these(&["a"]));
    assert_eq!(parse(json!(["b", "a", "b"])).unwrap(), these(&["a", "b"]));
    let many: Vec<_> = (0..=NAMESPACES_MAX).map(|index| format!("n{index}")).collect();
    for wrong in [json!([]), json!(""), json!("a/b"), json!(["*", "a"]), json!("A"), json!(5), json!(many)] {
        assert!(parse(wrong.clone()).is_err(), "{wrong}");
    }
}

/// Each error contains the key and a suggested fix.
#[test]
fn reports_all_errors_together() {
    let check =
        |value: Value| parse(value).unwrap_err().iter().map(|error| format!("{error}\n")).collect::<String>();
    expect_test::expect![[r#"
        kubernetes_node_basename: is required; write the part of the node names before the @, or give the local node a `service`
        kubernetes_selector: is required, for example "app=myapp"; or set kubernetes_service_name
    "#]].assert_eq(&check(json!({})));
    expect_test::expect![[r#"
        kubernetes_node_basename: "my@app" cannot be the first part of a node name; write the part before the @, for example "myapp"
        kubernetes_service_name: is required if mode is "hostname"; write the `subdomain` of the pods
        kubernetes_cluster_name: has no effect together with cluster_domain; remove one of them
        kubernetes_selector: is empty, which would select all objects of the namespace; write a label, for example "app=myapp"
        polling_interval: 1ms is too short; write at least 500ms
        kubernetes_master: has no effect together with kubeconfig; remove one of them
        insecure_skip_tls_verify: makes ca_file ineffective; remove one of them
    "#]].assert_eq(&check(json!({
        "kubernetes_node_basename": "my@app",
        "kubernetes_selector": " ",
        "mode": "hostname",
        "kubernetes_cluster_name": "a",
        "cluster_domain": "b",
        "polling_interval": "1ms",
        "kubeconfig": "/k",
        "kubernetes_master": "http://api",
        "ca_file": "/ca",
        "insecure_skip_tls_verify": true,
    })));
    expect_test::expect![[r#"
        kubernetes_selector: is required, for example "app=myapp"
        context: has no effect without kubeconfig; set kubeconfig too
        kubernetes_master: does not use TLS, so others could read the token; write https://, or set insecure_skip_tls_verify = true
        proxy_url: is not a valid proxy URL; write http://host:port
    "#]].assert_eq(&check(json!({
        "kubernetes_node_basename": "a",
        "kubernetes_service_name": "b",
        "kubernetes_ip_lookup_mode": "pods",
        "kubernetes_master": "http://api",
        "context": "c",
        "proxy_url": "socks5://user:secret@proxy",
    })));
    expect_test::expect![[r#"
        include: expected a string or a table, found a list
        kubernetes_namespace: "No" is not a valid namespace; write lower case letters, digits and '-', or only "*" for all
        kubernetes_selectr: unknown key; did you mean `kubernetes_selector`? possible: `ca_file`, `cluster_domain`, `context`, `field_selector`, `include`, `insecure_skip_tls_verify`, `kubeconfig`, `kubernetes_cluster_name`, `kubernetes_ip_lookup_mode`, `kubernetes_master`, `kubernetes_namespace`, `kubernetes_node_basename`, `kubernetes_selector`, `kubernetes_service_account_path`, `kubernetes_service_name`, `kubernetes_trusted_peer_cert_file`, `kubernetes_use_cached_resources`, `mode`, `pod_ip`, `pod_name`, `poll`, `polling_interval`, `prefer`, `proxy_url`
        mode: `ips` is not possible here; did you mean `ip`? possible: `ip`, `dns`, `hostname`
    "#]].assert_eq(&[
        json!({ "include": ["ready"] }),
        json!({ "kubernetes_namespace": "No" }),
        json!({ "kubernetes_selectr": "b" }),
        json!({ "mode": "ips" }),
    ].map(check).concat());
}
