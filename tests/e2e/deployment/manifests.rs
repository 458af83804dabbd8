//! The manifests in `deploy/kubernetes` are valid, and consistent with each other and with `cluster-host`.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use k8s_openapi::{
    api::{
        apps::v1::Deployment,
        core::v1::{ConfigMap, Container, PodSpec, Service, ServiceAccount},
        rbac::v1::{PolicyRule, Role, RoleBinding},
    },
    serde::de::DeserializeOwned,
};
use serde_json::{Value, json};
use test_support::{Process, free_port, tied};

use crate::{
    harness::{host::private_directory, tools::make},
    strategies::kubernetes::rights,
};

const NAMESPACE: &str = "store";
/// User ID in the Dockerfile.
const USER: i64 = 65_532;

/// The manifests by kind. There is one manifest of each kind.
struct Manifests(BTreeMap<String, Value>);

impl Manifests {
    fn read() -> Self {
        let kustomization = one(&read("deploy/kubernetes/kustomization.yaml"));
        assert_eq!(kustomization["namespace"], NAMESPACE);
        let mut all = BTreeMap::new();
        let resources = kustomization["resources"].as_array().unwrap();
        for file in resources {
            for document in documents(&read(&format!("deploy/kubernetes/{}", file.as_str().unwrap()))) {
                let kind = document["kind"].as_str().unwrap().to_owned();
                assert!(all.insert(kind.clone(), document).is_none(), "two manifests have the kind {kind}");
            }
        }
        let files = fs::read_dir(root().join("deploy/kubernetes")).unwrap().count();
        assert_eq!(files, resources.len() + 1, "a file is missing in kustomization.yaml");
        Self(all)
    }

    /// Returns the manifests of the quick start in the guide.
    fn quick_start() -> Self {
        let page = read("docs/strategies/kubernetes.md");
        let block = page.split("```yaml\n").nth(1).unwrap().split("```").next().unwrap();
        let with_kind = |document: Value| (document["kind"].as_str().unwrap().to_owned(), document);
        Self(documents(block).into_iter().map(with_kind).collect())
    }

    /// Returns a manifest as its Kubernetes type. Unknown keys are errors.
    #[track_caller]
    fn typed<T: DeserializeOwned + k8s_openapi::Resource>(&self) -> T {
        let document = &self.0[T::KIND];
        assert_eq!(document["apiVersion"], T::API_VERSION, "{}", T::KIND);
        typed(document)
    }

    fn pod(&self) -> PodSpec {
        self.typed::<Deployment>().spec.unwrap().template.spec.unwrap()
    }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn read(file: &str) -> String {
    fs::read_to_string(root().join(file)).unwrap_or_else(|error| panic!("{file}: {error}"))
}

fn documents(yaml: &str) -> Vec<Value> {
    serde_saphyr::from_multiple(yaml).unwrap_or_else(|error| panic!("{error}\n{yaml}"))
}

/// Returns the only document of a YAML text.
fn one(yaml: &str) -> Value {
    let documents = documents(yaml);
    assert_eq!(documents.len(), 1, "{yaml}");
    documents.into_iter().next().unwrap()
}

/// Converts a document. Unknown keys are errors, as with `kubectl apply --validate=strict`.
#[track_caller]
fn typed<T: DeserializeOwned>(document: &Value) -> T {
    let mut unknown = Vec::new();
    let value = serde_ignored::deserialize(document, |path| unknown.push(path.to_string()));
    assert!(unknown.is_empty(), "unknown keys in {}: {unknown:?}", document["kind"]);
    value.unwrap_or_else(|error| panic!("{}: {error}", document["kind"]))
}

/// Returns the environment variables of a container.
fn variables(container: &Container) -> BTreeMap<String, String> {
    let variables = container.env.iter().flatten();
    variables.map(|variable| (variable.name.clone(), variable.value.clone().unwrap_or_default())).collect()
}

/// All keys of the manifests exist in the types of Kubernetes. A wrong key is detected.
#[test]
fn manifests_have_only_keys_of_kubernetes() {
    let manifests = Manifests::read();
    let Manifests(all) = &manifests;
    let kinds = [
        manifests.typed::<ConfigMap>().metadata.name,
        manifests.typed::<Deployment>().metadata.name,
        manifests.typed::<Role>().metadata.name,
        manifests.typed::<RoleBinding>().metadata.name,
        manifests.typed::<Service>().metadata.name,
        manifests.typed::<ServiceAccount>().metadata.name,
    ];
    assert_eq!(kinds.len(), all.len(), "a kind is not tested: {:?}", all.keys());
    let mut wrong = all["Deployment"].clone();
    wrong["spec"]["template"]["spec"]["initContainers"][0]["restartpolicy"] = json!("Always");
    let mut unknown = Vec::new();
    let _deployment: Deployment =
        serde_ignored::deserialize(&wrong, |path| unknown.push(path.to_string())).unwrap();
    assert_eq!(unknown.len(), 1, "{unknown:?}");
}

/// The role binding, the Service, the mounts and the probes refer to existing objects.
#[test]
fn references_between_manifests_are_valid() {
    let manifests = Manifests::read();
    let (account, role) = (manifests.typed::<ServiceAccount>(), manifests.typed::<Role>());
    let binding: RoleBinding = manifests.typed();
    assert_eq!(Some(&binding.role_ref.name), role.metadata.name.as_ref());
    assert_eq!(
        (binding.role_ref.kind.as_str(), binding.role_ref.api_group.as_str()),
        ("Role", "rbac.authorization.k8s.io")
    );
    let subjects = binding.subjects.unwrap();
    let subject = &subjects[0];
    assert_eq!((subjects.len(), subject.kind.as_str()), (1, "ServiceAccount"));
    assert_eq!(
        (Some(&subject.name), subject.namespace.as_deref()),
        (account.metadata.name.as_ref(), Some(NAMESPACE))
    );

    let deployment = manifests.typed::<Deployment>().spec.unwrap();
    let labels = deployment.template.metadata.unwrap().labels.unwrap();
    assert_eq!(deployment.selector.match_labels.as_ref(), Some(&labels));
    let service: Service = manifests.typed();
    let spec = service.spec.unwrap();
    assert_eq!(spec.cluster_ip.as_deref(), Some("None"), "the Service must be headless");
    assert_eq!(spec.selector.as_ref(), Some(&labels));

    let pod = manifests.pod();
    assert_eq!(pod.service_account_name, account.metadata.name);
    let config: ConfigMap = manifests.typed();
    let volumes = pod.volumes.unwrap();
    let mounted = volumes.iter().find_map(|volume| volume.config_map.as_ref()).unwrap();
    assert_eq!(Some(&mounted.name), config.metadata.name.as_ref());
    let containers: Vec<&Container> = pod.init_containers.iter().flatten().chain(&pod.containers).collect();
    let names: Vec<&str> = volumes.iter().map(|volume| volume.name.as_str()).collect();
    for container in &containers {
        for mount in container.volume_mounts.iter().flatten() {
            assert!(names.contains(&mount.name.as_str()), "{} mounts {}", container.name, mount.name);
        }
        let ports: Vec<&str> =
            container.ports.iter().flatten().filter_map(|port| port.name.as_deref()).collect();
        let probes = [&container.startup_probe, &container.liveness_probe, &container.readiness_probe];
        for probe in probes.into_iter().flatten() {
            let port = json!(probe.http_get.as_ref().unwrap().port);
            assert!(ports.contains(&port.as_str().unwrap()), "{}: {port}", container.name);
        }
    }
    let toml = &config.data.unwrap()["cluster.toml"];
    assert!(
        toml.contains(&format!("kubernetes_service_name = \"{}\"", service.metadata.name.unwrap())),
        "{toml}"
    );
}

/// `cluster-host` is a native sidecar without root and capabilities, and its file system is read-only. The
/// probes use the port that it listens on. Both containers have the same cookie.
#[test]
fn the_sidecar_has_no_privileges_and_working_probes() {
    let pod = Manifests::read().pod();
    let hosts = pod.init_containers.unwrap();
    let [host] = hosts.as_slice() else { panic!("there must be one sidecar") };
    assert_eq!(host.restart_policy.as_deref(), Some("Always"));
    let security = pod.security_context.unwrap();
    assert_eq!((security.run_as_non_root, security.run_as_user), (Some(true), Some(USER)));
    assert_eq!(security.seccomp_profile.unwrap().type_, "RuntimeDefault");
    for container in hosts.iter().chain(&pod.containers) {
        let security = container.security_context.clone().unwrap();
        assert_eq!(security.allow_privilege_escalation, Some(false), "{}", container.name);
        assert_eq!(security.read_only_root_filesystem, Some(true), "{}", container.name);
        assert_eq!(security.capabilities.unwrap().drop, Some(vec!["ALL".to_owned()]), "{}", container.name);
        assert!(security.privileged.is_none() && security.run_as_user.is_none(), "{}", container.name);
    }
    let args = host.args.clone().unwrap();
    let [option, address] = args.as_slice() else { panic!("{args:?}") };
    let port = host.ports.as_ref().unwrap()[0].container_port;
    assert_eq!((option.as_str(), address), ("--probe-listen", &format!("[::]:{port}")));
    let path = |probe: &Option<k8s_openapi::api::core::v1::Probe>| {
        probe.as_ref().unwrap().http_get.as_ref().unwrap().path.clone().unwrap()
    };
    assert_eq!(path(&host.startup_probe), "/healthz");
    assert_eq!(path(&host.liveness_probe), "/healthz");
    assert_eq!(path(&host.readiness_probe), "/ready");
    let cookie = |container: &Container| {
        let found =
            container.env.iter().flatten().find(|variable| variable.name == "RELEASE_COOKIE").cloned();
        found.unwrap().value_from.unwrap().secret_key_ref.unwrap()
    };
    assert_eq!(cookie(host), cookie(&pod.containers[0]));
    assert_eq!(variables(&pod.containers[0])["RELEASE_NODE"], "shop@$(POD_IP)");
    // The volumes are mounted at the directories of the Dockerfile.
    let dockerfile = read("Dockerfile");
    for mount in host.volume_mounts.iter().flatten() {
        assert!(dockerfile.contains(&mount.mount_path), "{}", mount.mount_path);
    }
    assert!(dockerfile.contains(&format!("\nUSER {USER}:{USER}\n")));
}

/// The Role is the same in the manifests, in the documentation, and in the error message about missing
/// permissions.
#[test]
fn the_role_is_the_same_everywhere() {
    let rules = |document: &Value| -> Vec<PolicyRule> { typed::<Role>(document).rules.unwrap() };
    let expected = rules(&Manifests::read().0["Role"]);
    let role = |yaml: &str| documents(yaml).into_iter().find(|document| document["kind"] == "Role").unwrap();
    assert_eq!(expected, rules(&role(rights::ALL)));
    assert_eq!(expected, rules(&Manifests::quick_start().0["Role"]));
}

/// The command of each manifest starts the daemon without a warning, among the files that the Dockerfile
/// installs.
#[test]
#[ignore = "needs make"]
fn each_manifest_starts_in_the_layout_of_the_image() {
    let image = private_directory();
    let in_image = |path: &str| format!("{}{path}", image.path().display());
    let dockerfile = read("Dockerfile");
    let instruction = |start: &str| dockerfile.lines().find_map(|line| line.strip_prefix(start)).unwrap();
    assert!(dockerfile.contains("/plugins/*.so /usr/lib/cluster-host/plugins/\n"));
    make(&["install", &format!("DESTDIR={}", in_image("")), "PREFIX=/usr"]);
    let entrypoint: Vec<String> = serde_json::from_str(instruction("ENTRYPOINT ")).unwrap();

    for manifests in [Manifests::read(), Manifests::quick_start()] {
        let sidecar = manifests.pod().init_containers.unwrap().remove(0);
        let mount = sidecar.volume_mounts.iter().flatten().find(|mount| mount.name == "cluster").unwrap();
        fs::create_dir_all(in_image(&mount.mount_path)).unwrap();
        for (name, content) in manifests.typed::<ConfigMap>().data.unwrap() {
            fs::write(in_image(&format!("{}/{name}", mount.mount_path)), content).unwrap();
        }
        let words =
            sidecar.command.as_ref().unwrap_or(&entrypoint).iter().chain(sidecar.args.iter().flatten());
        let mut words = words.map(|word| match word.as_str() {
            "cluster-host" => in_image("/usr/bin/cluster-host"),
            path if path.starts_with('/') => in_image(path),
            address if address.starts_with("[::]:") => format!("127.0.0.1:{}", free_port()),
            _ => word.clone(),
        });
        let mut command = tied(words.next().unwrap());
        command
            .args(words)
            .arg(format!("--listen=unix:{}", in_image("/api.sock")))
            .env_clear()
            .env("HOME", image.path());
        for name in variables(&sidecar).keys() {
            command
                .env(name, if name == "POD_IP" { "127.0.0.1" } else { "a value from the pod or its secret" });
        }
        let daemon = Process::start(&mut command);
        daemon.wait_line("cluster-host started");
        assert!(!daemon.log().contains("configuration warning"));
    }
}
