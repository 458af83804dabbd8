"""A daemon whose disk can be slowed down."""

import json
import os
import socket
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path

from tests.lab.load import SECRET, WAIT_SECONDS_MAX, count_answers, request
from tests.lab.processes import end, run, spawn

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


class Site(ExitStack):
    """A temporary directory, and daemons that end with it."""

    def __init__(self):
        super().__init__()
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.library = self.directory / "slow-sync.so"
        self.daemons = 0
        run("cc", "-shared", "-fPIC", "-x", "c", "-o", self.library, "-", input=SLOW_SYNC)

    def member(self, build, config="", service="web"):
        """Starts a daemon that joins the first one. Without a service, it's a watcher."""
        host = f"127.0.0.{self.daemons + 1}"
        head = f'cluster = "lab"\nsecret = "{SECRET}"\nfailure_detector.bind = "{host}"\ntopologies.lan.seeds = ["127.0.0.1"]\n'
        if service:
            head += f'node = {{ name = "{service}@{host}", service = "{service}", port = 80 }}\n'
        return Daemon(self, build, head + config)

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
    def __init__(self, site, build, config):
        site.daemons += 1
        self.site = site
        self.build = build
        self.port = 9000 + site.daemons
        self.dns_port = 9500 + site.daemons
        self.home = Path(tempfile.mkdtemp(dir=site.directory))
        self.api = f"unix:{self.home}/api.sock"
        self.config = self.home / "etc/cluster.toml"

        self.config.parent.mkdir()
        self.config.write_text(f'dns = {{ listen = "127.0.0.1:{self.dns_port}", domain = "consul" }}\n{config}')
        self.config.chmod(0o600)
        self.start()

    def start(self):
        command = [self.build.program, "run", "--config", self.config, "--plugins", self.build.plugins]
        command += ["--listen", self.api, "--listen", f"127.0.0.1:{self.port}", "--log-level", "error"]
        env = dict(
            HOME=self.home, XDG_STATE_HOME=self.home, LD_PRELOAD=self.site.library, SYNC_DELAY=self.home / "delay"
        )
        self.process = spawn(command, env={**os.environ, **env})
        self.site.callback(end, self.process)

    def stop(self, signal):
        self.process.send_signal(signal)
        self.process.wait(WAIT_SECONDS_MAX)

    def set_sync_seconds(self, seconds):
        with open(self.home / "delay", "a") as file:
            file.truncate(round(seconds * 100))

    def command(self, *words):
        return subprocess.run([self.build.program, *words, "--api", self.api], capture_output=True, text=True)

    def get(self, path):
        return json.loads(request(self.port, path))

    def members(self):
        return {member["name"]: member for member in self.get("/v1/members")["members"]}

    def instances_in_dns(self):
        return count_answers(self.dns_port, "web")

    def stream(self, path):
        """Yields the data of each server-sent event."""
        with socket.create_connection(("127.0.0.1", self.port), WAIT_SECONDS_MAX) as client:
            client.sendall(f"GET {path} HTTP/1.0\r\nhost: 127.0.0.1:{self.port}\r\n\r\n".encode())
            for line in client.makefile():
                if line.startswith("data: ") and line.endswith("\n"):
                    yield line.removeprefix("data: ")
