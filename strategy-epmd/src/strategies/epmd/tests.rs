use cluster_sdk::{
    Completeness, Report, config,
    serde_json::{Value, json},
    testing::TestHost,
};

use super::*;

#[track_caller]
fn check(local: &str, config: Value, errors: &[&str]) {
    let local = LocalNode::default().with_name(local.parse().ok());
    let found = match config::parse::<EpmdConfig>(config) {
        Ok(config) => Epmd::validate(&config, &local),
        Err(errors) => errors,
    };
    assert_eq!(found.iter().map(ToString::to_string).collect::<Vec<_>>(), errors);
}

#[test]
fn reports_all_invalid_names_together() {
    let a = "a@10.0.0.5";
    check(a, json!({ "hosts": [a, "b@10.0.0.6", a] }), &[]);
    check(
        "",
        json!({ "hosts": ["b@$POD_IP"] }),
        &[
            r#"hosts[0]: "b@$POD_IP" has a variable that wasn't expanded; put the value itself there; a config file only expands ${NAME}"#,
        ],
    );
    check("", json!({ "hosts": ["a@db1", "b@db1.example"], "timeout": "infinity" }), &[]);
    check(
        a,
        json!({ "hosts": [], "timeout": 5000 }),
        &[r#"hosts: is empty; write the names of the nodes, for example ["a@10.0.0.5"]"#],
    );
    check(
        a,
        json!({ "hosts": ["b@10.0.0.6", "b", ":\"b@10.0.0.6\"", "b@db1"] }),
        &[
            r#"hosts[1]: node name "b" is not of the form name@host"#,
            r#"hosts[2]: node name ":\"b@10.0.0.6\"" is written as an atom; write "b@10.0.0.6""#,
            "hosts[3]: the local node a@10.0.0.5 has a long name and host db1 makes a short one: Erlang never connects \
         the two; start all nodes with -name and a host with a dot, or all with -sname",
        ],
    );
}

#[test]
fn requires_the_list_and_refuses_unknown_options() {
    let errors = config::parse::<EpmdConfig>(json!({ "host": ["a@b"] })).unwrap_err();
    assert!(errors[0].to_string().contains("did you mean `hosts`"), "{errors:?}");
}

/// The strategy then runs until it is stopped.
#[test]
fn reports_the_list_once() {
    let host = TestHost::strategy::<Epmd>(json!({ "hosts": ["b@127.0.0.1", "a@127.0.0.1", "b@127.0.0.1"] }))
        .unwrap();
    let Report::Reset(view) = host.next_report().unwrap() else { panic!("no list") };
    assert_eq!((view.completeness, view.nodes.len()), (Completeness::Complete, 2));
    assert!(view.nodes.conflicts().is_empty());
    host.stop().unwrap();
    assert!(host.reports().is_empty());
}
