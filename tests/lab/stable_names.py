"""Runs the recipes of examples/stable-names/README.md, as printed, with the real programs.

Each scenario must end with exactly one cluster that has all machines, and that still has a value written earlier. The
control lists the machines' first addresses instead of their names, and its result is only reported.

A machine has its own network, host name, resolver, /run and /var/lib, and a loop stands in for systemd's Restart=always.
The programs must be on the PATH. `make lab SUITE=stable-names` installs them, and starts this script in namespaces.
"""

import argparse
import base64
import json
import multiprocessing
import os
import re
import shutil
import socket
import subprocess
import sys
import traceback
import urllib.request
import uuid
from pathlib import Path

from tests.lab import ROOT
from tests.lab.clock import now
from tests.lab.cluster import Cluster
from tests.lab.network import address
from tests.lab.processes import end

GUIDE = (ROOT / "examples/stable-names/README.md").read_text()
# Machines are numbers, and each number has its own address.
FIRST_MACHINES = (0, 1, 2)
SPARE_MACHINES = (3, 4, 5)
# A watcher on this machine is the only seed.
SEED = 6
CONTROL_SECONDS_MAX = 60
COMMAND_SECONDS_MAX = 120
# How long the guide says that a dead machine keeps its name, and how much later a busy lab may see it go.
NAME_SECONDS = 30
NAME_DELAY_SECONDS_MAX = 15
VALUE = "written-earlier"


def dead_machine(site):
    """A machine dies. The others carry on, one restarts without the dead name, and the machine returns elsewhere."""
    name = site.dns_name(0)
    died = now()
    site.power_off(0)
    site.wait_until("a write without the dead machine", lambda: site.program.write(1, "written-later"))

    site.wait_until("the name to go", lambda: not site.resolve(1, name))
    seconds = now() - died
    assert NAME_SECONDS <= seconds <= NAME_SECONDS + NAME_DELAY_SECONDS_MAX, f"{name} went after {seconds:.0f} s"

    end(site.programs[2])
    site.start_program(2)
    site.wait_until("a write after the restart", lambda: site.program.write(2, "written-later"))

    site.move_disk(0, to=3)
    site.boot(3)
    site.check()
    return f"the dead machine's name went after {seconds:.0f} s"


def all_moved(site):
    """All three lose power, and come back with new addresses."""
    site.power_off(*FIRST_MACHINES)
    for old, new in zip(FIRST_MACHINES, SPARE_MACHINES):
        site.move_disk(old, to=new)
    site.boot(*SPARE_MACHINES)
    site.check()


def replaced(site):
    """A machine dies for good, and one with an empty disk and another address takes its name."""
    site.power_off(0)
    site.host_names[3] = site.host_names[0]
    site.program.prepare_replacement(3, by=1)
    site.boot(3)
    site.check()


SCENARIOS = {it.__name__: it for it in (dead_machine, all_moved, replaced)}
WITH_CONTROL = ("all_moved",)


def section(heading):
    return GUIDE.split(f"# {heading}\n")[1].split("\n## ")[0]


class Program:
    """A recipe, and a client of its program. A method that fails or returns a false value is called again."""

    def __init__(self, site):
        self.site = site
        blocks = dict(re.findall(r"^```(\w+)[^\n]*\n(.*?)^```$", section(self.heading), re.M | re.S))
        self.service = re.search(r"services\.(\w+)", blocks["toml"])[1]
        self.table = blocks["toml"]
        self.script = blocks["sh"]
        self.command = re.search(r"^ExecStart=(.+)", blocks["ini"], re.M)[1]

    def prepare_replacement(self, machine, by):
        """Does what the guide asks for before a machine with an empty disk starts."""


class Etcd(Program):
    heading, executable = "etcd", "etcd"

    def write(self, machine, value):
        return self.site.run(machine, f"etcdctl put {value} {value}")

    def read(self, machine):
        return self.site.run(machine, f"etcdctl get {VALUE} --print-value-only").strip()

    def cluster(self, machine):
        """Returns something that identifies the machine's cluster, and the addresses of its members."""
        answer = json.loads(self.site.run(machine, "etcdctl member list -w json"))
        hosts = [re.search(r"//(.*):", member["peerURLs"][0])[1] for member in answer["members"]]
        return answer["header"]["cluster_id"], {self.site.resolve(machine, host) for host in hosts}

    def prepare_replacement(self, machine, by):
        steps = section("Replace an etcd member")
        list_members, remove, add = re.findall(r"`(etcdctl .*?)`", steps)
        [old] = [line for line in self.site.run(by, list_members).splitlines() if ", s1, " in line]

        # etcd refuses to change its members until they have been connected for 5 s.
        self.site.wait_until("the removal", lambda: self.site.run(by, remove.replace("ID", old.split(",")[0])))
        self.site.wait_until("the addition", lambda: self.site.run(by, add))
        self.site.variables[machine] = re.search(r"`(\w+=\w+)` to `/etc/default/etcd`", steps)[1]


class Nats(Program):
    heading, executable = "NATS", "nats-server"

    def write(self, machine, value):
        self.request(machine, "$JS.API.STREAM.CREATE.shop", json.dumps({"name": "shop", "num_replicas": 3}))
        return self.request(machine, "shop", value)["seq"]

    def read(self, machine):
        # Any server passes a request on to the stream's leader, so look at this one's own replica too.
        assert self.monitor(machine, "jsz")["messages"] > 0, "its replica is empty"
        answer = self.request(machine, "$JS.API.STREAM.MSG.GET.shop", '{"seq": 1}')
        return base64.b64decode(answer["message"]["data"]).decode()

    def cluster(self, machine):
        self.monitor(machine, "healthz")
        routes = {route["ip"] for route in self.monitor(machine, "routez")["routes"]}
        # A route to a dead machine lingers for minutes, until NATS misses its pings.
        routes &= {address(other) for other in self.site.programs}

        group = self.monitor(machine, "jsz")["meta_cluster"]
        assert group["cluster_size"] == len(FIRST_MACHINES), group
        return group["leader"], routes | {address(machine)}

    def monitor(self, machine, page):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with self.site.network.inside(machine), opener.open(f"http://127.0.0.1:8222/{page}", timeout=10) as response:
            return json.load(response)

    def request(self, machine, subject, body):
        """Speaks just enough of https://docs.nats.io/reference/reference-protocols/nats-protocol."""
        inbox = f"_INBOX.{uuid.uuid4().hex}"
        with self.site.network.inside(machine), socket.create_connection(("127.0.0.1", 4222), timeout=5) as client:
            client.sendall(f"CONNECT {{}}\r\nSUB {inbox} 1\r\nPUB {subject} {inbox} {len(body)}\r\n{body}\r\n".encode())
            lines = client.makefile()
            for line in lines:
                if line.startswith("MSG"):
                    return json.loads(lines.readline())
        raise ConnectionError("the server closed the connection")


PROGRAMS = {"etcd": Etcd, "nats": Nats}


class Site(Cluster):
    """The machines of one scenario. Each one's daemon also serves as its resolver."""

    wait_seconds_max = 300
    poll_seconds = 1
    tolerated = (AssertionError, LookupError, OSError, ValueError, subprocess.TimeoutExpired)

    def __init__(self, options, program):
        super().__init__(machines=SEED + 1)
        self.program = program(self)
        self.host_names = {machine: f"s{machine + 1}" for machine in self.network.nodes}
        # What a machine has in the unit's EnvironmentFile.
        self.variables = {}
        self.daemons, self.programs = {}, {}

        self.scripts = self.directory / "bin"
        self.scripts.mkdir()
        subprocess.run(f"{self.program.script}chmod +x start-*", shell=True, cwd=self.scripts, check=True)
        (self.scripts / "cluster-host").symlink_to(options.program.resolve())
        (self.directory / "resolv.conf").write_text("nameserver 127.0.0.1\n")

        self.environment = os.environ | {
            "PATH": f"{self.scripts}:{os.environ['PATH']}",
            "HOME": "/var/lib",
            "STATE_DIRECTORY": "/var/lib/cluster-host",
            # A proxy from the environment wouldn't know the names.
            "no_proxy": "*",
            "NO_PROXY": "*",
        }

    def list_addresses(self):
        """Turns the recipe into the control, whose script has the first addresses in place of the names."""
        script = self.scripts / self.program.command
        # The addresses differ in their last number, which is also the one in the host name.
        prefix = address(0).removesuffix("1")
        text, count = re.subn(r"\w+-\$1\.node\.cluster\.internal", prefix + "${1#s}", script.read_text())
        assert count == 1
        script.write_text(text)

    def form_cluster(self):
        self.boot_daemon(SEED)
        self.boot(*FIRST_MACHINES)
        self.wait_for_cluster()
        self.wait_until("the write", lambda: self.program.write(0, VALUE))
        self.check()
        self.wait_until("the health checks", lambda: all(map(self.sees_all_up, FIRST_MACHINES)))

    def sees_all_up(self, machine):
        answer = self.run(machine, f"getent ahostsv4 {self.program.service}.service.cluster.internal")
        return all(f"{address(other)} " in answer for other in FIRST_MACHINES)

    def boot(self, *machines):
        for machine in machines:
            self.boot_daemon(machine, self.program.table.replace("@s1", f"@{self.host_names[machine]}"))
            self.start_program(machine)

    def boot_daemon(self, machine: int, table: str = "") -> None:
        self.config(machine).write_text(f"""cluster = "shop"
secret = "the secret of the tests"
seeds = ["{address(SEED)}"]
dns.listen = "127.0.0.1:53"
{table}""")
        boot_id = self.directory / f"boot-{uuid.uuid4()}"
        boot_id.write_text(f"{uuid.uuid4()}\n")
        daemon = f"cluster-host run --config {self.config(machine)}"
        script = f"mount --bind {boot_id} /proc/sys/kernel/random/boot_id; exec {daemon}"
        self.daemons[machine] = self.start_script(machine, "daemon", script)

    def start_program(self, machine):
        command = f"env {self.variables.get(machine, '')} {self.program.command}"
        # As with systemd, no process of one attempt outlives it.
        attempt = f"unshare --pid --fork --kill-child --mount-proc {command}"
        self.programs[machine] = self.start_script(
            machine, "program", f"while true; do {attempt} || true; sleep 2; done"
        )

    def config(self, machine):
        return self.directory / f"{machine}.toml"

    def power_off(self, *machines):
        for machine in machines:
            # A dead machine sends nothing, not even the end of its connections.
            self.network.machines[machine].run_ip("link set eth0 down")
            for processes in (self.programs, self.daemons):
                if machine in processes:
                    end(processes.pop(machine))

    def move_disk(self, machine, to):
        (self.home(machine)).rename(self.home(to))
        self.host_names[to] = self.host_names[machine]

    def check(self):
        self.wait_for_cluster()
        for machine in self.programs:
            self.wait_until(f"the value on machine {machine}", lambda: self.program.read(machine) == VALUE)

    def wait_for_cluster(self):
        def is_one_cluster():
            clusters = [self.program.cluster(machine) for machine in self.programs]
            expected = (clusters[0][0], {address(machine) for machine in self.programs})
            assert all(cluster == expected for cluster in clusters), clusters
            return True

        self.wait_until("one cluster", is_one_cluster)

    def dns_name(self, machine):
        return f"{self.program.service}-{self.host_names[machine]}.node.cluster.internal"

    def resolve(self, machine, host):
        """Returns the address that a machine's resolver has for a host, or an empty string."""
        return self.run(machine, f"getent ahostsv4 {host} | head -n 1").partition(" ")[0]

    def start_script(self, machine, name, script):
        with (self.directory / f"{machine}-{name}.log").open("a") as log:
            return self.spawn(self.shell(machine, script), machine, self.environment, stdout=log, stderr=log)

    def run(self, machine, script):
        """Returns the output of a script that has succeeded."""
        with self.network.inside(machine):
            command = self.shell(machine, script)
            done = subprocess.run(
                command, env=self.environment, capture_output=True, text=True, timeout=COMMAND_SECONDS_MAX
            )
        assert done.returncode == 0, f"{script}: {done.stdout}{done.stderr}"
        return done.stdout

    def shell(self, machine, script):
        """Returns the command that runs a script with a machine's host name, directories and resolver."""
        home = self.home(machine)
        for name in ("lib", "run"):
            (home / name).mkdir(parents=True, exist_ok=True)

        resolver = Path("/etc/resolv.conf").resolve()
        steps = [
            f"hostname {self.host_names[machine]}",
            f"mount --bind {home}/lib /var/lib",
            f"mount --bind {home}/run /run",
            # The file may be a link into /run, which starts out empty.
            f"[ -e {resolver} ] || install -D /dev/null {resolver}",
            f"mount --bind {self.directory}/resolv.conf {resolver}",
            script,
        ]
        return ["unshare", "--mount", "--uts", "sh", "-ec", "; ".join(steps)]


def run_scenario(job):
    """Returns whether the scenario passed, and a report."""
    options, recipe, scenario, is_control = job
    label = f"{recipe} {scenario}" + (", with a list of addresses" if is_control else "")
    with Site(options, PROGRAMS[recipe]) as site:
        try:
            if is_control:
                site.list_addresses()
            site.form_cluster()

            began = now()
            remark = run_control(site, scenario) if is_control else SCENARIOS[scenario](site)
            return True, f"ok    {label} ({now() - began:.0f} s): {remark or 'one cluster'}"
        except Exception:
            tail = subprocess.run("tail -n 20 *.log", shell=True, cwd=site.directory, capture_output=True, text=True)
            return False, f"FAIL  {label}\n{traceback.format_exc()}{tail.stdout}"


def run_control(site, scenario):
    site.wait_seconds_max = CONTROL_SECONDS_MAX
    try:
        return SCENARIOS[scenario](site)
    except TimeoutError:
        return f"no cluster within {CONTROL_SECONDS_MAX} s"


def main():
    epilog = "scenarios:\n" + "\n".join(f"  {name:13} {scenario.__doc__}" for name, scenario in SCENARIOS.items())
    parser = argparse.ArgumentParser(description=__doc__, epilog=epilog, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--program", type=Path, default=ROOT / "target/release/cluster-host-bare")
    parser.add_argument("--recipes", nargs="+", choices=PROGRAMS, default=list(PROGRAMS))
    parser.add_argument("--scenarios", nargs="+", choices=SCENARIOS, default=list(SCENARIOS), metavar="SCENARIO")
    parser.add_argument("--jobs", type=int, default=4, help="scenarios that run side by side")
    options = parser.parse_args()
    for recipe in options.recipes:
        if not shutil.which(PROGRAMS[recipe].executable):
            sys.exit(f"error: {PROGRAMS[recipe].executable} is not on the PATH; install it, or leave out {recipe}")

    jobs = []
    for scenario in options.scenarios:
        for recipe in options.recipes:
            jobs.append((options, recipe, scenario, False))
            if scenario in WITH_CONTROL:
                jobs.append((options, recipe, scenario, True))

    failures = 0
    with multiprocessing.Pool(options.jobs, maxtasksperchild=1) as pool:
        for has_passed, report in pool.imap_unordered(run_scenario, jobs):
            print(report, flush=True)
            failures += not has_passed
    sys.exit(failures > 0)


if __name__ == "__main__":
    main()
