//! A rollout of `deploy/kubernetes` with the API server and the controllers of Kubernetes 1.34.3.
//!
//! The test does the work of the scheduler and the kubelet. Each pod is a machine of a [lab](crate::harness::lab), with the
//! sidecar and an Erlang node.

use std::{
    collections::BTreeMap,
    fs,
    net::{IpAddr, SocketAddr},
    process::Command,
};

use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;
use test_support::{Process, tied, wait_for};

use crate::harness::{
    host::{EPMD, Host, K8S, Launch, Plugins, private_directory},
    lab::{self, Lab},
    recipe::{self, wait_state},
};

const PODS: &str = "api/v1/namespaces/store/pods";
const COOKIE: &str = "cookie-of-the-shop";
/// Machine of the observer. The pods have the machines before it.
const OBSERVER: usize = 7;
/// Last part of the address of the API server.
const SERVER: usize = 99;

struct Cluster<'a> {
    lab: &'a Lab,
    /// Beginning of all addresses.
    prefix: &'static str,
    plugins: Plugins,
    // The order matters: the servers end before their files are deleted.
    servers: Vec<Process>,
    directory: TempDir,
}

struct Pod {
    name: String,
    node: String,
    sidecar: Host,
    application: Process,
    _epmd: Process,
}

#[test]
#[ignore = "make test-real"]
fn a_rollout_with_ipv4_makes_no_pod_down() {
    lab::run(OBSERVER, |lab| roll_out(&Cluster::start(lab, "10.78.0.", "10.96.0.0/24")));
}

#[test]
#[ignore = "make test-real"]
fn a_rollout_with_ipv6_makes_no_pod_down() {
    lab::run(OBSERVER, |lab| roll_out(&Cluster::start(lab, "fd00:78::", "fd00:96::/112")));
}

fn roll_out(cluster: &Cluster<'_>) {
    cluster.apply_manifests();
    let config = recipe::for_observer(&cluster.config()).replace("connect = {", "connect = \"none\" # {");
    let variables = [("RELEASE_COOKIE".to_owned(), COOKIE.to_owned())].into();
    let config = config.replace("10.0.0.9", &cluster.address(OBSERVER).to_string());
    let observer = cluster.start_daemon(OBSERVER, config, variables, &[]);
    let mut pods: Vec<_> = (1..=3).map(|machine| cluster.start_pod(&observer, machine)).collect();

    let restart = json!({ "spec": { "template": { "metadata": { "annotations": { "version": "2" } } } } });
    cluster.request("PATCH", "apis/apps/v1/namespaces/store/deployments/shop", &restart);
    for machine in 4..=6 {
        pods.push(cluster.start_pod(&observer, machine));
        let ending = cluster.wait_for_pod(|pod| pod["metadata"]["deletionTimestamp"].is_string());
        let old = pods.remove(pods.iter().position(|pod| ending["metadata"]["name"] == *pod.name).unwrap());
        for host in [&observer, &old.sidecar] {
            wait_state(host, &old.node, Some("leaving"));
        }
        old.application.signal(Signal::TERM);
        old.application.wait();
        old.sidecar.terminate();
        cluster.request("DELETE", &format!("{PODS}/{}?gracePeriodSeconds=0", old.name), &Value::Null);
        wait_state(&observer, &old.node, None);
    }
    let nodes: Vec<_> = pods.iter().map(|pod| &pod.node).collect();
    for pod in &pods {
        pod.sidecar.wait_up(&nodes);
    }
    recipe::check_rollout(&observer, 3);
}

impl<'a> Cluster<'a> {
    fn start(lab: &'a Lab, prefix: &'static str, services: &str) -> Self {
        let (plugins, directory) = (Plugins::with(&[EPMD, K8S]), private_directory());
        let mut cluster = Self { lab, prefix, plugins, servers: Vec::new(), directory };
        let server = cluster.address(SERVER);
        let own =
            |address: IpAddr| format!("{address}/{}", if address.is_ipv6() { "64 nodad" } else { "24" });
        cluster.shell(None, &format!("ip address add dev left {}", own(server)));
        for machine in lab.all() {
            let address = own(cluster.address(machine));
            // The address of the probes must not depend on this setting.
            let only_v6 = "echo 1 >/proc/sys/net/ipv6/bindv6only";
            let script =
                format!("ip -4 address flush dev eth0; ip address add dev eth0 {address}; {only_v6}");
            cluster.shell(Some(machine), &script);
        }
        cluster
            .shell(None, "openssl genrsa -out key.pem 2048; echo admin,admin,1,system:masters >tokens.csv");
        cluster.start_server("etcd --unsafe-no-fsync");
        cluster.start_server(&format!(
            "kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address={server} --bind-address={server} \
             --cert-dir=. --token-auth-file=tokens.csv --authorization-mode=RBAC --service-cluster-ip-range={services} \
             --service-account-issuer=https://kubernetes.default.svc --service-account-key-file=key.pem \
             --service-account-signing-key-file=key.pem"
        ));
        cluster.servers[1]
            .wait_for("the API server", || cluster.try_request("GET", "readyz", &Value::Null).ok());
        let kubeconfig = json!({
            "current-context": "test",
            "contexts": [{ "name": "test", "context": { "cluster": "test", "user": "test" } }],
            "clusters": [{ "name": "test", "cluster": { "server": cluster.url(), "certificate-authority": "apiserver.crt" } }],
            "users": [{ "name": "test", "user": { "token": "admin" } }],
        });
        fs::write(cluster.directory.path().join("kubeconfig"), kubeconfig.to_string()).unwrap();
        cluster.start_server(
            "kube-controller-manager --controllers=deployment,replicaset,endpointslice --leader-elect=false \
             --secure-port=0 --kubeconfig=kubeconfig",
        );
        cluster.request("POST", "api/v1/nodes", &json!({ "metadata": { "name": "machine" } }));
        cluster
    }

    fn start_server(&mut self, line: &str) {
        let (program, arguments) = line.split_once(' ').unwrap();
        self.servers
            .push(Process::start(tied(program).args(arguments.split(' ')).current_dir(&self.directory)));
    }

    /// Creates the objects, and the files of their service account.
    fn apply_manifests(&self) {
        self.request("POST", "api/v1/namespaces", &json!({ "metadata": { "name": "store" } }));
        let read = |file: &str| {
            let text =
                fs::read_to_string(format!("{}/../deploy/kubernetes/{file}", env!("CARGO_MANIFEST_DIR")));
            let commented = "# - { name: ERL_AFLAGS";
            let line = if self.address(1).is_ipv6() { commented.trim_start_matches("# ") } else { commented };
            serde_saphyr::from_multiple::<Value>(&text.unwrap().replace(commented, line)).unwrap()
        };
        for file in read("kustomization.yaml")[0]["resources"].as_array().unwrap() {
            for object in read(file.as_str().unwrap()) {
                let [version, kind] =
                    ["apiVersion", "kind"].map(|key| object[key].as_str().unwrap().to_lowercase());
                let root = if version == "v1" { "api" } else { "apis" };
                self.request("POST", &format!("{root}/{version}/namespaces/store/{kind}s"), &object);
            }
        }
        let token = self.request("POST", "api/v1/namespaces/store/serviceaccounts/shop/token", &json!({}));
        let (token, account) =
            (token["status"]["token"].as_str().unwrap(), "/run/secrets/kubernetes.io/serviceaccount");
        let files = format!(
            "cp apiserver.crt {account}/ca.crt; cd {account}; printf store >namespace; printf {token} >token"
        );
        self.shell(None, &format!("mkdir -p {account}; {files}"));
    }

    fn config(&self) -> String {
        let map = self.request("GET", "api/v1/namespaces/store/configmaps/shop-cluster", &Value::Null);
        map["data"]["cluster.toml"].as_str().unwrap().to_owned()
    }

    /// Starts the next pod that waits for a machine, and returns when the observer shows it as up.
    fn start_pod(&self, observer: &Host, machine: usize) -> Pod {
        let pod = self.wait_for_pod(|pod| pod["spec"]["nodeName"].is_null());
        let (name, address) = (pod["metadata"]["name"].as_str().unwrap().to_owned(), self.address(machine));
        let binding = json!({ "metadata": { "name": name }, "target": { "name": "machine" } });
        self.request("POST", &format!("{PODS}/{name}/binding"), &binding);
        let set_ready = |ready: &str| {
            let status = json!({ "phase": "Running", "podIP": address, "conditions": [{ "type": "Ready", "status": ready }] });
            self.request("PATCH", &format!("{PODS}/{name}/status"), &json!({ "status": status }));
        };
        set_ready("False");

        let container = &pod["spec"]["initContainers"][0];
        let arguments = container["args"].as_array().unwrap();
        let sidecar =
            self.start_daemon(machine, self.config(), variables(container, &name, address), arguments);
        let passes = |probe: &str| {
            let get = &container[probe]["httpGet"];
            let port = container["ports"]
                .as_array()
                .unwrap()
                .iter()
                .find(|port| port["name"] == get["port"])
                .unwrap();
            let at = SocketAddr::new(address, port["containerPort"].as_u64().unwrap().try_into().unwrap());
            curl(&format!("http://{at}{}", get["path"].as_str().unwrap())).output().unwrap().status.success()
        };
        sidecar.wait_for("the startup probe", || passes("startupProbe").then_some(()));
        let variables = variables(&pod["spec"]["containers"][0], &name, address);
        let node = variables["RELEASE_NODE"].clone();
        wait_state(observer, &node, Some("discovered"));
        assert!(!passes("readinessProbe"), "the pod is ready without its application");

        let epmd = Process::start(self.command(Some(machine)).arg("epmd"));
        epmd.wait_for("epmd", || {
            self.command(Some(machine)).args(["epmd", "-names"]).output().ok()?.status.success().then_some(())
        });
        let options = "erl -noinput -start_epmd false +S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none -name";
        let mut command = self.command(Some(machine));
        command
            .args(options.split(' '))
            .args([&node, "-setcookie", &variables["RELEASE_COOKIE"]])
            .envs(variables);
        let application = Process::start(&mut command);
        application.wait_for("the readiness probe", || passes("readinessProbe").then_some(()));
        set_ready("True");
        wait_state(observer, &node, Some("up"));
        Pod { name, node, sidecar, application, _epmd: epmd }
    }

    fn start_daemon(
        &self,
        machine: usize,
        config: String,
        mut env: BTreeMap<String, String>,
        arguments: &[Value],
    ) -> Host {
        env.insert("KUBERNETES_SERVICE_HOST".into(), self.address(SERVER).to_string());
        env.insert("KUBERNETES_SERVICE_PORT".into(), "6443".into());
        let script =
            arguments.iter().fold("exec \"$@\"".to_owned(), |script, word| format!("{script} {word}"));
        let starter =
            [self.lab.starter(machine), vec!["sh".into(), "-c".into(), script, "sh".into()]].concat();
        let plugins = self.plugins.path().to_owned();
        Host::start(Launch { config, plugins, starter, env: env.into_iter().collect(), listen: None })
    }

    fn wait_for_pod(&self, is_wanted: impl Fn(&&Value) -> bool) -> Value {
        wait_for("a pod", || {
            self.request("GET", PODS, &Value::Null)["items"].as_array()?.iter().find(&is_wanted).cloned()
        })
    }

    #[track_caller]
    fn request(&self, method: &str, path: &str, body: &Value) -> Value {
        self.try_request(method, path, body).unwrap_or_else(|error| panic!("{method} {path}: {error}"))
    }

    /// Sends a request as the administrator.
    fn try_request(&self, method: &str, path: &str, body: &Value) -> Result<Value, String> {
        let kind = if method == "PATCH" { "merge-patch+json" } else { "json" };
        let mut command = curl(&format!("{}/{path}", self.url()));
        command.current_dir(&self.directory).args(["--cacert", "apiserver.crt", "--request", method]);
        command.args([
            "--header",
            "Authorization: Bearer admin",
            "--header",
            &format!("Content-Type: application/{kind}"),
        ]);
        if !body.is_null() {
            command.args(["--data", &body.to_string()]);
        }
        let output = command.output().unwrap();
        let answer = serde_json::from_slice(&output.stdout).unwrap_or_default();
        if output.status.success() { Ok(answer) } else { Err(format!("{output:?}")) }
    }

    fn shell(&self, machine: Option<usize>, script: &str) {
        recipe::output(self.command(machine).args(["sh", "-ec", script]));
    }

    /// Returns a command that runs its arguments on a machine, or next to the API server.
    fn command(&self, machine: Option<usize>) -> Command {
        let mut command = tied("env");
        command
            .args(machine.into_iter().flat_map(|machine| self.lab.starter(machine)))
            .current_dir(&self.directory);
        command
    }

    fn url(&self) -> String {
        format!("https://{}", SocketAddr::new(self.address(SERVER), 6443))
    }

    fn address(&self, machine: usize) -> IpAddr {
        format!("{}{machine}", self.prefix).parse().unwrap()
    }
}

/// Returns the environment variables of a container.
fn variables(container: &Value, pod: &str, address: IpAddr) -> BTreeMap<String, String> {
    let variable = |variable: &Value| {
        let value =
            match (variable["value"].as_str(), variable["valueFrom"]["fieldRef"]["fieldPath"].as_str()) {
                (Some(value), _) => value.replace("$(POD_IP)", &address.to_string()),
                (None, Some("status.podIP")) => address.to_string(),
                (None, Some("metadata.name")) => pod.to_owned(),
                _ if variable["valueFrom"]["secretKeyRef"]["key"] == "cookie" => COOKIE.to_owned(),
                _ => panic!("unknown source of {variable}"),
            };
        (variable["name"].as_str().unwrap().to_owned(), value)
    };
    container["env"].as_array().unwrap().iter().map(variable).collect()
}

fn curl(url: &str) -> Command {
    let mut command = Command::new("curl");
    command.args(["--silent", "--show-error", "--fail-with-body", "--noproxy", "*", "--max-time", "60", url]);
    command
}
