"""Boots machines with a real systemd: containers that use this machine's files, but can't change them."""

import os
import shutil
import signal
import subprocess
import sys
import threading
from pathlib import Path

from tests.lab import ROOT
from tests.lab.clock import wait_for
from tests.lab.network import address

WAIT_SECONDS_MAX = 90
# systemd-nspawn exits with this code when its container reboots.
REBOOT = 133
CGROUPS = [Path("/sys/fs/cgroup", name) for name in ("", "systemd", "unified")]
# With cgroup v1, an engine needs all of the controllers' hierarchies too.
CONTROLLERS = [it for it in Path("/sys/fs/cgroup").glob("*/") if (it / "tasks").exists() and not it.is_symlink()]
# systemd-nspawn mounts those read-only. The machine only sees its own part of each.
CONTROLLERS_UNIT = """[Unit]
DefaultDependencies=no
Before=sysinit.target
[Service]
Type=oneshot
ExecStart=sh -c 'findmnt --list --noheadings --types cgroup --output TARGET | xargs -r -n 1 mount -o remount,bind,rw'
"""


def run(script, **options):
    return subprocess.run(["bash", "-euo", "pipefail", "-c", script], check=True, text=True, **options)


def enter_namespaces() -> None:
    """Starts this suite again with its own network, mounts and processes, so that no machine outlives it."""
    if os.getpid() != 1:
        os.execvp(
            "unshare",
            ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", *sys.orig_argv],
        )
    os.umask(0o022)
    sys.stdout.reconfigure(line_buffering=True)
    run("mount -t tmpfs -o mode=755 tmpfs /run")


def build_package(program: Path, plugins: Path | None, directory: Path) -> Path:
    """Packs a build with the units, the scripts and the config file of the Debian package."""
    script = r"""
        sources=$root/scripts/release/deb
        version=$("$program" --version | awk 'NR == 1 { print $2 }')
        mkdir -p deb/{DEBIAN,usr/bin,usr/lib/cluster-host/plugins,usr/lib/systemd/system,etc/cluster-host}
        install -s "$program" deb/usr/bin/cluster-host
        [[ -z $plugins ]] || install -s -m 644 "$plugins"/libstrategy_{basic,docker}.so deb/usr/lib/cluster-host/plugins/
        install -m 644 "$root"/deploy/systemd/*.service deb/usr/lib/systemd/system/
        install -m 644 "$sources/cluster.toml" deb/etc/cluster-host/
        echo /etc/cluster-host/cluster.toml > deb/DEBIAN/conffiles

        # This stands in for the part that cargo-deb generates.
        start='[ -n "$2" ] || systemctl enable cluster-host; systemctl daemon-reload; deb-systemd-invoke start cluster-host'
        sed "s/#DEBHELPER#/$start/" "$sources/postinst" | install /dev/stdin deb/DEBIAN/postinst
        install "$sources"/{preinst,prerm,postrm} deb/DEBIAN/

        printf 'Package: cluster-host\nVersion: %s\nArchitecture: all\nMaintainer: none\nDescription: a test\n' \
            "$version" > deb/DEBIAN/control
        dpkg-deb -Znone --build deb "cluster-host_$version.deb" > /dev/null
        rm -r deb
        echo "cluster-host_$version.deb"
    """
    variables = {**os.environ, "root": ROOT, "program": program, "plugins": plugins or ""}
    return directory / run(script, cwd=directory, env=variables, stdout=subprocess.PIPE).stdout.strip()


class Machine:
    """Runs on one of a network's machines. The first is `s1`."""

    def __init__(self, network, node, directory, runs_containers=False):
        self.address = address(node, network.subnet)
        self.name = f"s{node + 1}"
        self.namespace = network.machines[node]
        self.root = directory / self.name / "root"
        self.console = directory / self.name / "console"
        parents = {it for it in CGROUPS + (CONTROLLERS if runs_containers else []) if (it / "cgroup.procs").exists()}
        self.cgroups = [it / f"cluster-lab-{directory.name}-{node}" for it in parents]
        self.options = "--capability=CAP_NET_ADMIN"
        self.boots = 0
        run(f"""
            mkdir -p {self.root.parent}/{{upper,work,root}}
            cd {self.root.parent}
            mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=work root
            systemd-id128 new > root/etc/machine-id
            echo {self.name} > root/etc/hostname
            rm -f root/usr/sbin/policy-rc.d root/etc/systemd/system/*.wants/* root/etc/init.d/*
        """)
        # Like a server on a closed network, it has a link-local IPv6 address, and no gateway.
        self.namespace.set("ipv6/conf/eth0/disable_ipv6", 0)
        self.namespace.run_ip("route del default")
        for cgroup in self.cgroups:
            cgroup.mkdir()
            # Until it has these, no process can join a new cpuset.
            for file in "cpuset.cpus", "cpuset.mems":
                if cgroup.parent in CONTROLLERS and (cgroup / file).exists():
                    (cgroup / file).write_text((cgroup.parent / file).read_text())
        if runs_containers:
            self.allow_containers()
        self.thread = threading.Thread(target=self.keep_running, daemon=True)
        self.thread.start()

    def allow_containers(self):
        self.options = "--capability=all --system-call-filter='@keyring bpf'"
        # An engine can't put its layers on the overlay that is the machine's root.
        for name in "docker", "containers":
            (self.root.parent / name).mkdir()
            self.options += f" --bind={self.root.parent / name}:/var/lib/{name}"
        self.write("/etc/systemd/system/controllers.service", CONTROLLERS_UNIT)
        self.write("/etc/systemd/system/sysinit.target.d/controllers.conf", "[Unit]\nWants=controllers.service\n")

    def keep_running(self):
        enter = "".join(f"echo 0 > {cgroup}/cgroup.procs; " for cgroup in self.cgroups)
        # An engine changes the settings of the machine's own network.
        enter += "export SYSTEMD_NSPAWN_API_VFS_WRITABLE=network; "
        command = f"""{enter}exec systemd-nspawn --quiet --boot --directory={self.root} --machine={self.name} \\
            --network-namespace-path={self.namespace.path} --register=no --keep-unit --console=pipe --resolv-conf=off \\
            {self.options} -- systemd.unit=multi-user.target"""
        code = REBOOT
        while code == REBOOT:
            with self.console.open("a") as log:
                self.nspawn = subprocess.Popen(
                    ["bash", "-ec", command], stdin=subprocess.DEVNULL, stdout=log, stderr=log
                )
            self.boots += 1
            code = self.nspawn.wait()

    def init_pid(self) -> int | None:
        """Returns the ID of the machine's systemd, if it runs."""
        search = ["pgrep", "--exact", "systemd", "--parent", str(self.nspawn.pid)]
        return int(subprocess.run(search, capture_output=True).stdout or 0) or None

    def try_run(self, script):
        """Runs a script as root, and returns the finished process."""
        enter = ["nsenter", "--target", str(self.init_pid() or 0), "--all", "--root", "--wd=" + str(self.root)]
        environment = {
            "PATH": "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
            "DEBIAN_FRONTEND": "noninteractive",
            "LC_ALL": "C",
        }
        command = [*enter, "bash", "-euo", "pipefail", "-c", f"cd /srv\n{script}"]
        return subprocess.run(command, env=environment, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def run(self, script):
        result = self.try_run(script)
        assert result.returncode == 0, f"on {self.name}:\n{script}\n{result.stdout}"
        return result.stdout

    def wait_for(self, script):
        try:
            wait_for(script, lambda: self.try_run(script).returncode == 0, WAIT_SECONDS_MAX)
        except TimeoutError:
            self.run(script)

    def wait_booted(self, boots=1):
        wait_for(f"boot {boots} of {self.name}", lambda: self.boots >= boots, WAIT_SECONDS_MAX)
        self.wait_for("systemctl is-active multi-user.target")

    def reboot(self):
        boots = self.boots
        self.try_run("systemctl reboot")
        self.wait_booted(boots + 1)

    def copy(self, *files):
        for file in files:
            shutil.copy(file, self.root / "srv")

    def write(self, path, text):
        file = self.root / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)

    def power_off(self):
        if init := self.init_pid():
            os.kill(init, signal.SIGKILL)
        self.thread.join()
        for cgroup in self.cgroups:
            for directory, _, _ in os.walk(cgroup, topdown=False):
                os.rmdir(directory)
