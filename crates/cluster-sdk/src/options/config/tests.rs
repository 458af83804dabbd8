use std::{collections::BTreeMap, net::Ipv4Addr, num::NonZeroU32};

use expect_test::{Expect, expect};
use proptest::prelude::*;
use serde::Deserialize;
use serde_json::json;

use super::*;
use crate::{ConfigDuration, Secret};

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "only parsed")]
struct Config {
    /// UDP port to listen at
    ///
    /// The second sentence is not part of messages.
    port: u16,
    #[serde(default)]
    hosts: Vec<String>,
    tls: Option<Tls>,
    #[serde(default)]
    calls: Vec<Call>,
    source: Option<Source>,
    address: Option<Ipv4Addr>,
    interval: Option<ConfigDuration>,
    secret: Option<Secret>,
    #[serde(default)]
    verbose: bool,
    most: Option<NonZeroU32>,
    #[serde(default)]
    #[serde(alias = "weight")]
    weights: BTreeMap<String, f64>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[expect(dead_code, reason = "only parsed")]
struct Tls {
    /// file with the CA certificate
    ca: String,
    cert: String,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[expect(dead_code, reason = "only parsed")]
enum Call {
    Ping,
    Exec { command: Vec<String> },
    Http(Http),
}

#[derive(Debug, Deserialize, JsonSchema)]
#[expect(dead_code, reason = "only parsed")]
struct Http {
    url: String,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(untagged)]
#[expect(dead_code, reason = "only parsed")]
enum Source {
    Name(String),
    File { file: String },
}

/// The schema does not show that these must be node names.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(try_from = "String")]
struct Strict;

impl TryFrom<String> for Strict {
    type Error = String;
    fn try_from(text: String) -> Result<Self, String> {
        if text.len() == 17 { Ok(Self) } else { Err(format!("{text:?} is not of 17 bytes")) }
    }
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "only parsed")]
struct Opaque {
    id: Strict,
    count: u8,
    inner: Inner,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "only parsed")]
struct Inner {
    id: Strict,
    pair: [u8; 2],
    #[serde(flatten)]
    rest: Rest,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[expect(dead_code, reason = "only parsed")]
struct Rest {
    seven: u8,
}

#[track_caller]
fn check<T: DeserializeOwned + JsonSchema>(value: Value, expected: &Expect) {
    let lines = match parse::<T>(value) {
        Ok(_) => "ok\n".to_owned(),
        Err(errors) => errors.iter().map(|error| format!("{error}\n")).collect(),
    };
    expected.assert_eq(&lines);
}

fn error_lines<T: DeserializeOwned + JsonSchema>(value: Value) -> String {
    parse::<T>(value).err().unwrap().iter().map(|error| format!("{error}\n")).collect()
}

/// Includes aliases and missing optional keys.
#[test]
fn valid_configs_have_no_errors() {
    let value = json!({
        "port": 1, "calls": ["ping", { "exec": { "command": [] } }, { "http": { "url": "u" } }], "interval": "5s",
        "source": { "file": "x" }, "secret": { "env": "X" }, "weight": { "a": 1 }, "tls": null,
    });
    check::<Config>(
        value,
        &expect![[r#"
        ok
    "#]],
    );
    check::<Config>(
        json!({ "port": 1 }),
        &expect![[r#"
        ok
    "#]],
    );
}

#[test]
fn each_error_has_its_exact_path() {
    let wrong = [
        json!({ "address": "10.0.0.300" }),
        json!({ "calls": ["pong"] }),
        json!({ "calls": ["ping", { "exec": {} }] }),
        json!({ "calls": [{ "http": { "url": 1 } }] }),
        json!({ "hosts": ["a", 5, true] }),
        json!({ "interval": "soon" }),
        json!({ "most": 0 }),
        json!({ "secret": 4711 }),
        json!({ "source": 5 }),
        json!({ "tls": { "cert": "x" } }),
        json!({ "verbose": "true" }),
        json!({ "weights": { "a": "1.5" } }),
        json!({ "weights": { "b c": "x" } }),
    ];
    expect![[r#"
        address: invalid IPv4 address syntax
        calls[0]: `pong` is not possible here; did you mean `ping`? possible: `ping`, `exec`, `http`
        calls[1].exec.command: missing: this key is required
        calls[0].http.url: expected a string, found a whole number
        hosts[1]: expected a string, found a whole number
        interval: "soon" is not a duration: write "500ms", "30s", "1m30s", "1h" or a number of milliseconds
        most: expected a whole number from 1 to 4294967295, found 0
        secret: expected a secret: a string in quotes, { file = "PATH" } or { env = "NAME" }
        source: expected a string or a table with `file`
        tls.ca: missing: this key is required (file with the CA certificate)
        verbose: expected true or false, found a string: write the value itself, without quotes
        weights.a: expected a number, found a string: write the value itself, without quotes
        weights."b c": expected a number, found a string
    "#]]
    .assert_eq(&wrong.map(error_lines::<Config>).concat());
}

/// Serde rejects the first key, skips the next two, and never reports the one in a flattened table.
#[test]
fn a_misspelled_required_key_is_not_reported_as_missing() {
    let wrong = [
        json!({ "prot": 45892 }),
        json!({ "calls": [{ "http": { "uri": "x" } }] }),
        json!({ "calls": [{ "exec": { "comand": [] } }] }),
    ];
    let flattened = json!({ "id": "12345678901234567", "pair": [1, 2], "sevn": 7 });
    expect![[r#"
        prot: unknown key; did you mean `port`? possible: `address`, `calls`, `hosts`, `interval`, `most`, `port`, `secret`, `source`, `tls`, `verbose`, `weights`
        calls[0].http.uri: unknown key; did you mean `url`? possible: `url`
        calls[0].exec.comand: unknown key; did you mean `command`? possible: `command`
        sevn: unknown key; did you mean `seven`? possible: `id`, `pair`, `seven`
    "#]]
    .assert_eq(&(wrong.map(error_lines::<Config>).concat() + &error_lines::<Inner>(flattened)));
}

#[test]
fn keys_that_serde_skips_are_all_listed() {
    check::<Tls>(
        json!({ "cert": "x", "key": "x", "sa": "x" }),
        &expect![[r#"
            key: unknown key; possible: `ca`, `cert`
            sa: unknown key; possible: `ca`, `cert`
            ca: missing: this key is required (file with the CA certificate)
        "#]],
    );
}

#[test]
fn errors_describe_the_allowed_values() {
    let wrong = [
        json!({ "port": -1 }),
        json!({ "port": "45892" }),
        json!({ "port": 70_000 }),
        json!({ "port": 1.5 }),
        json!({ "port": [] }),
        json!({ "port": {} }),
        json!({ "port": null }),
        json!({ "port": "x".repeat(200) }),
        json!({ "port": 1, "tls": "x" }),
        json!({ "port": 1, "calls": [5] }),
        json!({ "port": 1, "calls": { "exec": 1 } }),
        json!({ "port": 1, "source": { "fiel": "x" } }),
        json!([]),
        json!("text"),
    ];
    expect![[r#"
        port: expected a whole number from 0 to 65535, found -1
        port: expected a whole number from 0 to 65535, found a string: write the value itself, without quotes
        port: expected a whole number from 0 to 65535, found 70000
        port: expected a whole number from 0 to 65535, found a decimal number
        port: expected a whole number from 0 to 65535, found a list
        port: expected a whole number from 0 to 65535, found a table
        port: expected a whole number from 0 to 65535, found nothing
        port: expected a whole number from 0 to 65535, found a string
        tls: expected a table, found a string
        calls[0]: expected a string or a table, found a whole number
        calls: expected a list, found a table
        source: expected a string or a table with `file`
        expected a table, found a list
        expected a table, found a string
    "#]]
    .assert_eq(&wrong.map(error_lines::<Config>).concat());
}

#[test]
fn errors_of_types_with_hidden_checks_are_returned() {
    for (value, expected) in [
        (
            json!({}),
            expect![[r#"
            id: missing: this key is required
        "#]],
        ),
        (
            json!({ "id": "short", "count": 1, "inner": {} }),
            expect![[r#"
            id: "short" is not of 17 bytes
        "#]],
        ),
        (
            json!({ "id": "12345678901234567", "count": 1, "inner": { "id": "12345678901234567", "pair": [1, 300], "seven": 7 } }),
            expect![[r#"
                inner.pair[1]: expected a whole number from 0 to 255, found 300
            "#]],
        ),
        (
            json!({ "id": "12345678901234567", "count": 1, "inner": { "id": "12345678901234567", "pair": [1], "seven": 7, "eight": 8 } }),
            expect![[r#"
                inner.pair: invalid length 1, expected an array of length 2
            "#]],
        ),
    ] {
        check::<Opaque>(value, &expected);
    }
}

#[test]
fn number_of_errors_is_limited() {
    let unknown = (0..1_000).map(|index| (format!("key{index}"), Value::Null));
    let errors = parse::<Tls>(Value::Object(unknown.collect())).unwrap_err();
    assert_eq!(errors.len(), ERRORS_MAX);
}

#[test]
fn paths_are_quoted_as_in_toml() {
    assert_eq!(key_path("", "a-b"), "a-b");
    assert_eq!(key_path("a", "b.c"), "a.\"b.c\"");
    let within = |path| ConfigError::new(path, "wrong").within("topologies.x").path;
    assert_eq!(["", "[1]", "hosts"].map(within), ["topologies.x", "topologies.x[1]", "topologies.x.hosts"]);
}

fn any_json() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        "[a-z` \"é,]{0,12}".prop_map(Value::from),
    ];
    let key = prop_oneof![
        "[a-z`.é]{0,4}",
        "(port|prot|hosts|tls|ca|calls|exec|command|http|source|file|id|count|inner|pair)"
    ];
    leaf.prop_recursive(4, 40, 6, move |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..5).prop_map(Value::from),
            prop::collection::btree_map(key.clone(), inner, 0..8)
                .prop_map(|map| Value::Object(map.into_iter().collect())),
        ]
    })
}

proptest! {
    #[test]
    fn invalid_configs_have_errors_and_never_panic(value in any_json()) {
        if let Err(errors) = parse::<Config>(value.clone()) {
            prop_assert!(!errors.is_empty() && errors.len() <= ERRORS_MAX);
        }
        if let Err(errors) = parse::<Opaque>(value) {
            prop_assert!(!errors.is_empty() && errors.len() <= ERRORS_MAX);
        }
    }
}
