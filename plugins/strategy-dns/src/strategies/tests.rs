use cluster_sdk::{
    ConfigDuration, Discover, LocalNode, config,
    serde_json::{Value, json},
};

use super::*;
use crate::IpFamily;

/// Returns the errors of a config.
fn errors<S: Discover>(config: Value) -> Vec<String> {
    let found = match config::parse::<S::Config>(config) {
        Ok(config) => S::validate(&config, &LocalNode::default()),
        Err(errors) => errors,
    };
    found.iter().map(ToString::to_string).collect()
}

fn dns(options: &Value) -> Value {
    let mut config = json!({ "query": "app.example", "node_basename": "app" });
    config.as_object_mut().unwrap().extend(options.as_object().unwrap().clone());
    config
}

/// Checks that a config has exactly the errors that begin like these.
#[track_caller]
fn check(options: &Value, expected: &[&str]) {
    let found = errors::<Dns>(dns(options));
    let is_alike = found.len() == expected.len()
        && found.iter().zip(expected).all(|(found, expected)| found.starts_with(expected));
    assert!(is_alike, "{found:#?}");
}

#[test]
fn has_the_options_and_defaults_of_libcluster() {
    let config: DnsConfig = config::parse(dns(&json!({ "polling_interval": 3000 }))).unwrap();
    assert_eq!(config.polling_interval, ConfigDuration::from_secs(3));
    let config: DnsConfig = config::parse(dns(&json!({}))).unwrap();
    assert_eq!((config.polling_interval, config.family), (ConfigDuration::from_secs(5), IpFamily::Both));
    let pods = json!({ "service": "app-headless", "application_name": "app", "polling_interval": 10_000 });
    let config: KubernetesDnsConfig = config::parse(pods.clone()).unwrap();
    assert_eq!(config.family, IpFamily::Ipv4);
    assert_eq!(errors::<KubernetesDns>(pods), [""; 0]);
    let set = json!({ "service": "app-headless", "namespace": "prod", "application_name": "app" });
    assert_eq!(errors::<KubernetesDnsSrv>(set), [""; 0]);
}

#[test]
fn reports_missing_and_misspelled_keys() {
    for (found, part) in [
        (errors::<Dns>(json!({ "quary": "app" })), "did you mean `query`"),
        (errors::<Dns>(json!({ "query": "app", "poll_interval": 5000 })), "did you mean `polling_interval`"),
        (errors::<KubernetesDnsSrv>(json!({ "service": "app" })), "namespace: missing"),
    ] {
        assert!(found.len() == 1 && found[0].contains(part), "{found:#?}");
    }
}

#[test]
fn refuses_the_option_resolver() {
    for resolver in
        [json!("&:inet_res.lookup(&1, :in, :a)"), json!(["Mod", "fun"]), json!({ "a": 1 }), json!(5)]
    {
        check(&json!({ "resolver": resolver }), &["resolver: is not supported"]);
    }
}

#[test]
fn several_names_in_one_query_get_the_advice_to_write_a_list() {
    for query in ["a.test,job@b.test", "a.test, job@b.test", "a.test job@b.test", "a.test\njob@b.test\n"] {
        let expected =
            format!(r#"query: {query:?} has several names; write a list: ["a.test", "job@b.test"]"#);
        check(&json!({ "query": query }), &[&expected]);
    }
}

#[test]
fn reports_invalid_values() {
    check(&json!({}), &[]);
    check(
        &json!({ "nameservers": ["10.0.0.10", "[::1]:5353"], "timeout": "1s", "attempts": 2, "max_ttl": 0 }),
        &[],
    );
    check(&json!({ "query": [] }), &["query: is empty"]);
    check(&json!({ "query": ["a", "10.0.0.5"] }), &["query[1]: \"10.0.0.5\" is an IP address"]);
    check(
        &json!({ "node_basename": "app@" }),
        &["node_basename: \"app@\" cannot be the first part of a node name"],
    );
    check(&json!({ "node_basename": "" }), &["node_basename: \"\" cannot be the first part of a node name"]);
    check(&json!({ "query": ["a", "@b"] }), &["query[1]: \"\" cannot be the first part of a node name"]);
    check(&json!({ "resource_types": [] }), &["resource_types: has no type"]);
    check(&json!({ "resource_types": ["a"], "family": "ipv6" }), &["resource_types: has no type"]);
    check(&json!({ "family": "inet" }), &["family: "]);
    check(&json!({ "polling_interval": 5 }), &["polling_interval: 5ms is too short; write at least 100ms"]);
    check(&json!({ "nameservers": [] }), &["nameservers: is empty"]);
    check(
        &json!({ "nameservers": ["dns.example"] }),
        &["nameservers[0]: \"dns.example\" is not a valid name server address"],
    );
    check(
        &json!({ "nameservers": ["10.0.0.10"], "resolv_conf": "/etc/other" }),
        &["resolv_conf: has no effect together with nameservers"],
    );
    check(&json!({ "timeout": 0 }), &["timeout: 0s is not between 10ms and 60s"]);
    check(&json!({ "attempts": 11 }), &["attempts: 11 is too large; write at most 10"]);
    check(&json!({ "attempts": 0 }), &["attempts: "]);
}
