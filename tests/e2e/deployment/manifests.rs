//! Quick checks of the files in `deploy/kubernetes`. `make lab SUITE=pods` applies them to a real
//! control plane.

use std::{
    fs,
    path::{Path, PathBuf},
};

use k8s_openapi::{
    api::{
        apps::v1::{Deployment, StatefulSet},
        core::v1::{Service, ServiceAccount},
        networking::v1::NetworkPolicy,
        policy::v1::PodDisruptionBudget,
        rbac::v1::{Role, RoleBinding},
    },
    serde::de::DeserializeOwned,
};
use serde_json::{Value, json};
use test_support::tied;

use crate::{
    harness::host::{K8S, Plugins, outcome, private_directory},
    strategies::kubernetes::rights,
};

/// The directories below `deploy/kubernetes` that contain objects.
const EXAMPLES: [&str; 4] = [".", "sidecar", "sidecar-example", "failover"];

#[test]
fn manifests_have_only_keys_of_kubernetes() {
    for object in objects() {
        assert_eq!(unknown_keys(&object), Vec::<String>::new(), "{object}");
    }

    let misspelled = json!({ "kind": "Deployment", "spec": { "replica": 3 } });
    assert_eq!(unknown_keys(&misspelled).len(), 1);
}

/// The manifests grant what the error message about a missing permission asks for.
#[test]
fn the_role_is_the_same_everywhere() {
    let is_role = |object: &Value| object["kind"] == "Role";
    let suggested = documents(rights::ALL).into_iter().find(is_role).unwrap();
    let shipped: Vec<Value> = objects().into_iter().filter(is_role).collect();

    assert_eq!(shipped.len(), 3);
    for role in shipped {
        assert_eq!(role["rules"], suggested["rules"], "{role}");
    }
}

/// Nobody dials an unready pod, so pods that wait for each other before they're ready would never meet.
#[test]
fn only_the_headless_service_publishes_unready_pods() {
    let services = documents(&fs::read_to_string(root().join("service.yaml")).unwrap());
    let publishing = services.iter().filter(|it| it["spec"]["publishNotReadyAddresses"] == true);
    assert_eq!(Vec::from_iter(publishing.map(|it| &it["metadata"]["name"])), ["shop-nodes"]);
}

#[test]
fn the_config_files_are_valid() {
    let plugins = Plugins::with(&[K8S]);
    let directory = private_directory();
    let secret = directory.path().join("secret");
    fs::write(&secret, "0123456789abcdef0123456789abcdef0123456789abcdef").unwrap();

    // The pod's variables. The service account's files are missing here, but `check` doesn't read them.
    let variables = [
        ("POD_IP", "127.0.0.1"),
        ("POD_NAMESPACE", "store"),
        ("WORKLOAD", "web"),
        ("SERVICE", "web"),
        ("PORT", "8080"),
    ];

    for example in ["sidecar", "failover"] {
        let shipped = fs::read_to_string(root().join(example).join("cluster.toml")).unwrap();
        let config = directory.path().join("cluster.toml");
        fs::write(&config, shipped.replace("/run/secrets/cluster-host/secret", secret.to_str().unwrap()))
            .unwrap();

        let mut command = tied(env!("CARGO_BIN_EXE_cluster-host-bare"));
        command.args(["check", "--config"]).arg(&config).arg("--plugins").arg(plugins.path());
        let (code, output, errors) = outcome(&command.envs(variables).output().unwrap());
        assert_eq!(code, Some(0), "{example}: {output}{errors}");
    }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/kubernetes")
}

/// Returns the Kubernetes objects of all examples.
fn objects() -> Vec<Value> {
    let mut objects = Vec::new();
    for example in EXAMPLES {
        for entry in fs::read_dir(root().join(example)).unwrap() {
            let path = entry.unwrap().path();
            let is_yaml = path.extension().is_some_and(|extension| extension == "yaml");
            if is_yaml && !path.ends_with("kustomization.yaml") {
                objects.extend(documents(&fs::read_to_string(path).unwrap()));
            }
        }
    }
    objects
}

fn documents(yaml: &str) -> Vec<Value> {
    serde_saphyr::from_multiple(yaml).unwrap_or_else(|error| panic!("{error}\n{yaml}"))
}

/// Returns the keys that `kubectl apply --validate=strict` would refuse.
fn unknown_keys(object: &Value) -> Vec<String> {
    match object["kind"].as_str().unwrap() {
        "Deployment" => ignored_by::<Deployment>(object),
        "NetworkPolicy" => ignored_by::<NetworkPolicy>(object),
        "PodDisruptionBudget" => ignored_by::<PodDisruptionBudget>(object),
        "Role" => ignored_by::<Role>(object),
        "RoleBinding" => ignored_by::<RoleBinding>(object),
        "Service" => ignored_by::<Service>(object),
        "ServiceAccount" => ignored_by::<ServiceAccount>(object),
        "StatefulSet" => ignored_by::<StatefulSet>(object),
        other => panic!("add the kind {other} to this test"),
    }
}

fn ignored_by<T: DeserializeOwned>(object: &Value) -> Vec<String> {
    let mut ignored = Vec::new();
    let parsed: Result<T, _> = serde_ignored::deserialize(object, |path| ignored.push(path.to_string()));
    if let Err(error) = parsed {
        panic!("{error}: {object}");
    }
    ignored
}
