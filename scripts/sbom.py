#!/usr/bin/env python3
"""Checks that a CycloneDX SBOM lists all crates of a binary: sbom.py BINARY SBOM.

cargo-auditable has added the list of crates to the binary."""

import json
import subprocess
import sys
import tempfile
import zlib


def linked(binary):
    with tempfile.NamedTemporaryFile() as section, tempfile.NamedTemporaryFile() as copy:
        command = ["objcopy", "--dump-section", f".dep-v0={section.name}", binary, copy.name]
        subprocess.run(command, check=True)
        packages = json.loads(zlib.decompress(section.read()))["packages"]
    return {(package["name"], package["version"]) for package in packages if package.get("kind") != "build"}


def main():
    binary, sbom = sys.argv[1:]
    with open(sbom, encoding="utf-8") as file:
        named = json.load(file)
    components = named["components"] + [named["metadata"]["component"]]
    # The SBOM has the file name of a library, in which "_" replaces each "-" of the crate name.
    known = {(component["name"].replace("_", "-"), component["version"]) for component in components}
    missing = {(name, version) for name, version in linked(binary) if (name.replace("_", "-"), version) not in known}
    if missing:
        sys.exit(f"{sbom} does not list these crates of {binary}: {sorted(missing)}")


main()
