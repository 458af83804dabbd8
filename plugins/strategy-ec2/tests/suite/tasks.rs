//! Tests of the strategy `ecs`.

use serde_json::{Value, json};

use crate::{
    cloud::Cloud,
    server::{Reply, Server},
    strategy_process::{KEYS, StrategyProcess},
};

fn start(region: &str, endpoint: &str, selector: &str) -> StrategyProcess {
    let config = json!({
        "cluster": "production",
        selector: "shop",
        "name": "{id}@{ip}",
        "regions": [region],
        "endpoint": endpoint,
        "polling_interval": "100ms",
    });
    StrategyProcess::start_ecs(&config, &KEYS)
}

/// DNS would return only eight of the tasks.
#[test]
fn finds_all_running_tasks_of_a_family() {
    let (cloud, region) = (Cloud::shared(), "ap-northeast-1");
    // moto loads a service at its first request. On a busy machine, that takes longer than the strategy waits.
    cloud.call_ecs(region, "ListClusters", &json!({}));

    let strategy = start(region, &cloud.url(), "family");
    let reason = strategy.wait_for_health("degraded");
    assert!(reason.contains("ClusterNotFoundException"), "{reason}");
    cloud.call_ecs(region, "CreateCluster", &json!({ "clusterName": "production" }));
    assert!(strategy.view().nodes.is_empty());

    cloud.run_tasks(region, "billing", 3);
    let tasks = cloud.run_tasks(region, "shop", 20);
    let view = strategy.wait_for_view(|view| view.nodes.len() == 20);
    assert!(view.is_complete);
    let arn = tasks[0]["taskArn"].as_str().unwrap();
    let details = tasks[0]["attachments"][0]["details"].as_array().unwrap();
    let ip = &details.iter().find(|detail| detail["name"] == "privateIPv4Address").unwrap()["value"];
    let name = format!("{}@{}", arn.rsplit_once('/').unwrap().1, ip.as_str().unwrap());
    assert_eq!(view.nodes[&name]["address"], *ip);
    assert_eq!(view.nodes[&name]["attributes"]["group"], "family:shop");
    assert_eq!(view.nodes[&name]["attributes"]["tag.role"], "web");

    cloud.call_ecs(region, "StopTask", &json!({ "cluster": "production", "task": arn }));
    strategy.wait_for_view(|view| view.nodes.len() == 19 && !view.nodes.contains_key(&name));
}

/// moto has no pages, no tasks of services and no failures. The responses follow the API reference of ECS.
#[test]
fn reads_the_pages_of_a_service_and_reports_failed_tasks() {
    for (failure, is_complete) in [("MISSING", true), ("INTERNAL_ERROR", false)] {
        let ecs = Server::start(move |request| {
            let body: Value = serde_json::from_str(&request.body).unwrap();
            let response = match (body["tasks"][0].as_str(), body["nextToken"].as_str()) {
                (Some("task/a"), _) => json!({ "tasks": [task("a", "RUNNING"), task("b", "PENDING")] }),
                (Some("task/c"), _) => json!({ "tasks": [task("c", "RUNNING")] }),
                (Some(arn), _) => json!({ "tasks": [], "failures": [{ "arn": arn, "reason": failure }] }),
                _ if body["serviceName"] != "shop" || body["desiredStatus"] != "RUNNING" => {
                    json!({ "taskArns": [] })
                }
                (None, None) => json!({ "taskArns": ["task/a", "task/b"], "nextToken": "second" }),
                (None, Some("second")) => json!({ "taskArns": ["task/c"], "nextToken": "third" }),
                (None, Some(_)) => json!({ "taskArns": ["task/d"] }),
            };
            Reply::new(200, response.to_string())
        });
        let view = start("eu-west-1", &ecs.url(), "service").view();
        assert_eq!((view.names(), view.is_complete), (vec!["a@10.0.0.1", "c@10.0.0.1"], is_complete));
    }
}

/// In moto, a task has no health, and stops immediately. The states are those of the API reference of ECS.
#[test]
fn an_unhealthy_task_is_not_ready_and_a_stopping_one_is_leaving() {
    const TASKS: [(&str, &str, &str, Option<&str>); 9] = [
        ("RUNNING", "RUNNING", "HEALTHY", Some("Ready")),
        ("RUNNING", "RUNNING", "UNKNOWN", Some("Ready")),
        ("RUNNING", "RUNNING", "UNHEALTHY", Some("NotReady")),
        ("RUNNING", "ACTIVATING", "UNKNOWN", None),
        ("STOPPED", "RUNNING", "HEALTHY", Some("Leaving")),
        ("STOPPED", "DEACTIVATING", "UNHEALTHY", Some("Leaving")),
        ("STOPPED", "STOPPING", "HEALTHY", Some("Leaving")),
        ("STOPPED", "DEPROVISIONING", "UNKNOWN", None),
        ("STOPPED", "STOPPED", "UNKNOWN", None),
    ];
    let ecs = Server::start(|request| {
        let body: Value = serde_json::from_str(&request.body).unwrap();
        let (mut arns, mut tasks) = (Vec::new(), Vec::new());
        for (id, (desired, last, health, _)) in TASKS.into_iter().enumerate() {
            let mut task = task(&format!("t{id}"), last);
            (task["desiredStatus"], task["healthStatus"]) = (desired.into(), health.into());
            arns.extend((body["desiredStatus"] == desired).then(|| task["taskArn"].clone()));
            tasks.extend(
                body["tasks"].as_array().is_some_and(|arns| arns.contains(&task["taskArn"])).then_some(task),
            );
        }
        Reply::new(200, json!({ "taskArns": arns, "tasks": tasks }).to_string())
    });
    let view = start("eu-west-1", &ecs.url(), "service").view();
    for (id, task) in TASKS.into_iter().enumerate() {
        let state = view.nodes.get(&format!("t{id}@10.0.0.1")).and_then(|node| node["state"].as_str());
        assert_eq!(state, task.3, "{task:?}");
    }
}

/// Each lookup of the 300 tasks takes seven requests, so ten a second would need an interval of 210 s.
#[test]
fn too_many_tasks_for_the_quota_get_a_note_unless_the_user_has_set_the_interval() {
    let ecs = Server::start(|request| {
        let body: Value = serde_json::from_str(&request.body).unwrap();
        let response = if let Some(arns) = body["tasks"].as_array() {
            let ids = arns.iter().map(|arn| arn.as_str().unwrap().trim_start_matches("task/"));
            json!({ "tasks": Vec::from_iter(ids.map(|id| task(id, "RUNNING"))), "failures": [] })
        } else if body["desiredStatus"] == "RUNNING" {
            let start = body["nextToken"].as_str().map_or(0, |token| token.parse().unwrap());
            let end = start + 100;
            let arns = Vec::from_iter((start..end).map(|id| format!("task/t{id}")));
            json!({ "taskArns": arns, "nextToken": (end < 300).then(|| end.to_string()) })
        } else {
            json!({ "taskArns": [] })
        };
        Reply::new(200, response.to_string())
    });
    let config = json!({
        "cluster": "production", "name": "{id}@{ip}", "regions": ["eu-west-1"], "endpoint": ecs.url(),
    });
    let note = StrategyProcess::start_ecs(&config, &KEYS).wait_for_health("running");
    assert!(note.contains("every two minutes") && note.contains("quota"), "{note}");

    let strategy = start("eu-west-1", &ecs.url(), "service");
    assert_eq!(strategy.wait_for_health("running"), "");
    for _ in 0..3 {
        assert_eq!(strategy.view().nodes.len(), 300);
    }
}

fn task(id: &str, status: &str) -> Value {
    let interface = json!({ "details": [{ "name": "privateIPv4Address", "value": "10.0.0.1" }] });
    json!({ "taskArn": format!("task/{id}"), "lastStatus": status, "attachments": [interface] })
}

#[test]
fn an_invalid_response_is_an_error_and_not_an_empty_list() {
    let ecs = Server::start(|_| Reply::new(200, "{}"));
    let reason = start("eu-west-1", &ecs.url(), "service").wait_for_health("degraded");
    assert!(reason.contains("unexpected response"), "{reason}");
}
