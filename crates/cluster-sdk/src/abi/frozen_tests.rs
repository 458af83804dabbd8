//! The JSON documents and the record keys of ABI 2.0, compared with literal samples that have every key.
//!
//! The daemon and the SDK share these types, so a renamed key would pass any test in which they only talk to each other.
//! **If a test here fails, change the code and not the sample.** A later minor version gets a file of its own.

use std::{fmt::Debug, time::Duration};

use cluster_types::{Node, NodeName, Reason};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;

use crate::{
    Check, ConfigError, Connector, ConnectorContext, Context, DiagnosisContext, ExportDef, ExportKind,
    LocalIdentity, LocalNode, LocalReport, Outcome, Result, Strategy,
    host::Export,
    interface::encoding::{decode_local_report, encode_local_report},
    runtime::{export::describe_all, instance::StartContext},
};

fn sample(name: &str) -> Value {
    let samples: Value =
        serde_json::from_str(include_str!("../../tests/golden/documents-v2.0.json")).unwrap();
    samples.get(name).unwrap().clone()
}

/// Checks that a document has everything that its sample has. New keys are allowed.
#[track_caller]
fn assert_contains(written: &Value, sample: &Value) {
    match sample {
        Value::Object(keys) => {
            for (key, value) in keys {
                assert_contains(written.get(key).unwrap_or_else(|| panic!("{written} lacks {key:?}")), value);
            }
        }
        Value::Array(items) => {
            assert_eq!(written.as_array().map(Vec::len), Some(items.len()), "{written}");
            for (index, item) in items.iter().enumerate() {
                assert_contains(&written[index], item);
            }
        }
        _ => assert_eq!(written, sample),
    }
}

/// Checks that the sample is read as `meaning`, and that `meaning` is written as the sample.
#[track_caller]
fn check<T: Serialize + DeserializeOwned + Debug>(name: &str, meaning: &T) {
    let read: T = serde_json::from_value(sample(name)).unwrap();
    assert_eq!(format!("{read:?}"), format!("{meaning:?}"));
    assert_contains(&serde_json::to_value(meaning).unwrap(), &sample(name));
}

#[test]
fn the_start_context_keeps_its_keys() {
    let node = Node::try_new("b@h").unwrap().address("h:2").attribute("zone", "us");
    let context = StartContext {
        heartbeat_ms: Some(2500),
        topology: "office".to_owned(),
        local: LocalNode::default().with_cluster("shop".to_owned()).with_incarnation(7),
        log_level: "debug".to_owned(),
        diagnose: Some(DiagnosisContext::about(Some(&node))),
        members_max: None,
    };

    check("context", &context);
    assert!(serde_json::to_string(&context).unwrap().starts_with(r#"{"heartbeat_ms":2500,"#));
}

#[test]
fn the_local_node_keeps_its_keys() {
    let local = LocalNode::default()
        .with_cluster("shop".to_owned())
        .with_name("a@h".parse().ok())
        .with_incarnation(7)
        .with_addresses(vec!["h:1".to_owned()])
        .with_attributes([("zone".to_owned(), "eu".to_owned())].into())
        .with_present(false)
        .with_leaving(true)
        .with_failure(Some("no disk".to_owned()))
        .with_monitored(true)
        .with_detector_port(Some(45_893))
        .with_interface(None);
    check("local_node", &local);
}

/// Has no options.
#[derive(Deserialize, schemars::JsonSchema)]
struct NoOptions {}

struct Sample;

impl Strategy for Sample {
    const NAME: &'static str = "sample";
    const ANNOUNCES_LOCAL_NODE: bool = true;
    type Config = NoOptions;

    async fn run(_: NoOptions, _: Context) -> Result<()> {
        Ok(())
    }
}

impl Connector for Sample {
    const NAME: &'static str = "sample";
    const CONNECTIONS_PERSIST: bool = true;
    const USES_ADDRESSES: bool = true;
    const TRACKS_LOCAL_NODE: bool = true;
    type Config = NoOptions;

    async fn start(_: NoOptions, _: ConnectorContext) -> Result<Self> {
        Ok(Self)
    }

    async fn connect(&self, _: &Node) -> Outcome {
        Outcome::Done
    }

    async fn disconnect(&self, _: &NodeName) -> Outcome {
        Outcome::Done
    }
}

#[test]
fn a_description_keeps_its_keys() {
    let written = describe_all(&[ExportDef::strategy::<Sample>(), ExportDef::connector::<Sample>()]);
    assert_contains(&written, &sample("description"));

    let export = |kind| {
        let mut export = Export::new(kind, "sample");
        export.description = "Has no options.".to_owned();
        export.schema = serde_json::json!({ "type": "object" });
        export.diagnoses = true;
        export.announces_local_node = kind == ExportKind::Strategy;
        export.connections_persist = kind == ExportKind::Connector;
        export.uses_addresses = kind == ExportKind::Connector;
        export.tracks_local_node = kind == ExportKind::Connector;
        export
    };
    check("description", &[export(ExportKind::Strategy), export(ExportKind::Connector)]);
}

#[test]
fn config_errors_keep_their_keys() {
    check("config_errors", &[ConfigError::new("url", "is required").with_help("set it")]);
}

#[test]
fn a_diagnosis_keeps_its_keys() {
    let checks = [
        Check::pass("port", "open"),
        Check::warn("tls", "off", "turn it on"),
        Check::fail("login", "refused", "set a token"),
        Check::skipped("list", "needs a login"),
    ];
    check("diagnosis", &checks);
}

#[test]
fn a_report_about_the_local_node_keeps_its_keys() {
    let mut identity = LocalIdentity::new("a@h".parse().unwrap(), 7).outliving_host();
    identity.is_frozen = true;
    let reason = Reason::new("it has ended").with_help("start it");

    for (name, report) in [("local_up", LocalReport::Up(identity)), ("local_down", LocalReport::Down(reason))]
    {
        assert_eq!(decode_local_report(sample(name).to_string().as_bytes()).as_ref(), Some(&report));
        assert_contains(&serde_json::from_slice(&encode_local_report(report)).unwrap(), &sample(name));
    }
}

#[test]
fn a_record_keeps_its_reserved_keys() {
    let node = || Node::try_new("a@h").unwrap();
    let nodes = [
        node().address("h:1"),
        node().with_incarnation(7),
        node().with_leaving(),
        node().with_left(),
        node().with_not_ready(),
        node().with_failure("no disk"),
        node().with_lease(Duration::from_millis(1500)),
        node().with_ttl(Duration::from_millis(2500)),
        node().with_source([10, 0, 0, 1].into()),
        node().with_unauthenticated(),
        node().with_daemon(([10, 0, 0, 1], 45_893).into(), "office"),
        node().with_candidate(),
    ];
    let entries: Vec<[String; 2]> = serde_json::from_value(sample("record")).unwrap();
    assert_eq!(entries.len(), nodes.len());

    for (node, entry) in nodes.iter().zip(entries) {
        let mut expected = Vec::new();
        for text in &entry {
            expected.extend(u16::try_from(text.len()).unwrap().to_le_bytes());
            expected.extend(text.as_bytes());
        }
        assert!(node.entry_bytes().windows(expected.len()).any(|bytes| bytes == expected), "{entry:?}");
    }
}

#[test]
fn operations_have_the_codes_of_the_function_table() {
    use crate::{Operation, interface::table::OperationCode};

    let node = Node::try_new("a@h").unwrap();
    for (operation, code) in [
        (Operation::Connect(node.clone()), OperationCode::CONNECT),
        (Operation::Disconnect(node.name().clone()), OperationCode::DISCONNECT),
        (Operation::List, OperationCode::LIST),
        (Operation::DisconnectIfDead(node.name().clone()), OperationCode::DISCONNECT_IF_DEAD),
    ] {
        assert_eq!(operation.encode().0, code.0, "{operation:?}");
    }
}
