"""The container images that the manifests name. An image is a command, variables, and files of this machine."""

import json
import os
import re
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from tests.lab import ROOT
from tests.lab.processes import run

APPS = Path(__file__).resolve().parent / "apps"
PYTHON = os.path.realpath(sys.executable)


@dataclass
class Image:
    entrypoint: list
    # From the path in the container to the path on this machine.
    mounts: dict
    environment: dict = field(default_factory=dict)


class Registry:
    def __init__(self, options):
        self.directory = options.directory
        self.images = {
            "cluster-host:0.4.0": self.build_daemon(options.program, options.plugins),
            "web:1.0.0": python_image([PYTHON, "-BS", "/app/web.py"]),
            "client:1.0.0": python_image(["sleep", "infinity"]),
        }

        # The release compiles while the control plane starts.
        self.release = ThreadPoolExecutor().submit(self.compile_release, options.bundle)

    def pull(self, reference):
        return self.images[reference.removeprefix("registry.example/")]

    def build_daemon(self, program, plugins):
        """Returns an image like the Dockerfile's, which has no shell."""
        library = self.directory / "daemon"
        shutil.rmtree(library, ignore_errors=True)
        plugin = library / "plugins/libstrategy_k8s.so"
        run("install", "-D", "--mode=644", plugins / plugin.name, plugin)

        dockerfile = (ROOT / "Dockerfile").read_text()
        entrypoint = json.loads(re.search(r"^ENTRYPOINT (.*)", dockerfile, re.MULTILINE)[1])
        environment = dict(re.findall(r"^ENV (\w+)=(.*)", dockerfile, re.MULTILINE))

        mounts = {**same_paths("/lib", "/lib64"), "/usr/bin/cluster-host": program, "/usr/lib/cluster-host": library}
        return Image(entrypoint, mounts, environment)

    def compile_release(self, bundle):
        run(ROOT / "scripts/elixir-package.sh", self.directory / "cluster_host", bundle)

        project = self.directory / "shop"
        shutil.copytree(APPS / "shop", project, dirs_exist_ok=True)

        # Mix names its files in /tmp after the user ID, which is 0 in here, so they would clash with root's.
        environment = {**os.environ, "MIX_ENV": "prod", "TMPDIR": "/run"}
        run("mix", "release", "--overwrite", cwd=project, env=environment)
        return project / "_build/prod/rel/shop"

    def elixir_image(self, runtime_config):
        """Returns an image of the Elixir release in apps/shop, with this file as its config/runtime.exs."""
        erlang = Path(shutil.which("erl")).parents[1].resolve()
        mounts = {
            **base_system(),
            **same_paths(erlang),
            "/app": self.release.result(),
            "/app/releases/1.0.0/runtime.exs": runtime_config,
        }
        environment = {
            "PATH": f"{erlang}/bin:/usr/bin:/bin",
            "LANG": "C.UTF-8",
            # Idle schedulers spin by default, which would starve the other pods.
            "ERL_FLAGS": "+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none",
        }
        return Image(["/app/bin/shop", "start"], mounts, environment)


def python_image(entrypoint):
    return Image(entrypoint, {**base_system(), **same_paths(os.path.realpath(sys.base_prefix)), "/app": APPS})


def base_system():
    return same_paths("/bin", "/lib", "/lib64", "/usr", "/etc/alternatives")


def same_paths(*paths):
    return {str(path): path for path in paths if os.path.exists(path)}
