"""Daemons that get their long list in another way than from a file that a plugin in their own process reads."""

import itertools
import subprocess
from contextlib import suppress
from functools import cached_property
from pathlib import Path

from benches.scale.daemon import Daemon
from tests.lab.processes import cpu_seconds_of

zones = (f"zone-{number}-of-the-benchmark" for number in itertools.count())


class IsolatedDaemon(Daemon):
    """Its plugin runs in a process of its own, whose CPU time counts too."""

    def source(self, name: str) -> str:
        return super().source(name) + '\nopts.isolation = "process"' * (name == "long")

    def cpu_seconds(self) -> float:
        seconds = super().cpu_seconds()
        for file in Path(f"/proc/{self.pid()}/task").glob("*/children"):
            # An idle thread may just have ended.
            with suppress(FileNotFoundError, ProcessLookupError):
                seconds += sum(cpu_seconds_of(int(child)) for child in file.read_text().split())
        return seconds


class KubernetesDaemon(Daemon):
    """It watches the pods of a Service in benches/src/bin/api_server.rs, whose CPU time doesn't count."""

    @cached_property
    def server(self) -> subprocess.Popen[str]:
        command = [self.site.programs / "api_server", str(self.size)]
        server: subprocess.Popen[str] = self.spawn(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        return server

    @cached_property
    def access(self) -> list[str]:
        assert self.server.stdout
        return self.server.stdout.readline().split()

    def source(self, name: str) -> str:
        if name != "long":
            return super().source(name)
        url, account = self.access
        return f"""
            strategy = "kubernetes"
            config.kubernetes_node_basename = "app"
            config.kubernetes_service_name = "app"
            config.kubernetes_master = "{url}"
            config.kubernetes_service_account_path = "{account}"
            """

    def change_pod(self) -> int:
        """Moves a pod to another zone, and waits for the event."""
        events, zone = self.stream(f"/v1/events?{self.cursor()}"), next(zones)
        print(zone, file=self.server.stdin, flush=True)
        next(data for data in events if zone.encode() in data)
        return 1
