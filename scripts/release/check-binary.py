#!/usr/bin/env python3
"""Checks a program or a plugin for Linux, of any architecture: check-binary.py BINARY SBOM GLIBC.

The binary must run with the version GLIBC of glibc. The CycloneDX file SBOM must list all crates that cargo-auditable
has recorded in the binary."""

import json
import re
import subprocess
import sys
import zlib


def main():
    binary, sbom, glibc = sys.argv[1:]
    command = ["readelf", "--wide", "--sections", "--version-info", binary]
    headers = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout

    # A name without a number, such as GLIBC_ABI_DT_RELR, also needs a new glibc.
    needed = set(re.findall(r"Name: GLIBC_(\S+)", headers))
    too_new = [name for name in needed if not name[0].isdigit() or numbers(name) > numbers(glibc)]
    if too_new:
        sys.exit(f"{binary} does not run with glibc {glibc}: it needs the symbol versions {sorted(too_new)}")

    with open(sbom, encoding="utf-8") as file:
        named = json.load(file)
    missing = crates(linked(binary, headers)) - crates(named["components"] + [named["metadata"]["component"]])
    if missing:
        sys.exit(f"{sbom} does not list these crates of {binary}: {sorted(missing)}")


def numbers(version):
    return [int(number) for number in version.split(".")]


def linked(binary, headers):
    offset, size = re.search(r"\.dep-v0 +\w+ +\w+ (\w+) (\w+)", headers).groups()
    with open(binary, "rb") as file:
        file.seek(int(offset, 16))
        packages = json.loads(zlib.decompress(file.read(int(size, 16))))["packages"]
    return [package for package in packages if package.get("kind") != "build"]


def crates(packages):
    # The SBOM has the file name of a library, in which "_" replaces each "-" of the crate name.
    return {(package["name"].replace("_", "-"), package["version"]) for package in packages}


main()
