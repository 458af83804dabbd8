"""Runs the recipes of docs/guides/forming.md and stable-names.md, as printed, with the real programs.

Where a static list of peers is an alternative, it runs as the control, and its result is only reported.
Each scenario must end with exactly one cluster that has all machines, and that still has a value written earlier.
A machine has its own network, host name, /run and /var/lib, and a loop stands in for systemd's Restart=always.
The programs must be on the PATH. `make test-forming` installs etcd and NATS, and starts this script in namespaces.
"""

import argparse
import base64
import json
import multiprocessing
import os
import re
import shlex
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import traceback
import urllib.request
import uuid
from pathlib import Path

from tests.lab import ROOT
from tests.lab.clock import now
from tests.lab.network import Network, address
from tests.lab.processes import end, spawn

GUIDE = (ROOT / "docs/guides/forming.md").read_text()
NAMES_GUIDE = (ROOT / "docs/guides/stable-names.md").read_text()
MACHINES_MAX = 7
# With stable names, a watcher on this machine is the only seed.
SEED = 6
FOUNDERS = (0, 1, 2)
WAIT_SECONDS_MAX = 300
CONTROL_SECONDS_MAX = 60
COMMAND_SECONDS_MAX = 120
VALUE = "written-earlier"


def together(site):
    """All three start at once."""
    site.boot(*FOUNDERS)
    site.wait_for_daemons()
    met = now()
    wait_until("the starts", lambda: all(site.starts(machine) for machine in FOUNDERS), pause=0.05)
    seconds = now() - met

    site.write()
    site.check()
    return f"all commands started {seconds:.1f} s after the daemons saw each other"


def apart(site):
    """The machines start 20 s apart."""
    for machine in FOUNDERS[:-1]:
        site.boot(machine)
        time.sleep(20)
        site.check_nothing_started()
    site.boot(FOUNDERS[-1])
    site.write()
    site.check()


def three_added(site):
    """Three more machines arrive at once, still with --expect 3."""
    site.boot(*FOUNDERS)
    site.write()
    site.boot(3, 4, 5)
    site.check()
    site.check_starts("join", 3, 4, 5)


def partition(site):
    """The first start is during a partition. In a second one, the machine that is cut off reboots."""
    with site.network.isolated(0):
        site.boot(*FOUNDERS)
        time.sleep(15)
        site.check_nothing_started()
    site.write()

    with site.network.isolated(0):
        site.power_off(0)
        site.boot(0)
        site.check_starts("restart", 0)
    site.check()


def power_cut(site):
    """All three lose power, and their programs come back before their daemons."""
    site.boot(*FOUNDERS)
    site.write()
    site.power_off(*FOUNDERS)

    for machine in FOUNDERS:
        site.start(machine)
    site.check_starts("restart", *FOUNDERS)
    site.check()

    # The daemons have to learn that there is a cluster.
    if not site.is_static:
        site.boot(*FOUNDERS, start=False)
        site.boot(3, join_only=True)
        site.check()


def replaced(site):
    """The first founder dies, and a machine with another address replaces it."""
    site.boot(*FOUNDERS)
    site.write()
    site.power_off(0)
    site.boot(3, join_only=True)
    wait_until("the dead member's removal", lambda: site.program.remove(0, by=1))
    site.check()
    site.check_starts("join", 3)


def wiped(site):
    """The first founder comes back with an empty disk, still with --expect 3."""
    site.boot(*FOUNDERS)
    site.write()
    site.power_off(0)
    shutil.rmtree(site.directory / "0/lib")
    site.boot(0)
    site.check_starts("join", 0)
    site.check()


def adopted(site):
    """The cluster was started by hand. `form` is added in a rolling restart, and then a machine joins."""
    for machine in FOUNDERS:
        site.start_by_hand(machine)
    site.write()
    site.boot(*FOUNDERS, start=False)
    site.wait_for_daemons()

    for machine in FOUNDERS:
        end(site.programs[machine])
        site.start(machine, join_only=True)
        site.check_starts("restart", machine)
        site.check()
    site.boot(3, join_only=True)
    site.check()


def moved(site):
    """All three reboot with new addresses. With `form`, only NATS supports that."""
    site.boot(*FOUNDERS)
    site.write()
    site.move_founders(3, 4, 5)
    site.check()
    assert site.is_static or all(site.starts(machine) == ["restart"] for machine in (3, 4, 5)), (
        "it took a second restart"
    )


def named(site):
    """etcd has a static list of stable names instead of `form`, and all three reboot with new addresses."""
    site.start_watcher(SEED)
    site.boot(*FOUNDERS)
    site.write()
    site.move_founders(3, 4, 5)
    site.check()


def shared(site):
    """etcd and NATS run on the same machines, from one file."""
    other = Site(site.options, site.directory, Nats, site.network)
    try:
        for each in (site, other):
            each.boot(*FOUNDERS)
        for each in (site, other):
            each.write()
            each.check()
            each.check_starts("new", *FOUNDERS)
    finally:
        other.power_off(*FOUNDERS)


SCENARIOS = {
    it.__name__: it
    for it in (apart, three_added, partition, power_cut, replaced, wiped, adopted, moved, named, shared, together)
}
# The only recipe that a scenario applies to.
ONLY_FOR = {"moved": "nats", "named": "etcd", "shared": "etcd"}
WITH_CONTROL = ("power_cut", "wiped", "moved")


class Program:
    """A recipe, and a client of its program. A method that fails or returns a false value is called again."""

    def __init__(self, site):
        self.site = site
        blocks = dict(re.findall(r"^```(\w+)\n(.*?)^```$", self.recipe(), re.M | re.S))
        self.service = re.search(r"services\.(\w+)", blocks["toml"])[1]
        self.table = blocks["toml"]
        self.script = blocks["sh"]
        self.command = re.search(r"^ExecStart=(.+)", blocks["ini"], re.M)[1]

    def recipe(self):
        return GUIDE.split(f"\n## {self.heading}\n")[1].split("\n## ")[0]

    def prepare(self, disk):
        """Does what the program's package would do."""

    def remove(self, dead, by):
        return True


class Etcd(Program):
    heading, executable = "etcd", "etcd"

    def write(self, machine):
        return self.site.run(machine, f"etcdctl put key {VALUE}")

    def read(self, machine):
        return self.site.run(machine, "etcdctl get key --print-value-only").strip()

    def cluster(self, machine):
        """Returns something that identifies the machine's cluster, and the addresses of its full members."""
        answer = json.loads(self.site.run(machine, "etcdctl member list -w json"))
        voters = [member for member in answer["members"] if not member.get("isLearner")]
        return answer["header"]["cluster_id"], {re.search(r"//(.*):", it["peerURLs"][0])[1] for it in voters}

    def remove(self, dead, by):
        for line in self.site.run(by, "etcdctl member list").splitlines():
            if f"//{address(dead)}:" in line:
                self.site.run(by, f"etcdctl member remove {line.split(',')[0]}")
        return True


class NamedEtcd(Etcd):
    def recipe(self):
        return NAMES_GUIDE

    def cluster(self, machine):
        identity, names = super().cluster(machine)
        return identity, {self.site.run(machine, f"getent hosts {name}").split()[0] for name in names}


class Nats(Program):
    heading, executable = "NATS", "nats-server"

    def write(self, machine):
        self.request(machine, "$JS.API.STREAM.CREATE.shop", json.dumps({"name": "shop", "num_replicas": 3}))
        return self.request(machine, "shop", VALUE)["seq"]

    def read(self, machine):
        answer = self.request(machine, "$JS.API.STREAM.MSG.GET.shop", '{"seq": 1}')
        return base64.b64decode(answer["message"]["data"]).decode()

    def cluster(self, machine):
        self.monitor(machine, "healthz")
        routes = {route["ip"] for route in self.monitor(machine, "routez")["routes"]}
        return self.monitor(machine, "jsz")["meta_cluster"]["leader"], routes | {address(machine)}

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


class RabbitMq(Program):
    heading, executable = "RabbitMQ", "rabbitmq-server"

    def prepare(self, disk):
        (disk / "rabbitmq/mnesia").mkdir(parents=True)
        (disk / ".erlang.cookie").write_text("shared")
        (disk / ".erlang.cookie").chmod(0o400)

    def control(self, machine, command):
        return self.site.run(machine, f"rabbitmqctl --quiet --longnames --node rabbit@{address(machine)} {command}")

    def write(self, machine):
        self.control(machine, f"add_vhost {VALUE}")
        return True

    def read(self, machine):
        return VALUE if VALUE in self.control(machine, "list_vhosts") else None

    def cluster(self, machine):
        nodes = json.loads(self.control(machine, "cluster_status --formatter json"))["running_nodes"]
        return min(nodes), {node.split("@")[1] for node in nodes}

    def remove(self, dead, by):
        self.control(by, f"forget_cluster_node rabbit@{address(dead)}")
        return True


class MongoDb(Program):
    heading, executable = "MongoDB", "mongod"

    def evaluate(self, machine, code, options="replicaSet=rs"):
        return self.site.run(
            machine, f"mongosh --quiet 'mongodb://{address(machine)}/?{options}' --eval {shlex.quote(code)}"
        )

    def write(self, machine):
        return self.evaluate(machine, f"db.shop.insertOne({{ value: '{VALUE}' }}, {{ writeConcern: {{ w: 3 }} }})")

    def read(self, machine):
        options = "directConnection=true&readPreference=nearest"
        return self.evaluate(machine, "db.shop.findOne().value", options).strip()

    def cluster(self, machine):
        code = "JSON.stringify([rs.conf().settings.replicaSetId, db.hello().hosts])"
        identity, hosts = json.loads(self.evaluate(machine, code, "directConnection=true"))
        return identity, {host.split(":")[0] for host in hosts}

    def remove(self, dead, by):
        return self.evaluate(by, f"rs.remove('{address(dead)}:27017')")


class Valkey(Program):
    heading, executable = "Valkey with Sentinel", "valkey-server"

    def primary(self, machine):
        return self.site.run(machine, "valkey-cli -p 26379 sentinel get-master-addr-by-name main").split()[0]

    def write(self, machine):
        commands = f"set key {VALUE}\\nwaitaof 1 2 5000\\n"
        answers = self.site.run(machine, f"printf '{commands}' | valkey-cli -h {self.primary(machine)}")
        # A failover needs Sentinels that know the replicas and each other.
        known = [self.site.run(it, "valkey-cli -p 26379 info sentinel") for it in FOUNDERS]
        return answers.split() == ["OK", "1", "2"] and all("slaves=2,sentinels=3" in it for it in known)

    def read(self, machine):
        return self.site.run(machine, "valkey-cli get key").strip()

    def cluster(self, machine):
        primary = self.primary(machine)
        replication = self.site.run(machine, f"valkey-cli -h {primary} info replication")
        return primary, {primary, *re.findall(r"ip=([\d.]+),port=6379,state=online", replication)}


PROGRAMS = {"etcd": Etcd, "nats": Nats, "rabbitmq": RabbitMq, "mongodb": MongoDb, "valkey": Valkey}


class Site:
    """The machines of one scenario."""

    def __init__(self, options, directory, program, network, is_static=False):
        self.options = options
        self.directory = directory
        self.network = network
        self.is_static = is_static
        self.host_names = {machine: f"m{machine}" for machine in network.nodes}
        self.program = program(self)
        self.daemons = {}
        self.programs = {}

        scripts = directory / "bin"
        scripts.mkdir(exist_ok=True)
        subprocess.run(f"{self.program.script}chmod +x start-*", shell=True, cwd=scripts, check=True)
        (scripts / "cluster-host").unlink(missing_ok=True)
        (scripts / "cluster-host").symlink_to(options.program.resolve())
        self.environment = os.environ | {
            "PATH": f"{scripts}:{os.environ['PATH']}",
            "HOME": "/var/lib",
            "STATE_DIRECTORY": "/var/lib/cluster-host",
            "RABBITMQ_MNESIA_BASE": "/var/lib/rabbitmq/mnesia",
            "RABBITMQ_LOGS": "-",
        }

        (directory / "hosts").write_text(
            "127.0.0.1 localhost\n" + "".join(f"{address(it)} m{it}\n" for it in self.network.nodes)
        )
        tables = "".join(re.findall(r"^```toml\n(.*?)^```$", GUIDE, re.M | re.S))
        (directory / "cluster.toml").write_text(f"""cluster = "forming"
secret = "the secret of the tests"
seeds = {json.dumps([address(it) for it in (*FOUNDERS, 3)])}
{tables}
""")

    def boot(self, *machines, start=True, join_only=False):
        """Starts the daemons of some machines, and by default their programs too."""
        for machine in machines:
            boot_id = self.directory / f"boot-{uuid.uuid4()}"
            boot_id.write_text(f"{uuid.uuid4()}\n")
            daemon = f"cluster-host run --config {self.config(machine)} --plugins {self.options.plugins.resolve()}"
            daemon += f" --instance {self.program.service}"
            script = f"mount --bind {boot_id} /proc/sys/kernel/random/boot_id; exec {daemon}"
            self.daemons[machine] = self.spawn(machine, "daemon", script)
            if start:
                self.start(machine, join_only)

    def config(self, machine):
        return self.directory / "cluster.toml"

    def move_founders(self, *machines):
        """Cuts the founders' power, and boots their disks at other addresses."""
        self.power_off(*FOUNDERS)
        for old, new in zip(FOUNDERS, machines):
            (self.directory / str(old)).rename(self.directory / str(new))
            self.host_names[new] = self.host_names[old]
        self.boot(*machines)

    def start(self, machine, join_only=False):
        if self.is_static:
            return self.start_by_hand(machine)
        command = self.program.command
        self.supervise(machine, command.replace("--expect 3", "--join-only") if join_only else command)

    def start_by_hand(self, machine):
        """Starts a founder with a fixed list of peers, and without `form`."""
        words = shlex.split(self.program.command)
        template = words[words.index("--format") + 1] if "--format" in words else "{host}"
        entries = [template.format(host=address(it)) for it in FOUNDERS]
        variables = (
            f"CLUSTER_START=new CLUSTER_PEERS={','.join(entries)} CLUSTER_SELF={template.format(host=address(machine))}"
        )
        self.supervise(
            machine, f"env {variables} CLUSTER_ADDRESS={address(machine)} CLUSTER_FIRST={address(0)} {words[-1]}"
        )

    def supervise(self, machine, command):
        # As with systemd, no process of one attempt outlives it.
        attempt = f"unshare --pid --fork --kill-child --mount-proc {command}"
        self.programs[machine] = self.spawn(machine, "program", f"while true; do {attempt} || true; sleep 2; done")

    def power_off(self, *machines):
        for machine in machines:
            for processes in (self.programs, self.daemons):
                if machine in processes:
                    end(processes.pop(machine))

    def write(self):
        self.wait_for_cluster()
        wait_until("the write", lambda: self.program.write(0))

    def check(self):
        self.wait_for_cluster()
        for machine in self.programs:
            wait_until(f"the value on machine {machine}", lambda: self.program.read(machine) == VALUE)

    def wait_for_cluster(self):
        def is_one_cluster():
            clusters = [self.program.cluster(machine) for machine in self.programs]
            expected = (clusters[0][0], {address(machine) for machine in self.programs})
            assert all(cluster == expected for cluster in clusters), clusters
            return True

        wait_until("one cluster", is_one_cluster)

    def wait_for_daemons(self):
        wait_until("the daemons", lambda: all(self.count_members(it) == len(FOUNDERS) for it in FOUNDERS), pause=0.05)

    def count_members(self, machine):
        # Starting a process for this would distort the time that `together` reports.
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(f"{self.directory}/{machine}/run/cluster-host@{self.program.service}.sock")
            client.sendall(b"GET /v1/members?format=text HTTP/1.0\r\nHost: localhost\r\n\r\n")
            return client.makefile().read().count("@")

    def starts(self, machine):
        """Returns the value of CLUSTER_START for each attempt so far."""
        return re.findall(
            r"starting with CLUSTER_START=(\w+)", self.log(machine, "program").read_text(errors="replace")
        )

    def check_starts(self, kind, *machines):
        for machine in () if self.is_static else machines:
            wait_until(f"a start as {kind} on machine {machine}", lambda: kind in self.starts(machine))
            assert self.starts(machine).count("new") <= (machine in FOUNDERS), f"machine {machine} has founded again"

    def check_nothing_started(self):
        assert not any(self.starts(machine) for machine in self.programs), "a program has started without its peers"

    def log(self, machine, name):
        return self.directory / f"{machine}-{self.program.service}-{name}.log"

    def spawn(self, machine, name, script):
        with self.network.inside(machine), self.log(machine, name).open("a") as log:
            return spawn(self.shell(machine, script), env=self.environment, stdout=log, stderr=log)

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
        """Returns the command that runs a script with a machine's host name and directories."""
        home = self.directory / str(machine)
        if not (home / "lib").exists():
            (home / "lib").mkdir(parents=True)
            (home / "run").mkdir(exist_ok=True)
            self.program.prepare(home / "lib")
        setup = (
            f"hostname {self.host_names[machine]}; mount --bind {self.directory}/hosts /etc/hosts; "
            f"mount --bind {home}/lib /var/lib; mount --bind {home}/run /run"
        )
        return ["unshare", "--mount", "--uts", "sh", "-ec", f"{setup}; {script}"]


class NamedSite(Site):
    """Machines with stable names. Each one's unnamed daemon is its resolver."""

    def __init__(self, options, directory, network):
        super().__init__(options, directory, NamedEtcd, network)
        self.host_names |= {machine: f"s{machine + 1}" for machine in FOUNDERS}
        self.watchers = {}
        (directory / "resolv.conf").write_text("nameserver 127.0.0.1\n")
        # A proxy from the environment wouldn't know the names.
        self.environment |= {"no_proxy": "*", "NO_PROXY": "*"}

    def boot(self, *machines):
        for machine in machines:
            self.start_watcher(machine, self.program.table.replace("@s1", f"@{self.host_names[machine]}"))
        super().boot(*machines)

    def start_watcher(self, machine, table=""):
        self.config(machine).write_text(f"""cluster = "forming"
secret = "the secret of the tests"
seeds = ["{address(SEED)}"]
dns.listen = "127.0.0.1:53"
{table}""")
        self.watchers[machine] = self.spawn(
            machine, "watcher", f"exec cluster-host run --config {self.config(machine)}"
        )

    def config(self, machine):
        return self.directory / f"{machine}.toml"

    def power_off(self, *machines):
        super().power_off(*machines)
        for machine in self.watchers.keys() & set(machines):
            end(self.watchers.pop(machine))

    def shell(self, machine, script):
        # The file may be a link into /run, which starts out empty.
        resolver = Path("/etc/resolv.conf").resolve()
        create = f"[ -e {resolver} ] || install -D /dev/null {resolver}"
        return super().shell(machine, f"{create}; mount --bind {self.directory}/resolv.conf {resolver}; {script}")


def wait_until(what, condition, pause=1):
    """Unlike `clock.wait_for`, this one takes an error for a program that isn't ready yet."""
    deadline = now() + WAIT_SECONDS_MAX
    error = None
    while now() < deadline:
        try:
            if condition():
                return
        except (AssertionError, LookupError, OSError, ValueError, subprocess.TimeoutExpired) as failure:
            error = failure
        time.sleep(pause)
    raise TimeoutError(f"{what}; the last error was {error!r}")


def run_scenario(job):
    global WAIT_SECONDS_MAX
    options, program, scenario, is_static = job
    if is_static:
        WAIT_SECONDS_MAX = CONTROL_SECONDS_MAX
        program_label = f"{program} with a static list,"
    else:
        program_label = program
    began = now()
    with tempfile.TemporaryDirectory(prefix="forming-") as directory:
        if scenario == "named":
            site = NamedSite(options, Path(directory), Network(MACHINES_MAX))
        else:
            site = Site(options, Path(directory), PROGRAMS[program], Network(MACHINES_MAX), is_static)
        try:
            remark = SCENARIOS[scenario](site) or "one cluster"
            return True, f"ok    {program_label} {scenario} ({now() - began:.0f} s): {remark}"
        except Exception as error:
            if is_static and isinstance(error, TimeoutError):
                return True, f"none  {program_label} {scenario}: no cluster within {CONTROL_SECONDS_MAX} s"
            logs = subprocess.run("tail -n 20 *.log", shell=True, cwd=directory, capture_output=True, text=True).stdout
            return False, f"FAIL  {program} {scenario}\n{traceback.format_exc()}{logs}"
        finally:
            site.power_off(*site.network.nodes)


def main():
    epilog = "scenarios:\n" + "\n".join(f"  {name:12} {scenario.__doc__}" for name, scenario in SCENARIOS.items())
    parser = argparse.ArgumentParser(description=__doc__, epilog=epilog, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--program", type=Path, default=ROOT / "target/release/cluster-host")
    parser.add_argument("--plugins", type=Path, default=ROOT / "plugins")
    parser.add_argument("--recipes", nargs="+", choices=PROGRAMS, default=["etcd", "nats"])
    parser.add_argument("--scenarios", nargs="+", choices=SCENARIOS, default=list(SCENARIOS), metavar="SCENARIO")
    parser.add_argument("--jobs", type=int, default=6, help="scenarios that run side by side")
    options = parser.parse_args()
    for recipe in options.recipes:
        if not shutil.which(PROGRAMS[recipe].executable):
            sys.exit(f"error: {PROGRAMS[recipe].executable} is not on the PATH; install it, or leave out {recipe}")

    jobs = [
        (options, recipe, scenario, is_static)
        for scenario in options.scenarios
        for recipe in options.recipes
        for is_static in {False, scenario in WITH_CONTROL and recipe in ("etcd", "nats")}
        if ONLY_FOR.get(scenario, recipe) == recipe
    ]
    failures = 0
    with multiprocessing.Pool(options.jobs, maxtasksperchild=1) as pool:
        for has_passed, report in pool.imap_unordered(run_scenario, jobs):
            print(report, flush=True)
            failures += not has_passed
    sys.exit(failures > 0)


if __name__ == "__main__":
    main()
