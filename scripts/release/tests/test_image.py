"""The image. Buildah runs the Dockerfile. The base image is replaced by one with libraries of this machine."""

import base64
import json
import pathlib
import re
import shutil
import ssl
import urllib.request

from lab import NATIVE, REPOSITORY, Lab, run, up, write

from tests.lab.network import Network, address, namespace_restored

PLATFORMS = {"x86_64": "linux/amd64", "aarch64": "linux/arm64"}
SERVER = "10.9.0.254"
PODS = "api/v1/namespaces/store/pods"
COOKIE = "a-long-random-cookie"
# The application of each pod. It prints the number of its connections.
APPLICATION = 'Print = fun Print() -> io:format("~b~n", [length(nodes())]), timer:sleep(200), Print() end, Print().'


class Image(Lab):
    def test_each_platform_has_its_program_and_only_two_writable_directories(self):
        for arch in PLATFORMS:
            root, _ = self.build(arch)
            archive = self.unpack(f"cluster-host-*-{arch}-unknown-linux-gnu")
            run("cmp", archive / "bin/cluster-host", root / "usr/bin/cluster-host")
            run("diff", "--recursive", archive / "lib/cluster-host/plugins", root / "usr/lib/cluster-host/plugins")
            writable = run("find", root, "-uid", "65532", "-printf", "%P %m\n")
            self.assertEqual(sorted(writable.splitlines()), ["run/cluster-host 700", "var/lib/cluster-host 700"])

    def test_the_sidecar_connects_the_pods_with_a_real_api_server(self):
        image, config = self.build(NATIVE)
        self.enterContext(namespace_restored())
        network = Network(3)
        network.join(SERVER)
        self.start_kubernetes()
        self.apply_manifests()
        self.wait_for(3, lambda: len(self.api(PODS)["items"]))
        pods = enumerate(self.api(PODS)["items"])
        started = {
            node: self.start_pod(pod, network.machines[node], address(node), image, config) for node, pod in pods
        }
        for node, (members, log) in started.items():
            self.wait_for({f"shop@{address(other)}" for other in started if other != node}, lambda: up(*members))
            self.wait_for(["2"], lambda: log.read_text().split()[-1:])

    def build(self, arch):
        """Returns the root of the image, and its configuration."""
        policy = write(self.directory / "policy.json", '{"default": [{"type": "insecureAcceptAnything"}]}')
        buildah = ["buildah", "--storage-driver=vfs", f"--root={self.directory}/images"]
        build = [
            *buildah,
            "build",
            f"--signature-policy={policy}",
            "--quiet",
            "--format=docker",
            f"--platform={PLATFORMS[arch]}",
        ]
        base = run(*build, self.base(arch)).split()[-1]
        options = ["--pull=never", "--build-arg=FILES=dist", f"--build-arg=BASE={base}"]
        image = run(*build, *options, REPOSITORY).split()[-1]
        container = run(*buildah, "from", f"--signature-policy={policy}", "--pull=never", image).strip()
        config = json.loads(run(*buildah, "inspect", container))["Docker"]["config"]
        return pathlib.Path(run(*buildah, "mount", container).strip()), config

    def base(self, arch):
        """Returns a directory with the Dockerfile of a base image."""
        root = self.directory / f"base-{arch}/root"
        for directory in ["proc", "run", "var/lib"]:
            (root / directory).mkdir(parents=True)
        loader = re.search(r"interpreter: (.*)]", run("readelf", "--segments", "/bin/sh"))[1]
        glibc = [
            f"/lib/{NATIVE}-linux-gnu/{name}" for name in ["libc.so.6", "libm.so.6", "libdl.so.2", "libpthread.so.0"]
        ]
        run("cp", "--parents", "--dereference", loader, *glibc, root)
        return write(root.parent / "Dockerfile", "FROM scratch\nCOPY root/ /\n").parent

    def start_kubernetes(self):
        key, self.authority = self.directory / "key.pem", self.directory / "apiserver.crt"
        run("openssl", "genpkey", "-quiet", "-algorithm", "RSA", "-out", key)
        self.start("etcd", "etcd", f"--data-dir={self.directory}/etcd", "--unsafe-no-fsync")
        tokens = write(self.directory / "tokens.csv", "admin,admin,1,system:masters\n")
        self.start(
            "apiserver",
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            f"--advertise-address={SERVER}",
            f"--cert-dir={self.directory}",
            f"--token-auth-file={tokens}",
            "--authorization-mode=RBAC",
            "--service-account-issuer=https://kubernetes.default.svc",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            "--service-cluster-ip-range=10.96.0.0/16",
        )
        self.wait_for(True, self.is_ready)
        kubeconfig = {
            "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "clusters": [
                {
                    "name": "test",
                    "cluster": {"server": f"https://{SERVER}:6443", "certificate-authority": str(self.authority)},
                }
            ],
            "users": [{"name": "test", "user": {"token": "admin"}}],
        }
        self.start(
            "controllers",
            "kube-controller-manager",
            "--controllers=deployment,replicaset,endpointslice",
            "--leader-elect=false",
            "--secure-port=0",
            "--kubeconfig",
            write(self.directory / "kubeconfig", json.dumps(kubeconfig)),
        )
        self.api("api/v1/nodes", {"metadata": {"name": "machine"}})

    def is_ready(self):
        try:
            return bool(self.api("api/v1/namespaces/default"))
        except OSError:
            return False

    def apply_manifests(self):
        self.api("api/v1/namespaces", {"metadata": {"name": "store"}})
        self.api("api/v1/namespaces/store/secrets", {"metadata": {"name": "shop"}, "stringData": {"cookie": COOKIE}})
        for manifest in (REPOSITORY / "scripts/release/tests/sidecar.yaml").read_text().split("---\n"):
            version, kind = re.search(r"apiVersion: (\S+)\nkind: (\S+)", manifest).groups()
            self.api(
                f"{'api' if version == 'v1' else 'apis'}/{version}/namespaces/store/{kind.lower()}s", manifest, "yaml"
            )

    def start_pod(self, pod, namespace, pod_address, image, config):
        """Does the work of the scheduler and the kubelet. Returns the command `members`, and the log of the application."""
        name, [sidecar] = pod["metadata"]["name"], pod["spec"]["initContainers"]
        self.api(f"{PODS}/{name}/binding", {"metadata": {"name": name}, "target": {"name": "machine"}})
        status = {"phase": "Running", "podIP": pod_address, "conditions": [{"type": "Ready", "status": "True"}]}
        pod = self.api(f"{PODS}/{name}/status", {"status": status}, "merge-patch+json", "PATCH")

        network = ["nsenter", f"--net={namespace.path}"]
        root = self.directory / name
        run("cp", "--archive", "--link", image, root)
        for mount in sidecar["volumeMounts"]:
            [volume] = [volume for volume in pod["spec"]["volumes"] if volume["name"] == mount["name"]]
            directory = root / mount["mountPath"].lstrip("/")
            shutil.rmtree(directory, ignore_errors=True)
            for file, text in self.volume(pod, volume).items():
                write(directory / file, text)
        user, group = config["User"].split(":")
        variables = self.variables(pod, sidecar)
        container = [
            *network,
            "env",
            "--ignore-environment",
            *config["Env"],
            *(f"{key}={value}" for key, value in variables.items()),
            f"KUBERNETES_SERVICE_HOST={SERVER}",
            "KUBERNETES_SERVICE_PORT=6443",
            "/usr/bin/unshare",
            f"--root={root}",
            "--mount-proc",
            f"--setuid={user}",
            f"--setgid={group}",
        ]
        self.start(f"{name}-sidecar", *container, *config["Entrypoint"])
        self.start(f"{name}-epmd", *network, "epmd")
        node = ["-name", variables["RELEASE_NODE"], "-setcookie", variables["RELEASE_COOKIE"], "-start_epmd", "false"]
        self.wait_for(True, lambda: ":4369" in run(*network, "ss", "--listening", "--tcp", "--numeric"))
        return [*container, "cluster-host", "members"], self.start(
            name, *network, "erl", "-noinput", *node, "-eval", APPLICATION
        )

    def volume(self, pod, volume):
        """Returns the files of a ConfigMap, or else those of the service account."""
        if "configMap" in volume:
            return self.api(f"api/v1/namespaces/store/configmaps/{volume['configMap']['name']}")["data"]
        token = self.api(
            f"api/v1/namespaces/store/serviceaccounts/{pod['spec']['serviceAccountName']}/token", {"spec": {}}
        )
        return {"token": token["status"]["token"], "namespace": "store", "ca.crt": self.authority.read_text()}

    def variables(self, pod, container):
        values = {}
        for variable in container["env"]:
            match variable:
                case {"valueFrom": {"fieldRef": {"fieldPath": path}}}:
                    section, field = path.split(".")
                    value = pod[section][field]
                case {"valueFrom": {"secretKeyRef": {"name": name, "key": key}}}:
                    value = base64.b64decode(self.api(f"api/v1/namespaces/store/secrets/{name}")["data"][key]).decode()
                case _:
                    value = re.sub(r"\$\((\w+)\)", lambda found: values[found[1]], variable["value"])
            values[variable["name"]] = value
        return values

    def api(self, path, body=None, media_type="json", method=None):
        """Sends a request as the administrator. With a body, the default method is POST."""
        data = body and (body if isinstance(body, str) else json.dumps(body)).encode()
        headers = {"Authorization": "Bearer admin", "Content-Type": f"application/{media_type}"}
        request = urllib.request.Request(f"https://{SERVER}:6443/{path}", data, headers, method=method)
        with urllib.request.urlopen(request, context=ssl.create_default_context(cafile=self.authority)) as response:
            return json.load(response)
