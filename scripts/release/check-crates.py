#!/usr/bin/env python3
"""Packs the crates that can be published, and checks that each one has its license and compiles from its package.

`cargo package` has such a check. From its second run on, it uses the old sources of a crate whose version is the same."""

import json
import pathlib
import shutil
import subprocess


def run(*command, **options):
    return subprocess.run(command, check=True, **options).stdout


metadata = json.loads(run("cargo", "metadata", "--format-version=1", "--no-deps", stdout=subprocess.PIPE))
crates = {crate["name"]: crate["version"] for crate in metadata["packages"] if crate["publish"] != []}
build = pathlib.Path(metadata["target_directory"], "crates")
run(
    "cargo",
    "package",
    "--no-verify",
    "--allow-dirty",
    f"--target-dir={build}",
    *(f"--package={name}" for name in crates),
)

license_text = pathlib.Path(metadata["workspace_root"], "LICENSE").read_bytes()
workspace = build / "unpacked"
shutil.rmtree(workspace, ignore_errors=True)
workspace.mkdir()
manifest = '[workspace]\nresolver = "3"\nmembers = ["*"]\n[profile.dev]\ndebug = false\nincremental = false\n[patch.crates-io]\n'
for name, version in crates.items():
    run("tar", "--extract", "--touch", "--file", build / f"package/{name}-{version}.crate", cwd=workspace)
    if (workspace / f"{name}-{version}/LICENSE").read_bytes() != license_text:
        raise SystemExit(f"{name}: its LICENSE must be a link to the one in the repository's root")
    manifest += f'{name} = {{ path = "{name}-{version}" }}\n'
(workspace / "Cargo.toml").write_text(manifest)
shutil.copy(pathlib.Path(metadata["workspace_root"], "Cargo.lock"), workspace)
# One command for each crate, so that no other crate enables a feature that it lacks.
for name in crates:
    run("cargo", "check", f"--target-dir={build}", f"--package={name}", cwd=workspace)
