"""What people do with the Compose example. Docker's own DNS is the control."""

import json
import subprocess
from contextlib import contextmanager

from tests.lab import ROOT
from tests.lab.clock import holds, wait_for
from tests.lab.docker.engine import ADDRESS
from tests.lab.processes import run

EXAMPLE = ROOT / "examples/compose"
CONFIG = "/etc/cluster-host/cluster.toml"
SECRET = "the secret of the Docker tests"
STAR = 'interface = "*"'
WORKER_CONFIG = """cluster = "shop"
secret = { env = "CLUSTER_SECRET" }
seeds = ["web"]
api.listen = "127.0.0.1:4444"
dns.listen = "127.0.0.1:8600"
node.service = "worker"
"""


def compose_scales_and_recreates(directory):
    with project() as compose:
        for count in 3, 5, 2:
            compose("up", "--detach", "--no-build", f"--scale=web={count}")
            wait_for_cluster(containers("web"), count)

        # Every container is replaced, and none of the old ones may stay behind as `down`.
        old = containers("web")
        compose("up", "--detach", "--no-build", "--force-recreate", "--scale=web=2")
        assert not set(old) & set(containers("web"))
        wait_for_cluster(containers("web"), 2)

        # A stop drains the node, which mustn't outlast it.
        compose("restart")
        wait_for_cluster(containers("web"), 2)


def a_worker_reaches_instances_that_have_two_networks(directory):
    """Docker creates a container's interfaces in any order, so each of the two networks gets a worker."""
    with two_networks(directory, STAR) as workers:

        def expected(network):
            return sorted(f"{addresses(web)[network]}:8080" for web in containers("web"))

        def do_all_work():
            return all(
                endpoints(worker) == expected(network)
                and all("Python sees" in get(worker, address) for address in expected(network))
                for network, worker in workers.items()
            )

        # These are the first queries, so no address has been tested yet. They fail while a first probe is in flight.
        for network, worker in workers.items():
            wait_for("an answer", lambda worker=worker: get(worker, "127.0.0.1:4444/v1/endpoints/web"))
            assert endpoints(worker) == expected(network)
            assert [f"{host}:8080" for host in resolve(worker)] == expected(network)
            assert "Python sees" in get(worker, "web:8080")

        holds("every endpoint answers", do_all_work, 6)
        for worker in workers.values():
            assert "announced addresses" not in inside(worker, "cluster-host", "status")

        # A third network comes and goes.
        web = containers("web")[0]
        name = own_member(web)["name"]
        run("docker", "network", "create", "extra")
        for verb, count in ("connect", 3), ("disconnect", 2):
            run("docker", "network", verb, "extra", web)
            wait_for(f"{count} addresses", lambda count=count: len(own_member(web)["addresses"]) == count)
            assert own_member(web)["name"] == name and do_all_work()
        run("docker", "network", "rm", "extra")


def the_wrong_one_of_two_networks_is_reported(directory):
    with two_networks(directory, 'interface = "10.1.0.0/24"') as workers:
        worker = workers["shop_default"]
        warning = "at none of their announced addresses"
        wait_for("the warning", lambda: warning in inside(worker, "cluster-host", "status"))
        assert "Python sees" in get(worker, "web:8080")

        doctor = subprocess.run(["docker", "exec", worker, "cluster-host", "doctor"], capture_output=True, text=True)
        assert doctor.returncode == 1 and "`interface`" in doctor.stdout, doctor


def swarm_starts_tasks_that_have_a_health_check(directory):
    """`tasks.web` only lists healthy tasks, so it's empty at first. Each task also has an address on a bridge that is
    local to its machine, which must not end up in its name."""
    config = write_config(directory, ('["web"]', '["tasks.web"]'))
    run("docker", "swarm", "init", f"--advertise-addr={ADDRESS}")
    try:
        run("docker", "network", "create", "--driver=overlay", "--subnet=10.2.0.0/24", "shop")
        service = ["--name=web", "--network=shop", "--replicas=3", "--env=CLUSTER_SECRET=" + SECRET]
        check = ["--health-cmd=curl --fail 127.0.0.1:8080", "--health-interval=2s", "--health-start-period=2m"]
        mount = f"--mount=type=bind,source={config},target={CONFIG}"
        run("docker", "service", "create", "--detach", "--no-resolve-image", *service, *check, mount, "shop-web")

        def tasks():
            return run("docker", "ps", "--quiet", "--filter=name=web.", "--filter=health=healthy").split()

        old = wait_for("three healthy tasks", lambda: len(tasks()) == 3 and tasks())
        wait_for_cluster(old, 3)
        assert all(name.startswith("web@10.2.0.") for name in up(old[0])), up(old[0])
        assert all(len(own_member(task)["addresses"]) == 2 for task in old)
        assert all("Python sees" in get(old[0], address) for address in endpoints(old[0]))

        run("docker", "service", "update", "--detach", "--force", "--no-resolve-image", "web")
        wait_for("three new tasks", lambda: len(set(tasks()) - set(old)) == 3)
        wait_for_cluster(tasks(), 3)
    finally:
        run("docker", "swarm", "leave", "--force")


def the_image_loads_a_third_partys_plugin_from_a_bind_mount(directory):
    mounted = directory / "mounted"
    (mounted / "plugins").mkdir(parents=True)
    source = ["-I", ROOT / "crates/cluster-sdk/include", ROOT / "examples/strategy-c/machines.c"]
    run("cc", "-fPIC", "-shared", "-pthread", *source, "-o", mounted / "plugins/libstrategy_c.so")
    (mounted / "machines").write_text("app@10.0.0.7")
    topology = 'strategy = "machines"\nconfig.file = "/etc/cluster-host/machines"\nconnect = "none"\n'
    (mounted / "cluster.toml").write_text("[topologies.hall]\n" + topology)
    # On a developer's machine, the files belong to neither root nor the container's user.
    run("chown", "--recursive", "1000:1000", mounted)

    hardened = ["--read-only", "--tmpfs=/run/cluster-host:uid=65532,mode=0700", "--cap-drop=ALL"]
    volume = f"--volume={mounted}:/etc/cluster-host:ro"
    container = run("docker", "run", "--detach", *hardened, volume, "cluster-host").strip()
    inside(container, "cluster-host", "wait", "--members=1", "--timeout=2m")
    assert "app@10.0.0.7" in inside(container, "cluster-host", "members")
    run("docker", "rm", "--force", container)


CASES = [
    compose_scales_and_recreates,
    a_worker_reaches_instances_that_have_two_networks,
    the_wrong_one_of_two_networks_is_reported,
    swarm_starts_tasks_that_have_a_health_check,
    the_image_loads_a_third_partys_plugin_from_a_bind_mount,
]


@contextmanager
def project(*overrides):
    """Yields a function that runs Compose on the example."""
    files = [f"--file={file}" for file in [EXAMPLE / "compose.yaml", *overrides]]

    def compose(*arguments):
        return run("env", "CLUSTER_SECRET=" + SECRET, "docker-compose", "--project-name=shop", *files, *arguments)

    try:
        yield compose
    except BaseException:
        print(compose("logs", "--tail=30"))
        raise
    finally:
        compose("down", "--timeout=0")


@contextmanager
def two_networks(directory, interface):
    """Puts `web` on a proxy's network too. Yields a worker for each network, once it lists the instances as `up`."""
    (directory / "worker.toml").write_text(WORKER_CONFIG)
    web = {
        "networks": {"a_proxy": {"priority": 1}, "default": {}},
        "volumes": [f"{write_config(directory, (STAR, interface))}:{CONFIG}:ro"],
        "deploy": {"replicas": 2},
    }
    worker = {
        "image": "shop-web",
        "command": ["sleep", "infinity"],
        "environment": ["CLUSTER_SECRET"],
        "volumes": [f"{directory}/worker.toml:{CONFIG}:ro"],
    }
    networks = {"a_proxy": {"ipam": {"config": [{"subnet": "10.1.0.0/24"}]}}}
    override = directory / "override.yaml"
    services = {"web": web, "worker": worker, "proxy": worker | {"networks": ["a_proxy"]}}
    override.write_text(json.dumps({"services": services, "networks": networks}))

    with project(override) as compose:
        compose("up", "--detach", "--no-build", "web")
        wait_for_cluster(containers("web"), 2)
        compose("up", "--detach", "--no-build", "worker", "proxy")
        workers = {"shop_default": containers("worker")[0], "shop_a_proxy": containers("proxy")[0]}
        for container in workers.values():
            wait_for("a worker to join", lambda it=container: sum("web@" in name for name in up(it)) == 2)
        yield workers


def write_config(directory, replacement):
    """Returns a copy of the example's config file with one change."""
    text = (EXAMPLE / "cluster.toml").read_text()
    assert replacement[0] in text
    file = directory / "web.toml"
    file.write_text(text.replace(*replacement))
    return file


def wait_for_cluster(instances, count):
    """Waits until each instance has exactly `count` members, all of them up, and its application sees its peers."""
    assert len(instances) == count, instances
    for instance in instances:

        def is_complete(instance=instance):
            states = [member["state"] for member in members(instance)]
            return states == ["up"] * count and get(instance, "127.0.0.1:8080").count(":8080") == count - 1

        wait_for(f"{count} members at {instance}", is_complete)


def containers(service):
    return run("docker", "ps", "--quiet", f"--filter=label=com.docker.compose.service={service}").split()


def addresses(container):
    """Returns a container's address on each network, according to Docker."""
    [details] = json.loads(run("docker", "inspect", container))
    return {name: network["IPAddress"] for name, network in details["NetworkSettings"]["Networks"].items()}


def inside(container, *command):
    return run("docker", "exec", container, *command)


def get(container, url):
    """Returns the body of a response, or nothing if the request fails."""
    command = ["docker", "exec", container, "curl", "--silent", "--fail", "--max-time", "10", url]
    return subprocess.run(command, capture_output=True, text=True).stdout


def members(container):
    body = get(container, "127.0.0.1:4444/v1/members")
    return json.loads(body)["members"] if body.startswith("{") else []


def up(container):
    return [member["name"] for member in members(container) if member["state"] == "up"]


def own_member(container):
    return next(member for member in members(container) if member["self"])


def endpoints(container):
    listed = json.loads(get(container, "127.0.0.1:4444/v1/endpoints/web"))["endpoints"]
    return sorted(endpoint["address"] for endpoint in listed)


def resolve(container):
    """Returns the A records of `web` in the daemon's DNS."""
    answer = inside(container, "dig", "+short", "-p", "8600", "@127.0.0.1", "web.service.cluster.internal")
    return sorted(answer.split())
