"""A daemon whose disk can be slowed down."""

import json
import subprocess

from tests.lab.clients import count_answers, read_stream, request
from tests.lab.cluster import Cluster
from tests.lab.load import SECRET
from tests.lab.processes import run

HANGS = 1_000_000
# Each sync takes as many hundredths of a second as the file $SYNC_DELAY has bytes, so a hung one can be released.
SLOW_SYNC = """
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

int fsync(int fd) {
    struct stat delay;
    for (long waited = 0; !stat(getenv("SYNC_DELAY"), &delay) && waited < delay.st_size; waited++)
        usleep(10000);
    return syscall(SYS_fsync, fd);
}

int fdatasync(int fd) { return fsync(fd); }
"""


class Site(Cluster):
    tolerated = (OSError,)

    def __init__(self, build):
        super().__init__()
        self.build = build
        self.library = self.directory / "slow-sync.so"
        self.daemons = 0
        run("cc", "-shared", "-fPIC", "-x", "c", "-o", self.library, "-", input=SLOW_SYNC)

    def member(self, config="", service="web"):
        """Starts a daemon that joins the first one. Without a service, it's a watcher."""
        host = f"127.0.0.{self.daemons + 1}"
        head = f'cluster = "lab"\nsecret = "{SECRET}"\nfailure_detector.bind = "{host}"\ntopologies.lan.seeds = ["127.0.0.1"]\n'
        if service:
            head += f'node = {{ name = "{service}@{host}", service = "{service}", port = 80 }}\n'
        return Daemon(self, head + config)

    def write_list(self, names, topology="list"):
        """Sets the nodes of a topology, and returns its config. Nothing is ever sent to them."""
        nodes = []
        for name in names:
            service, host = name.split("@")
            attributes = dict(service=service, zone="eu-1a", version="1.2.3")
            nodes.append(dict(name=name, addresses=[f"{host}:80"], attributes=attributes))

        file = self.directory / topology / "nodes.json"
        file.parent.mkdir(exist_ok=True)
        file.with_suffix(".new").write_text(json.dumps(nodes))
        file.with_suffix(".new").rename(file)
        options = (
            f'strategy = "file", connect = "none", failure_detector = false, prune.after = "0s", config.path = "{file}"'
        )
        return f"topologies.{topology} = {{ {options} }}\n"


class Daemon:
    def __init__(self, site, config):
        site.daemons += 1
        self.site = site
        self.name = f"d{site.daemons}"
        self.port = 9000 + site.daemons
        self.dns_port = 9500 + site.daemons
        self.delay = site.home(self.name) / "delay"
        self.config = f'dns = {{ listen = "127.0.0.1:{self.dns_port}", domain = "consul" }}\n{config}'
        self.start()

    def start(self):
        arguments = ["--listen", f"127.0.0.1:{self.port}", "--log-level", "error"]
        variables = dict(LD_PRELOAD=self.site.library, SYNC_DELAY=self.delay)
        self.process = self.site.start_daemon(self.name, self.site.build, self.config, *arguments, variables=variables)

    def stop(self, signal):
        self.process.send_signal(signal)
        self.process.wait(self.site.wait_seconds_max)

    def set_sync_seconds(self, seconds):
        with open(self.delay, "a") as file:
            file.truncate(round(seconds * 100))

    def command(self, *words):
        command = [self.site.build.program, *words, "--api", self.site.api(self.name)]
        return subprocess.run(command, capture_output=True, text=True)

    def get(self, path):
        return json.loads(request(self.port, path))

    def members(self):
        return {member["name"]: member for member in self.get("/v1/members")["members"]}

    def instances_in_dns(self):
        return count_answers(self.dns_port, "web")

    def stream(self, path):
        """Yields the data of each server-sent event."""
        return (line.decode().removeprefix("data: ") for line in read_stream(self.port, path))
