//! Tests with the controllers of Kubernetes 1.34.3, which write the EndpointSlices and Endpoints of a
//! Deployment, and with `coredns` 1.8.4, which serves their records. No kubelet runs, so the tests set the
//! status of the pods.

use std::{cell::Cell, fs, path::PathBuf};

use cluster_core::Health;
use cluster_sdk::{Completeness, Reason, Report, testing::TestHost};
use serde_json::{Value, json};
use strategy_dns::{Dns, KubernetesDns, KubernetesDnsSrv};
use tempfile::TempDir;
use test_support::{Process, free_port, wait_for, wait_until};

use crate::{
    cluster::{Cluster, ENDPOINTS, NAMESPACE, PODS, SLICES, USERS},
    real::start_program,
    topology::TestTopology,
};

/// Cluster with the Deployment `myapp`, and its headless dual-stack Service. The primary family is IPv6.
struct Deployment {
    // The order matters: the controllers end before the API server.
    _controllers: Process,
    cluster: Cluster,
    directory: TempDir,
    /// Number of pods that have received addresses.
    started: Cell<u8>,
}

/// 60 SRV records do not fit into a UDP datagram. Eight records look like a selection of Amazon Route 53.
#[test]
#[ignore = "make lab SUITE=servers"]
fn real_all_strategies_follow_a_deployment_from_60_to_10_to_8_pods() {
    let deployment = Deployment::start();
    deployment.cluster.grant(NAMESPACE, &[SLICES]);
    let (coredns, server) = deployment.start_coredns();
    let config = |mut options: Value| {
        options["nameservers"] = json!([server]);
        options["polling_interval"] = json!("500ms");
        options["max_ttl"] = json!(0);
        options
    };
    let name = "myapp.demo.svc.cluster.local";
    let dns = |kind: &str| {
        config(json!({ "query": name, "node_basename": "myapp", "family": "ipv4", "resource_types": [kind] }))
    };
    let by_address = [
        TestHost::discover::<Dns>(dns("a")).unwrap(),
        TestHost::discover::<Dns>(dns("srv")).unwrap(),
        TestHost::discover::<KubernetesDns>(config(json!({ "service": name, "application_name": "myapp" })))
            .unwrap(),
    ];
    let options = json!({ "service": "myapp", "namespace": NAMESPACE, "application_name": "myapp" });
    let by_name = TestHost::discover::<KubernetesDnsSrv>(config(options)).unwrap();
    let api = TestTopology::start(&deployment.cluster, json!({ "prefer": "ipv4" }));
    for replicas in [60, 10, 8] {
        let pods = deployment.scale(replicas);
        let addresses: Vec<_> = pods.iter().map(|[_, four]| four.as_str()).collect();
        api.wait_for(&addresses);
        for host in &by_address {
            wait_for_hosts(host, addresses.iter().copied().map(str::to_owned));
        }
        // A pod without a host name has one target for each address.
        let target = |address: &String| format!("{}.{name}", address.replace(['.', ':'], "-"));
        wait_for_hosts(&by_name, pods.iter().flatten().map(target));
    }
    assert!(coredns.log().contains(&format!("SRV IN {name}. tcp")), "no query was repeated over TCP");
}

#[test]
#[ignore = "make lab SUITE=servers"]
fn real_neither_a_wildcard_nor_a_virtual_address_becomes_a_node() {
    let deployment = Deployment::start();
    let (_coredns, server) = deployment.start_coredns();
    let file = deployment.directory.path().join("resolv.conf");
    let search = "demo.svc.cluster.local svc.cluster.local cluster.local corp.test";
    fs::write(&file, format!("nameserver {server}\nsearch {search}\noptions ndots:5\n")).unwrap();
    let config = |mut options: Value| {
        options["resolv_conf"] = json!(file);
        options["polling_interval"] = json!("200ms");
        options["max_ttl"] = json!(0);
        options
    };
    let service = |name: &str| {
        TestHost::discover::<KubernetesDns>(config(json!({ "service": name, "application_name": "myapp" })))
            .unwrap()
    };
    let dns = |name: &str| {
        TestHost::discover::<Dns>(config(
            json!({ "query": name, "node_basename": "myapp", "family": "ipv4" }),
        ))
        .unwrap()
    };
    let short = dns("myapp");
    let has_nodes = |report: &Report| matches!(report, Report::Reset(view) if !view.nodes.is_empty());
    short.wait_for_status(|status| status.health == Health::Degraded).unwrap();
    assert!(!short.reports().iter().any(has_nodes), "the wildcard of corp.test is a node");
    let hosts =
        [service("myapp"), service("myapp.demo"), dns("myapp.demo.svc"), dns("myapp.demo.svc.cluster.local")];
    for host in &hosts {
        assert_eq!(host.next_view().unwrap().names(), [""; 0]);
    }
    for replicas in [1, 0] {
        let pods = deployment.scale(replicas);
        for host in hosts.iter().chain([&short]) {
            wait_for_hosts(host, pods.iter().map(|[_, four]| four.clone()));
        }
    }

    deployment.cluster.apply(json!({
        "apiVersion": "v1", "kind": "Service", "metadata": { "name": "web", "namespace": NAMESPACE },
        "spec": { "selector": { "app": "myapp" }, "ports": [{ "port": 80 }] },
    }));
    for target in ["web", "myapp"] {
        deployment.cluster.apply(json!({
            "apiVersion": "v1", "kind": "Service", "metadata": { "name": format!("to-{target}"), "namespace": NAMESPACE },
            "spec": { "type": "ExternalName", "externalName": format!("{target}.demo.svc.cluster.local") },
        }));
    }
    let options = json!({ "service": "web", "namespace": NAMESPACE, "application_name": "myapp" });
    let by_name = TestHost::discover::<KubernetesDnsSrv>(config(options)).unwrap();
    for (host, health) in [
        (service("web"), Health::Degraded),
        (service("to-web"), Health::Degraded),
        (by_name, Health::Degraded),
        (dns("web"), Health::Running),
    ] {
        let is_cause =
            |reason: &Reason| reason.message().contains("web.demo.svc.cluster.local. is not headless");
        host.wait_for_status(|status| {
            status.health == health && status.reason.as_ref().is_some_and(is_cause)
        })
        .unwrap();
        assert_eq!(host.reports().iter().any(has_nodes), health == Health::Running);
    }
    let pods = deployment.scale(1);
    wait_for_hosts(&service("to-myapp"), pods.iter().map(|[_, four]| four.clone()));
}

/// libcluster 3.5.0 reads `status.podIP` or the Endpoints. Both have only the primary family.
#[test]
#[ignore = "make lab SUITE=servers"]
fn real_dual_stack_pods_have_the_names_of_libcluster() {
    let deployment = Deployment::start();
    let cluster = &deployment.cluster;
    let pods = deployment.scale(1);
    let [six, four] = pods[0].each_ref().map(String::as_str);
    cluster.grant(NAMESPACE, &[SLICES, PODS]);
    TestTopology::start(cluster, json!({ "kubernetes_ip_lookup_mode": "pods" })).wait_for(&[six]);
    let options = json!({ "prefer": "ipv4", "poll": true, "polling_interval": "500ms" });
    let secondary = TestTopology::start(cluster, options);
    secondary.wait_for(&[four]);

    cluster.grant(NAMESPACE, &[ENDPOINTS]);
    TestTopology::start(cluster, json!({})).wait_for(&[six]);
    secondary.wait_for_health(
        Health::Denied,
        &["the endpoints have no IPv4 addresses", "may not list endpointslices"],
    );
}

/// Waits for a complete list of the nodes with these host parts.
#[track_caller]
fn wait_for_hosts(host: &TestHost, hosts: impl Iterator<Item = String>) {
    let mut expected: Vec<_> = hosts.map(|host| format!("myapp@{host}")).collect();
    expected.sort();
    wait_until(&format!("{expected:?}"), || {
        let view = host.next_view().unwrap();
        view.completeness == Completeness::Complete && view.names() == expected
    });
}

impl Deployment {
    fn start() -> Self {
        let (cluster, directory) = (Cluster::start(), TempDir::new().unwrap());
        let arguments = [
            &format!("--kubeconfig={}", write_kubeconfig(&cluster, &directory).display()),
            "--controllers=deployment,replicaset,endpoint,endpointslice",
            "--leader-elect=false",
            "--secure-port=0",
            "--kube-api-qps=1000",
        ];
        let controllers =
            start_program("kube-controller-manager", &arguments.map(str::to_owned), directory.path());
        cluster.apply(json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": "machine" } }));
        cluster.apply(json!({
            "apiVersion": "v1", "kind": "Service", "metadata": metadata(),
            "spec": {
                "clusterIP": "None", "selector": { "app": "myapp" }, "ports": [{ "name": "epmd", "port": 4369 }],
                "ipFamilyPolicy": "RequireDualStack", "ipFamilies": ["IPv6", "IPv4"],
            },
        }));
        Self { _controllers: controllers, cluster, directory, started: Cell::new(0) }
    }

    /// Returns the process and its address. Each name in the domain `corp.test` has an address.
    fn start_coredns(&self) -> (Process, String) {
        let (port, kubeconfig) = (free_port(), write_kubeconfig(&self.cluster, &self.directory));
        let config = format!(
            ".:{port} {{\n bind 127.0.0.1\n log\n kubernetes cluster.local {{\n kubeconfig {} test\n }}\n}}\n\
             corp.test:{port} {{\n bind 127.0.0.1\n template IN A {{\n answer \"{{{{ .Name }}}} 5 IN A 192.0.2.1\"\n }}\n}}\n",
            kubeconfig.display()
        );
        fs::write(self.directory.path().join("Corefile"), config).unwrap();
        (start_program("coredns", &[], self.directory.path()), format!("127.0.0.1:{port}"))
    }

    /// Sets the number of pods, and makes new pods ready. Returns the IPv6 and the IPv4 address of each pod.
    fn scale(&self, replicas: usize) -> Vec<[String; 2]> {
        let containers = json!([{ "name": "app", "image": "app" }]);
        let spec =
            json!({ "nodeName": "machine", "terminationGracePeriodSeconds": 0, "containers": containers });
        self.cluster.apply(json!({
            "apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata(),
            "spec": {
                "replicas": replicas, "selector": { "matchLabels": { "app": "myapp" } },
                "template": { "metadata": { "labels": { "app": "myapp" } }, "spec": spec },
            },
        }));
        let pods = wait_for("the pods", || Some(self.cluster.pods()).filter(|pods| pods.len() == replicas));
        for pod in pods.iter().filter(|pod| pod["status"]["podIP"].is_null()) {
            self.started.update(|count| count + 1);
            let [six, four] = ["fd00::", "10.0.0."].map(|prefix| format!("{prefix}{}", self.started.get()));
            let status = json!({
                "phase": "Running", "podIP": six, "podIPs": [{ "ip": six }, { "ip": four }],
                "conditions": [{ "type": "Ready", "status": "True" }],
            });
            self.cluster.patch_pod_status(pod["metadata"]["name"].as_str().unwrap(), &status);
        }
        let addresses = |pod: &Value| {
            [0, 1].map(|index| pod["status"]["podIPs"][index]["ip"].as_str().unwrap().to_owned())
        };
        self.cluster.pods().iter().map(addresses).collect()
    }
}

fn metadata() -> Value {
    json!({ "name": "myapp", "namespace": NAMESPACE, "labels": { "app": "myapp" } })
}

/// Writes a kubeconfig with all permissions, and returns its path.
fn write_kubeconfig(cluster: &Cluster, directory: &TempDir) -> PathBuf {
    let [authority, path] = ["ca.crt", "kubeconfig"].map(|name| directory.path().join(name));
    test_support::write_file(&authority, &cluster.server().authority());
    let config = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "test",
        "clusters": [{ "name": "test", "cluster": { "server": cluster.server().url(), "certificate-authority": authority } }],
        "users": [{ "name": "test", "user": { "token": USERS[0].0 } }],
        "contexts": [{ "name": "test", "context": { "cluster": "test", "user": "test" } }],
    });
    test_support::write_file(&path, &config.to_string());
    path
}
