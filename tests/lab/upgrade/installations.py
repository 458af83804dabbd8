"""The two ways in which a machine gets a release: by hand, or from the Debian package."""

import shlex
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.lab.cluster import Cluster
from tests.lab.machines.machine import Machine


@dataclass
class Release:
    program: Path
    source: Path
    has_daemon_per_table: bool
    package: Path | None = None


class ByHand:
    """Plain processes, which share one state directory. The machine has its own /run, for their sockets."""

    def __init__(self, cluster: Cluster, machine: int, config: str, tables: Sequence[str]) -> None:
        self.cluster = cluster
        self.machine = machine
        self.tables = tables
        self.home = cluster.home(machine)
        self.config = cluster.write(cluster.config_file(machine), config)
        self.daemons: list[subprocess.Popen] = []
        (self.home / "run").mkdir()

    def install(self, release: Release) -> None:
        for daemon in self.daemons:
            daemon.terminate()
        for daemon in self.daemons:
            daemon.wait()

        self.program = release.program
        instances = [["--instance", table] for table in self.tables if release.has_daemon_per_table]
        self.daemons = [self.start("run", "--config", self.config, *instance) for instance in [[], *instances]]

    def command(self, *arguments: str) -> subprocess.CompletedProcess:
        process = self.start(*arguments, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        output, _ = process.communicate()
        return subprocess.CompletedProcess(arguments, process.returncode, output)

    def start(self, *arguments: str | Path, **options: object) -> subprocess.Popen:
        with_own_run = ["unshare", "--mount", "sh", "-ec", 'mount --bind "$HOME/run" /run; exec "$@"', "sh"]
        variables = dict(HOME=self.home, XDG_STATE_HOME=self.home)
        return self.cluster.spawn([*with_own_run, self.program, *arguments], self.machine, variables, **options)

    def daemon_count(self) -> int:
        return sum(daemon.poll() is None for daemon in self.daemons)


class Packaged:
    """A machine with systemd. After the first installation, only dpkg touches its units."""

    config = Path("/etc/cluster-host/cluster.toml")

    def __init__(self, cluster: Cluster, machine: int, config: str, tables: Sequence[str]) -> None:
        self.cluster = cluster
        self.text = config
        self.units = [f"cluster-host@{table}.service" for table in tables]
        self.is_installed = False
        self.machine = Machine(cluster.network, machine, cluster.directory)
        cluster.callback(self.power_off)

    def install(self, release: Release) -> None:
        self.machine.wait_booted()
        self.machine.copy(release.package)
        self.machine.run(f"dpkg --install --force-confold {release.package.name}; rm {release.package.name}")

        units = self.units if release.has_daemon_per_table else []
        if not self.is_installed:
            self.machine.write(str(self.config), self.text)
            self.machine.run(f"systemctl restart cluster-host; systemctl enable --now cluster-host {' '.join(units)}")
            self.is_installed = True

        # These are what the next boot would start.
        enabled = self.machine.run("cd /etc/systemd/system/multi-user.target.wants; ls -d cluster-host*").split()
        assert set(enabled) == {"cluster-host.service", *units}, f"{self.machine.name} has enabled {enabled}"
        failed = self.machine.run("systemctl list-units --failed --plain --no-legend 'cluster-host*'")
        assert not failed, failed

    def command(self, *arguments: str) -> subprocess.CompletedProcess:
        # `doctor` runs strategies, so it refuses to run as root.
        as_daemon = ["runuser", "--user", "cluster-host", "--"] if arguments[0] == "doctor" else []
        return self.machine.try_run(shlex.join([*as_daemon, "cluster-host", *arguments]))

    def daemon_count(self) -> int:
        return int(self.machine.run("pgrep --count --parent 1 --exact cluster-host"))

    def power_off(self) -> None:
        journal = self.machine.try_run("journalctl --no-pager --output short-precise --unit 'cluster-host*'").stdout
        self.cluster.output.write(journal.encode())
        self.machine.power_off()
        subprocess.run(["umount", "--lazy", self.machine.root], check=True)
