#!/usr/bin/env python3
"""Copies documentation into a package. Links to files that stay behind lead to this version in the repository.

    scripts/site/package.py DIRECTORY PATH[=NEW_PATH]...

Each PATH is a file or a directory, relative to the repository's root.
"""

import os
import re
import shutil
import sys
from pathlib import Path

from preprocess import REPOSITORY, ROOT, adapt

VERSION = re.search(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(encoding="utf-8"), re.M)[1]


def main():
    copies = plan(Path(sys.argv[1]), sys.argv[2:])

    def redirect(link, page):
        target = (page.parent / link).resolve()
        if target in copies:
            return os.path.relpath(copies[target], copies[page].parent)
        return f"{REPOSITORY}/blob/v{VERSION}/{target.relative_to(ROOT)}"

    for source, copy in copies.items():
        copy.parent.mkdir(parents=True, exist_ok=True)
        if source.suffix == ".md":
            text = adapt(source.read_text(encoding="utf-8"), source, redirect)
            copy.write_text(text, encoding="utf-8")
        else:
            shutil.copyfile(source, copy)


def plan(directory, arguments):
    """Returns the destination of each file."""
    copies = {}
    for argument in arguments:
        path, _, new_path = argument.partition("=")
        source = ROOT / path
        files = filter(Path.is_file, source.rglob("*")) if source.is_dir() else [source]
        for file in files:
            copies[file] = directory / (new_path or path) / file.relative_to(source)
    return copies


if __name__ == "__main__":
    main()
