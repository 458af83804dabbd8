use std::{fs, path::Path, time::Duration};

use cluster_sdk::{Operation, host::OperationOutcome, testing::TestHost};
use serde_json::{Value, json};

use super::*;

fn script(text: &str) -> Value {
    json!(["sh", "-c", text, "sh"])
}

fn host(config: Value) -> TestHost {
    TestHost::connector::<Exec>(config).unwrap()
}

fn connect(host: &TestHost, name: &str) -> OperationOutcome {
    host.perform(&Operation::Connect(Node::try_new(name).unwrap())).unwrap()
}

#[test]
fn commands_connect_disconnect_and_list() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("connected");
    let connected = file.display();
    let host = host(json!({
        "connect": script(&format!("echo \"$1\" >> {connected}")),
        "disconnect": script(&format!("sed -i \"/$1/d\" {connected}")),
        "list": ["cat", connected.to_string()],
    }));
    for name in ["a@h", "b@h"] {
        assert_eq!(connect(&host, name), OperationOutcome::Done);
    }
    assert_eq!(host.perform(&Operation::List).unwrap(), OperationOutcome::Done);
    host.wait_for_connections(|up| up.iter().map(NodeName::as_str).eq(["a@h", "b@h"])).unwrap();
    let disconnect = Operation::Disconnect("a@h".parse().unwrap());
    assert_eq!(host.perform(&disconnect).unwrap(), OperationOutcome::Done);
    assert_eq!(host.perform(&Operation::List).unwrap(), OperationOutcome::Done);
    host.wait_for_connections(|up| up.iter().map(NodeName::as_str).eq(["b@h"])).unwrap();
    host.stop().unwrap();
    assert!(fs::read_to_string(&file).unwrap().contains("b@h"), "connections outlive the connector");
}

#[test]
fn the_connect_command_reads_the_whole_node() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("node");
    let command = format!("read -r node && printf %s \"$node\" > {}", file.display());
    let host = host(json!({ "connect": script(&command) }));

    let node = Node::try_new("app@one.test").unwrap();
    let node = node.address("127.0.0.77:9000").attribute("key", "a \"quoted\" key").with_incarnation(7);
    assert_eq!(host.perform(&Operation::Connect(node)).unwrap(), OperationOutcome::Done);

    let received: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    let expected = json!({
        "name": "app@one.test",
        "addresses": ["127.0.0.77:9000"],
        "attributes": { "key": "a \"quoted\" key" },
        "incarnation": 7,
    });
    assert_eq!(received, expected);
}

#[test]
fn commands_have_a_clean_environment() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("env");
    let host = host(json!({
        "connect": script(&format!("env > {}", file.display())),
        "env": { "REGION": "eu-1" },
        "pass_env": ["CARGO_PKG_*"],
    }));
    assert_eq!(connect(&host, "a@h"), OperationOutcome::Done);
    let text = fs::read_to_string(&file).unwrap();
    let variables: Vec<_> = text.lines().filter_map(|line| line.split_once('=')).collect();
    assert!(variables.contains(&("REGION", "eu-1")), "{text}");
    assert!(variables.contains(&("CARGO_PKG_NAME", "cluster-loader")), "{text}");
    assert!(variables.iter().any(|(name, _)| *name == "PATH"), "{text}");
    assert!(std::env::var("CARGO_MANIFEST_DIR").is_ok());
    assert!(!variables.iter().any(|(name, _)| *name == "CARGO_MANIFEST_DIR"), "{text}");
}

#[test]
fn a_failed_command_is_the_reason_for_an_unreachable_node() {
    let host = host(json!({ "connect": script("echo \"no route to $1\" >&2; exit 1") }));
    let reason = "\"sh\" failed with exit status: 1: no route to a@h";
    assert_eq!(connect(&host, "a@h"), OperationOutcome::Unreachable(reason.into()));
}

#[test]
fn a_name_that_looks_like_an_option_is_not_passed_to_a_command() {
    let host = host(json!({ "connect": ["true"] }));
    assert!(matches!(connect(&host, "--help@h"), OperationOutcome::NotPartOfNetwork(_)));
}

#[test]
fn disconnect_and_list_are_optional() {
    let host = host(json!({ "connect": ["true"] }));
    let disconnect = Operation::Disconnect("a@h".parse().unwrap());
    assert_eq!(host.perform(&disconnect).unwrap(), OperationOutcome::Done);
    assert_eq!(host.perform(&Operation::List).unwrap(), OperationOutcome::Unsupported);
}

#[test]
fn an_invalid_list_is_an_error() {
    for (list, reason) in [
        ("echo a@h; echo nonsense", "the output of the `list` command is invalid: line 2: "),
        ("echo a@h; echo broken >&2; exit 1", "\"sh\" failed with exit status: 1: broken"),
        ("printf '\\377'", "the output of the `list` command is invalid: not UTF-8: "),
        ("yes a@h", "\"sh\" printed more than 8388608 bytes and was killed"),
    ] {
        let host = host(json!({ "connect": ["true"], "list": script(list) }));
        match host.perform(&Operation::List).unwrap() {
            OperationOutcome::Unreachable(error) => assert!(error.message().starts_with(reason), "{error}"),
            other => panic!("{list}: {other:?}"),
        }
    }
}

#[test]
fn a_command_ends_with_its_deadline_or_when_it_is_cancelled() {
    let directory = tempfile::tempdir().unwrap();
    let pid = directory.path().join("pid");
    let command = script(&format!("echo $$ > {0}.new; mv {0}.new {0}; sleep 1000; true", pid.display()));
    let host = host(json!({ "connect": command }));
    let connect = Operation::Connect(Node::try_new("a@h").unwrap());
    let op = host.submit(&connect, Duration::from_millis(300)).unwrap();
    let OperationOutcome::Unreachable(reason) = host.outcome(op).unwrap() else { panic!("deadline") };
    assert!(reason.message().contains("300ms"), "{reason}");
    if pid.exists() {
        wait_until_ended(&pid);
        fs::remove_file(&pid).unwrap();
    }
    let op = host.submit(&connect, Duration::from_secs(600)).unwrap();
    wait_until(|| pid.exists());
    host.cancel(op);
    wait_until_ended(&pid);
}

fn wait_until_ended(pid: &Path) {
    let pid = fs::read_to_string(pid).unwrap();
    let pid = rustix::process::Pid::from_raw(pid.trim().parse().unwrap()).unwrap();
    wait_until(|| rustix::process::test_kill_process(pid).is_err());
}

fn wait_until(condition: impl Fn() -> bool) {
    let deadline = tokio::time::Instant::now() + Duration::from_secs(20);
    while !condition() {
        assert!(tokio::time::Instant::now() < deadline);
        std::thread::yield_now();
    }
}

#[test]
fn rejects_invalid_commands_and_variables() {
    let errors = |config: Value| {
        let config = cluster_sdk::config::parse::<ExecConfig>(config).unwrap();
        let errors = Exec::validate(&config, &LocalNode::default());
        errors.iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    assert!(errors(json!({ "connect": ["true"] })).is_empty());
    assert_eq!(
        errors(json!({ "connect": [], "disconnect": [""], "list": ["x", "a\0b"] })),
        [
            "connect: must begin with the name of a program",
            "disconnect: must begin with the name of a program",
            "list[1]: has a NUL byte"
        ]
    );
    let errors = errors(json!({ "connect": ["true"], "env": { "LD_PRELOAD": "x" } }));
    assert!(errors[0].starts_with("env.LD_PRELOAD: "), "{errors:?}");
}
