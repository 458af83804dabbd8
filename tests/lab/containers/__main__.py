"""Follows the guide to containers on two machines with a real systemd, Docker and Podman, behind HAProxy and nginx.

It needs root, Debian 12 and systemd-nspawn.
"""

import argparse
import statistics
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from tests.lab.clock import holds, now, wait_for
from tests.lab.containers.site import (
    HAPROXY_PORT,
    NGINX_PORT,
    ask,
    endpoints,
    install,
    install_engine,
    members,
    pack_image,
    request,
    start_proxies,
    traffic,
    wait_for_endpoints,
)
from tests.lab.guides import block
from tests.lab.machines.machine import WAIT_SECONDS_MAX, Machine, build_package, enter_namespaces
from tests.lab.network import Network

# How long after its stop signal a container may still be an endpoint.
STOP_SECONDS_MAX = 0.3
# With a connection each second, MariaDB would block the host after a third of this.
DATABASE_SECONDS = 300
MARIADB = """
mariadb-install-db --user=root --skip-test-db --datadir=/data --force > /dev/null
echo "CREATE USER shop@'%' IDENTIFIED BY 'shop';" > /init.sql
exec mariadbd --no-defaults --user=root --datadir=/data --socket=/run/socket --init-file=/init.sql
"""
COMPOSE = """
services:
  api:
    image: shop
    restart: always
    ports: ["8080"]
    labels: { cluster.service: api }
    deploy: { replicas: 3 }
"""
REPLICAS = [f"shop-api-{number}" for number in (1, 2, 3)]


@dataclass
class Site:
    machines: list
    tools: Path
    directory: Path
    database_started: float = 0


def start(machine, name, options="", engine="docker"):
    machine.run(f"{engine} run -d --name {name} --hostname {name} -p 8080 -l cluster.service=web {options} shop")


def remove_all(site):
    for machine in site.machines:
        machine.run("docker ps -aq --filter label=cluster.service=web | xargs --no-run-if-empty docker rm -f")
    wait_for_endpoints(site.machines, [])


def wait_no_warnings(machines):
    for machine in machines:
        machine.wait_for("cluster-host status | tee /dev/stderr | grep -x 'no warnings'")


def grant_access(site):
    """The daemon names the missing access, and finds the guide's container once it has it"""
    for machine in site.machines:
        machine.wait_for("(cluster-host status || true) | tee /dev/stderr | grep SupplementaryGroups=docker")
        machine.run(block("containers.md", "SupplementaryGroups"))
    machine = site.machines[1]
    machine.run(block("containers.md", "docker run"))
    wait_for_endpoints(site.machines, ["web-1"])
    port = machine.run("docker port web-1 8080 | sed -n 1p | cut -d: -f2").strip()
    assert endpoints(site.machines[0]) == {"web-1": f"{machine.address}:{port}"}
    wait_no_warnings(site.machines)
    remove_all(site)


def start_database(site):
    """A MariaDB container is found by a table without a check"""
    machine = site.machines[1]
    machine.copy(pack_image(site.tools / "mariadb-image", site.directory / "mariadb.tar", {"start": MARIADB}))
    machine.run("""
        docker import mariadb.tar mariadb
        docker run -d --name db -p 3306 -l db.service=db mariadb /bin/bash -e /start
    """)
    wait_for_endpoints(site.machines, ["db"], "db")
    site.database_started = now()


def time_stop(site, machine, name):
    """Stops a container, and returns how long after its signal it was last an endpoint anywhere."""
    began = last_seen = time.time()
    with ThreadPoolExecutor(1) as pool:
        stopping = pool.submit(machine.run, f"docker stop {name}")
        while any(name in endpoints(it) for it in site.machines):
            last_seen = time.time()
            assert last_seen < began + WAIT_SECONDS_MAX
            time.sleep(0.005)
        gone = time.time()
        stopping.result()
    events = f"docker events --since {began} --until {time.time()} --filter event=kill --format '{{{{.TimeNano}}}}'"
    return gone - int(machine.run(events).split()[0]) / 1e9


def replace_under_load(site):
    """No request fails in a rolling replacement, whether containers outlive their signal or are drained first"""
    running = {f"old-{number}": site.machines[number % 2] for number in range(4)}
    for name, machine in running.items():
        start(machine, name)
    wait_for_endpoints(site.machines, running)

    delays = []
    with traffic(site.machines[0]):
        for number, machine in enumerate(list(running.values())):
            start(machine, f"web-{number}", "-e GRACE=0")
            running[f"web-{number}"] = machine
            wait_for_endpoints(site.machines, running)
            delays.append(time_stop(site, running.pop(f"old-{number}"), f"old-{number}"))
    print(f"    a stopping container was no endpoint after {', '.join(f'{it:.3f}' for it in delays)} s")
    assert statistics.median(delays) < STOP_SECONDS_MAX

    with traffic(site.machines[0]):
        for number, machine in enumerate(list(running.values())):
            start(machine, f"new-{number}")
            running[f"new-{number}"] = machine
            wait_for_endpoints(site.machines, running)
            running.pop(f"web-{number}").run(block("containers.md", "drain").replace("web-1", f"web-{number}"))


def restart_under_load(site):
    """Neither a restart of the daemon nor one of Docker removes a member"""
    before = members(site.machines[0])
    with traffic(site.machines[0]):
        for machine in site.machines:
            machine.run("systemctl restart cluster-host")
            holds("the same members", lambda: all(members(it) == before for it in site.machines), 3)
    site.machines[1].run("systemctl restart docker")
    holds("the same members", lambda: all(members(it) == before for it in site.machines), 3)
    wait_no_warnings(site.machines)
    remove_all(site)


def follow_states(site):
    """Pauses, health, restarts and signals have their effects, and a bad label costs only its container"""
    machine = site.machines[0]
    start(machine, "web", "--health-cmd 'test ! -e /sick' --health-interval 500ms --health-retries 1")
    start(machine, "bad", "-l cluster.port=80")
    start(machine, "boss", "-l cluster.attributes.roles=primary")
    machine.run("docker run -d --name hidden -p 127.0.0.1::8080 -l cluster.service=web shop")
    wait_for_endpoints(site.machines, ["web"])
    status = machine.try_run("cluster-host status").stdout
    assert all(it in status for it in ["bad is skipped", "containers/boss", "containers/hidden"]), status

    machine.run("docker kill --signal HUP web")
    holds("an endpoint", lambda: "web" in endpoints(machine), 1)
    for out, back in [("pause web", "unpause web"), ("exec web touch /sick", "exec web rm /sick")]:
        machine.run(f"docker {out}")
        wait_for_endpoints(site.machines, [])
        machine.run(f"docker {back}")
        wait_for_endpoints(site.machines, ["web"])
    old = endpoints(machine)
    machine.run("cluster-host drain --instance web; docker restart web")
    wait_for_endpoints(site.machines, ["web"])
    assert endpoints(machine) != old
    remove_all(site)


def weigh(site):
    """A canary with weight 1 beside weight 99 gets about 1 % of the requests, and one with 0 gets the fewest"""
    weights = {"stable": 99, "canary": 1, "idle": 0}
    for name, weight in weights.items():
        start(site.machines[weight % 2], name, f"-l cluster.attributes.weight={weight}")
    wait_for_endpoints(site.machines, weights)
    # The proxies' own checks and lookups have to catch up.
    time.sleep(3)
    for proxy, port in [("HAProxy", HAPROXY_PORT), ("nginx", NGINX_PORT)]:
        counts = Counter(request(site.machines[0], port) for _ in range(2000))
        print(f"    {proxy}: {dict(counts)}")
        assert 14 <= counts["canary"] <= 26 and counts["idle"] <= 1 and counts["stable"] > 1950
    remove_all(site)


def run_short_jobs(site):
    """300 short-lived containers leave no members, files or warnings behind"""
    files = "find /var/lib/cluster-host* /etc/cluster-host /run/cluster-host | sort"
    before = members(site.machines[0]), [machine.run(files) for machine in site.machines]
    revision = ask(site.machines[0], "/v1/members")["revision"]
    jobs = "seq 150 | xargs -P 4 -I % docker run --rm --name job-% -p 8080 -l cluster.service=job shop sleep 0.5"
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda machine: machine.run(jobs), site.machines))

    wait_for("no jobs", lambda: all(members(it) == before[0] for it in site.machines), WAIT_SECONDS_MAX)
    events = ask(site.machines[0], "/v1/members")["revision"] - revision
    print(f"    {events} events")
    assert events > 300
    assert [machine.run(files) for machine in site.machines] == before[1]
    wait_no_warnings(site.machines)


def use_database(site):
    """MariaDB still takes clients after five minutes"""
    time.sleep(max(0, site.database_started + DATABASE_SECONDS - now()))
    host, port = endpoints(site.machines[0], "db")["db"].split(":")
    query = "SHOW GLOBAL STATUS LIKE 'Aborted_connects'"
    aborted = site.machines[1].run(f'mariadb -h {host} -P {port} -u shop -pshop -Ne "{query}"').split()[-1]
    print(f"    it has seen {aborted} checks")
    assert int(aborted) < 10
    site.machines[1].run("docker rm -f db")


def reboot(site):
    """Three replicas of a Compose file come back after a reboot, and a held one stays held"""
    machine = site.machines[1]
    machine.write("/srv/shop/compose.yaml", COMPOSE)
    machine.run("cd shop; docker-compose up --detach")
    start(machine, "gone")
    wait_for_endpoints(site.machines, REPLICAS, "api")
    machine.run(f"cluster-host hold --instance {REPLICAS[0]}")

    machine.reboot()
    wait_for_endpoints(site.machines, REPLICAS[1:], "api")
    expected = {f"{name}@{machine.address}" for name in REPLICAS}
    wait_for("the replicas", lambda: all(set(members(it)) == expected for it in site.machines), WAIT_SECONDS_MAX)
    machine.run(f"cluster-host hold --instance {REPLICAS[0]} --cancel")
    wait_for_endpoints(site.machines, REPLICAS, "api")
    wait_no_warnings(site.machines)


def use_podman(site):
    """The same containers are found with Podman"""
    machine = site.machines[0]
    install_engine(machine, site.tools / "podman")
    # A machine that is a container itself can't raise its limits.
    settings = '[containers]\ndefault_ulimits = []\n[engine]\ncgroup_manager = "cgroupfs"\nruntime = "runc"\n'
    machine.write("/etc/containers/containers.conf", settings)
    machine.write("/etc/systemd/system/podman.socket.d/access.conf", block("containers.md", "SocketGroup"))
    machine.write(
        "/etc/cluster-host/cluster.services/pods.toml",
        'strategy = "docker"\nconfig.socket = "/run/podman/podman.sock"\ncheck.http = "/health"\n',
    )
    machine.run("""
        systemctl daemon-reload
        systemctl enable --now podman.socket
        podman import --change 'CMD ["/usr/bin/python3", "/application.py"]' shop.tar shop
    """)
    for name in "pod-1", "pod-2":
        start(machine, name, "-p 9100 -l cluster.port=8080 -l cluster.ports.metrics=9100", "podman")
    wait_for_endpoints(site.machines, ["pod-1", "pod-2"])
    for query, inside in [("web", 8080), ("web?port=metrics", 9100)]:
        port = machine.run(f"podman port pod-1 {inside} | cut -d: -f2").strip()
        assert endpoints(site.machines[1], query)["pod-1"] == f"{machine.address}:{port}"

    for command, expected in [("pause", ["pod-2"]), ("unpause", ["pod-1", "pod-2"]), ("stop", ["pod-2"])]:
        machine.run(f"podman {command} pod-1")
        wait_for_endpoints(site.machines, expected)
    machine.run("podman start pod-1; podman rm --force pod-2")
    wait_for_endpoints(site.machines, ["pod-1"])
    wait_no_warnings(site.machines)


STEPS = [
    grant_access,
    start_database,
    replace_under_load,
    restart_under_load,
    follow_states,
    weigh,
    run_short_jobs,
    use_database,
    reboot,
    use_podman,
]


def main():
    parser = argparse.ArgumentParser(prog=__package__, description=__doc__)
    parser.add_argument("--program", type=Path, required=True)
    parser.add_argument("--plugins", type=Path, required=True)
    parser.add_argument("--tools", type=Path, required=True, help="where `scripts/setup/tests.sh` has put the engines")
    parser.add_argument("steps", nargs="*", help="parts of the names of the steps after the first; the default is all")
    options = parser.parse_args()
    enter_namespaces()

    network = Network(2, subnet="10.0")
    network.join("10.0.0.254")
    directory = Path(tempfile.mkdtemp(dir="/run"))
    package = build_package(options.program.resolve(), options.plugins.resolve(), directory)
    machines = [Machine(network, node, directory, runs_containers=True) for node in network.nodes]
    site = Site(machines, options.tools.resolve(), directory)
    try:
        for machine in machines:
            machine.wait_booted()
        install(machines, package, site.tools, directory)
        start_proxies(network, directory)
        for step in STEPS:
            if step is STEPS[0] or not options.steps or any(part in step.__name__ for part in options.steps):
                print(step.__doc__)
                step(site)
        print("test result: ok")
    except (AssertionError, TimeoutError):
        for machine in machines:
            journal = machine.try_run("journalctl --no-pager --lines 25 --unit cluster-host --unit docker").stdout
            print(f"--- {machine.name}", journal, machine.try_run("cluster-host status").stdout, sep="\n")
        raise
    finally:
        for machine in machines:
            machine.power_off()


main()
