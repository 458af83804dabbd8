#!/usr/bin/env python3
"""Prints the licences of all dependencies of some packages: licences.py TARGET DIRECTORY...

The text of a licence is the one in the crate. If a crate contains no text, the standard text of its licence is
printed."""

import json
import pathlib
import subprocess
import sys

NAMES = ("licen", "copying", "copyright", "notice", "unlicense")
RULE = "=" * 78
ZLIB = """Copyright (c) {authors}

This software is provided 'as-is', without any express or implied warranty. In no event will the authors be held liable
for any damages arising from the use of this software.

Permission is granted to anyone to use this software for any purpose, including commercial applications, and to alter it
and redistribute it freely, subject to the following restrictions:

1. The origin of this software must not be misrepresented; you must not claim that you wrote the original software. If
you use this software in a product, an acknowledgment in the product documentation would be appreciated but is not
required.
2. Altered source versions must be plainly marked as such, and must not be misrepresented as being the original software.
3. This notice may not be removed or altered from any source distribution."""


def graph(target, directory):
    command = ["cargo", "metadata", "--format-version", "1", "--locked", "--filter-platform", target]
    return json.loads(subprocess.run(command, cwd=directory, check=True, stdout=subprocess.PIPE).stdout)


def linked(metadata):
    """Returns the normal dependencies of a package by their IDs, including indirect ones, without local crates."""
    nodes = {node["id"]: node for node in metadata["resolve"]["nodes"]}
    known = {package["id"]: package for package in metadata["packages"]}
    waiting = [metadata["resolve"]["root"]]
    seen = set()
    while waiting:
        key = waiting.pop()
        if key not in seen:
            seen.add(key)
            waiting += [
                dep["pkg"] for dep in nodes[key]["deps"] if any(kind["kind"] is None for kind in dep["dep_kinds"])
            ]
    return {key: known[key] for key in seen if known[key]["source"]}


def texts(folder):
    files = sorted(path for path in folder.iterdir() if path.name.lower().startswith(NAMES))
    for path in files:
        inner = sorted(path.iterdir()) if path.is_dir() else [path]
        yield from (text for text in inner if text.is_file())


def standard(package, shared):
    """Returns the standard text of a licence."""
    terms = package["license"] or ""
    if "Apache-2.0" in terms:
        whole = [text for text in shared if "Apache License" in text[:200] and "END OF TERMS AND CONDITIONS" in text]
        return min(whole, key=len)
    if terms == "MIT":
        own = (pathlib.Path(__file__).resolve().parents[2] / "LICENSE").read_text(encoding="utf-8")
        authors = ", ".join(package["authors"]) or f"The {package['name']} authors"
        return f"Copyright (c) {authors}\n\n{own[own.index('Permission is hereby granted') :].strip()}"
    if terms == "Zlib":
        return ZLIB.format(authors=", ".join(package["authors"]))
    sys.exit(f"licences: {package['name']} {package['version']} ({terms}) contains no text; add it to standard()")


def main():
    target, *directories = sys.argv[1:]
    packages = {}
    for directory in directories:
        packages |= linked(graph(target, directory))
    shared = {}
    silent = []
    for package in sorted(packages.values(), key=lambda package: (package["name"], package["version"])):
        title = f"{package['name']} {package['version']} ({package['license'] or package['license_file']})"
        folder = pathlib.Path(package["manifest_path"]).parent
        found = [path.read_text(encoding="utf-8", errors="replace").strip() for path in texts(folder)]
        if not found:
            silent.append((title, package))
        for text in found:
            shared.setdefault(text, []).append(title)
    for title, package in silent:
        shared.setdefault(standard(package, shared), []).append(title)
    for text, titles in shared.items():
        print(RULE, *titles, RULE, text, "", sep="\n")


main()
