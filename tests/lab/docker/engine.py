"""A private Docker engine, and the images that the cases need."""

import os
import platform
import shutil
import subprocess
import sys
import tarfile
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.lab import ROOT
from tests.lab.clock import wait_for
from tests.lab.processes import run, start

# Swarm needs an address that isn't loopback.
ADDRESS = "192.0.2.1"
ACCOUNTS = {"passwd": "root:x:0:0::/root:/bin/bash\n", "group": "root:x:0:\n"}


def enter_namespaces():
    """Starts this suite again as process 1 of new namespaces, so that the engine and its containers end with it."""
    if os.getpid() != 1:
        namespaces = ["--net", "--mount", "--pid", "--uts", "--ipc", "--fork", "--mount-proc", "--kill-child"]
        os.execvp("unshare", ["unshare", *namespaces, "--", *sys.orig_argv])


@contextmanager
def running_engine(tools, directory):
    isolate(tools, directory)
    # Cgroups outlive namespaces, so this run's have a parent of their own.
    cgroup = f"cluster-host-{directory.name}"
    options = [f"--data-root={directory}/data", f"--cgroup-parent=/{cgroup}", "--exec-opt=native.cgroupdriver=cgroupfs"]
    engine = start(directory / "dockerd.log", "dockerd", *options)
    try:
        wait_for("the engine", lambda: subprocess.run(["docker", "info"], capture_output=True).returncode == 0)
        yield
    finally:
        engine.terminate()
        engine.wait()
        remove_cgroups(cgroup)


def isolate(tools, directory):
    """Hides the files that Docker changes, and puts the unpacked one on the PATH."""
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "uplink", "up", "type", "bridge")
    run("ip", "address", "add", f"{ADDRESS}/24", "dev", "uplink")

    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    layers = make_directories(directory, "etc-upper", "etc-work")
    run("mount", "-t", "overlay", "overlay", "-o", "lowerdir=/etc,upperdir={},workdir={}".format(*layers), "/etc")
    Path("/etc/resolv.conf").unlink(missing_ok=True)
    Path("/etc/resolv.conf").write_text("nameserver 127.0.0.1\n")
    if Path("/opt").exists():
        run("mount", "-t", "tmpfs", "tmpfs", "/opt")
    run("mount", "--make-rshared", "/")

    # Unpacking a package doesn't create its alternatives.
    docker = tools / "docker"
    [links] = make_directories(directory, "bin")
    for name in "iptables", "ip6tables":
        (links / name).symlink_to(docker / "usr/sbin/xtables-nft-multi")
    for name in "docker", "docker-init", "containerd", "containerd-shim-runc-v2":
        (links / name).symlink_to(docker / "usr/bin" / name)
    for name in "dockerd", "docker-proxy", "runc":
        (links / name).symlink_to(docker / "usr/sbin" / name)
    (links / "docker-compose").symlink_to(tools / "compose/bin/docker-compose")

    libraries = docker / f"usr/lib/{platform.machine()}-linux-gnu"
    for name in [name for name in os.environ if "proxy" in name.lower() or name.startswith("DOCKER_")]:
        del os.environ[name]
    os.environ.update(
        PATH=f"{links}:{os.environ['PATH']}",
        LD_LIBRARY_PATH=str(libraries),
        XTABLES_LIBDIR=str(libraries / "xtables"),
        DOCKER_CONFIG=str(directory / "client"),
        # Debian 12's Docker doesn't default to it.
        DOCKER_BUILDKIT="1",
    )


def make_directories(parent, *names):
    for name in names:
        (parent / name).mkdir(parents=True)
    return [parent / name for name in names]


def remove_cgroups(name):
    root = Path("/sys/fs/cgroup")
    for parent in [*root.glob(name), *root.glob(f"*/{name}")]:
        for directory, _, _ in os.walk(parent, topdown=False):
            with suppress(OSError):
                os.rmdir(directory)


def build_images(program, tools, directory):
    """Builds `cluster-host` and `shop-web` from the repository's Dockerfiles. Debian's packages stand in for their bases."""
    import_image("minimal", tools / "minimal-image", directory)
    pip = ["PIP_NO_INDEX=1", "PIP_FIND_LINKS=/wheels", "PIP_BREAK_SYSTEM_PACKAGES=1"]
    import_image("python:3.13-slim", tools / "python-image", directory, *pip)

    [context] = make_directories(directory, "context")
    shutil.copy(ROOT / "Dockerfile", context)
    shutil.copytree(ROOT / "deploy/container", context / "deploy/container")
    write_archive(program, directory, context / "dist")

    run("docker", "build", "--build-arg=FILES=dist", "--build-arg=BASE=minimal", "--tag=cluster-host", context)
    run("docker", "build", "--tag=shop-web", ROOT / "examples/compose")


def import_image(tag, root, directory, *variables):
    # A package's scripts would create these.
    for name in "etc", "home", "run", "tmp", "var/lib":
        (root / name).mkdir(parents=True, exist_ok=True)
    (root / "tmp").chmod(0o1777)
    for file, text in ACCOUNTS.items():
        (root / "etc" / file).write_text(text)

    archive = directory / f"{root.name}.tar"
    run("tar", "--create", "--file", archive, "--directory", root, ".")
    path = "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
    run("docker", "import", *(f"--change=ENV {variable}" for variable in [path, *variables]), archive, tag)


def write_archive(program, directory, destination):
    """Packs the program and one plugin as `make dist` would."""
    name = f"cluster-host-0-{platform.machine()}-unknown-linux-gnu"
    programs, plugins, sbom = make_directories(directory / name, "bin", "lib/cluster-host/plugins", "sbom")
    run("strip", "-o", programs / "cluster-host", program)
    run("strip", "-o", plugins / "libstrategy_dns.so", program.parent / "deps/libstrategy_dns.so")
    (sbom / "empty.json").write_text("{}")
    for file in "LICENSE", "scripts/release/deb/cluster.toml":
        shutil.copy(ROOT / file, directory / name)

    destination.mkdir()
    with tarfile.open(destination / f"{name}.tar.gz", "w:gz", compresslevel=1) as archive:
        archive.add(directory / name, name)
