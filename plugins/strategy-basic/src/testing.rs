//! Helpers for the tests of the three strategies.

use cluster_sdk::{
    ExportKind, LocalNode, Reason, Report, View,
    host::LoadedPlugin,
    serde_json::{Value, json},
    testing::TestHost,
};

/// Returns `options`, overridden by `others`.
pub(crate) fn with(options: Value, others: Value) -> Value {
    let (Value::Object(mut options), Value::Object(others)) = (options, others) else {
        panic!("two objects")
    };
    options.extend(others);
    json!(options)
}

/// Returns the names of a view, in order.
pub(crate) fn names(view: &View) -> Vec<String> {
    view.nodes.iter().map(|node| node.to_node().unwrap().name().to_string()).collect()
}

/// Waits for the next view.
#[track_caller]
pub(crate) fn view(host: &TestHost) -> View {
    let Report::Reset(view) = host.next_report().unwrap() else { panic!("a list") };
    view
}

/// Waits for a view with these names.
#[track_caller]
pub(crate) fn wait_names(host: &TestHost, expected: &[&str]) -> View {
    let report =
        host.wait_for_report(|report| matches!(report, Report::Reset(view) if names(view) == expected));
    let Report::Reset(view) = report.unwrap() else { panic!("a list") };
    view
}

/// Waits until the status has a reason, and returns it.
#[track_caller]
pub(crate) fn wait_reason(host: &TestHost) -> String {
    text(&host.wait_for_status(|status| status.reason.is_some()).unwrap().reason.unwrap())
}

/// Formats a reason as `MESSAGE; HELP`.
pub(crate) fn text(reason: &Reason) -> String {
    let help = reason.help().map(|help| format!("; {help}")).unwrap_or_default();
    format!("{reason}{help}")
}

/// Waits until the topology is healthy.
#[track_caller]
pub(crate) fn wait_healthy(host: &TestHost) {
    host.wait_for_status(|status| status.reason.is_none()).unwrap();
}

/// Checks that the reason of the status begins and ends like this, and that no nodes were reported.
#[track_caller]
pub(crate) fn check_failure(host: &TestHost, begin: &str, end: &str) {
    let reason = wait_reason(host);
    assert!(reason.starts_with(begin) && reason.ends_with(end), "{reason}");
    assert_eq!(host.reports(), []);
}

/// Checks that a config has exactly the errors that begin like these.
#[track_caller]
pub(crate) fn check_config(strategy: &str, options: impl Into<Value>, expected: &[&str]) {
    let plugin = LoadedPlugin::from_entry(crate::plugin()).unwrap();
    let found =
        plugin.validate(ExportKind::Strategy, strategy, &options.into(), &LocalNode::default()).unwrap();
    let found: Vec<_> = found.iter().map(ToString::to_string).collect();
    let is_alike = found.len() == expected.len()
        && found.iter().zip(expected).all(|(found, expected)| found.starts_with(expected));
    assert!(is_alike, "{found:#?}");
}
